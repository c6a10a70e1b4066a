//! Membership changes: admitting, restarting and removing nodes.

use hypercache_config::PersistenceMode;

use crate::NodeId;
use crate::map::{Member, MemberStatus, Partition};
use crate::metadata::{ClusterMetadata, Refused};
use crate::recovery::{Integrity, Report};
use crate::stores::Rules;

impl ClusterMetadata {
    /// Adds or updates a member. A new node replaces a down member of the same name, without inheriting its data.
    pub(super) fn admit(&mut self, member: &Member) -> Result<(), Refused> {
        let members = &mut self.map.members;
        let other = members.values().find(|known| known.name == member.name && known.id != member.id);
        let gone = other.map(|other| (other.id, other.standing));
        if let Some((gone, standing)) = gone
            && standing != MemberStatus::Down
        {
            return Err(Refused::NameTaken(gone));
        }
        // Only leases change the status of an existing member.
        let standing = members.get(&member.id).map_or(MemberStatus::Up, |known| known.standing);
        members.insert(member.id, Member { standing, ..member.clone() });
        if let Some((gone, _)) = gone {
            members.remove(&gone);
            self.map.skewed.remove(&gone);
            if self.recovers_from_reports() {
                self.fail_over(|_, partition| partition.substitute(gone, member.id));
            } else {
                self.replace_by_old_rules(gone, member.id);
            }
        }
        self.lineage.finish_fork();
        Ok(())
    }

    /// Like `admit`, but does not replace a member that may have the only copy of persistent data.
    pub(super) fn admit_empty(&mut self, member: &Member) -> Result<(), Refused> {
        let gone = self.map.members.values().find(|known| known.name == member.name && known.id != member.id);
        match gone.map(|gone| gone.id) {
            Some(gone) if !self.map.is_live(gone) && self.has_only_copy(gone) => Err(Refused::OnlyCopy(gone)),
            _ => self.admit(member),
        }
    }

    /// Whether a member may have acknowledged writes to a persistent store that no other node is known to have.
    pub fn has_only_copy(&self, node: NodeId) -> bool {
        // Read the raw setting, because the result of `Rules::store` depends on the build and nodes must agree.
        self.stores_needing(node)
            .any(|store| store.get("persistence") != Some(PersistenceMode::Disabled.word()))
    }

    /// The stores with a partition whose latest writes only this member is known to have, unless their loss is
    /// accepted.
    pub(crate) fn stores_needing(&self, node: NodeId) -> impl Iterator<Item = &Rules> {
        let is_intact = |report: &Report| report.integrity >= Integrity::Unsynced || report.rewound;
        let needs_node = move |partition: &Partition| {
            let has_data = |other: &NodeId| {
                self.map.is_live(*other) && partition.is_current(*other)
                    || partition.recovery.reports.get(other).is_some_and(is_intact)
            };
            let has_had_leader = partition.leader.is_some() || partition.generation > 1;
            let mut others = partition.candidates();
            has_had_leader
                && !partition.recovery.accepts_loss
                && others.remove(&node)
                && !others.iter().any(has_data)
        };
        let is_affected = move |(index, store): &(&usize, &Rules)| {
            let partitions = self.map.placements.get(&store.group(**index));
            !store.is_shadow() && partitions.into_iter().flatten().any(needs_node)
        };
        self.stores.iter().filter(is_affected).map(|(_, store)| store)
    }

    /// Records that a node has restarted.
    pub(super) fn restart(&mut self, node: NodeId, kept: bool) {
        if self.recovers_from_reports() {
            self.fail_over(|_, partition| partition.note_restart(node));
        } else {
            self.restart_by_old_rules(node, kept);
        }
    }

    /// Records whether a node's clock is skewed. A skewed node has a lease, so it leads its partitions until it hands
    /// them over.
    pub(super) fn note_clock(&mut self, node: NodeId, is_skewed: bool) -> Result<(), Refused> {
        self.member(node)?;
        if is_skewed {
            self.map.skewed.insert(node);
        } else {
            self.map.skewed.remove(&node);
        }
        Ok(())
    }

    /// Removes a node that leads no partition. With `force`, it may hold the last in-sync replica; an out-of-sync
    /// replica or an empty node then takes over.
    pub(super) fn remove(&mut self, node: NodeId, force: bool) -> Result<(), Refused> {
        self.member(node)?;
        if self.recovers_from_reports() {
            self.remove_member(node, force)
        } else {
            self.remove_by_old_rules(node, force)
        }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config as config;

    use super::*;
    use crate::features;
    use crate::fixture::member;
    use crate::map::PartitionId;
    use crate::metadata::Change;
    use crate::recovery::Rank;
    use crate::stores::FoundingConfig;

    const ORIGINAL: NodeId = NodeId(1);

    /// What has become of another replica when the original goes down.
    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Other {
        InSync,
        OutOfSync,
        Down,
        Restarted(Integrity),
    }

    const OTHERS: [Other; 8] = [
        Other::InSync,
        Other::OutOfSync,
        Other::Down,
        Other::Restarted(Integrity::Missing),
        Other::Restarted(Integrity::Damaged),
        Other::Restarted(Integrity::Restored),
        Other::Restarted(Integrity::Unsynced),
        Other::Restarted(Integrity::Complete),
    ];

    fn namesake() -> Change {
        Change::AdmitEmpty(Member { name: "node-1".to_owned(), ..member(9, 9) })
    }

    /// Four members with one partition, which the original leads.
    fn formed(factor: u8, mode: PersistenceMode) -> (ClusterMetadata, PartitionId) {
        let mut store = config::Store::named("default".to_owned());
        (store.replication_factor, store.persistence.mode) = (factor, mode);
        let rules = Rules::of(&store);
        let at = PartitionId { group: rules.group(0), number: 0 };
        let mut metadata = ClusterMetadata { feature_level: features::LOWEST, ..Default::default() };
        let form = Change::Form {
            members: (1..=4).map(|id| member(id, 1)).collect(),
            placements: [(at.group, vec![(1..=factor.into()).map(NodeId).collect()])].into(),
            common: FoundingConfig { partitions: 1, stores: vec![rules] },
        };
        metadata.change(&form).unwrap();
        (metadata, at)
    }

    /// The metadata once the original is down.
    fn failed(others: &[Other], mode: PersistenceMode) -> (ClusterMetadata, PartitionId) {
        let (mut metadata, at) = formed(others.len() as u8 + 1, mode);
        let (states, others) = (others, || (2..).map(NodeId).zip(others.iter().copied()));
        let kept = others().filter(|(_, other)| *other != Other::OutOfSync).map(|(node, _)| node);
        for mut in_sync in [others().map(|(node, _)| node).collect::<Vec<_>>(), kept.collect()] {
            in_sync.push(ORIGINAL);
            metadata
                .change(&Change::InSync { partition: at, generation: 1, in_sync, seen: u64::MAX })
                .unwrap();
        }
        assert_eq!(metadata.change(&namesake()), Err(Refused::NameTaken(ORIGINAL)));
        for (node, _) in others().filter(|(_, other)| matches!(other, Other::Restarted(_))) {
            metadata.change(&Change::Returned { node, kept: true }).unwrap();
        }
        let down = others().filter(|(_, other)| *other == Other::Down).map(|(node, _)| node);
        metadata.change(&Change::Down { nodes: down.chain([ORIGINAL]).collect(), term: 0 }).unwrap();
        report(&mut metadata, at, states);
        (metadata, at)
    }

    /// Every node that is up reports what it holds.
    fn report(metadata: &mut ClusterMetadata, at: PartitionId, others: &[Other]) {
        for node in metadata.map.live().collect::<Vec<_>>() {
            let integrity =
                match (2..).map(NodeId).zip(others.iter().copied()).find(|(other, _)| *other == node) {
                    Some((_, Other::Restarted(integrity))) => integrity,
                    Some(_) => Integrity::Complete,
                    None => Integrity::Missing,
                };
            let report = Report { rank: Rank { generation: 1, index: 1 }, integrity, ..Report::default() };
            let reports = vec![(at, metadata.map.get(at).unwrap().generation, report)];
            metadata.change(&Change::Report { node, reports }).unwrap();
        }
    }

    #[test]
    fn an_empty_namesake_replaces_the_only_copy_only_on_request() {
        let pairs = OTHERS.into_iter().flat_map(|one| OTHERS.map(|other| vec![one, other]));
        for others in pairs.chain(OTHERS.map(|other| vec![other])).chain([vec![]]) {
            let (mut volatile, _) = failed(&others, PersistenceMode::Disabled);
            assert_eq!(volatile.change(&namesake()), Ok(()), "{others:?}");

            // With factor 3, the leader acknowledges no write alone, so the last replicas to leave have every write.
            let has_copy = others == [Other::OutOfSync; 2]
                || others.iter().any(|other| match other {
                    Other::Restarted(integrity) => *integrity >= Integrity::Unsynced,
                    other => *other == Other::InSync,
                });
            let (mut metadata, at) = failed(&others, PersistenceMode::AofOnly);
            if !has_copy {
                assert_eq!(metadata.change(&namesake()), Err(Refused::OnlyCopy(ORIGINAL)), "{others:?}");
                let partitions = vec![(at, metadata.map.get(at).unwrap().generation)];
                metadata.change(&Change::AcceptLoss { partitions }).unwrap();
            }
            assert_eq!(metadata.change(&namesake()), Ok(()), "{others:?}");
            report(&mut metadata, at, &others);
            assert!(
                metadata.map.get(at).unwrap().leader.is_some() || others.contains(&Other::Down),
                "{others:?}"
            );
        }
    }
}
