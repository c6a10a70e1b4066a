//! The usage counters of one connection. `usage` aggregates them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_diagnosis_workload::usage::Amounts;
use parking_lot::Mutex;

/// The counters of one connection that `Client::traffic` does not have.
#[derive(Debug, Default)]
pub struct Meter {
    execution_ns: AtomicU64,
    errors: AtomicU64,
    slow: AtomicU64,
    /// The amounts that the ledger has already collected.
    pub(super) collected: Mutex<Amounts<u64>>,
    /// Allocated on first use, because few connections need it.
    pub(super) notes: Mutex<Option<Box<Notes>>>,
}

/// What is needed to judge a connection when it ends.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// The capability probes that have failed.
    pub probes: Vec<Box<str>>,
    /// The latest of them, if it would be a failure as the last command: the command's ID, its name and the reason.
    pub doubtful: Option<(u16, Box<str>, &'static str)>,
    /// The channel with most of the messages that it did not read in time, and the bytes by which it leads.
    pub channel: Option<(Box<[u8]>, usize)>,
}

impl Meter {
    /// Counts a command's execution time. Only the connection's own thread may call this.
    #[inline(always)]
    pub fn executed(&self, ns: u64) {
        self.execution_ns.store(self.execution_ns.load(Relaxed).wrapping_add(ns), Relaxed);
    }

    /// The execution time, the errors and the slow commands.
    pub(super) fn read(&self) -> [u64; 3] {
        [&self.execution_ns, &self.errors, &self.slow].map(|counter| counter.load(Relaxed))
    }

    /// Notes a message for a subscriber that is behind. A majority vote finds the channel with the most bytes.
    #[cold]
    pub fn note_channel(&self, channel: &[u8], bytes: usize) {
        const LEAD_BYTES_MAX: usize = 1 << 20;
        match &mut self.notes.lock().get_or_insert_default().channel {
            Some((known, lead)) if **known == *channel => *lead = (*lead + bytes).min(LEAD_BYTES_MAX),
            Some((_, lead)) if *lead >= bytes => *lead -= bytes,
            other => *other = Some((channel.into(), bytes)),
        }
    }

    pub fn channel(&self) -> Option<Box<[u8]>> {
        self.notes.lock().as_ref()?.channel.as_ref().map(|(channel, _)| channel.clone())
    }

    pub fn failed(&self) {
        self.errors.fetch_add(1, Relaxed);
    }

    pub fn was_slow(&self) {
        self.slow.fetch_add(1, Relaxed);
    }
}
