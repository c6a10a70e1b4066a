//! Decides which series of archives a node continues. The node never writes to, or deletes from, another series.
//!
//! A copy of a data directory must start its own series. Most copies are recognized locally (`record`). Two cases are
//! not: a block-level clone with the original's host name and path, and an empty node with the same `backup.name`. To
//! detect them, a new process lets the previous writer of the series go first, and leaves the series when it finds an
//! archive that none of its nodes began.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use hypercache_telemetry::Event;
use hypercache_telemetry::events::backup::ScheduledBackupSeriesStarted;
use serde::{Deserialize, Serialize};

use crate::listing::{Listing, Receipt};
use crate::scheduler::status::State;
use crate::scheduler::{Scheduler, unix_seconds};

/// The fewest seconds by which a new process delays its first backup after a scheduled time.
const GRACE_MIN: u64 = 3;
/// The most seconds by which a new process delays its first backup after a scheduled time.
const GRACE_MAX: u64 = 30;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Series {
    /// The suffix of the series' name. Without it, the series is named by `backup.name`, the cluster's ID or
    /// `Record::id`.
    pub id: Option<u32>,
    /// The ID of its cluster, or 0 for a standalone node.
    pub cluster: u64,
    /// The number of earlier series that this series' nodes have left.
    pub predecessors: u32,
    /// When it was started, in Unix seconds.
    pub since: u64,
    /// This series' data may be a copy of another series' data.
    pub is_copy: bool,
}

impl Series {
    /// The nodes of a cluster agree on the series with the highest priority. A series that a node started because it
    /// knew of no series yields to an older series.
    fn priority(&self) -> (u32, Reverse<u64>, Option<u32>) {
        (self.predecessors, Reverse(self.since), self.id)
    }
}

/// What the other nodes have reported about their own backups.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The latest `Record::attempted`.
    pub attempted: u64,
    /// The members that may have run a backup without reporting it.
    pub unknown: Vec<String>,
}

impl Scheduler {
    pub(super) fn cluster_id(&self) -> Result<u64, String> {
        let Some(cluster) = &self.node.cluster else { return Ok(0) };
        Ok(cluster.status().join_promise.ok_or("the cluster has not formed yet")?.cluster.0)
    }

    /// The name with which the archives of a series begin.
    pub(super) fn owner(&self, series: Series) -> String {
        let default_id = if self.node.cluster.is_some() { series.cluster as u32 } else { self.record.id };
        match (&self.config.name, series.id) {
            (Some(name), None) => name.clone(),
            (_, id) => format!("{}-{:08x}", self.source(), id.unwrap_or(default_id)),
        }
    }

    pub(super) fn source(&self) -> &str {
        self.config.name.as_deref().unwrap_or(&self.source_name)
    }

    /// Checks the recorded series against the cluster that the node is in.
    pub(super) fn review_series(&mut self, cluster: u64) {
        if std::mem::take(&mut self.record.is_released) {
            self.record.series = Some(Series { cluster, ..Series::default() });
            self.publish();
        } else if self.record.series.is_some_and(|series| series.cluster != cluster) {
            self.record.is_copy = true;
            self.set_series(None);
        }
    }

    /// Continues the series of another node, if that series has priority. Returns whether both nodes are then in the
    /// same series.
    pub(super) fn follow_series(&mut self, other: &State, cluster: u64) -> bool {
        let Some(theirs) = other.series.filter(|series| series.cluster == cluster) else { return false };
        if self.record.series.is_none_or(|own| own.priority() < theirs.priority()) {
            self.record.inherited_until = other.inherited_until.unwrap_or(self.record.inherited_until);
            self.set_series(Some(theirs));
        }
        let is_same = self.record.series == Some(theirs);
        // If another member has not moved, the cluster is not a clone, even if this node has moved.
        if let Some(until) =
            other.inherited_until.filter(|until| is_same && *until < self.record.inherited_until)
        {
            self.record.inherited_until = until;
            self.publish();
        }
        is_same
    }

    /// Chooses the first series of a node. `is_name_used` is whether `backup.name` has archives already.
    pub(super) fn choose_series(&mut self, cluster: u64, is_name_used: bool) -> Series {
        let series =
            Series { cluster, since: unix_seconds(), is_copy: self.record.is_copy, ..Series::default() };
        if self.config.name.is_none() || is_name_used && series.is_copy {
            let reason = if series.is_copy { "the data directory may be a copy" } else { "first backup" };
            return self.start_series(series, reason);
        }
        self.has_only_name = is_name_used;
        let series = Series { is_copy: false, ..series };
        self.set_series(Some(series));
        series
    }

    /// Returns the evidence, if any, that the listed series has another writer.
    pub(super) fn find_rival(&self, listing: &Listing) -> Option<String> {
        let last = self.record.last.as_ref().map_or(0, |last| last.time);
        let known = self.record.attempted.unwrap_or(0).max(self.peers.attempted).max(last);
        let unknown = &self.peers.unknown;
        let is_foreign = |receipt: &&Receipt| receipt.time > known && !unknown.contains(&receipt.node);
        let finished = listing.receipts().find(is_foreign).map(Receipt::archive);
        let running = listing.pending_after(known).filter(|_| unknown.is_empty());
        let written = finished.or(running).map(|name| format!("another cluster or node has written {name}"));
        written.or_else(|| {
            let newest = listing.newest().filter(|_| self.has_only_name && self.is_due())?;
            let is_running = newest.next > unix_seconds() && newest.next > self.schedule.after(newest.time);
            is_running.then(|| format!("{} was written on another schedule", newest.archive()))
        })
    }

    /// Leaves a series to its other writer.
    pub(super) fn leave_series(&mut self, left: Series, reason: &str) -> Series {
        let predecessors = left.predecessors.saturating_add(1);
        self.start_series(Series { predecessors, since: unix_seconds(), is_copy: true, ..left }, reason)
    }

    /// Postpones this process's first backup if the writer of the last archive may be about to run its next backup.
    pub(super) fn yields_to_predecessor(&mut self, listing: &Listing) -> bool {
        let Some(newest) = listing.newest().filter(|_| !self.has_written) else { return false };
        let (now, next) = (unix_seconds(), self.schedule.after(newest.time));
        let grace = (self.schedule.after(next).saturating_sub(next) / 2).clamp(GRACE_MIN, GRACE_MAX);
        let is_early = (next..next.saturating_add(grace)).contains(&now);
        if is_early {
            self.retry_at = Instant::now() + Duration::from_secs(next + grace - now);
        }
        is_early
    }

    fn start_series(&mut self, series: Series, reason: &str) -> Series {
        // A release without series names a standalone node's archives by `Record::id`.
        self.record.id = rand::random();
        let series = Series { id: Some(self.record.id), ..series };
        self.has_only_name = false;
        self.set_series(Some(series));
        let archives = &self.location.join(&format!("{}-*", self.owner(series))).to_string();
        ScheduledBackupSeriesStarted { archives, reason }.emit();
        series
    }

    fn set_series(&mut self, series: Option<Series>) {
        (self.record.series, self.record.last) = (series, None);
        self.record.kept.clear();
        self.node.status.update(|state| state.confirmed = None);
        self.publish();
    }
}
