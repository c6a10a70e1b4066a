//! `DEBUG RELOAD`: has the effect of saving and loading all data, without using a file.

use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::rdb::payload;
use hypercache_data::value::Value;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::admission::Arrival;

use crate::{Context, Outcome, ReplyError, error};

/// An entry after the round trip.
struct Reloaded {
    key: Box<[u8]>,
    /// `None` if the entry has expired.
    value: Option<Value>,
    deadline: Option<UnixMillis>,
}

/// Replaces every value with the result of decoding its `DUMP` payload, shard by shard.
pub fn reload(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() > 2 {
        // Redis's options do not apply: there is no file to merge, or to load without saving first.
        return Err(error::SYNTAX);
    }
    let (now, limits) = (cx.now(), cx.limits());
    for store in cx.registry().all() {
        let keyspace = store.keyspace();
        for shard in 0..keyspace.shards() {
            let mut data = keyspace.lock(shard);
            let mut reloaded: Vec<Result<Reloaded, ReplyError>> = Vec::with_capacity(data.len());
            let again = |entry: Seen<'_>| {
                let there = !entry.expired(now);
                let value = there.then(|| {
                    payload::value_of(&entry.with_value(payload::of_value)?, &limits).map_err(|refused| {
                        ReplyError::text(format!("Error trying to load the RDB dump: {refused}"))
                    })
                });
                Ok(Reloaded {
                    key: entry.key().into(),
                    value: value.transpose()?,
                    deadline: entry.deadline().filter(|_| !keyspace.by_session()),
                })
            };
            data.scan(0, usize::MAX, |entry| reloaded.push(again(entry)));
            for entry in reloaded {
                let Reloaded { key, value, deadline } = entry?;
                let key = keyspace.hashed(&key);
                if let Some(value) = value {
                    drop(data.set(key, value.into(), deadline, now));
                } else {
                    cx.registry().record_departure((store, shard), key.bytes, now);
                    drop(data.remove(key, Departure::Expired));
                }
            }
            drop(data);
            cx.registry().admit(Arrival::Copied);
        }
    }
    reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    #[test]
    fn data_is_the_same_after_a_reload() {
        let mut bench = Bench::new();
        for line in [
            "SET s abc EX 100",
            "SET n 12",
            "RPUSH l a b 3",
            "SADD i 1 2 3",
            "SADD t a b",
            "HSET h a 1 b 2",
            "ZADD z 1.5 a 2 b",
            "XADD x 1-1 a b",
            "XGROUP CREATE x g 0",
            "PFADD p a b",
        ] {
            bench.run_line(line);
        }
        let (digest, size) = (bench.run_line("DEBUG DIGEST"), bench.run_line("DBSIZE"));
        bench.table(&[("DEBUG RELOAD", "+OK"), ("DEBUG DIGEST", digest.trim()), ("DBSIZE", size.trim())]);
        bench.table(&[("OBJECT ENCODING i", "$6 intset"), ("DEBUG RELOAD NOSAVE", "-ERR syntax error")]);
    }

    #[test]
    fn expired_keys_are_not_reloaded() {
        let mut bench = Bench::new();
        bench.table(&[("SET a 1 PX 10", "+OK"), ("SET b 1", "+OK")]);
        bench.advance(20);
        bench.table(&[("DEBUG RELOAD", "+OK"), ("DBSIZE", ":1")]);
    }
}
