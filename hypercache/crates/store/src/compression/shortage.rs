//! Compresses values on the thread that needs their memory. `admission` and the evictor decide how much that is.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use hypercache_data::keyspace::HeldShards;
use hypercache_data::keyspace::compression::{Goal, Method, Pass};

use crate::clock::{Moment, stopwatch};
use crate::pressure::Pressure;
use crate::{Registry, Store};

/// The most batches for one caller, and two more for each shard. Each examines at most about 100 entries.
const BATCHES_MAX: usize = 1024;
/// Compressing values again with a new dictionary is worth a command's time if it frees this fraction of them.
const RECOMPRESSION_GAIN_DIVISOR: u64 = 16;
/// Otherwise the command tries another shard for each so many bytes that it needs.
const ATTEMPT_BYTES: u64 = 1024;
const ATTEMPTS_MAX: u64 = 32;
/// A store counts as evicting for this long after nothing was left to compress.
const EVICTING: Duration = Duration::from_secs(2);
/// How long a load lasts after its latest data, and the least time between two dense walks.
pub(super) const LOADING: Duration = Duration::from_secs(10);

/// The outcome of freeing a number of bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relief {
    /// Nothing more can be freed in this way.
    Exhausted,
    /// There is more, but its shards are locked or it takes too long.
    Later,
    Enough,
}

/// The ways to free memory by compression, from the cheapest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// The values that were written, however recently.
    Queued,
    /// Those that predate the dictionary.
    Existing,
    Hot,
    /// A better dictionary, if the data has changed.
    Dictionary,
    /// A slower level. It is a reserve for data that has fitted before, perhaps with a slightly better dictionary.
    Dense,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The shard to continue with.
    next_shard: AtomicUsize,
    pub(super) exhausted: Moment,
    /// The keyspace's generation at that time.
    exhausted_generation: AtomicU64,
    /// When a client last restored a key.
    restored: Moment,
    /// When data was last compressed despite the setting.
    pub(super) rescued: Moment,
    /// When the dense walk last began, and a sum of the counters that had made it necessary.
    dense: (Moment, AtomicU64),
}

/// The work of one caller.
pub(crate) struct Demand<'h, 'a, 'k> {
    pub wanted: u64,
    /// The last step to take. By default, it is the one that each store allows for a client's write.
    pub last: Option<Step>,
    pub held: &'h mut HeldShards<'a, 'k>,
}

struct Progress<'a> {
    pressure: &'a Pressure,
    freed: u64,
    batches_left: usize,
    attempts_left: u64,
    is_blocked: bool,
}

impl Store {
    /// Notes that a client is restoring keys. Its writes may then take every step.
    pub(crate) fn note_restore(&self) {
        self.compression.shortage.restored.note();
    }

    /// Whether writes are evicting keys because nothing is left to compress.
    pub(super) fn is_evicting(&self) -> bool {
        let state = &self.compression.shortage;
        state.exhausted.is_within(EVICTING)
            && state.exhausted_generation.load(Relaxed) == self.keyspace().compression().generation()
            && self.evicts()
    }

    /// Once writes evict anyway, the slower steps are left to the background.
    fn last_step_of_write(&self) -> Step {
        match () {
            () if self.compression.shortage.restored.is_within(LOADING) => Step::Dense,
            () if self.is_evicting() => Step::Queued,
            () => Step::Dictionary,
        }
    }

    fn note_exhausted(&self) {
        let state = &self.compression.shortage;
        state.exhausted_generation.store(self.keyspace().compression().generation(), Relaxed);
        state.exhausted.note();
    }

    /// Lets the next dense walk begin without a pause after the last.
    pub(crate) fn allow_dense_walk(&self) {
        self.compression.shortage.dense.0.forget();
    }

    fn restart_dense_if_due(&self) {
        let (began, seen) = &self.compression.shortage.dense;
        let changes = || {
            self.keyspace().compression_figures().written_bytes
                + self.compression.trainings.count.load(Relaxed)
        };
        if !began.is_within(LOADING) && seen.swap(changes(), Relaxed) != changes() {
            began.note();
            self.keyspace().compression().restart_dense();
        }
    }

    /// Never waits for a shard.
    fn run(&self, pass: Pass, demand: &mut Demand<'_, '_, '_>, progress: &mut Progress<'_>) {
        let (keyspace, next_shard) = (self.keyspace(), &self.compression.shortage.next_shard);
        let first = next_shard.load(Relaxed);
        // These callers have no write to refuse if they free too little. A restore must not evict instead.
        let may_evict = || self.evicts() && self.last_step_of_write() != Step::Dense;
        let may_skip = demand.last.map_or_else(may_evict, |last| last == Step::Existing);
        for index in (first..keyspace.shards()).chain(0..first) {
            let (mut has_more, mut expected) = (true, progress.freed);
            while has_more && keyspace.has_work(index, pass) {
                let done = demand.held.with((keyspace, index), Duration::ZERO, |shard| {
                    let (now, began) = (shard.clock(), stopwatch());
                    let batch = shard.take_batch(pass, now);
                    has_more = batch.has_more;
                    expected += batch.recompressed_bytes() / RECOMPRESSION_GAIN_DIVISOR;
                    if !batch.is_empty() {
                        // Elapsed time is cheaper to read than CPU time.
                        let took = Duration::from_nanos(stopwatch().saturating_sub(began));
                        self.compression.compressions.add(batch.len(), took);
                    }
                    shard.put_batch(batch) as u64
                });
                let Some(freed) = done else {
                    progress.is_blocked = true;
                    break;
                };
                progress.freed += freed;
                progress.batches_left -= 1;
                let skips = may_skip && progress.freed < expected;
                if skips {
                    (has_more, progress.is_blocked) = (false, true);
                    progress.attempts_left -= 1;
                }
                if progress.is_over(demand) {
                    next_shard.store(index + usize::from(skips), Relaxed);
                    return;
                }
            }
        }
    }

    fn take(&self, step: Step, last: Step, demand: &mut Demand<'_, '_, '_>, progress: &mut Progress<'_>) {
        match step {
            Step::Queued => self.run(Pass::Queued, demand, progress),
            Step::Existing => self.run(Pass::Existing, demand, progress),
            Step::Hot => self.run(Pass::Hot, demand, progress),
            Step::Dictionary => {
                // Training takes about 0.1 s. That is better than a refusal, but not than an eviction.
                let may_train = last == Step::Dense || !self.evicts();
                let method = if last == Step::Dense { Method::Trained } else { Method::Quick };
                while progress.is_spent(demand)
                    && self.improve_dictionary((method, may_train), progress.pressure, demand.held)
                {
                    self.run(Pass::Existing, demand, progress);
                }
            }
            Step::Dense if progress.is_spent(demand) => {
                self.restart_dense_if_due();
                self.run(Pass::Dense, demand, progress);
            }
            Step::Dense => {}
        }
    }
}

impl Progress<'_> {
    fn is_over(&self, demand: &Demand<'_, '_, '_>) -> bool {
        self.freed >= demand.wanted || self.batches_left == 0 || self.attempts_left == 0
    }

    /// Whether the steps so far have found all that they can, and it is too little.
    fn is_spent(&self, demand: &Demand<'_, '_, '_>) -> bool {
        !self.is_over(demand) && !self.is_blocked
    }
}

impl Registry {
    /// Compresses values of these stores, whatever their setting. Each step is taken in all of them before the next.
    /// Returns the bytes freed too.
    pub(crate) fn compress<'a>(
        &self,
        stores: impl Iterator<Item = &'a Store>,
        demand: &mut Demand<'_, '_, '_>,
    ) -> (Relief, u64) {
        let with_last = |store: &'a Store| (store, demand.last.unwrap_or_else(|| store.last_step_of_write()));
        let stores: smallvec::SmallVec<_, 16> = stores.map(with_last).collect();
        let mut progress = Progress {
            pressure: &self.pressure,
            freed: 0,
            batches_left: BATCHES_MAX + 2 * self.shards,
            attempts_left: (demand.wanted / ATTEMPT_BYTES).clamp(1, ATTEMPTS_MAX),
            is_blocked: false,
        };
        for step in [Step::Queued, Step::Existing, Step::Hot, Step::Dictionary, Step::Dense] {
            for &(store, last) in stores.iter().filter(|(_, last)| step <= *last) {
                if last == Step::Queued && !store.keyspace().has_queued_values() {
                    continue;
                }
                if step == Step::Queued {
                    self.start_compressing(store, Method::Quick, demand.held);
                }
                store.take(step, last, demand, &mut progress);
                if progress.is_over(demand) {
                    let is_enough = progress.freed >= demand.wanted;
                    return (if is_enough { Relief::Enough } else { Relief::Later }, progress.freed);
                }
            }
        }
        if progress.is_blocked {
            return (Relief::Later, progress.freed);
        }
        if demand.last.is_none_or(|last| last >= Step::Dictionary) {
            stores.iter().for_each(|(store, _)| store.note_exhausted());
        }
        (Relief::Exhausted, progress.freed)
    }

    /// Frees `wanted` bytes as a client's write does, in those stores whose setting allows it.
    pub(crate) fn compress_for<'a>(
        &self,
        stores: impl Iterator<Item = &'a Store>,
        wanted: u64,
    ) -> (Relief, u64) {
        let demand = &mut Demand { wanted, last: None, held: &mut HeldShards::default() };
        self.compress(stores.filter(|store| self.allows_compression(store)), demand)
    }

    /// Frees about `wanted` bytes with the cheapest steps, in the stores that are due to compress. Returns the bytes freed.
    pub(crate) fn compress_cold(&self, wanted: u64) -> u64 {
        let demand = &mut Demand { wanted, last: Some(Step::Existing), held: &mut HeldShards::default() };
        self.compress(self.stores_to_compress(), demand).1
    }

    pub(crate) fn start_compressing(&self, store: &Store, method: Method, held: &mut HeldShards<'_, '_>) {
        if !store.keyspace().compression().goal().compresses() {
            store.set_goal(Goal::Compress);
            self.limit_expansion(store);
        }
        if store.ensure_dictionary(method, &self.pressure, held) && method == Method::Quick {
            // That thread replaces it with a trained one.
            self.eviction.wake();
        }
    }
}
