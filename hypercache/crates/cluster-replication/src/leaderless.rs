//! This node's part in recovering a partition that has no leader (`cluster::recovery`): it reports what it holds, logs
//! why the partition is unavailable, and sets data aside that the new leader lacks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Weak;
use std::time::{Duration, Instant};

use hypercache_cluster::metadata::Change;
use hypercache_cluster::recovery::{Election, Integrity, Outcome, Report, Verdict};
use hypercache_cluster::{ClusterMap, NodeId, map};
use hypercache_config::PersistenceMode;
use hypercache_store::streams::Partition;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::DataLost;
use hypercache_telemetry::events::replication::{
    PartitionRecovered, PartitionUnavailable, PossibleDataLoss, ReplicaSetAside, RewindIgnored,
    SetAsideFailed,
};

use crate::Replication;
use crate::isr::ProposalOutcome;
use crate::positions::Mark;
use crate::stream::Stream;

/// The time between two checks while a partition has no leader.
const INTERVAL: Duration = Duration::from_millis(100);
/// A reason is logged when it has held for this long, so that a rolling start stays quiet.
const LOG_AFTER: Duration = Duration::from_secs(2);
/// How long stores without persistence wait for a replica that is down before they restart empty. The replica may only
/// be unreachable, and still have the data.
const VOLATILE_WAIT: Duration = Duration::from_secs(10);

const PAST_TARGET: &str = "no replica has reported data as old as --recover-to; once all nodes are up, restart this node \
                           without --recover-to to keep the present data of this partition";

/// The latest copy of the data directory.
#[derive(Debug, Default)]
pub(super) struct SetAside {
    directory: PathBuf,
    /// The marks that the partitions have in the copy. Empty if there is no copy.
    marks: Vec<(Partition, Mark)>,
    /// The mark with which each replica was last reported. A full sync that is retried must not report it again.
    reported: BTreeMap<Partition, Mark>,
}

/// Why a partition is unavailable, and since when.
struct Outage {
    reason: String,
    since: Instant,
    is_logged: bool,
}

/// Sends this node's election reports and logs outages, for as long as the node runs.
pub(super) async fn run(replication: Weak<Replication>) {
    let mut outages = BTreeMap::new();
    loop {
        let Some(replication) = replication.upgrade() else { return };
        let view = replication.view().clone();
        let map = view.map().clone();
        let mut decided = ProposalOutcome::Made;
        if let Some(me) = view.me() {
            let expired = note_outages(&replication, &mut outages, &map, me);
            let change = replication.reports(&map, me).or(expired);
            if let Some(change) = change {
                decided = replication.metadata_client().decide(change).await;
            }
        }
        drop(replication);
        if decided != ProposalOutcome::Made {
            tokio::time::sleep(INTERVAL).await;
        } else if map.unserved() > 0 {
            drop(tokio::time::timeout(INTERVAL, view.newer_than(map.version)).await);
        } else {
            view.newer_than(map.version).await;
        }
    }
}

/// Logs each outage once. Returns a change that accepts the loss of non-persistent partitions after `VOLATILE_WAIT`.
fn note_outages(
    replication: &Replication,
    outages: &mut BTreeMap<Partition, Outage>,
    map: &ClusterMap,
    me: NodeId,
) -> Option<Change> {
    let mut expired = Vec::new();
    for (id, partition) in map.partitions() {
        let is_withheld = || {
            let stream = replication.stream(id);
            partition.leader.is_none()
                && !partition.recovery.reports.contains_key(&me)
                && stream.is_some_and(|stream| replication.election_report(stream, partition, me).is_none())
        };
        let reason =
            partition.unavailable_because(map).or_else(|| is_withheld().then(|| PAST_TARGET.to_owned()));
        let Some(reason) = reason else {
            outages.remove(&id);
            continue;
        };
        if outages.get(&id).is_none_or(|outage| outage.reason != reason) {
            outages.insert(id, Outage { reason, since: Instant::now(), is_logged: false });
        }
        let Some(outage) = outages.get_mut(&id) else { continue };
        if !outage.is_logged && outage.since.elapsed() >= LOG_AFTER {
            PartitionUnavailable { partition: &id.to_string(), message: &outage.reason }.emit();
            outage.is_logged = true;
        }
        let reports = &partition.recovery.reports;
        if outage.since.elapsed() >= VOLATILE_WAIT
            && partition.candidates().contains(&me)
            && reports.contains_key(&me)
            && reports.values().all(|report| report.volatile)
            && matches!(partition.verdict(map), Verdict::Absent(_))
        {
            expired.push((id, partition.generation));
        }
    }
    (!expired.is_empty()).then_some(Change::AcceptLoss { partitions: expired })
}

impl Replication {
    /// The reports that the map lacks from this node.
    fn reports(&self, map: &ClusterMap, me: NodeId) -> Option<Change> {
        let report = |(id, partition): (Partition, &map::Partition)| {
            if partition.leader.is_some() || partition.recovery.reports.contains_key(&me) {
                return None;
            }
            let stream = self.stream(id)?;
            // The last leader's entries may still be being applied. Entries that arrive later are refused, because the
            // generation has changed.
            let _turn = stream.turn.try_lock().filter(|_| !stream.state().is_installing)?;
            Some((id, partition.generation, self.election_report(stream, partition, me)?))
        };
        let reports: Vec<_> = map.partitions().filter_map(report).collect();
        (!reports.is_empty() && map.is_live(me)).then_some(Change::Report { node: me, reports })
    }

    /// This node's election report, or `None` while the node must wait. A replica that is more recent than
    /// `--recover-to` would undo the recovery, so it reports no data. If that replica is a candidate, it first waits
    /// until another candidate has reported data.
    fn election_report(&self, stream: &Stream, partition: &map::Partition, me: NodeId) -> Option<Report> {
        let (mut report, candidates) = (self.report(stream), partition.candidates());
        if !candidates.contains(&me) && self.positions.is_moved(stream.partition) {
            // An out-of-sync replica in a moved directory does not show whether the cluster was restored. It is
            // reported as restored, so that it does not delay a restore of all nodes.
            report.integrity = report.integrity.min(Integrity::Restored);
        }
        if report.volatile || !self.positions.is_past_target(stream.partition) {
            return Some(report);
        }
        let has_data = |other: &Report| {
            other.integrity > Integrity::Missing && (other.rank.generation > 0 || report.keys == 0)
        };
        let mut others = candidates.iter().filter_map(|node| partition.recovery.reports.get(node));
        (!candidates.contains(&me) || others.any(has_data)).then(Report::default)
    }

    fn report(&self, stream: &Stream) -> Report {
        let (partition, mark) = (stream.partition, self.positions.mark(stream.partition));
        let is_persistent = self.metadata_client().persistence(partition.group).contains(&true)
            || self
                .stores_of(partition)
                .any(|store| !store.is_shadow() && store.persistence_mode() != PersistenceMode::Disabled);
        let keys = self.stores_of(partition).map(|store| self.keys_of(store, partition)).sum();
        // The node has stopped before it created the partition's first persistent store.
        let is_new = is_persistent
            && keys == 0
            && mark.integrity == Integrity::Missing
            && self.positions.is_unused(partition);
        Report {
            rank: mark.position.rank(),
            integrity: if is_new { Integrity::Unsynced } else { mark.integrity },
            keys,
            volatile: !is_persistent,
            rewound: mark.rewound,
        }
    }

    /// Logs the election that has made this node the leader, if it was chosen from reports.
    pub(super) fn log_election(&self, stream: &Stream, wanted: &map::Partition, me: NodeId) {
        let elected =
            wanted.recovery.elections.last().filter(|election| election.generation == wanted.generation);
        let Some(mut outcome) = elected.map(|election| election.outcome) else { return };
        if self.metadata_client().persistence(stream.partition.group).is_empty() {
            // The partition's stores were dropped, have been resharded or are shadows, so there was nothing to lose.
            return;
        }
        let mark = self.positions.mark(stream.partition);
        let has_lost_volatile_stores = mark.unlogged
            && !mark.resumable
            && self.metadata_client().persistence(stream.partition.group).contains(&false);
        if outcome == Outcome::Complete && has_lost_volatile_stores {
            outcome = Outcome::Volatile;
        }
        if let Some(mut slot) = self.positions.lock(stream.partition) {
            slot.was_elected_complete |= outcome == Outcome::Complete;
        }
        let (partition, reason, keys) = (&*stream.name(), outcome.word(), self.report(stream).keys);
        match outcome {
            Outcome::Complete | Outcome::Rewound => PartitionRecovered { partition, reason, keys }.emit(),
            _ => PossibleDataLoss { partition, reason, keys }.emit(),
        }
        if matches!(outcome, Outcome::Volatile | Outcome::Accepted) {
            DataLost { node: &self.view().map().name_of(me), partitions: 1 }.emit();
        }
    }

    /// Records that this node's data was rolled back, except for the `unaffected` partitions. Logs possible data loss
    /// for the elections that this node won before the rollback was detected.
    pub fn note_rollback(&self, unaffected: &[Partition]) {
        self.positions.note_rollback(unaffected);
        for stream in self.streams() {
            if self.positions.lock(stream.partition).is_some_and(|slot| slot.was_elected_complete) {
                let (reason, keys) = (Outcome::Restored.word(), self.report(stream).keys);
                PossibleDataLoss { partition: &stream.name(), reason, keys }.emit();
            }
        }
    }

    /// Preserves the files of a replica that is about to be emptied, if it may have writes that the leader lacks.
    /// Returns whether the replica can be emptied now. The caller holds the stream's `turn` lock.
    pub(super) fn protect(&self, stream: &Stream, wanted: &map::Partition) -> bool {
        let (report, elections) = (self.report(stream), &wanted.recovery.elections);
        let is_rewind = |election: &Election| {
            election.outcome == Outcome::Rewound && election.generation > report.rank.generation
        };
        let is_rewind_ignored = report.rewound && !elections.last().is_some_and(is_rewind);
        if is_rewind_ignored {
            RewindIgnored { partition: &stream.name() }.emit();
        }
        // Keys without a position may exist nowhere else. Either an earlier release left them on a node that no longer
        // had their partition, or they were written under another node ID or on a standalone node.
        let is_orphan = report.is_unranked()
            && (stream.partition.group.factor() == 1 || report.integrity == Integrity::Restored);
        // After a fork, the replica's generation cannot be compared with the cluster's.
        let is_forked = self.metadata_client().has_returned_from_fork()
            && self.positions.lock(stream.partition).is_some_and(|slot| !slot.was_in_sync);
        let is_ahead = is_forked
            || wanted.recovery.has_passed_over(&report)
            || report.rank.generation > wanted.generation;
        if report.keys == 0 || report.volatile || !is_ahead && !is_orphan && !is_rewind_ignored {
            return true;
        }
        let (name, own) = (stream.name(), (stream.partition, self.positions.mark(stream.partition)));
        let mut latest = self.set_aside.lock();
        // One copy of the data directory serves all partitions that have not changed since the copy was made.
        if !latest.marks.contains(&own) {
            let marks = self.positions.marks();
            match self.deps.durability.set_aside() {
                None => return true,
                Some(Ok(directory)) => (latest.directory, latest.marks) = (directory, marks),
                Some(Err(message)) => {
                    SetAsideFailed { partition: &name, message: &message }.emit();
                    return false;
                }
            }
        }
        if latest.reported.insert(own.0, own.1) != Some(own.1) {
            let directory = latest.directory.to_string_lossy();
            ReplicaSetAside { partition: &name, keys: report.keys, directory: &directory }.emit();
        }
        // After an election that seemed complete, the extra writes were never acknowledged, unless a rolled-back member
        // misled the election.
        if is_ahead
            && report.integrity >= Integrity::Unsynced
            && elections.last().is_some_and(|election| election.outcome == Outcome::Complete)
            && self.metadata_client().has_rolled_back_member()
        {
            PossibleDataLoss { partition: &name, reason: Outcome::Restored.word(), keys: report.keys }.emit();
        }
        true
    }
}
