//! Output buffer limits by client class, the memory limit of all clients together, and the counters they apply to.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// Why a connection is to be closed from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// `CLIENT KILL`.
    Killed,
    /// Nothing came from it for too long.
    Idle,
    /// It has not authenticated in time.
    Unauthenticated,
    /// It let too much pile up that it should have read.
    OutputLimit,
    /// All clients together took too much memory, and it was among the largest.
    Evicted,
}

impl CloseReason {
    /// All reasons.
    pub const ALL: [Self; 5] =
        [Self::Killed, Self::Idle, Self::Unauthenticated, Self::OutputLimit, Self::Evicted];
}

/// The classes of clients whose output is limited apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientClass {
    /// All but those below.
    Normal,
    /// Replicas.
    Replica,
    /// Those that have subscribed.
    Pubsub,
}

/// All classes, in the order that Redis tells them in.
pub const CLASSES: [ClientClass; 3] = [ClientClass::Normal, ClientClass::Replica, ClientClass::Pubsub];

/// How much may wait for a client of a class; 0: no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputLimit {
    /// Bytes at which the client is closed at once.
    pub hard_bytes: u64,
    /// Bytes at which it is closed once they have been reached for `soft_seconds` without a break.
    pub soft_bytes: u64,
    /// See `soft_bytes`.
    pub soft_seconds: u64,
}

#[derive(Debug)]
struct LimitCells {
    hard_bytes: AtomicU64,
    soft_bytes: AtomicU64,
    soft_seconds: AtomicU64,
}

impl LimitCells {
    fn new(limit: OutputLimit) -> Self {
        Self {
            hard_bytes: limit.hard_bytes.into(),
            soft_bytes: limit.soft_bytes.into(),
            soft_seconds: limit.soft_seconds.into(),
        }
    }
}

/// What all clients share: limits, the memory they take together, why they were cut off.
#[derive(Debug)]
pub struct ClientPool {
    output: [LimitCells; CLASSES.len()],
    pub(super) held_bytes: AtomicUsize,
    /// As it was set: bytes, or below zero a percentage of the data's limit.
    memory_setting: AtomicI64,
    /// What that comes to; 0: no limit.
    memory_limit: AtomicUsize,
    /// What the pressure on the process's memory leaves them; `usize::MAX`: no less than is set.
    pressure_limit: AtomicUsize,
    cut: [AtomicU64; CloseReason::ALL.len()],
    query_buffer: AtomicU64,
}

impl Default for ClientPool {
    fn default() -> Self {
        let limit = |hard_bytes, soft_bytes, soft_seconds| {
            LimitCells::new(OutputLimit { hard_bytes, soft_bytes, soft_seconds })
        };
        Self {
            output: [limit(0, 0, 0), limit(256 << 20, 64 << 20, 60), limit(32 << 20, 8 << 20, 60)],
            held_bytes: 0.into(),
            memory_setting: 0.into(),
            memory_limit: 0.into(),
            pressure_limit: usize::MAX.into(),
            cut: std::array::from_fn(|_| AtomicU64::new(0)),
            query_buffer: 0.into(),
        }
    }
}

impl ClientPool {
    /// How much may wait for a client of this class.
    pub fn output_limit(&self, class: ClientClass) -> OutputLimit {
        let cells = &self.output[class as usize];
        OutputLimit {
            hard_bytes: cells.hard_bytes.load(Relaxed),
            soft_bytes: cells.soft_bytes.load(Relaxed),
            soft_seconds: cells.soft_seconds.load(Relaxed),
        }
    }

    /// Changes how much may wait for a client of this class.
    pub fn set_output_limit(&self, class: ClientClass, limit: OutputLimit) {
        let cells = &self.output[class as usize];
        cells.hard_bytes.store(limit.hard_bytes, Relaxed);
        cells.soft_bytes.store(limit.soft_bytes, Relaxed);
        cells.soft_seconds.store(limit.soft_seconds, Relaxed);
    }

    /// Bytes that all clients take together.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes.load(Relaxed)
    }

    /// `maxmemory-clients` as it was set: bytes, or below zero a percentage of the data's limit.
    pub fn memory_setting(&self) -> i64 {
        self.memory_setting.load(Relaxed)
    }

    /// Changes it.
    pub fn set_memory_setting(&self, setting: i64) {
        self.memory_setting.store(setting, Relaxed);
    }

    /// Works out what the setting comes to while the data may take `data_limit` bytes (0: no limit, and so no percentage
    /// of it).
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
    pub fn excess_bytes(&self) -> usize {
        self.held_bytes().saturating_sub(self.effective_limit())
    }

    /// The configured limit or the one for memory pressure, whichever is lower.
    pub(super) fn effective_limit(&self) -> usize {
        let set = match self.memory_limit.load(Relaxed) {
            0 => usize::MAX,
            limit => limit,
        };
        set.min(self.pressure_limit.load(Relaxed))
    }

    /// Lets all clients together hold no more than this many bytes, whatever is set; none: what is set holds alone.
    pub fn press(&self, limit_bytes: Option<u64>) {
        let limit = limit_bytes.map_or(usize::MAX, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        self.pressure_limit.store(limit, Relaxed);
    }

    /// How many clients were cut off for this reason.
    pub fn cut_count(&self, why: CloseReason) -> u64 {
        self.cut[why as usize].load(Relaxed)
    }

    /// How many clients were closed because what they had sent grew beyond the limit.
    pub fn query_buffer_count(&self) -> u64 {
        self.query_buffer.load(Relaxed)
    }

    /// Counts one of them.
    pub fn count_query_buffer(&self) {
        self.query_buffer.fetch_add(1, Relaxed);
    }

    pub(super) fn count_cut(&self, why: CloseReason) {
        self.cut[why as usize].fetch_add(1, Relaxed);
    }
}

/// What one client makes the node hold.
#[derive(Debug, Default)]
pub struct Holdings {
    /// What serves it, with all that lives as long.
    pub(super) task: AtomicUsize,
    /// Room in its input buffer that nothing has arrived for.
    pub(super) query_free: AtomicUsize,
    /// Replies that its socket has not taken.
    pub(super) unsent: AtomicUsize,
    /// Commands that wait for `EXEC`.
    pub(super) queued: AtomicUsize,
    /// What the pool counts for it.
    pub(super) counted: AtomicUsize,
    /// Since when its output has been above the soft limit, in milliseconds of its life, plus one; 0: it is not.
    pub(super) soft_since: AtomicU64,
}
