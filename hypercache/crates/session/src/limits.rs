//! Output buffer limits by client class, the memory limit of all clients together, and the counters they apply to.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, AtomicUsize};

use hypercache_config::OutputLimits;

use crate::tally::TALLIES;

/// Why the server closes a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// `CLIENT KILL`.
    Killed,
    /// The idle timeout expired.
    Idle,
    /// The client has not authenticated in time.
    Unauthenticated,
    /// The client exceeded its output buffer limit.
    OutputLimit,
    /// The clients together exceeded their memory limit, and this client was among the largest.
    Evicted,
    /// Another node could not relay a message for one of the client's subscriptions.
    MissedMessage,
}

impl CloseReason {
    pub const ALL: [Self; 6] = [
        Self::Killed,
        Self::Idle,
        Self::Unauthenticated,
        Self::OutputLimit,
        Self::Evicted,
        Self::MissedMessage,
    ];
}

/// Each class has its own output buffer limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientClass {
    Normal,
    Replica,
    Pubsub,
}

/// In the order in which Redis reports them.
pub const CLASSES: [ClientClass; 3] = [ClientClass::Normal, ClientClass::Replica, ClientClass::Pubsub];

/// The output buffer limit of a class. 0 means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputLimit {
    /// A client that reaches this size is closed immediately.
    pub hard_bytes: u64,
    /// A client that stays at or above this size for `soft_seconds` is closed.
    pub soft_bytes: u64,
    pub soft_seconds: u64,
}

impl OutputLimit {
    fn fields(self) -> [u64; 3] {
        [self.hard_bytes, self.soft_bytes, self.soft_seconds]
    }
}

/// The state that all clients share: their limits, their total memory and the disconnection counters.
#[derive(Debug)]
pub struct ClientPool {
    /// For each client class, the three fields of its `OutputLimit`.
    output: [[AtomicU64; 3]; CLASSES.len()],
    pub(super) held_bytes: AtomicUsize,
    pub(super) tallies: [AtomicU32; TALLIES],
    /// `maxmemory-clients`: bytes, or a percentage of `maxmemory` if negative.
    memory_setting: AtomicI64,
    /// The setting in bytes, or 0 for no limit.
    memory_limit: AtomicUsize,
    /// The limit that memory pressure imposes, or `usize::MAX` for none.
    pressure_limit: AtomicUsize,
    disconnects: [AtomicU64; CloseReason::ALL.len()],
    query_buffer: AtomicU64,
}

impl From<&hypercache_config::OutputLimit> for OutputLimit {
    /// Rounds the soft limit's duration up to whole seconds.
    fn from(configured: &hypercache_config::OutputLimit) -> Self {
        Self {
            hard_bytes: configured.hard,
            soft_bytes: configured.soft,
            soft_seconds: configured.soft_time.as_secs() + u64::from(configured.soft_time.subsec_nanos() > 0),
        }
    }
}

impl Default for ClientPool {
    fn default() -> Self {
        let OutputLimits { normal, pubsub } = &OutputLimits::default();
        let replica = OutputLimit { hard_bytes: 256 << 20, soft_bytes: 64 << 20, soft_seconds: 60 };
        Self {
            output: [normal.into(), replica, pubsub.into()].map(|limit| limit.fields().map(AtomicU64::new)),
            held_bytes: 0.into(),
            tallies: Default::default(),
            memory_setting: 0.into(),
            memory_limit: 0.into(),
            pressure_limit: usize::MAX.into(),
            disconnects: std::array::from_fn(|_| AtomicU64::new(0)),
            query_buffer: 0.into(),
        }
    }
}

impl ClientPool {
    #[inline]
    pub fn output_limit(&self, class: ClientClass) -> OutputLimit {
        let [hard, soft, seconds] = &self.output[class as usize];
        OutputLimit {
            hard_bytes: hard.load(Relaxed),
            soft_bytes: soft.load(Relaxed),
            soft_seconds: seconds.load(Relaxed),
        }
    }

    pub fn set_output_limit(&self, class: ClientClass, limit: OutputLimit) {
        for (cell, value) in self.output[class as usize].iter().zip(limit.fields()) {
            cell.store(value, Relaxed);
        }
    }

    /// The memory of all clients together.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.held_bytes.load(Relaxed)
    }

    /// `maxmemory-clients`: bytes, or a percentage of `maxmemory` if negative.
    pub fn memory_setting(&self) -> i64 {
        self.memory_setting.load(Relaxed)
    }

    pub fn set_memory_setting(&self, setting: i64) {
        self.memory_setting.store(setting, Relaxed);
    }

    /// Converts the setting to bytes, given a `maxmemory` of `data_limit`. If `data_limit` is 0 (no limit), a
    /// percentage also means no limit.
    pub fn resolve_memory_limit(&self, data_limit: u64) {
        let setting = self.memory_setting();
        let bytes = if setting >= 0 {
            setting.unsigned_abs()
        } else {
            (u128::from(data_limit) * u128::from(setting.unsigned_abs()) / 100) as u64
        };
        self.memory_limit.store(usize::try_from(bytes).unwrap_or(usize::MAX), Relaxed);
    }

    /// Bytes by which all clients together are above their limit.
    #[inline]
    pub fn excess_bytes(&self) -> usize {
        self.held_bytes().saturating_sub(self.effective_limit())
    }

    /// The configured limit or the one for memory pressure, whichever is lower.
    #[inline]
    pub(super) fn effective_limit(&self) -> usize {
        let set = match self.memory_limit.load(Relaxed) {
            0 => usize::MAX,
            limit => limit,
        };
        set.min(self.pressure_limit.load(Relaxed))
    }

    /// Caps the memory of all clients during memory pressure. None leaves only the configured limit.
    pub fn set_pressure_limit(&self, limit_bytes: Option<u64>) {
        let limit = limit_bytes.map_or(usize::MAX, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        self.pressure_limit.store(limit, Relaxed);
    }

    pub fn disconnect_count(&self, why: CloseReason) -> u64 {
        self.disconnects[why as usize].load(Relaxed)
    }

    /// The number of clients that were closed for exceeding the query buffer limit.
    pub fn query_buffer_count(&self) -> u64 {
        self.query_buffer.load(Relaxed)
    }

    pub fn count_query_buffer(&self) {
        self.query_buffer.fetch_add(1, Relaxed);
    }

    pub(super) fn count_disconnect(&self, why: CloseReason) {
        self.disconnects[why as usize].fetch_add(1, Relaxed);
    }
}

/// The memory that one client uses, in bytes.
#[derive(Debug, Default)]
pub struct MemoryUsage {
    /// The connection's task and the state that it owns.
    pub(super) task: AtomicUsize,
    /// Unused capacity of the query buffer.
    pub(super) query_free: AtomicUsize,
    /// Input that was read while the replies were stalled.
    pub(super) early: AtomicU64,
    /// Replies that the socket has not accepted.
    pub(super) unsent: AtomicUsize,
    /// Commands queued for `EXEC`.
    pub(super) queued: AtomicUsize,
    /// This client's share of the pool's total.
    pub(super) counted: AtomicUsize,
    /// When the output reached the soft limit, in milliseconds since the client connected, plus one. 0 if it is below
    /// the limit.
    pub(super) soft_since: AtomicU64,
}
