//! Shares job records between the nodes, and merges them for `BULK STATUS`, `BULK LIST` and `BULK CANCEL`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hypercache_cluster::map::MemberStatus;
use hypercache_cluster::survey::{Query, Survey, describe};
use hypercache_command::ReplyError;
use hypercache_command::error::Cause;
use hypercache_security::authenticator::DEFAULT_USER;
use hypercache_session::identity::Identity;
use serde::{Deserialize, Serialize};

use crate::bulk_jobs::job::Stop;
use crate::bulk_jobs::{BulkJobs, Job, permission};

/// How long `BULK CANCEL` waits for the job's last batch. It is below `survey::TIMEOUT`.
const CANCEL_WAIT: Duration = Duration::from_secs(1);

/// Sends a job's record to a node. The reply is false if that node has reported the job as interrupted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Announcement(pub Job);

impl Query for Announcement {
    const NAME: &'static str = "bulk-announce";
    const BLOCKS: bool = false;
    type Source = BulkJobs;
    type Reply = bool;

    fn answer(&self, jobs: &BulkJobs) -> Result<bool, String> {
        Ok(jobs.table.adopt(self.0.clone()))
    }
}

/// Reads the jobs that a user may see.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Lookup {
    user: String,
    /// None selects all jobs.
    id: Option<String>,
    /// Cancels the selected job first.
    cancels: bool,
}

/// One node's reply to a `Lookup`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Records {
    process: u64,
    jobs: Vec<Job>,
    /// The user may see the job, but not cancel it.
    is_denied: bool,
}

impl Lookup {
    pub fn all(user: Option<&Arc<Identity>>) -> Self {
        let user = user.map_or(DEFAULT_USER, |user| &**user.name()).to_owned();
        Self { user, id: None, cancels: false }
    }

    pub fn one(user: Option<&Arc<Identity>>, id: &[u8]) -> Self {
        // A job ID has 16 bytes, so truncating a longer argument to 32 bytes cannot make it match a job.
        let id = String::from_utf8_lossy(&id[..id.len().min(32)]).into_owned();
        Self { id: Some(id), ..Self::all(user) }
    }

    pub fn cancel(user: Option<&Arc<Identity>>, id: &[u8]) -> Self {
        Self { cancels: true, ..Self::one(user, id) }
    }

    /// The selected job among the replies.
    ///
    /// # Errors
    /// No node has the job, or the job could not be cancelled.
    pub fn job(&self, survey: &Survey<Records>) -> Result<Job, ReplyError> {
        let Some(job) = merge(survey).pop() else {
            let mut text =
                "no such job; a restart or the loss of its node may have interrupted it, or its record was \
                            replaced by newer ones"
                    .to_owned();
            if !survey.missing.is_empty() {
                text = format!("{text}; {}", describe(&survey.missing));
            }
            return Err(ReplyError::with_prefix("NOJOB", text));
        };
        if survey.replies.iter().any(|(_, records)| records.is_denied) {
            return Err(ReplyError::new("NOPERM", "No permissions to cancel this job"));
        }
        if self.cancels && job.is_running() && survey.missing.iter().any(|missing| missing.node == job.node) {
            return Err(ReplyError::text(format!(
                "{}; the job may still be running",
                describe(&survey.missing)
            ))
            .caused_by(Cause::Server));
        }
        Ok(job)
    }

    /// This node's own record of the selected job.
    pub fn local_job(&self, jobs: &BulkJobs) -> Option<Job> {
        self.answer(jobs).ok()?.jobs.pop()
    }
}

impl Query for Lookup {
    const NAME: &'static str = "bulk-jobs";
    type Source = BulkJobs;
    type Reply = Records;

    fn answer(&self, jobs: &BulkJobs) -> Result<Records, String> {
        fail_jobs_of_lost_nodes(jobs);
        let user = jobs.node.authenticator.users.find(self.user.as_bytes());
        let user = user.ok_or("does not have the user")?;
        let store = |job: &Job| jobs.node.registry.find_by_name(&job.store);
        let visible = || -> Vec<Job> {
            let all = jobs.table.jobs().into_iter();
            let selected = all.filter(|job| self.id.as_ref().is_none_or(|id| *id == job.id));
            let view = |job: Job| {
                let store = store(&job);
                permission::view(&user, job, store)
            };
            selected.filter_map(view).collect()
        };
        let mut is_denied = false;
        if self.cancels
            && let Some(job) = visible().pop().filter(Job::is_running)
        {
            if permission::may_cancel(&user, &job, store(&job)) {
                jobs.table.stop(&job.id, Stop::Cancelled, CANCEL_WAIT);
            } else {
                is_denied = true;
            }
        }
        Ok(Records { process: jobs.process, jobs: visible(), is_denied })
    }
}

/// Marks the jobs of nodes that are down as failed. If such a node returns, its next announcement stops the job.
fn fail_jobs_of_lost_nodes(jobs: &BulkJobs) {
    let Some(cluster) = &jobs.node.cluster else { return };
    let map = cluster.view().map();
    let is_up =
        |node: &str| map.members.values().any(|it| it.name == node && it.standing != MemberStatus::Down);
    for job in jobs.table.jobs() {
        if job.is_running() && job.process != jobs.process && map.has_formed() && !is_up(&job.node) {
            jobs.table.update(&job.id, |job| interrupt(job, "went down"));
        }
    }
}

fn interrupt(job: &mut Job, what: &str) {
    if job.is_running() {
        let reason =
            format!("interrupted: {} {what} while it ran the job, so matching keys may be left", job.node);
        job.end(Err(Stop::Failed(reason)));
    }
}

/// The best record of each job, the newest job first.
pub fn merge(survey: &Survey<Records>) -> Vec<Job> {
    let mut best = BTreeMap::new();
    for (_, records) in &survey.replies {
        for job in &records.jobs {
            // The record of the job's own node ranks first. An announced result ranks above an assumed interruption.
            let rank = (
                job.process == records.process,
                !job.is_running(),
                job.error.is_none(),
                job.progress.scanned,
            );
            let known = best.entry(&job.id).or_insert((rank, job));
            if rank > known.0 {
                *known = (rank, job);
            }
        }
    }
    let mut jobs: Vec<Job> = best.into_values().map(|(_, job)| job.clone()).collect();
    for job in jobs.iter_mut().filter(|job| job.is_running()) {
        match survey.replies.iter().find(|(node, _)| *node == job.node) {
            Some((_, records)) if records.process == job.process => {}
            Some(_) => interrupt(job, "restarted"),
            None => job.waiting = Some(format!("{}, which runs the job, does not respond", job.node)),
        }
    }
    jobs.sort_by_key(|job| Reverse(job.started));
    jobs
}

#[cfg(test)]
mod tests {
    use hypercache_cluster::survey::{Absence, Missing};

    use super::*;
    use crate::bulk_jobs::State;

    /// Process 1 of node `a` runs the job. Each reply has a node, its process, and its record's state.
    fn survey(replies: &[(&str, u64, Option<State>)]) -> Survey<Records> {
        let job = |state| Job {
            id: "job".to_owned(),
            node: "a".to_owned(),
            process: 1,
            state,
            error: (state == State::Failed).then(String::new),
            ..Job::default()
        };
        let reply = |&(node, process, state): &(&str, u64, Option<State>)| {
            (
                node.to_owned(),
                Records { process, jobs: state.map(job).into_iter().collect(), is_denied: false },
            )
        };
        let absent = ["a", "b", "c"].into_iter().filter(|node| replies.iter().all(|reply| reply.0 != *node));
        let missing = absent.map(|node| Missing { node: node.to_owned(), reason: Absence::Down });
        Survey { replies: replies.iter().map(reply).collect(), missing: missing.collect() }
    }

    #[test]
    fn the_best_record_decides_the_state() {
        use State::{Done, Failed, Running};
        for (replies, wanted) in [
            ([("b", 2, Some(Running)), ("a", 1, Some(Done))], Done),
            ([("b", 2, Some(Failed)), ("a", 1, Some(Running))], Running),
            ([("b", 2, Some(Running)), ("a", 9, None)], Failed),
            ([("b", 2, Some(Done)), ("a", 9, None)], Done),
            ([("b", 2, Some(Failed)), ("c", 3, Some(Done))], Done),
            ([("b", 2, Some(Running)), ("c", 3, Some(Failed))], Failed),
            ([("b", 2, Some(Running)), ("c", 3, None)], Running),
        ] {
            assert_eq!(
                Lookup::one(None, b"job").job(&survey(&replies)).unwrap().state,
                wanted,
                "{replies:?}"
            );
        }
    }

    #[test]
    fn an_unknown_or_unreachable_job_is_not_reported_as_ended() {
        let unknown = Lookup::one(None, b"job").job(&survey(&[("b", 2, None)])).unwrap_err().text;
        assert!(unknown.contains("may have interrupted it") && unknown.contains("a (down)"), "{unknown}");
        let cancelled = Lookup::cancel(None, b"job").job(&survey(&[("b", 2, Some(State::Running))]));
        assert!(cancelled.unwrap_err().text.ends_with("may still be running"));
    }
}
