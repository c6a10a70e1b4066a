//! The running and the waiting jobs. Callers supply the time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_base::memory_policy::CAPTURE_RETAINED;
use hypercache_data::keyspace::capture::{Control, MEMORY, MemoryLimit};
use hypercache_telemetry::events::persistence::{CaptureCancelled, CaptureWaiting};
use hypercache_telemetry::{Event as _, process};

use crate::captures::{Scope, Status, Work};
use crate::pressure::Level;

/// How long a job keeps its place after a failed attempt.
const PLACE_KEPT: Duration = Duration::from_secs(3);
/// A capture may always keep this much memory alive, or `CAPTURE_RETAINED` if that is more.
const RETAINED_BYTES_MIN: u64 = 8 << 20;
/// After this many cancelled snapshots in a row, the next one may cause eviction.
const CANCELLED_SNAPSHOTS_MAX: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// A thread waits to start the job.
    Waiting,
    /// The job keeps its place until this time, for another attempt.
    Expected(Instant),
    Running,
}

#[derive(Debug)]
struct Job {
    id: u64,
    work: Work,
    scope: Scope,
    state: State,
    since: Instant,
    control: Arc<Control>,
    is_wait_logged: bool,
    is_cancellation_logged: bool,
}

impl Job {
    fn is_running(&self) -> bool {
        self.state == State::Running
    }

    fn is_cancelled(&self) -> bool {
        self.control.cancellation().is_some()
    }

    /// Snapshots share the manifest, so they exclude each other whatever their keys.
    fn conflicts_with(&self, other: &Self) -> bool {
        self.id != other.id
            && (self.work.is_snapshot() && other.work.is_snapshot() || self.scope.overlaps(&other.scope))
    }

    fn order(&self, now: Instant) -> (u8, u64) {
        (self.work.rank(now.saturating_duration_since(self.since)), self.id)
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// In the order of their arrival.
    jobs: Vec<Job>,
    last_id: u64,
    cancelled: u64,
    /// The snapshots that were cancelled since one last ran to its end.
    cancelled_snapshots: u32,
    resident_bytes: u64,
    limit_bytes: u64,
    is_closed: bool,
}

impl Queue {
    /// Adds a waiting job, or resumes an equal job whose place was kept.
    pub(super) fn enter(&mut self, work: Work, scope: Scope, now: Instant) -> Option<(u64, Arc<Control>)> {
        if self.is_closed && !work.is_snapshot() {
            return None;
        }
        self.expire(now);
        // Which stores are due for a snapshot can change between two attempts.
        let is_same = |job: &&mut Job| {
            matches!(job.state, State::Expected(_))
                && job.work == work
                && (work.is_snapshot() || job.scope == scope)
        };
        if let Some(job) = self.jobs.iter_mut().find(is_same) {
            (job.state, job.scope) = (State::Waiting, scope);
            return Some((job.id, Arc::clone(&job.control)));
        }
        self.last_id += 1;
        let control = Arc::<Control>::default();
        self.jobs.push(Job {
            id: self.last_id,
            work,
            scope,
            state: State::Waiting,
            since: now,
            control: Arc::clone(&control),
            is_wait_logged: false,
            is_cancellation_logged: false,
        });
        Some((self.last_id, control))
    }

    /// Starts a waiting job if no other job is in its way. Otherwise hurries or cancels the running jobs that are.
    pub(super) fn try_start(&mut self, id: u64, now: Instant) -> bool {
        self.expire(now);
        let Some(at) = self.jobs.iter().position(|job| job.id == id && !job.is_cancelled()) else {
            return false;
        };
        let job = &self.jobs[at];
        let mut obstacle = None;
        for other in self.jobs.iter().filter(|other| job.conflicts_with(other)) {
            if !other.is_running() {
                obstacle = obstacle.or((other.order(now) < job.order(now)).then_some(other.work));
            } else if self.push_aside(job, other, now) {
                obstacle = Some(other.work);
            }
        }
        self.log_cancellations();
        if let Some(obstacle) = obstacle {
            let job = &mut self.jobs[at];
            if !std::mem::replace(&mut job.is_wait_logged, true) {
                CaptureWaiting { work: job.work.word(), obstacle: obstacle.word() }.emit();
            }
            return false;
        }
        self.jobs[at].state = State::Running;
        let job = &self.jobs[at];
        self.set_limit(job);
        if self.is_closed || job.work.is_snapshot() && self.cancelled_snapshots > 0 {
            job.control.hurry();
        }
        true
    }

    /// Hurries or cancels a running job. Returns whether it is still in the way.
    fn push_aside(&self, waiting: &Job, running: &Job, now: Instant) -> bool {
        if waiting.work.hurries(running.work) {
            running.control.hurry();
        }
        let grace = waiting.work.grace(running.work, self.cancelled_snapshots);
        if grace.is_some_and(|grace| now.saturating_duration_since(waiting.since) >= grace) {
            running.control.cancel(waiting.work.word());
        }
        !running.is_cancelled() || waiting.work.awaits_end_of(running.work)
    }

    pub(super) fn keep_place(&mut self, id: u64, now: Instant) {
        if let Some(job) = self.jobs.iter_mut().find(|job| job.id == id) {
            job.state = State::Expected(now + PLACE_KEPT);
        }
    }

    pub(super) fn leave(&mut self, id: u64) {
        self.log_cancellations();
        for job in self.jobs.extract_if(.., |job| job.id == id) {
            if job.is_running() && job.work.is_snapshot() {
                self.cancelled_snapshots =
                    if job.is_cancelled() { self.cancelled_snapshots.saturating_add(1) } else { 0 };
            }
        }
    }

    fn expire(&mut self, now: Instant) {
        self.jobs.retain(|job| !matches!(job.state, State::Expected(until) if until <= now));
    }

    /// Applies a memory reading. Returns the controls of all cancelled captures.
    pub(super) fn relieve(&mut self, resident_bytes: u64, limit_bytes: u64) -> Vec<Arc<Control>> {
        (self.resident_bytes, self.limit_bytes) = (resident_bytes, limit_bytes);
        self.running().for_each(|job| self.set_limit(job));
        // Only one capture is cancelled or hurried at a time: the next reading shows whether that was enough.
        let is_pressed = |job: &Job| self.process_bytes_max(job).is_some_and(|max| resident_bytes >= max);
        let pressed = self.running().filter(|job| !job.is_cancelled() && is_pressed(job));
        let largest = pressed.map(|job| (job.control.retained_bytes(), job)).max_by_key(|(bytes, _)| *bytes);
        match largest {
            Some((bytes, job)) if bytes > self.retained_bytes_min() => job.control.cancel(MEMORY),
            Some((bytes, job)) if bytes > self.retained_bytes_min() / 2 => job.control.hurry(),
            _ => {}
        }
        self.log_cancellations();
        self.running().filter(|job| job.is_cancelled()).map(|job| Arc::clone(&job.control)).collect()
    }

    /// The size of the process at which a job's capture has to give way, if the process has a limit.
    fn process_bytes_max(&self, job: &Job) -> Option<u64> {
        let must_end = job.work == Work::UrgentSnapshot
            || job.work == Work::Snapshot && self.cancelled_snapshots >= CANCELLED_SNAPSHOTS_MAX;
        let mark = if must_end {
            Level::Critical.mark(self.limit_bytes)
        } else {
            Level::High.leave_mark(self.limit_bytes)
        };
        (self.limit_bytes != 0).then_some(mark)
    }

    fn retained_bytes_min(&self) -> u64 {
        RETAINED_BYTES_MIN.max(CAPTURE_RETAINED.of(self.limit_bytes))
    }

    fn set_limit(&self, job: &Job) {
        job.control.set_limit(self.process_bytes_max(job).map(|process_bytes_max| MemoryLimit {
            process_bytes_max,
            retained_bytes_min: self.retained_bytes_min(),
            reading_bytes: self.resident_bytes,
            measure: process::footprint_bytes,
        }));
    }

    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.jobs.retain(|job| !matches!(job.state, State::Expected(_)));
        for job in &self.jobs {
            if job.work.is_snapshot() {
                job.control.hurry();
            } else if !(job.is_running() && job.work.replaces_keys()) {
                job.control.cancel("shutdown");
            }
        }
        self.log_cancellations();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(super) fn retained_bytes(&self) -> u64 {
        self.running().map(|job| job.control.retained_bytes()).sum()
    }

    pub(super) fn status(&mut self, now: Instant) -> Status {
        self.expire(now);
        self.log_cancellations();
        Status {
            running: self.running().map(|job| job.work).collect(),
            waiting: self.jobs.iter().filter(|job| !job.is_running()).map(|job| job.work).collect(),
            cancelled: self.cancelled,
        }
    }

    fn running(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter().filter(|job| job.is_running())
    }

    /// Logs the cancellations that it finds. A flush or a write cancels a capture under shard locks, without access to
    /// this queue, so the cancellation is logged later.
    fn log_cancellations(&mut self) {
        for job in self.jobs.iter_mut().filter(|job| job.is_running() && !job.is_cancellation_logged) {
            if let Some(reason) = job.control.cancellation() {
                job.is_cancellation_logged = true;
                self.cancelled += 1;
                CaptureCancelled { work: job.work.word(), reason }.emit();
            }
        }
    }
}
