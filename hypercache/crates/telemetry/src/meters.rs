//! Hot-path counters and histograms. Each thread has its own shard, and readers sum the shards.
//!
//! A thread writes only to its own shard, with a relaxed load and store, so cores do not contend for cache lines. The
//! cells of a (store, command) pair are allocated on first use. A shard outlives its thread and is reused by the next
//! one, so no count is lost and short-lived threads cost no memory.

mod cells;
mod names;
mod sums;
mod totals;

use std::cell::{OnceCell, RefCell};
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, Weak};

pub use cells::Proto;
use cells::Shard;
use hypercache_base::named_enum;
use hypercache_config::STORES_MAX;
use names::Names;
use parking_lot::Mutex;
pub use sums::Sums;
pub use totals::{CommandTotals, LatencyTotals, Series, StoreTotals, Totals};

use crate::buckets::LAG_BUCKETS;
use crate::fault::Fault;
use crate::waited::Waited;

/// Label of commands that are not in the command table.
pub const OTHER: &str = "_OTHER";

/// The error codes that have their own label value. The last entry covers all others.
pub const ERROR_TYPES: [&str; 30] = [
    "ERR",
    "WRONGTYPE",
    "OOM",
    "NOAUTH",
    "WRONGPASS",
    "NOPERM",
    "SYNTAX",
    "EXECABORT",
    "NOPROTO",
    "NOSCRIPT",
    "NOTBUSY",
    "BUSY",
    "BUSYKEY",
    "BUSYGROUP",
    "NOGROUP",
    "UNKILLABLE",
    "LOADING",
    "READONLY",
    "MISCONF",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "CROSSSLOT",
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "UNBLOCKED",
    "INVALIDOBJ",
    "NOREPLICAS",
    "NOSTORE",
    OTHER,
];

/// Why a read missed. `never_seen` includes keys that the miss history has forgotten.
pub const MISS_REASONS: [&str; 4] = ["never_seen", "deleted", "expired", "evicted"];

/// The index, after all stores, of the cells for commands that scripts call.
const SCRIPTS: usize = STORES_MAX;

/// One executed command.
#[derive(Debug, Clone, Copy)]
pub struct CommandSample {
    /// Index into the command names; what is beyond them counts as `_OTHER`.
    pub command: u16,
    /// Index into the store names.
    pub store: u16,
    /// The reply was an error.
    pub failed: bool,
    /// The latency: from reading the command until its reply may be sent.
    pub service_ns: u64,
    /// The execution alone.
    pub execution_ns: u64,
}

/// One batch of a client's requests.
#[derive(Debug, Clone, Copy)]
pub struct BatchSample {
    pub proto: Proto,
    pub commands: u32,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

named_enum! {
    /// How an expired key was found.
    pub enum ExpiryMode as label {
        /// By a command that accessed it.
        Lazy = "lazy",
        /// By a sweep.
        Active = "active",
    }
}

/// The hot path's counters of one node.
#[derive(Debug)]
pub struct Meters {
    id: u64,
    this: Weak<Meters>,
    commands: Vec<String>,
    /// Copied on write, so that nothing waits while a reader sums the cells.
    stores: Mutex<Arc<Names>>,
    names_version: AtomicU32,
    /// The highest queue time reported so far. It is a difference of racing sums, and a counter must not fall.
    queue_ns: AtomicU64,
    other: usize,
    shards: Mutex<Shards>,
}

#[derive(Debug, Default)]
struct Shards {
    all: Vec<Arc<Shard>>,
    /// The shards of threads that have exited.
    free: Vec<Arc<Shard>>,
}

thread_local! {
    /// This thread's shard for the first node that it has served.
    static FIRST: OnceCell<Local> = const { OnceCell::new() };
    /// Its other shards, if the process holds several nodes.
    static OTHERS: RefCell<Vec<Local>> = const { RefCell::new(Vec::new()) };
}

struct Local {
    id: u64,
    shard: Arc<Shard>,
    owner: Weak<Meters>,
}

impl Drop for Local {
    fn drop(&mut self) {
        if let Some(owner) = self.owner.upgrade() {
            owner.shards.lock().free.push(self.shard.clone());
        }
    }
}

impl Meters {
    /// Samples refer to commands and stores by their index in these lists.
    pub(super) fn new(mut commands: Vec<String>, stores: Vec<String>) -> Arc<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let other = commands.iter().position(|name| name == OTHER).unwrap_or_else(|| {
            commands.push(OTHER.to_owned());
            commands.len() - 1
        });
        let stores = if stores.is_empty() { vec!["default".to_owned()] } else { stores };
        let stores = Mutex::new(Arc::new(Names::new(stores)));
        let id = NEXT.fetch_add(1, Relaxed);
        Arc::new_cyclic(|this| Self {
            id,
            this: this.clone(),
            commands,
            stores,
            names_version: AtomicU32::new(0),
            queue_ns: AtomicU64::new(0),
            other,
            shards: Mutex::new(Shards::default()),
        })
    }

    /// Names of the commands, by index; `_OTHER` is among them.
    pub fn command_names(&self) -> &[String] {
        &self.commands
    }

    /// The names of the existing stores.
    pub fn store_names(&self) -> Vec<Arc<str>> {
        self.stores.lock().present().collect()
    }

    /// For each store, a number that changes when a store of that name is created again.
    pub(crate) fn store_generations(&self) -> std::collections::HashMap<Arc<str>, u32> {
        self.stores.lock().generations().collect()
    }

    /// Assigns an index to a new store, or to none. The store's counts start at zero.
    ///
    /// Only their own threads may write the cells, so they are not reset. Their current values are subtracted from
    /// later readings instead.
    pub fn name_store(&self, store: usize, name: Option<&str>) {
        let mut names = self.stores.lock();
        let base = totals::Base::of(self, store);
        Arc::make_mut(&mut names).rename(store, name, base);
        self.names_version.fetch_add(1, Release);
    }

    /// The name of a command, `_OTHER` if there is none.
    pub fn command_name(&self, command: u16) -> &str {
        &self.commands[self.command_index(command)]
    }

    /// Changes whenever the name at any store index does, which invalidates cached names.
    pub fn store_names_version(&self) -> u32 {
        self.names_version.load(Acquire)
    }

    /// The name of a store, or of the last one with its index.
    pub fn store_name(&self, store: u16) -> Arc<str> {
        self.stores.lock().last(usize::from(store))
    }

    #[inline(always)]
    pub fn command(&self, sample: CommandSample) {
        let CommandSample { command, store, failed, service_ns, execution_ns } = sample;
        self.count_command(command, store, failed, service_ns, execution_ns);
    }

    /// Takes the fields of a sample in registers. Inlined into another crate, it would reach the thread-local through a
    /// call.
    #[inline(never)]
    fn count_command(&self, command: u16, store: u16, failed: bool, service_ns: u64, execution_ns: u64) {
        let sample = CommandSample { command, store, failed, service_ns, execution_ns };
        let (store, command) = (self.store_index(store), self.command_index(command));
        self.with(
            #[inline(always)]
            move |shard| shard.store(store).command(command, sample),
        );
    }

    /// Counts the waits that are part of one command's latency. Call it before `command`.
    #[inline]
    pub fn command_waited(&self, waited: Waited) {
        self.with(move |shard| shard.command_waited(waited));
    }

    /// Counts a command that a script called. As in Redis it appears in `INFO`, but it is not a client command.
    #[inline]
    pub fn script_command(&self, command: u16, execution_ns: u64, error_type: Option<&str>) {
        let (index, kind) = (self.command_index(command), error_type.map(error_type_index));
        let sample = CommandSample {
            command,
            store: 0,
            failed: kind.is_some(),
            service_ns: execution_ns,
            execution_ns,
        };
        self.with(move |shard| {
            shard.store(SCRIPTS).command(index, sample);
            if let Some(kind) = kind {
                shard.script_error(kind);
            }
        });
    }

    /// Counts a command, or a part of one, that ran for another node.
    pub fn peer_command(&self, store: u16, failed: bool, execution_ns: u64) {
        let store = self.store_index(store);
        self.with(move |shard| shard.peer_command(store, failed, execution_ns));
    }

    /// Counts an error reply by its code. Unknown codes count as `_OTHER`.
    pub fn error(&self, command: u16, error_type: &str, fault: Fault) {
        let command = self.command_index(command);
        let kind = error_type_index(error_type);
        self.with(|shard| shard.error(command, kind, fault));
    }

    /// Counts a command that was rejected before it ran. It must also be counted as failed.
    pub fn refused(&self, command: u16) {
        let command = self.command_index(command);
        self.with(|shard| shard.refused(command));
    }

    /// Counts a slow command.
    pub fn slow(&self, command: u16) {
        let command = self.command_index(command);
        self.with(|shard| shard.slow(command));
    }

    /// Counts the hits of reads, and their misses of keys that were never seen.
    #[inline(always)]
    pub fn lookups(&self, store: u16, hits: u32, never_seen: u32) {
        let store = self.store_index(store);
        self.with(move |shard| shard.store(store).lookups(hits, never_seen));
    }

    /// Counts the misses for the other `MISS_REASONS`.
    pub fn missed(&self, store: u16, departed: [u32; MISS_REASONS.len() - 1]) {
        let store = self.store_index(store);
        self.with(|shard| shard.store(store).missed(departed));
    }

    /// Counts changes to data.
    #[inline(always)]
    pub fn changed(&self, store: u16, changes: u32) {
        let store = self.store_index(store);
        self.with(move |shard| shard.store(store).changed(changes));
    }

    #[inline]
    pub fn batch(&self, batch: BatchSample) {
        self.with(|shard| shard.batch(batch));
    }

    /// Counts bytes received from a Redis primary and sent to Redis replicas.
    pub fn redis_replication(&self, bytes_in: u64, bytes_out: u64) {
        self.with(|shard| shard.redis_replication.count(bytes_in, bytes_out));
    }

    /// Counts a wait for a shard lock.
    pub fn lock_waited(&self, ns: u64) {
        self.with(|shard| shard.lock_waits.record(ns));
    }

    /// Counts a batch's waits for the WAL and for replicas.
    pub fn waited(&self, waited: Waited) {
        self.with(|shard| {
            let waits =
                [(waited.log_ns, &shard.log_waits), (waited.replication_ns, &shard.replication_waits)];
            waits.iter().filter(|(ns, _)| *ns > 0).for_each(|(ns, of)| of.record(*ns));
        });
    }

    /// Counts the time to write a batch's replies to the socket.
    #[inline]
    pub fn flushed(&self, ns: u64) {
        self.with(|shard| shard.flushes.record(ns));
    }

    pub fn expired(&self, store: u16, mode: ExpiryMode, keys: u64, fields: u64, sessions: u64) {
        let store = self.store_index(store);
        self.with(|shard| shard.store(store).expired(mode, keys, fields, sessions));
    }

    /// Counts expiry lags: the keys per bucket of `buckets::LAG_SECONDS`, and their total lag.
    pub fn expiry_lags(&self, store: u16, counts: &[u32; LAG_BUCKETS], sum_ms: u64) {
        let store = self.store_index(store);
        self.with(|shard| shard.store(store).expiry_lags(counts, sum_ms));
    }

    /// The sums over all threads.
    pub fn totals(&self) -> Totals {
        Totals::gather(self, self.command_names())
    }

    /// Like `totals`, but `by_command` and `errors` are empty. They take most of its time and memory.
    pub fn store_totals(&self) -> Totals {
        Totals::gather(self, &[])
    }

    /// Node-wide sums, which are much cheaper than `totals`.
    pub fn sums(&self) -> Sums {
        Sums::gather(self)
    }

    /// The memory of all threads' cells.
    pub fn held_bytes(&self) -> usize {
        self.all().iter().map(|shard| shard.held_bytes()).sum()
    }

    /// One store's `StoreTotals::changes`, which is much cheaper than `totals`.
    pub fn changes(&self, store: usize) -> u64 {
        totals::changes(self, store)
    }

    /// All shards, including those of exited threads.
    fn all(&self) -> Vec<Arc<Shard>> {
        self.shards.lock().all.clone()
    }

    #[inline]
    fn command_index(&self, command: u16) -> usize {
        let index = usize::from(command);
        if index < self.commands.len() { index } else { self.other }
    }

    #[inline]
    fn store_index(&self, store: u16) -> usize {
        usize::from(store).min(STORES_MAX - 1)
    }

    /// Runs `write` on this thread's shard.
    #[inline(always)]
    fn with(&self, write: impl Fn(&Shard)) {
        let written = FIRST.try_with(
            #[inline(always)]
            |first| match first.get() {
                Some(local) if local.id == self.id => {
                    write(&local.shard);
                    true
                }
                _ => false,
            },
        );
        if written != Ok(true) {
            let (shard, _borrowed) = self.another_shard();
            write(&shard);
        }
    }

    /// The slow path of `with`: the thread has no shard yet, is exiting, or serves several nodes. An exiting thread only
    /// borrows a shard, until the second result is dropped.
    #[cold]
    #[inline(never)]
    fn another_shard(&self) -> (Arc<Shard>, Option<Local>) {
        let own = |local: &Local| (local.id == self.id).then(|| Arc::clone(&local.shard));
        let first = FIRST.try_with(|first| own(first.get_or_init(|| self.adopt())));
        let other = || {
            OTHERS.try_with(|others| {
                let mut others = others.borrow_mut();
                if !others.iter().any(|local| local.id == self.id) {
                    others.retain(|local| local.owner.strong_count() > 0);
                    others.push(self.adopt());
                }
                others.iter().find_map(own)
            })
        };
        if let Some(shard) = first.ok().flatten().or_else(|| other().ok().flatten()) {
            return (shard, None);
        }
        let borrowed = self.adopt();
        (Arc::clone(&borrowed.shard), Some(borrowed))
    }

    /// Takes a free shard, or creates one.
    fn adopt(&self) -> Local {
        let mut shards = self.shards.lock();
        let shard = shards.free.pop().unwrap_or_else(|| {
            let shard = Arc::new(Shard::new(self.commands.len(), SCRIPTS + 1));
            shards.all.push(shard.clone());
            shard
        });
        Local { id: self.id, shard, owner: self.this.clone() }
    }
}

fn error_type_index(error_type: &str) -> usize {
    ERROR_TYPES.iter().position(|known| *known == error_type).unwrap_or(ERROR_TYPES.len() - 1)
}

#[cfg(test)]
mod tests;
