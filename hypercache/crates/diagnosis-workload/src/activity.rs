//! Client activity since the last step of the history, by host, client, user, command, script, store and pattern.
//!
//! Callers pass on some of the events that they have sampled. `diagnosis::comparison` ranks and stores the sums.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

use hypercache_base::named_enum;
use hypercache_data::keyspace::entry::UnixMillis;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::prefixes::{Prefixes, Settings};

/// Two limits on the number of rows. Once the table has `SOURCES_MAX[0]` rows, a new row omits the host, client name
/// and user. Once the table has `SOURCES_MAX[1]` rows, all events without a row are counted in one shared row.
const SOURCES_MAX: [usize; 2] = [1500, 1790];
/// A thread samples the first `EXACT_EVENTS` events of a stream in each second, and then the n-th event with
/// probability `EXACT_EVENTS / n`.
const EXACT_EVENTS: f64 = 64.0;
/// The maximum number of keys per command that activity is attributed to.
const KEYS_MAX: usize = 8;

named_enum! {
    /// A quantity that adds up over time, nodes and subjects. The history stores the index, so new ones go at the end.
    #[derive(PartialOrd, Ord, Serialize, Deserialize)]
    pub enum Measure as name {
        Commands = "commands",
        /// In seconds, like `Waited` and `Paused`.
        Cpu = "cpu",
        /// Time spent waiting for locks, memory, the WAL, replicas and other nodes.
        Waited = "waited",
        /// Time under `CLIENT PAUSE`, attributed to the client that ran that command.
        Paused = "paused",
        Bytes = "bytes",
        Lookups = "lookups",
        Misses = "misses",
        Writes = "writes",
        Deletions = "deletions",
        Errors = "errors",
        /// Transactions whose watched key had changed.
        Aborts = "aborts",
        Connections = "connections",
        Evictions = "evictions",
        Expirations = "expirations",
        /// In byte-seconds, so that its rate is the mean size.
        Memory = "memory",
    }
}

/// A number for each `Measure`.
pub type Amounts = [f64; Measure::ALL.len()];

/// Events that are sampled independently, so that frequent ones do not crowd out the others.
#[derive(Debug, Clone, Copy)]
pub enum Stream {
    Executions,
    Accesses,
    Misses,
    Deletions,
    Failures,
    Waits,
}

thread_local! {
    /// For each stream: the current second, and the number and the total size of its events.
    static SECONDS: [Cell<(u64, f64, f64)>; Stream::Waits as usize + 1] = const { [const { Cell::new((0, 0.0, 0.0)) }; _] };
}

impl Stream {
    /// Samples an event that already has a weight, and returns its new weight. Large events are preferred.
    #[inline]
    pub fn sample(self, size: u64, weight: f64, now: UnixMillis) -> Option<f64> {
        let size = (size + 1) as f64 * weight;
        let (events, sizes) = SECONDS.with(|seconds| {
            let current = &seconds[self as usize];
            let (_, events, sizes) = Some(current.get()).filter(|it| it.0 == now / 1000).unwrap_or_default();
            current.set((now / 1000, events + weight, sizes + size));
            (events + weight, sizes + size)
        });
        // Most events are not sampled, and need no division.
        let random = f64::from(rand::random::<f32>()) / EXACT_EVENTS;
        let probability = || (EXACT_EVENTS * (weight / events).max(size / sizes)).min(1.0);
        (random * events < weight || random * sizes < size).then(|| weight / probability())
    }
}

/// What an event is attributed to, apart from its pattern.
#[derive(Debug, Clone, Default)]
pub struct Source {
    pub host: Option<IpAddr>,
    /// The number of the client's name in `names::CLIENTS`, or 0 for none.
    pub name: u32,
    pub user: Option<Arc<str>>,
    /// The command's ID.
    pub command: Option<u16>,
    /// The store's index.
    pub store: Option<usize>,
    /// The number of the script's digest or the function's name in `names::SCRIPTS`, or 0 for none.
    pub script: u32,
    /// The `pace_class` of the connection. None if it is a connection of another node.
    pub pace: Option<u32>,
    /// The command's position in its pipeline. It does not distinguish rows: a row has the highest.
    pub position: u32,
}

/// The commands per second below which all connections have one class, because a delay cannot slow them much.
pub const QUIET_PACE: u32 = 8;

/// Rounds a connection's commands per second down to a power of two, or to 0.
pub fn pace_class(pace: u32) -> u32 {
    if pace < QUIET_PACE { 0 } else { 1 << pace.ilog2() }
}

/// The store in which an event happened, and how its keys map to patterns.
#[derive(Debug, Clone, Copy)]
pub struct Place<'a> {
    /// The store's index.
    pub store: usize,
    pub prefixes: &'a Prefixes,
    pub settings: &'a Settings,
}

/// A sampled event.
#[derive(Debug, Clone, Copy)]
pub struct Event<'a> {
    pub amounts: &'a [(Measure, f64)],
    /// The inverse of the probability that it was sampled.
    pub weight: f64,
}

/// The events of one step.
#[derive(Debug, Default)]
pub struct Sums {
    /// Each source and pattern, by their hash. The pattern is empty for events without a key.
    pub rows: HashMap<u64, (Source, Box<str>, Amounts)>,
    /// The variance that sampling adds to each total.
    pub variances: Amounts,
}

/// One node's sums. Callers may take its lock while they hold shard locks or the lock of a store's patterns.
#[derive(Debug, Default)]
pub struct Activity {
    sums: Mutex<Sums>,
    hasher: RandomState,
}

impl Activity {
    /// Counts an event in a store. Its `count` keys share the amounts equally.
    pub fn add_keys<'k>(
        &self,
        source: Source,
        (keys, count): (impl Iterator<Item = &'k [u8]>, usize),
        place: Place<'_>,
        event: Event<'_>,
    ) {
        let source = Source { store: Some(place.store), ..source };
        if count == 0 {
            return self.add(source, event);
        }
        let stride = count.div_ceil(KEYS_MAX);
        let part = (event, 1.0 / count.div_ceil(stride) as f64);
        for key in keys.step_by(stride) {
            place
                .prefixes
                .with_pattern(place.settings, key, |pattern| self.insert(source.clone(), pattern, part));
        }
    }

    pub fn add(&self, source: Source, event: Event<'_>) {
        self.insert(source, "", (event, 1.0));
    }

    /// Returns the sums since the last call.
    pub fn take(&self) -> Sums {
        std::mem::take(&mut self.sums.lock())
    }

    fn insert(
        &self,
        mut source: Source,
        mut pattern: &str,
        (Event { amounts, weight }, share): (Event<'_>, f64),
    ) {
        let hash_of = |Source { host, name, user, command, store, script, pace, .. }: &Source| {
            self.hasher.hash_one((host, name, user, command, store, script, pace, pattern))
        };
        let (mut hash, position) = (hash_of(&source), source.position);
        let Sums { rows, variances } = &mut *self.sums.lock();
        if rows.len() >= SOURCES_MAX[0] && !rows.contains_key(&hash) {
            source = Source { host: None, name: 0, user: None, pace: None, ..source };
            hash = hash_of(&source);
        }
        if rows.len() >= SOURCES_MAX[1] && !rows.contains_key(&hash) {
            (source, pattern, hash) = Default::default();
        }
        let (known, _, sums) =
            rows.entry(hash).or_insert_with(|| (source, pattern.into(), Amounts::default()));
        known.position = known.position.max(position);
        for &(measure, amount) in amounts {
            sums[measure as usize] += amount * weight * share;
            variances[measure as usize] += amount * amount * weight * (weight - 1.0) * share;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampling_is_unbiased_and_keeps_a_large_event() {
        let weights: Vec<_> = (0..400_000).filter_map(|at| Stream::Waits.sample(10, 2.0, at / 2)).collect();
        assert!(weights.len() < 80_000, "{}", weights.len());
        // The standard deviation is 0.6 %.
        assert!((weights.iter().sum::<f64>() / 800_000.0 - 1.0).abs() < 0.06);
        assert_eq!(Stream::Waits.sample(10_000, 1.0, 199_999), Some(1.0));
    }

    #[test]
    fn many_sources_keep_the_total_within_the_limit() {
        let (activity, event) =
            (Activity::default(), Event { amounts: &[(Measure::Commands, 1.0)], weight: 1.0 });
        for name in 0..5000 {
            activity.insert(Source { name, ..Source::default() }, &format!("p{name}"), (event, 1.0));
        }
        let rows = activity.take().rows;
        assert_eq!(rows.len(), SOURCES_MAX[1] + 1);
        assert_eq!(rows.values().map(|(_, _, sums)| sums[0]).sum::<f64>(), 5000.0);
    }
}
