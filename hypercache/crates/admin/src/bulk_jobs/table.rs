//! The bounded list of job records, and the signals between a job's thread and other threads.

use std::collections::VecDeque;
use std::time::Duration;

use hypercache_command::ReplyError;
use parking_lot::{Condvar, Mutex};

use crate::bulk_jobs::job::{Job, Stop};

/// The most jobs that one node runs concurrently. Jobs of `FT.DROPINDEX` do not count, because each occupies its
/// client.
const RUNNING_MAX: usize = 8;
const RECORDS_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Table {
    state: Mutex<State>,
    /// Notified when a job must stop, has ended, or has released its thread.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The oldest first.
    entries: VecDeque<Entry>,
    threads: usize,
    is_closed: bool,
}

struct Entry {
    job: Job,
    /// Whether this process accepted the job.
    is_own: bool,
    stop: Option<Stop>,
}

impl Entry {
    fn runs_here(&self) -> bool {
        self.is_own && self.job.is_running()
    }
}

impl State {
    fn find(&mut self, id: &str) -> Option<&mut Entry> {
        self.entries.iter_mut().rfind(|entry| entry.job.id == id)
    }

    fn push(&mut self, job: Job, is_own: bool) {
        if self.entries.len() >= RECORDS_MAX
            && let Some(oldest) = self.entries.iter().position(|entry| !entry.runs_here())
        {
            self.entries.remove(oldest);
        }
        self.entries.push_back(Entry { job, is_own, stop: None });
    }
}

impl Table {
    /// Adds a job that this node will run. Its thread must call `release`.
    pub fn add_own(&self, job: Job) -> Result<(), ReplyError> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(ReplyError::new("TRYAGAIN", "the node is shutting down"));
        }
        let is_limited = |job: &Job| job.request.documents.is_none();
        let running = state.entries.iter().filter(|entry| entry.runs_here() && is_limited(&entry.job));
        if is_limited(&job) && running.count() >= RUNNING_MAX {
            let text = format!("this node runs {RUNNING_MAX} bulk jobs already; wait for one, or cancel one");
            return Err(ReplyError::with_prefix("TRYAGAIN", text));
        }
        state.threads += 1;
        state.push(job, true);
        Ok(())
    }

    pub fn release(&self) {
        self.state.lock().threads -= 1;
        self.changed.notify_all();
    }

    /// Stores the record of another node's job. Ignores the record, and returns false, if it would revive an ended job.
    pub fn adopt(&self, job: Job) -> bool {
        let mut state = self.state.lock();
        match state.find(&job.id) {
            Some(entry) if entry.is_own => {}
            Some(entry) if !entry.job.is_running() && job.is_running() => return false,
            Some(entry) => entry.job = job,
            None => state.push(job, false),
        }
        true
    }

    pub fn update<T>(&self, id: &str, change: impl FnOnce(&mut Job) -> T) -> Option<T> {
        let mut state = self.state.lock();
        let job = &mut state.find(id)?.job;
        let result = change(job);
        if !job.is_running() {
            self.changed.notify_all();
        }
        Some(result)
    }

    pub fn jobs(&self) -> Vec<Job> {
        self.state.lock().entries.iter().map(|entry| entry.job.clone()).collect()
    }

    /// Asks a job to stop if it runs here, and waits up to `timeout` until it has.
    pub fn stop(&self, id: &str, why: Stop, timeout: Duration) {
        let mut state = self.state.lock();
        let Some(entry) = state.find(id).filter(|entry| entry.runs_here()) else { return };
        entry.stop.get_or_insert(why);
        self.changed.notify_all();
        self.changed.wait_while_for(
            &mut state,
            |state| state.find(id).is_some_and(|it| it.runs_here()),
            timeout,
        );
    }

    /// Refuses new jobs, stops the running jobs, and waits up to `timeout` for their threads.
    pub fn close(&self, why: &Stop, timeout: Duration) {
        let mut state = self.state.lock();
        state.is_closed = true;
        for entry in &mut state.entries {
            entry.stop.get_or_insert_with(|| why.clone());
        }
        self.changed.notify_all();
        self.changed.wait_while_for(&mut state, |state| state.threads > 0, timeout);
    }

    /// Sleeps on a job's thread. Fails as soon as the job must stop.
    pub fn sleep(&self, id: &str, time: Duration) -> Result<(), Stop> {
        let mut state = self.state.lock();
        if !time.is_zero() {
            self.changed.wait_while_for(
                &mut state,
                |state| state.find(id).is_some_and(|it| it.stop.is_none()),
                time,
            );
        }
        state.find(id).and_then(|entry| entry.stop.clone()).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(id: impl ToString) -> Job {
        Job { id: id.to_string(), ..Job::default() }
    }

    #[test]
    fn jobs_and_records_are_bounded_and_a_running_job_is_never_dropped() {
        let table = Table::default();
        (0..RUNNING_MAX).for_each(|id| table.add_own(job(id)).unwrap());
        assert!(table.add_own(job("more")).is_err());
        table.update("0", |job| job.end(Ok(())));
        table.add_own(job("more")).unwrap();
        assert!((1000..2000).all(|id| table.adopt(job(id))));
        let ids: Vec<_> = table.jobs().into_iter().map(|job| job.id).collect();
        assert_eq!((ids.len(), ids[0].as_str(), ids[RUNNING_MAX - 1].as_str()), (RECORDS_MAX, "1", "more"));
    }

    #[test]
    fn an_ended_record_accepts_a_result_but_no_progress() {
        let (table, mut done) = (Table::default(), job("a"));
        assert!(table.adopt(job("a")));
        table.update("a", |job| job.end(Err(Stop::Failed("interrupted".to_owned()))));
        assert!(!table.adopt(job("a")));
        done.end(Ok(()));
        assert!(table.adopt(done.clone()));
        assert_eq!(table.jobs(), [done]);
    }
}
