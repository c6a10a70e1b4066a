//! Every memory threshold, and the function that relates data to the memory limit that it needs.
//!
//! A threshold is a [`Share`] of a limit. Other modules apply these shares, and define none of their own.

mod budgets;
mod commitment;
mod fill;
pub mod fit;
mod share;

pub use budgets::{Budgets, data_capacity};
pub use commitment::Commitment;
pub use fill::{Fill, SERVING_BYTES, recommended_limit};
pub use share::Share;

// The size of the process, as a share of `node.memory_limit`, in ascending order.

/// The pressure level `elevated` ends below this.
pub const ELEVATED_END: Share = Share::percent(70);
/// The pressure level `elevated` begins here.
pub const ELEVATED: Share = Share::percent(75);
/// The pressure level `high` ends below this. Eviction under pressure aims for this size. It is also the limit on the
/// process for a capture that is not urgent.
pub const HIGH_END: Share = Share::percent(80);
/// The pressure level `high` begins here, and with it eviction.
pub const HIGH: Share = Share::percent(85);
/// Keys are evicted to keep resident memory here, even if allocated memory is lower.
pub const RESIDENT_GOAL: Share = Share::percent(88);
/// An import or a migration may fill a node up to this if no store evicts. The rest is for writes.
pub const LOADED: Share = Share::percent(90);
/// The pressure level `critical` ends below this. It is close to `WRITES`, so that the level ends soon after writes are
/// accepted again.
pub const CRITICAL_END: Share = Share::percent(94);
/// The pressure level `critical` begins here, and writes that need memory are refused.
pub const WRITES: Share = Share::percent(95);
/// TTLs and other bookkeeping may reach this, so that a key that was just written can still get its TTL.
pub const BOOKKEEPING: Share = RECOVERY_MIN;
/// Recovery may always reach this, however small the limit is.
pub const RECOVERY_MIN: Share = Share::percent(96);
/// Requests, replies and scripts may reach this, so that a full node can still be read.
pub const REQUESTS: Share = Share::percent(97);
/// A small write may proceed below this while pages are still being reclaimed.
pub const WRITES_WHILE_RECLAIMING: Share = REQUESTS;
/// Recovery may reach this, so that acknowledged data fits beside the buffers of the load.
pub const RECOVERY_MAX: Share = Share::percent(99);

/// A script that has already written may reach this, if its store can evict the excess afterwards.
pub const FINISHING_SCRIPT: Share = RECOVERY_MAX;

/// Blocks of a snapshot are admitted after they are loaded, so recovery leaves this much for them.
const RECOVERY_BLOCKS_BYTES: u64 = 3 << 20;

/// The size that the process may reach during recovery.
pub fn recovery_ceiling(limit: u64) -> u64 {
    limit.saturating_sub(RECOVERY_BLOCKS_BYTES).clamp(RECOVERY_MIN.of(limit), RECOVERY_MAX.of(limit))
}

/// The share of the process's code that a running restore may displace. The restore does not run that code, so the kernel
/// can page it out.
const DISPLACED_CODE: Share = Share::new(3, 4);

/// The size that the process may reach during a restore, or during a recovery that cannot evict.
pub fn restore_ceiling(limit: u64, code_bytes: u64) -> u64 {
    recovery_ceiling(limit) + DISPLACED_CODE.of(code_bytes)
}

/// The smallest `node.memory_limit`.
pub const LIMIT_BYTES_MIN: u64 = 32 << 20;

// What one use may take, as a share of `node.memory_limit`.

/// Keys are evicted only for a reservation of up to this size, because its command may yet be refused, or not be a
/// write.
pub const EVICTING_RESERVATION: Share = Share::one_in(4);
/// The most data that is evicted for one script. The limit is needed because a script may never end.
pub const SCRIPT_EVICTION: Share = Share::one_in(2);
/// All client buffers, from the level `high` on. The share is large enough for the largest request for which keys are
/// evicted.
pub const CLIENTS_AT_HIGH: Share = Share::one_in(8);
/// All client buffers, while writes are refused.
pub const CLIENTS_AT_CRITICAL: Share = Share::one_in(20);
/// The writes that wait for a Redis replica during its full sync.
pub const REDIS_REPLICA_LAG: Share = Share::one_in(8);
/// All watched keys, blocked commands, broadcast prefixes and client names.
pub const SESSIONS: Share = Share::one_in(8);
/// All subscriptions.
pub const SUBSCRIPTIONS: Share = Share::one_in(8);
/// The scripts from `SCRIPT LOAD`.
pub const LOADED_SCRIPTS: Share = Share::one_in(8);
/// The scripts that only `EVAL` has sent.
pub const EVAL_SCRIPTS: Share = Share::one_in(16);
/// The keys that are tracked for client-side caching.
pub const TRACKING: Share = Share::one_in(16);
/// All search cursors.
pub const CURSORS: Share = Share::one_in(16);
/// Each of the slow log, the two other command logs and the ACL log.
pub const LOG: Share = Share::one_in(64);
/// A node's counts of the other nodes' subscribers.
pub const SUBSCRIBER_MIRROR: Share = Share::one_in(8);
/// The messages that wait to be relayed to the other nodes.
pub const RELAY_QUEUES: Share = Share::one_in(8);
/// All replication backlogs.
pub const BACKLOGS: Share = Share::one_in(16);
/// All replication backlogs, from the level `high` on.
pub const BACKLOGS_AT_HIGH: Share = Share::one_in(64);
/// All writes that wait for the spool. More could bring a full cache under memory pressure.
pub const SPOOLING: Share = Share::one_in(64);
/// The diagnostics of all stores.
pub const DIAGNOSTICS: Share = Share::one_in(32);
/// The old values that a capture may always keep alive.
pub const CAPTURE_RETAINED: Share = Share::one_in(32);
/// The samples of a background compression training under memory pressure. The training waits until it fits below
/// `WRITES`.
pub const TRAINING_SAMPLES: Share = Share::one_in(192);
/// The threads that load a snapshot or replay the WAL, with their buffers.
pub const LOADING_THREADS: Share = Share::one_in(64);
/// If the data files are larger, each store's snapshot is loaded only when the replay of the WAL needs it.
pub const FILES_LOADED_TOGETHER: Share = Share::one_in(16);
/// Data that a backup or a restore protects from eviction may grow by this, because data can grow without writes.
pub const PROTECTED_DRIFT: Share = Share::one_in(256);
/// A larger snapshot block or WAL frame is loaded alone.
pub const LARGE_BLOCK: Share = Share::one_in(256);
/// A recovery has room for this much beside the data of a full node, such as a second copy of a snapshot block.
pub const RECOVERY_SLACK: Share = Share::one_in(50);

// The least memory that an action must be able to free to be worth its cost, as a share of `node.memory_limit`.

/// The threshold for returning unused pages to the OS.
pub const PURGE: Share = Share::one_in(100);
/// The threshold for returning unused pages to the OS without waiting for the interval between purges.
pub const URGENT_PURGE: Share = Share::one_in(25);
/// The threshold for defragmenting on the background thread under memory pressure.
pub const DEFRAGMENTATION: Share = Share::one_in(50);
/// The threshold at which a thread that adds data reclaims pages while there is still room.
pub const EARLY_RECLAIM: Share = Share::one_in(64);
/// The threshold at which a thread that adds data reclaims pages instead of evicting keys, refusing a write or exiting.
pub const FULL_RECLAIM: Share = Share::one_in(256);
/// One eviction for the process's memory limit frees this much, because evicting a few scattered keys releases few
/// pages.
pub const PROCESS_EVICTION: Share = Share::one_in(50);

/// Fragmentation is the cause of memory pressure if partly used pages have this much free, as a share of
/// `node.memory_limit`. It is the distance from `WRITES` to `HIGH`.
const FRAGMENTED: Share = Share::percent(10);
/// Fragmentation also requires this share of the partly used pages to be free. Defragmentation empties a page that has
/// at least this share free.
const FRAGMENTED_PAGES: Share = Share::one_in(4);

/// Whether fragmentation is why a process is near its limit. `free_bytes` of the allocator's `page_bytes` are unused.
pub fn is_fragmented(free_bytes: u64, page_bytes: u64, limit: u64) -> bool {
    free_bytes >= FRAGMENTED.of(limit) && free_bytes > FRAGMENTED_PAGES.of(page_bytes)
}

// Shares of a limit on data: `cache.max_memory`, or a store's `max_memory`.

/// `value-compression auto` starts when the data would fill this without compression.
pub const COMPRESSION_START: Share = Share::one_in(2);
/// `value-compression auto` stops when the data would fill less than this without compression.
pub const COMPRESSION_STOP: Share = Share::new(3, 8);
/// A replay removes expired keys above this.
pub const REPLAY_EXPIRY: Share = Share::new(3, 4);
/// Above this, keys without a TTL are reported for crowding a store that cannot evict them.
pub const CROWDED: Share = Share::new(4, 5);
/// A resharding may plan to fill this.
pub const RESHARDING_PLANNED: Share = Share::percent(90);
/// A resharding is cancelled above this.
pub const RESHARDING_EXHAUSTED: Share = Share::percent(95);
/// Compressed values are expanded only while this stays free.
pub const FREE_FOR_EXPANSION: Share = Share::one_in(16);
/// While writes evict keys, hot values may exceed a limit by this until the next write.
pub const HOT_EXCESS: Share = Share::one_in(1024);
/// A write that reaches a limit may free this much more than it needs, for the writes that follow.
pub const FREED_AHEAD: Share = Share::one_in(1024);
/// A restore may plan to exceed a limit by this. It is below `TOLERATED_EXCESS`, because planned sizes are lower
/// bounds.
pub const RESTORE_EXCESS: Share = TOLERATED_EXCESS.halved();
/// If the data that a restore replaces already exceeds a limit, the restore may plan the same excess, up to this.
pub const REPLACED_EXCESS: Share = Share::one_in(4);
/// A restore that has passed its check may exceed a limit by this, however low its estimate was.
pub const RESTORED_EXCESS: Share = Share::one_in(1);
/// The upper estimate of a restore may exceed a limit by this.
pub const ESTIMATED_EXCESS: Share = RESTORED_EXCESS.halved();
/// Data that cannot be refused may exceed a limit by this before the slow steps of compression are used. The excess is
/// tolerated until a write needs memory.
pub const TOLERATED_EXCESS: Share = Share::one_in(64);
/// Writes may exceed a limit by this while values wait to be compressed in locked shards.
pub const WAITING_EXCESS: Share = Share::one_in(64);
/// Data that exceeds a limit by this is compressed even if the setting disables compression. A replica does not reach
/// this excess in normal operation.
pub const RESCUE_EXCESS: Share = Share::one_in(16);

/// Bookkeeping may exceed a limit by this. It is enough to give every key of a full store a TTL, however small the keys.
const BOOKKEEPING_EXCESS: Share = Share::one_in(2);
const BOOKKEEPING_EXCESS_BYTES_MIN: u64 = 1 << 20;

/// The size that bookkeeping may take the data to, if nothing can be evicted.
pub fn bookkeeping_ceiling(data_limit: u64) -> u64 {
    data_limit.saturating_add(BOOKKEEPING_EXCESS.of(data_limit).max(BOOKKEEPING_EXCESS_BYTES_MIN))
}

// Shares of a node's capacity.

/// Budgets that exceed the capacity are scaled down to this if a store has none, so that it still accepts writes.
pub const SCALED_BUDGETS: Share = Share::new(15, 16);
/// Data that cannot be evicted is reported if it exceeds the shared memory by this. Ordinary writes stay below it.
pub const OVERCOMMITTED: Share = Share::one_in(16);
/// New replicas may fill this, so that the node still accepts writes afterwards.
pub const PLACED: Share = Share::percent(95);
/// A node may exceed its capacity by this while another leader evicts, and still gets a full sync then.
pub const CAPACITY_EXCESS: Share = Share::one_in(32);
/// Draining a queue may take a replica this far beyond the data at which it refuses writes.
pub const DRAINING_EXCESS: Share = Share::one_in(64);
/// A large write may add this to `CAPACITY_EXCESS`, because other leaders could not evict for it in advance.
pub const LARGE_WRITE_EXCESS: Share = Share::one_in(8);
/// The leaders of a full node evict from this much of its coldest keys, in addition to its excess.
pub const COLD_KEYS: Share = Share::one_in(8);
/// A leader's write does not wait for a full node while the leader's evictable keys there stay within this. A store may
/// add this much to full shared memory, for keys that are about to get their TTL.
pub const NEGLIGIBLE: Share = Share::one_in(256);
/// A leader may write this much to a full node between two checks.
pub const CAPACITY_CHECK: Share = Share::one_in(4096);
/// A leader reports when its data has changed by this.
pub const CAPACITY_REPORT: Share = Share::one_in(256);

// Shares of free memory.

/// A leader checks and reports after writing this much to a node, if that exceeds `CAPACITY_CHECK` or
/// `CAPACITY_REPORT`, respectively.
pub const FREE_PER_REPORT: Share = Share::one_in(16);
/// A Lua state may grow by this.
pub const FREE_FOR_SCRIPT: Share = Share::one_in(2);
/// A reply whose upper bound is within this needs no exact measurement.
pub const FREE_FOR_UNMEASURED_REPLY: Share = Share::one_in(4);

// Shares of the data.

/// One eviction during recovery frees at least this.
pub const RECOVERY_EVICTION: Share = Share::one_in(16);
/// The allocator's metadata and partly used pages add at least this to newly loaded data.
pub const PAGE_OVERHEAD: Share = Share::one_in(64);
/// The size of a full cache varies by up to this as it evicts.
pub const CACHE_VARIATION: Share = Share::one_in(16);
/// A recommended limit leaves room for the data to grow by this.
pub const RECOMMENDED_GROWTH: Share = Share::one_in(10);

#[cfg(test)]
mod tests;
