//! The `DEBUG` subcommands that work on data. `admin::debug` has the container and the others.

mod reload;

use hypercache_data::keyspace::digest;
use hypercache_resp::{Args, ReplyWriter};

use crate::spec::{Flags, Group, Handler, Keys, ReadKind, Spec};
use crate::{Context, Outcome, error};

/// The flags of `DEBUG` and all its subcommands.
pub const FLAGS: Flags =
    Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::LOADING).and(Flags::STALE).and(Flags::PROTECTED);

/// The entry of `DEBUG DIGEST`.
pub const DIGEST: Spec = data("DIGEST", 2, whole).doc(
    "1.0.0",
    "Returns a digest of all stores. Digests are comparable only within one HyperCache version.",
    "",
    "O(N) where N is the size of all data",
);

/// The entry of `DEBUG DIGEST-VALUE`.
pub const DIGEST_VALUE: Spec =
    data("DIGEST-VALUE", -3, values).keys(Keys::BUT_FIRST).read_kind(ReadKind::Statistics).doc(
        "1.0.0",
        "Returns digests of the values of keys.",
        "key [key ...]",
        "O(N) where N is the size of the values",
    );

/// The entry of `DEBUG OBJECT`.
pub const OBJECT: Spec = data("OBJECT", 3, object).keys(Keys::SECOND).read_kind(ReadKind::Statistics).doc(
    "1.0.0",
    "Returns low-level information about a value.",
    "key",
    "O(1)",
);

/// The entry of `DEBUG RELOAD`.
pub const RELOAD: Spec = data("RELOAD", -2, reload::reload).with(Flags::NO_MULTI).doc(
    "1.0.0",
    "Serializes all values and loads them again.",
    "",
    "O(N) where N is the size of all data",
);

const fn data(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::read(name, arity, Group::Server, handler).keys(Keys::None).with(FLAGS)
}

fn whole(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let now = cx.now();
    let mut all = digest::Digest::default();
    cx.visit_all_stores(|store, entry| {
        if entry.expired(now) {
            return;
        }
        let mut one = digest::of_entry(entry, entry.deadline().is_some(), now);
        one.mix(&store.to_be_bytes());
        all.join(one);
    });
    reply.simple(&all.text());
    Ok(())
}

fn values(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (keys, now) = (args.from(2), cx.now());
    reply.array(keys.len());
    for key in keys.iter() {
        let expires = cx.peek(key).is_some() && cx.deadline(key).is_some();
        let digest = cx.peek(key).map(|entry| digest::of_value(entry, expires, now)).unwrap_or_default();
        reply.simple(&digest.text());
    }
    Ok(())
}

/// Reports no address, and the size in memory as the serialized length.
fn object(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let now = cx.now();
    let entry = cx.peek(&args[2]).ok_or(error::NO_SUCH_KEY)?;
    let idle = entry.idle_seconds(now);
    reply.simple(&format!(
        "Value at:0x0 refcount:1 encoding:{} serializedlength:{} lru:{} lru_seconds_idle:{idle}{}",
        entry.encoding(),
        entry.plain_bytes().max(1),
        // Redis's LRU clock: seconds, in 24 bits.
        entry.last_access_second(now) & 0xff_ffff,
        if entry.is_compressed() { " compressed:1" } else { "" },
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    const ZERO: &str = "+0000000000000000000000000000000000000000";

    #[test]
    fn digests_distinguish_values_but_ignore_the_order_of_unordered_types() {
        let mut bench = Bench::new();
        bench.table(&[("DEBUG DIGEST", ZERO), ("DEBUG DIGEST-VALUE none", &format!("*1 {ZERO}"))]);
        let mut of = |lines: &[&str]| {
            bench.run_line("FLUSHALL");
            lines.iter().for_each(|line| drop(bench.run_line(line)));
            (bench.run_line("DEBUG DIGEST"), bench.run_line("DEBUG DIGEST-VALUE k"))
        };
        for (left, right) in [
            (&["SADD k a b c"][..], &["SADD k c", "SADD k b a"][..]),
            (&["HSET k a 1 b 2"], &["HSET k b 2", "HSET k a 1"]),
            (&["ZADD k 1 a 2 b"], &["ZADD k 2 b", "ZADD k 1 a"]),
            (&["SET k 12"], &["APPEND k 1", "APPEND k 2"]),
        ] {
            assert_eq!(of(left), of(right), "{left:?}");
        }
        for (left, right) in [
            (&["RPUSH k a b"][..], &["RPUSH k b a"][..]),
            (&["SET k 1"], &["SET k 2"]),
            (&["HSET k a b"], &["HSET k b a"]),
            (&["ZADD k 1 a"], &["ZADD k 2 a"]),
            (&["SET k a"], &["RPUSH k a"]),
            (&["SET k a"], &["SET k a EX 100"]),
        ] {
            let (left_all, left_value) = of(left);
            let (right_all, right_value) = of(right);
            assert!(left_all != right_all && left_value != right_value, "{left:?}");
        }
    }

    #[test]
    fn an_object_is_described() {
        let mut bench = Bench::new();
        bench.table(&[("SET a 1", "+OK"), ("DEBUG OBJECT none", "-ERR no such key")]);
        let text = bench.run_line("DEBUG OBJECT a");
        assert!(text.contains("refcount:1 encoding:int serializedlength:1 lru:"), "{text}");
    }
}
