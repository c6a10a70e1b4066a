//! Attributes a command's accesses and bytes to the patterns of its keys, and looks for stampedes.

use hypercache_command::key_usage::{KEYS_MAX, Sampled};
use hypercache_command::spec::Flags;
use hypercache_command::spec::{ReadKind, Usage};
use hypercache_command::{Call, Context, key_usage};
use hypercache_data::keyspace::departure::Departure;
use hypercache_diagnosis_workload::activity::{Event, Measure, Stream};
use hypercache_diagnosis_workload::prefixes::{Figure, Sampler, Writer};
use hypercache_session::Client;
use rand::RngExt;

use crate::profiler::Costs;

thread_local! {
    static ACCESSES: Sampler = const { Sampler::new() };
}

/// Whether a command that has moved these bytes is sampled. If so, `count` must follow.
#[inline(always)]
pub(super) fn is_due(bytes: usize) -> bool {
    ACCESSES.with(|sampler| sampler.is_due(bytes as u64))
}

/// Call it after the handler, while the locks are held.
#[inline(always)]
pub(super) fn look_for_stampede(context: &Context<'_>, call: &Call<'_>, client: &Client) {
    if context.effects().misses > 0 && context.effects().departed != [0; 3] {
        note_misses(context, call, client);
    }
}

/// As `look_for_stampede`, for a command that has changed data.
#[inline(always)]
pub(super) fn look_for_refill(context: &Context<'_>, call: &Call<'_>, client: &Client) {
    if context.store().stampedes.awaits_refills(context.now()) {
        note_refills(context, call, client);
    }
}

#[cold]
#[inline(never)]
pub(super) fn count(context: &Context<'_>, call: &Call<'_>, (client, costs): (&Client, &Costs), bytes: u64) {
    let (settings, now) = (&context.registry().prefix_settings, context.now());
    let budget = (settings.samples(), &settings.accesses);
    let Some(weight) = ACCESSES.with(|sampler| sampler.weigh(bytes, budget, now)) else { return };
    let writer = Writer { name: client.name_number(), host: client.address.ip() };
    let random = if call.args.len() > KEYS_MAX { rand::rng().random_range(0..usize::MAX) } else { 0 };
    // A command that reports on a key must not change the key's statistics. Neither must the `DUMP` of a tool like
    // `migrate`, whose hits would make the application's hit ratio seem to fall afterwards.
    let is_copying =
        client.no_touch() && call.command.spec.usage == Usage::Other && context.effects().changes == 0;
    if call.command.read_kind != ReadKind::Statistics && !is_copying {
        key_usage::count(context, call, Sampled { weight, bytes, writer, random });
    }
    count_activity(context, call, (client, costs), weight);
}

fn count_activity(context: &Context<'_>, call: &Call<'_>, (client, costs): (&Client, &Costs), weight: f64) {
    let (effects, spec) = (context.effects(), call.command.spec);
    let deletes = effects.changes > 0
        && (spec.usage.figure(call.args) == Some(Figure::Deletes) || spec.flags.has(Flags::FLUSHES));
    let (stream, deletions, writes) = match () {
        () if deletes => (Stream::Deletions, effects.changes, 0),
        () if effects.misses > 0 => (Stream::Misses, 0, effects.changes),
        () => (Stream::Accesses, 0, effects.changes),
    };
    let lookups = effects.hits + effects.misses;
    let size = u64::from(lookups) + u64::from(effects.changes);
    if let Some((weight, activity)) = stream.sample(size, weight, context.now()).zip(costs.activity()) {
        let amounts = &[
            (Measure::Lookups, lookups.into()),
            (Measure::Misses, effects.misses.into()),
            (Measure::Writes, writes.into()),
            (Measure::Deletions, deletions.into()),
        ];
        crate::profiler::add_call(
            activity,
            (client, call),
            (context.registry(), context.store()),
            Event { amounts, weight },
        );
    }
}

#[cold]
#[inline(never)]
fn note_misses(context: &Context<'_>, call: &Call<'_>, client: &Client) {
    let (store, effects, now) = (context.store(), context.effects(), context.now());
    let (stampedes, keyspace) = (&store.stampedes, store.keyspace());
    let wants_value = matches!(call.command.spec.usage, Usage::Get | Usage::GetEx | Usage::Exists);
    if effects.departed[Departure::Expired as usize] == 0 {
        if !wants_value {
            return;
        }
        if let Some(key) = crate::only_key(call.command, call.args) {
            return stampedes.missed_removed(keyspace.hashed(key), client.id, now);
        }
    }
    for key in call.keys().take(KEYS_MAX) {
        match context.presence(key) {
            Err(Some(Departure::Expired)) => {
                stampedes.missed(keyspace.hashed(key), client.id, effects.expired > 0, now);
            }
            Err(Some(_)) if wants_value => stampedes.missed_removed(keyspace.hashed(key), client.id, now),
            _ => {}
        }
    }
}

#[cold]
#[inline(never)]
fn note_refills(context: &Context<'_>, call: &Call<'_>, client: &Client) {
    if call.command.spec.usage.figure(call.args) == Some(Figure::Puts) {
        let store = context.store();
        for key in call.keys().take(KEYS_MAX) {
            store.stampedes.refilled(store.keyspace().hashed(key), client.id, context.now());
        }
    }
}
