//! The owner of a node's capture work: snapshots, full syncs, backups and syncs to Redis.
//!
//! A shard supports one capture at a time, so each job first obtains a [`Claim`] on its keys. A job that has to wait hurries
//! the jobs in its way and may cancel them (`rules`). A capture that keeps too much memory alive is cancelled by the flush or
//! write that causes it (`keyspace::capture::Control`) or by [`Captures::relieve`].

mod queue;
mod rules;

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_data::keyspace::capture::Control;
use parking_lot::{Condvar, Mutex};
pub use rules::{Scope, Work};

use crate::captures::queue::Queue;

/// How often a waiting job checks its timeouts and whether its caller still wants it.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Orders the capture work of one node.
#[derive(Debug, Default, Clone)]
pub struct Captures(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    released: Condvar,
}

/// The right to run one job. Dropping it lets the next one start.
#[derive(Debug)]
#[must_use]
pub struct Claim {
    captures: Captures,
    id: u64,
    /// The control to give to the job's capture.
    pub control: Arc<Control>,
}

/// The capture work of a node, for `INFO`.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Status {
    /// The running jobs, oldest first.
    pub running: Vec<Work>,
    /// The waiting jobs, oldest first.
    pub waiting: Vec<Work>,
    /// The number of jobs that were cancelled since the start.
    pub cancelled: u64,
}

impl Captures {
    /// Blocks until the job may run. Returns `None` if the node is stopping, or if `keep_waiting` returns false; it is called
    /// about every 50 ms. The caller must hold no shard lock and no conflicting claim.
    pub fn claim(&self, work: Work, scope: Scope, mut keep_waiting: impl FnMut() -> bool) -> Option<Claim> {
        let (id, control) = self.0.queue.lock().enter(work, scope, Instant::now())?;
        let claim = Claim { captures: self.clone(), id, control };
        loop {
            let mut queue = self.0.queue.lock();
            if queue.try_start(claim.id, Instant::now()) {
                drop(queue);
                return Some(claim);
            }
            self.0.released.wait_for(&mut queue, POLL_INTERVAL);
            drop(queue);
            if claim.is_cancelled() || !keep_waiting() {
                return None;
            }
        }
    }

    /// As `claim`, without blocking. After a failure the job keeps its place for three seconds, so repeated attempts are
    /// equivalent to waiting.
    pub fn try_claim(&self, work: Work, scope: Scope) -> Option<Claim> {
        let (mut queue, now) = (self.0.queue.lock(), Instant::now());
        let (id, control) = queue.enter(work, scope, now)?;
        if queue.try_start(id, now) {
            return Some(Claim { captures: self.clone(), id, control });
        }
        queue.keep_place(id, now);
        None
    }

    /// Takes a reading of the process's memory, and cancels a capture if that avoids eviction or refused writes. A limit of 0
    /// means none. Returns the bytes that cancelled captures have released.
    pub fn relieve(&self, resident_bytes: u64, limit_bytes: u64) -> u64 {
        let cancelled = self.0.queue.lock().relieve(resident_bytes, limit_bytes);
        let release = |control: &Arc<Control>| {
            let bytes = control.retained_bytes();
            control.release();
            bytes.saturating_sub(control.retained_bytes())
        };
        cancelled.iter().map(release).sum()
    }

    /// Prepares for a shutdown: hurries snapshots, and cancels and refuses all other work.
    pub fn close(&self) {
        self.0.queue.lock().close();
    }

    pub fn is_closed(&self) -> bool {
        self.0.queue.lock().is_closed()
    }

    /// The memory that captures keep alive: old values and flushed keys that they have yet to write or send.
    pub fn retained_bytes(&self) -> u64 {
        self.0.queue.lock().retained_bytes()
    }

    pub fn status(&self) -> Status {
        self.0.queue.lock().status(Instant::now())
    }
}

impl Claim {
    /// Why the job was cancelled, if it was: `flush`, `memory`, `shutdown`, or the word of the work that needed its keys.
    pub fn cancellation(&self) -> Option<&'static str> {
        self.control.cancellation()
    }

    /// Whether the job was cancelled. Its capture is incomplete then, and other work may already have started.
    pub fn is_cancelled(&self) -> bool {
        self.cancellation().is_some()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.captures.0.queue.lock().leave(self.id);
        self.captures.0.released.notify_all();
    }
}

#[cfg(test)]
mod tests;
