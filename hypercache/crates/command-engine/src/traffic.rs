//! Samples key accesses for hot key detection.

use std::cell::Cell;

use hypercache_command::Call;
use hypercache_command::spec::ReadKind;
use hypercache_store::Store;
use rand::RngExt;

/// One in this many commands is sampled, on average.
const INTERVAL: u64 = 64;
/// A command that moves at least this many bytes is always counted: a few large commands can outweigh all other
/// commands.
const LARGE_BYTES: usize = 32 << 10;

thread_local! {
    /// The number of commands until the next sample.
    static LEFT: Cell<u64> = const { Cell::new(1) };
}

/// Whether to count a command that has moved these bytes, because it is large or sampled. If so, `note` must follow.
#[inline(always)]
pub(super) fn is_due(bytes: usize) -> bool {
    bytes >= LARGE_BYTES
        || LEFT.with(|left| {
            left.update(|left| left - 1);
            left.get() == 0
        })
}

/// The interval is random, so that no periodic access pattern can hide a key.
fn draw_interval() {
    if LEFT.get() == 0 {
        LEFT.set(rand::rng().random_range(1..2 * INTERVAL));
    }
}

/// Attributes a command's accesses and bytes to one of its keys, chosen at random.
#[cold]
pub(super) fn note(store: &Store, call: &Call<'_>, bytes: usize) {
    draw_interval();
    let positions = || call.command.spec.keys.positions(call.args);
    let count = positions().count();
    if count == 0 || call.command.read_kind == ReadKind::Statistics {
        return;
    }
    let chosen = if count == 1 { 0 } else { rand::rng().random_range(0..count) };
    if let Some(key) = positions().nth(chosen).and_then(|at| call.args.get(at)) {
        let weight = if bytes >= LARGE_BYTES { 1 } else { INTERVAL };
        store.traffic.add(key, weight * count as u64, weight * bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use hypercache_command::table::table;
    use hypercache_config::Config;
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_diagnosis_workload::traffic::Measure;
    use hypercache_resp::OwnedArgs;
    use hypercache_store::Registry;

    use super::*;

    #[test]
    fn one_command_per_interval_is_sampled_on_average() {
        let due = (0..640_000).filter(|_| is_due(0)).inspect(|_| draw_interval()).count();
        assert!((9_000..11_000).contains(&due), "{due}");
    }

    #[test]
    fn one_key_represents_all_keys_of_a_command() {
        let config = Config::default();
        let registry = Registry::new(&config.stores, &config.cache, HashSeed(5));
        let store = registry.get(0).unwrap();
        let note = |line: &str| {
            let args = OwnedArgs::new(line.split(' '));
            let command = table().resolve(args.view());
            note(store, &Call { command, args: args.view(), received: Instant::now(), position: 0 }, 106);
        };
        note("PING");
        note("MGET a b c");
        (0..30).for_each(|_| note("GET hot"));
        let top = store.traffic.top(Measure::Count, 9);
        assert_eq!((top.total, top.keys.len(), top.keys[0].count), (33 * 64, 1, 30 * 64));
        assert!(store.traffic.top(Measure::Bytes, 1).keys[0].count > 30 * 64 * 100);
    }
}
