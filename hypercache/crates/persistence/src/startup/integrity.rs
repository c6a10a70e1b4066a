//! Works out what a cluster node can prove about the replicas that it has just loaded. An older copy of the whole
//! directory looks the same, and is recognized later by what the other members have recorded (`cluster::progress`).

use hypercache_cluster::progress::Loaded;
use hypercache_cluster::recovery::Integrity;
use hypercache_cluster_replication::backlog::Position;
use hypercache_cluster_replication::positions::{Mark, Positions};
use hypercache_config::PlacementGroup;
use hypercache_persistence_files::position;
use hypercache_persistence_files::position::Notes;
use hypercache_store::Registry;
use hypercache_store::recorder::Sequence;

use crate::places::{Persistence, Previous, Run, Start};

/// What recovery found in the data directory.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The directory had no data.
    pub is_new: bool,
    /// Recovery skipped data that it could not read.
    pub is_damaged: bool,
    /// The WAL ended in an incomplete write.
    pub is_torn: bool,
    /// Recovery stopped at `--recover-to`.
    pub is_rewound: bool,
    /// The last record in the WAL.
    pub last: Sequence,
    /// The positions in the WAL.
    pub notes: Notes,
    /// What the previous process left in `places.json`.
    pub previous: Previous,
    /// The circumstances of this process, for comparison with `previous`.
    pub present: Run,
}

impl Evidence {
    /// Where the data of this node ends.
    pub(super) fn loaded(&self, node: u32) -> Loaded {
        let run = self.previous.run.as_ref().filter(|_| self.notes.node == Some(node));
        match run.map(|run| run.start).unwrap_or_default() {
            Start::None => Loaded::default(),
            Start::Own(start) => Loaded { start, record: self.last, has_page_cache: self.is_same_boot() },
            Start::Earlier(loaded) => loaded,
        }
    }

    fn is_same_boot(&self) -> bool {
        self.previous
            .run
            .as_ref()
            .is_some_and(|run| run.boot_id.is_some() && run.boot_id == self.present.boot_id)
    }

    fn is_moved(&self) -> bool {
        self.previous.run.as_ref().is_some_and(|run| run.created != self.present.created)
    }

    /// Loads the marks into `positions`, each with no more integrity than the evidence supports.
    pub(super) fn load_into(&self, positions: &Positions, registry: &Registry) {
        // Positions that were written under another node ID may belong to another cluster's history.
        let is_own = self.notes.node == Some(positions.node());
        if self.is_moved() {
            positions.note_moved();
        }
        for group in PlacementGroup::all() {
            let mut limit = self.limit(group, Persistence::of(registry, group));
            if self.notes.node.is_some() && !is_own {
                limit = limit.min(Integrity::Restored);
            }
            // If `places.json` has no `run`, a build that writes no positions may have appended to the WAL.
            let is_exact = self.previous.run.is_some() && !self.is_damaged && !self.is_rewound;
            let limited = |mark: Mark| Mark {
                integrity: mark.integrity.min(limit),
                resumable: mark.resumable && !mark.unlogged && is_exact,
                rewound: mark.rewound || self.is_rewound,
                ..mark
            };
            let noted = self.notes.positions.range((group.id(), 0)..=(group.id(), position::OTHERS));
            let mut marks: Vec<(u16, Mark)> = noted
                .filter(|_| is_own)
                .map(|((_, number), note)| (*number, limited((*note).into())))
                .collect();
            let unknown = limited(Mark { integrity: Integrity::Complete, ..Mark::default() });
            // A checkpoint leaves out the unsharded groups that are missing.
            let unnoted = if is_own && !group.is_sharded() { limited(Mark::default()) } else { unknown };
            let others =
                marks.pop_if(|(number, _)| *number == position::OTHERS).map_or(unnoted, |(_, mark)| mark);
            if self.previous.run.is_none() && !self.is_damaged {
                let places = self.previous.places.iter().filter(|place| place.group == group);
                marks.extend(places.map(|place| {
                    let position = Position { era: place.era, index: place.entry };
                    (place.partition, Mark { position, resumable: true, ..unknown })
                }));
            }
            positions.load(group, others, marks.into_iter());
        }
    }

    /// The highest integrity that the node can claim for the partitions of a group.
    fn limit(&self, group: PlacementGroup, persistence: Persistence) -> Integrity {
        let Previous { run, is_stopped, .. } = &self.previous;
        if self.is_new || persistence == Persistence::None {
            return Integrity::Missing;
        }
        if self.is_damaged {
            return Integrity::Damaged;
        }
        let Some(run) = run.as_ref().filter(|_| !self.is_rewound) else {
            return if *is_stopped && !self.is_rewound { Integrity::Complete } else { Integrity::Restored };
        };
        // A moved directory is trusted only after a clean stop with a numbered start, because the number shows whether
        // the node has run again since. A copy of a running node's directory can lack writes that the voters have not
        // recorded.
        if self.is_moved() && (!is_stopped || run.start == Start::None) {
            return Integrity::Restored;
        }
        if self.last < run.synced || self.notes.node.is_none() {
            return Integrity::Damaged;
        }
        let has_page_cache = self.is_same_boot() && !self.is_torn;
        let is_complete = match persistence {
            Persistence::Snapshots => *is_stopped && run.is_saved,
            _ => {
                *is_stopped
                    || has_page_cache
                    || persistence == Persistence::Synced && run.synced_factors.contains(&group)
            }
        };
        if is_complete { Integrity::Complete } else { Integrity::Unsynced }
    }
}

#[cfg(test)]
mod tests {
    use super::Integrity::*;
    use super::*;

    /// A process that was killed, on a machine that stayed up.
    fn killed() -> Evidence {
        let run = Run {
            boot_id: Some("a".to_owned()),
            created: Some(1),
            start: Start::Own(3),
            synced: 5,
            synced_factors: vec![PlacementGroup::sharded(3)],
            is_saved: false,
        };
        Evidence {
            last: 9,
            notes: Notes { node: Some(1), ..Notes::default() },
            previous: Previous { run: Some(run.clone()), ..Previous::default() },
            present: run,
            ..Evidence::default()
        }
    }

    /// The limits for stores with only snapshots, with periodic fsync, and with `fsync: always`.
    fn limits(change: impl FnOnce(&mut Evidence)) -> [Integrity; 3] {
        let mut evidence = killed();
        change(&mut evidence);
        assert_eq!(evidence.limit(PlacementGroup::sharded(3), Persistence::None), Missing);
        [Persistence::Snapshots, Persistence::Written, Persistence::Synced]
            .map(|stores| evidence.limit(PlacementGroup::sharded(3), stores))
    }

    #[test]
    fn only_writes_that_survived_the_failure_count_as_complete() {
        let reboot = |evidence: &mut Evidence| evidence.present.boot_id = Some("b".to_owned());
        assert_eq!(limits(|_| {}), [Unsynced, Complete, Complete]);
        assert_eq!(limits(reboot), [Unsynced, Unsynced, Complete]);
        assert_eq!(limits(|evidence| evidence.is_torn = true), [Unsynced, Unsynced, Complete]);
        let stopped = limits(|evidence| {
            reboot(evidence);
            evidence.previous.is_stopped = true;
            evidence.previous.run.as_mut().unwrap().is_saved = true;
        });
        assert_eq!(stopped, [Complete; 3]);
        let newly_synced = limits(|evidence| {
            reboot(evidence);
            evidence.previous.run.as_mut().unwrap().synced_factors.clear();
        });
        assert_eq!(newly_synced, [Unsynced; 3]);
    }

    #[test]
    fn moved_data_is_complete_after_a_clean_stop_with_a_numbered_start() {
        for (start, expected) in [(Start::Own(3), Complete), (Start::None, Restored)] {
            let moved = limits(|evidence| {
                evidence.present = Run { boot_id: Some("b".to_owned()), created: Some(2), ..Run::default() };
                evidence.previous.is_stopped = true;
                evidence.previous.run = Some(Run { start, is_saved: true, ..killed().present });
            });
            assert_eq!(moved, [expected; 3]);
        }
    }

    #[test]
    fn a_start_without_a_quorum_does_not_advance_the_data() {
        let (loaded, mut later) = (killed().loaded(1), killed());
        assert_eq!(loaded, Loaded { start: 3, record: 9, has_page_cache: true });
        (later.last, later.previous.run.as_mut().unwrap().start) = (20, Start::Earlier(loaded));
        assert_eq!((later.loaded(1), later.loaded(2)), (loaded, Loaded::default()));
    }

    #[test]
    fn a_directory_that_was_changed_proves_nothing() {
        assert_eq!(limits(|evidence| evidence.is_new = true), [Missing; 3]);
        assert_eq!(limits(|evidence| evidence.is_damaged = true), [Damaged; 3]);
        assert_eq!(limits(|evidence| evidence.last = 4), [Damaged; 3]);
        assert_eq!(limits(|evidence| evidence.notes.node = None), [Damaged; 3]);
        assert_eq!(limits(|evidence| evidence.present.created = Some(2)), [Restored; 3]);
        assert_eq!(limits(|evidence| evidence.previous.run = None), [Restored; 3]);
        assert_eq!(limits(|evidence| evidence.is_rewound = true), [Restored; 3]);
    }
}
