//! Attributes a command's accesses and bytes to the patterns of its keys, and looks for stampedes.

use rand::RngExt;

use crate::client::Client;
use crate::command::Call;
use crate::command::Context;
use crate::command::spec::Flags;
use crate::keyspace::departure::Departure;
use crate::store::prefixes::Figure;
use crate::store::prefixes::Sample;
use crate::store::prefixes::Sampler;

/// A sampled command with more keys is represented by about this many of them.
const KEYS_MAX: usize = 32;

/// Writes whose reply is rarely what the application wants. Others, like `INCR` and `LPOP`, are also reads.
const BLIND_WRITES: &str = "APPEND EXPIRE EXPIREAT GEOADD HMSET HSET HSETEX LPUSH MSET MSETEX PEXPIRE PEXPIREAT \
                            PFADD PSETEX RPUSH SADD SET SETEX SETRANGE XADD ZADD";

thread_local! {
    static ACCESSES: Sampler = const { Sampler::new() };
}

/// Call it after the handler, while the locks are held.
#[inline(always)]
pub(super) fn observe(context: &Context<'_>, call: &Call<'_>, client: &Client, reply_bytes: usize) {
    let bytes = (call.args.extent() + reply_bytes) as u64;
    if ACCESSES.with(|sampler| sampler.is_due(bytes)) {
        count(context, call, bytes);
    }
    if context.effects().departed[Departure::Expired as usize] > 0 {
        note_expired(context, call, client);
    }
}

/// The keys of a command share its bytes equally.
#[cold]
#[inline(never)]
fn count(context: &Context<'_>, call: &Call<'_>, bytes: u64) {
    let (settings, now) = (context.registry().prefix_settings(), context.now());
    let Some(weight) = ACCESSES.with(|sampler| sampler.weigh(bytes, settings.samples(), now)) else { return };
    let count = call.keys().count();
    if count == 0 {
        return;
    }
    let stride = count.div_ceil(KEYS_MAX);
    let first = if stride > 1 { rand::rng().random_range(0..stride) } else { 0 };
    let effects = context.effects();
    let is_write = call.command.spec.flags.has(Flags::WRITE);
    let access = if is_write { Figure::Writes } else { Figure::Reads };
    let is_blind = is_write && effects.changes > 0 && is_blind_write(call);
    // A write may look up some of its keys, like the sources of `SINTERSTORE`.
    let lookups = (f64::from(effects.hits + effects.misses) / count as f64).min(1.0);
    for key in call.keys().skip(first).step_by(stride) {
        let outcome = match (effects.misses, count) {
            (0, _) => Figure::Hits,
            (_, 1) => miss(Departure::ALL.into_iter().find(|why| effects.departed[*why as usize] > 0)),
            _ => context.presence(key).map_or_else(miss, |()| Figure::Hits),
        };
        let amounts = [
            (access, 1.0),
            (Figure::Bytes, bytes as f64 / count as f64),
            (Figure::BlindWrites, f64::from(u8::from(is_blind))),
            (outcome, lookups),
        ];
        let sample = Sample {
            key,
            amounts: &amounts,
            weight: weight * stride as f64,
            group: count.div_ceil(stride),
            now,
        };
        context.store().prefixes().add(settings, sample);
    }
}

fn miss(why: Option<Departure>) -> Figure {
    Figure::MISSES[why.map_or(0, |why| why as usize + 1)]
}

fn is_blind_write(call: &Call<'_>) -> bool {
    let name = call.command.name.as_str();
    let is_condition = |option: &[u8]| [&b"NX"[..], b"GET"].iter().any(|it| option.eq_ignore_ascii_case(it));
    if name == "SET" {
        return !call.args.iter().skip(3).any(is_condition);
    }
    BLIND_WRITES.split(' ').any(|blind| blind == name)
}

#[cold]
#[inline(never)]
fn note_expired(context: &Context<'_>, call: &Call<'_>, client: &Client) {
    let store = context.store();
    for key in call.keys().take(KEYS_MAX).filter(|key| context.presence(key) == Err(Some(Departure::Expired)))
    {
        store.stampedes().missed(store.keyspace().hashed(key), client.id, context.now());
    }
}
