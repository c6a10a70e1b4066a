use hypercache_config::{self as config, PlacementGroup};

use super::*;
use crate::capacity;
use crate::map::{MemberStatus, Partition, PartitionId};
use crate::recovery::{Integrity, Report};
use crate::stores::Rules;
use crate::{features, fixture};

const PATIENCE: Duration = Duration::from_secs(15);
const FORCE: &str = "hypercache cluster force-quorum --data-dir '/data/it'\\''s 1'";
const ACCEPT: &str = "hypercache cluster recover --accept-data-loss --url 'http://[::1]:1'";

/// A running node with the name `node-{name}`.
fn process(id: u32, name: u32, port: u16) -> Announcement {
    let trouble = Trouble { data_dir: Some(format!("/data/it's {id}")), ..Trouble::default() };
    Announcement { name: format!("node-{name}"), trouble: Some(trouble), ..fixture::announcement(id, port) }
}

fn ids(nodes: &[u32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// Changes what node 1 knows.
impl Knowledge {
    /// Healthy members that all vote, and one partition on the last `factor` of them.
    fn of(size: u32, factor: u8) -> Self {
        let mut metadata = ClusterMetadata::default();
        metadata.feature_level = features::SUPPORTED;
        metadata.map.members = (1..=size).map(|id| (NodeId(id), fixture::member(id, id as u16))).collect();
        let replicas: Vec<NodeId> = (1..=size).rev().take(factor.into()).map(NodeId).collect();
        let partition = Partition {
            leader: Some(replicas[0]),
            in_sync: replicas.clone(),
            replicas,
            ..Partition::default()
        };
        metadata.map.placements.insert(PlacementGroup::sharded(factor), vec![partition]);
        let member = |id| {
            let mut node = process(id, id, id as u16);
            node.claim.lineage = Some(Default::default());
            node.claim.has_lease = true;
            (NodeId(id), node)
        };
        Self {
            live: (1..=size).map(member).collect(),
            voters: metadata.map.members.keys().copied().collect(),
            metadata: Arc::new(metadata),
            has_lease: true,
            ..Self::founders(0)
        }
    }

    /// `count` new nodes, of three that are expected.
    fn founders(count: u32) -> Self {
        Self {
            me: NodeId(1),
            url: "http://[::1]:1".to_owned(),
            live: (1..=count).map(|id| (NodeId(id), process(id, id, id as u16))).collect(),
            metadata: Arc::default(),
            voters: BTreeSet::new(),
            has_lease: false,
            reports: Reports::default(),
            unreachable_leaders: BTreeSet::new(),
            expect: 3,
            silent_seeds: Vec::new(),
            conflict: None,
            older_release: None,
            old_level: None,
            unchanged_for: SETTLED_AFTER,
            patience: PATIENCE,
        }
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn after(self, unchanged_for: Duration) -> Self {
        Self { unchanged_for, ..self }
    }

    fn node(self, id: u32, change: impl FnOnce(&mut Announcement)) -> Self {
        self.with(|known| change(known.live.get_mut(&NodeId(id)).unwrap()))
    }

    fn troubled(self, id: u32, change: impl FnOnce(&mut Trouble)) -> Self {
        self.node(id, |node| change(node.trouble.as_mut().unwrap()))
    }

    fn full_disk(self, id: u32) -> Self {
        self.troubled(id, |trouble| trouble.disk_error = Some("no space".to_owned()))
    }

    fn edit(self, change: impl FnOnce(&mut ClusterMetadata)) -> Self {
        self.with(|known| change(Arc::make_mut(&mut known.metadata)))
    }

    fn partition(self, change: impl FnOnce(&mut Partition)) -> Self {
        self.edit(|metadata| change(&mut metadata.map.placements.values_mut().next().unwrap()[0]))
    }

    fn standing(self, id: u32, standing: MemberStatus) -> Self {
        self.edit(|metadata| metadata.map.members.get_mut(&NodeId(id)).unwrap().standing = standing)
    }

    /// Ends the processes of these nodes. The map marks them down only if the cluster has a quorum.
    fn stopped(self, nodes: &[u32]) -> Self {
        nodes.iter().fold(self, |mut known, id| {
            known.live.remove(&NodeId(*id));
            if known.has_lease { known.standing(*id, MemberStatus::Down) } else { known }
        })
    }

    /// An empty node with a member's name, and the ID `10 + name`.
    fn namesake(self, name: u32, port: u16) -> Self {
        self.with(|known| drop(known.live.insert(NodeId(10 + name), process(10 + name, name, port))))
    }

    fn wiped(self, nodes: &[u32]) -> Self {
        nodes.iter().fold(self.stopped(nodes), |known, id| known.namesake(*id, *id as u16))
    }

    /// No node has a lease, and all have the same last entry.
    fn without_quorum(mut self) -> Self {
        for node in self.live.values_mut() {
            node.claim.has_lease = false;
            node.trouble.as_mut().unwrap().last_entry = Some(RaftEntry { epoch: 0, term: 2, index: 9 });
        }
        Self { has_lease: false, ..self }
    }

    fn without_lease(self) -> Self {
        Self { has_lease: false, ..self }
    }

    /// The partition has no leader, and these nodes have reported.
    fn leaderless(self, reports: &[(u32, Integrity)]) -> Self {
        self.partition(|partition| {
            let report = |(id, integrity): &(u32, Integrity)| {
                (NodeId(*id), Report { integrity: *integrity, ..Report::default() })
            };
            (partition.leader, partition.recovery.reports) = (None, reports.iter().map(report).collect());
        })
    }

    fn in_sync(self, nodes: &[u32]) -> Self {
        self.partition(|partition| partition.in_sync = ids(nodes))
    }

    /// A node reports that it cannot persist the partition.
    fn failing(self, id: u32) -> Self {
        let mut report = capacity::Report::default();
        report.condition.failing = self.map().partitions().map(|(id, _)| id).collect::<Vec<PartitionId>>();
        report.condition.disk_error = Some("no space".to_owned());
        self.with(|known| drop(known.reports.0.insert(NodeId(id), Arc::new(report))))
    }
}

/// Checks each state's kind of step and its nodes, and that the step's text has a fragment.
#[track_caller]
fn check(table: Vec<(Knowledge, &str, &str)>) {
    for (row, (known, expected, fragment)) in table.into_iter().enumerate() {
        let step = decide(&known).unwrap_or_else(|| panic!("row {row} has no step"));
        let text = format!("{} {}", step.problem, step.advice());
        assert_eq!(
            format!("{} {}", step.kind.word(), step.nodes.join(" ")).trim(),
            expected,
            "row {row}: {text}"
        );
        assert!(text.contains(fragment), "row {row} lacks {fragment:?}: {text}");
    }
}

#[test]
fn an_available_cluster_has_no_step_and_announces_nothing() {
    for known in [Knowledge::of(1, 1), Knowledge::of(3, 2).stopped(&[2]), Knowledge::of(3, 3).wiped(&[2])] {
        assert_eq!((decide(&known), advisor::announced(&known, None)), (None, None));
    }
}

#[test]
fn before_a_cluster_has_formed() {
    let (new, seed) =
        (Knowledge::founders, |known: &mut Knowledge| known.silent_seeds.push("a:1".to_owned()));
    check(vec![
        (new(0), "wait", "gossip"),
        (new(0).after(PATIENCE), "repair-network", "cluster.announce"),
        (new(2).with(seed), "start-nodes", "needs 3 nodes. Running: node-1 and node-2."),
        (new(3).with(seed).node(1, |it| it.awaits_seeds = true), "start-nodes", "a:1 does not answer"),
        (new(3).node(2, |it| it.is_ready = false).after(PATIENCE), "wait", "node-2 is loading"),
        (
            new(3).with(|it| it.conflict = Some("why.".to_owned())),
            "resolve-conflict node-1 node-2 node-3",
            "why.",
        ),
        (new(2).namesake(2, 7), "stop-namesake node-2", "Stop the node at 127.0.0.1:7."),
        (new(3).namesake(2, 2), "wait", "forming"),
        (new(3), "wait", "forming"),
        (new(3).after(PATIENCE), "read-log node-1 node-2 node-3", "cluster-not-formed"),
    ]);
}

#[test]
fn without_a_quorum() {
    let (three, five) = (|| Knowledge::of(3, 3).without_quorum(), || Knowledge::of(5, 3).without_quorum());
    check(vec![
        (three(), "wait", "election"),
        (three().wiped(&[3]), "wait", "election"),
        (three().after(PATIENCE), "repair-network node-1 node-2 node-3", "127.0.0.1:3 (TCP)"),
        (three().stopped(&[3]).full_disk(2), "repair-disk node-2", "df -h '/data/it'\\''s 2'"),
        (three().node(2, |it| it.is_ready = false).after(PATIENCE), "wait", "node-2 is loading"),
        (three().stopped(&[2, 3]).after(PATIENCE), "start-nodes node-2 node-3", FORCE),
        (three().stopped(&[2]).wiped(&[3]), "start-nodes node-2", "node-3 has restarted empty"),
        (three().stopped(&[2, 3]).namesake(2, 7).namesake(3, 8), "start-nodes node-2 node-3", FORCE),
        (three().wiped(&[2, 3]), "force-quorum node-1", FORCE),
        (three().wiped(&[2, 3]).after(Duration::ZERO), "wait", "restarted empty"),
        (
            three().with(|it| it.voters = [NodeId(2)].into()).wiped(&[2]),
            "force-quorum node-1",
            "0 of 1 voters",
        ),
        (five().wiped(&[3, 4, 5]), "force-quorum node-1", "Stop node-3, node-4 and node-5, which could"),
        (five().wiped(&[3, 4, 5]).stopped(&[2]), "start-nodes node-2", FORCE),
        (five().wiped(&[3, 4, 5]).node(2, |it| it.trouble = None), "wait", "comparing"),
        (
            five().wiped(&[3, 4, 5]).node(2, |it| it.trouble = None).after(PATIENCE),
            "force-quorum node-1",
            "node-2 may have a later",
        ),
    ]);
}

#[test]
fn outside_a_quorum_that_works() {
    let member = || Knowledge::of(3, 3).without_lease();
    let new = || Knowledge { me: NodeId(19), metadata: Arc::default(), ..member().namesake(9, 9) };
    let advised = decide(&Knowledge::of(3, 1).wiped(&[3]).leaderless(&[]));
    check(vec![
        (member(), "wait", "node-1 does not serve"),
        (member().after(PATIENCE), "repair-network node-1 node-2 node-3", "cannot reach their Raft leader"),
        (member().troubled(1, |it| it.is_behind = true), "repair-disk node-1", "cluster-wide change"),
        (member().node(1, |it| it.is_ready = false).after(PATIENCE), "wait", "node-1 is loading"),
        (new(), "wait", "joining"),
        (new().after(PATIENCE), "read-log node-1 node-2 node-3", "cluster-node-not-admitted"),
        (new().troubled(2, |it| it.step = advised), "accept-data-loss", ACCEPT),
    ]);
}

#[test]
fn with_a_partition_that_has_no_leader() {
    use Integrity::{Damaged, Missing, Restored};
    let waiting = || Knowledge::of(3, 1).leaderless(&[]);
    let without_lease = || waiting().standing(3, MemberStatus::Down);
    let pair = |reports| Knowledge::of(3, 2).leaderless(reports);
    let rewound = |it: &mut Partition| it.recovery.reports.values_mut().for_each(|it| it.rewound = true);
    check(vec![
        (waiting(), "wait", "comparing"),
        (waiting().after(PATIENCE), "read-log node-3", "have not reported"),
        (waiting().stopped(&[3]).after(PATIENCE), "start-nodes node-3", ACCEPT),
        (waiting().stopped(&[3]).namesake(3, 7).after(PATIENCE), "start-nodes node-3", ACCEPT),
        (waiting().wiped(&[3]), "accept-data-loss", "node-3 has restarted empty"),
        (waiting().wiped(&[3]).after(Duration::ZERO), "wait", "no leader"),
        (waiting().wiped(&[3]).stopped(&[2]), "start-nodes node-2", ACCEPT),
        (without_lease(), "wait", "node-3 has no lease"),
        (without_lease().after(PATIENCE), "repair-network node-3", "127.0.0.1:3"),
        (without_lease().node(3, |it| it.is_ready = false).after(PATIENCE), "wait", "node-3 is loading"),
        (without_lease().troubled(3, |it| it.is_behind = true), "repair-disk node-3", "cluster-wide change"),
        (pair(&[(2, Restored)]).stopped(&[3]), "start-nodes node-3", ACCEPT),
        (pair(&[(2, Damaged), (3, Missing)]), "accept-data-loss", "damaged, empty or old"),
        (pair(&[(2, Restored), (3, Missing)]), "accept-data-loss", ACCEPT),
        (
            pair(&[(1, Missing), (2, Restored)]).partition(rewound).stopped(&[3]),
            "start-nodes node-3",
            "--recover-to",
        ),
    ]);
}

#[test]
fn with_a_leader_for_every_partition() {
    let short = || Knowledge::of(5, 3).in_sync(&[5]);
    let alone = || short().partition(|it| it.replicas = ids(&[5]));
    let moved = |node: &mut Announcement| node.endpoints.http.port = 7;
    check(vec![
        (short(), "wait", "catching up"),
        (short().stopped(&[3, 4]), "start-nodes node-3 node-4", "too few in-sync replicas"),
        (short().wiped(&[3, 4]), "wait", "too few in-sync replicas"),
        (Knowledge::of(3, 3).failing(1).failing(2), "repair-disk node-1", "too few in-sync replicas"),
        (alone(), "add-capacity", "Add a node"),
        (alone().standing(2, MemberStatus::Draining), "add-capacity node-2", "cluster join node-2 --url"),
        (Knowledge::of(3, 1).failing(3), "repair-disk node-3", "cannot persist writes. The disk of node-3"),
        (Knowledge::of(3, 2).full_disk(1), "repair-disk node-1", "no space"),
        (
            Knowledge::of(3, 1).with(|it| it.unreachable_leaders = [NodeId(3)].into()),
            "repair-network node-1 node-3",
            "forward",
        ),
        (Knowledge::of(3, 1).node(1, moved), "wait", "previous addresses"),
        (Knowledge::of(3, 1).namesake(3, 7), "stop-namesake node-3", "Stop the node at 127.0.0.1:7."),
    ]);
    let is_outage = |known: Knowledge| decide(&known).unwrap().is_outage;
    assert!(is_outage(Knowledge::of(3, 1).failing(3)) && !is_outage(Knowledge::of(3, 2).full_disk(1)));
}

/// Each of five voters is running, stopped or wiped, and the running ones have different logs.
#[test]
fn all_nodes_name_the_same_survivor_and_only_if_no_voter_can_return() {
    for case in 0..3_u32.pow(5) {
        let with = |state| (1..=5).filter(|id| case / 3_u32.pow(id - 1) % 3 == state).collect::<Vec<u32>>();
        let (running, stopped, wiped) = (with(0), with(1), with(2));
        // The term counts before the index.
        let entry = |id: u32| RaftEntry { epoch: 0, term: u64::from(id % 2), index: u64::from(id) };
        let Some(latest) = running.iter().copied().max_by_key(|id| entry(*id)) else { continue };
        let mut known = Knowledge::of(5, 3).without_quorum().stopped(&stopped).wiped(&wiped);
        for id in &running {
            known = known.troubled(*id, |trouble| trouble.last_entry = Some(entry(*id)));
        }
        let seen_by = |known: &Knowledge, me: NodeId| match known.map().members.contains_key(&me) {
            true => Knowledge { me, ..known.clone() },
            false => Knowledge { me, metadata: Arc::default(), voters: BTreeSet::new(), ..known.clone() },
        };
        let own = seen_by(&known, NodeId(latest));
        let step = decide(&own).unwrap();
        let announced = serde_json::to_string(&advisor::announced(&own, Some(&step))).unwrap();
        let known = known.node(latest, |node| node.trouble = serde_json::from_str(&announced).unwrap());
        for me in known.live.keys() {
            assert_eq!(decide(&seen_by(&known, *me)).as_ref(), Some(&step), "{case} on {me:?}");
        }
        let expected = match () {
            () if running.len() >= 3 => (Kind::Wait, Vec::new()),
            () if stopped.is_empty() => (Kind::ForceQuorum, vec![latest]),
            () => (Kind::StartNodes, stopped),
        };
        assert_eq!((step.kind, step.nodes), (expected.0, known.names(ids(&expected.1))), "{case}");
    }
}

#[test]
fn a_step_that_is_too_long_or_unknown_does_not_hide_its_node() {
    let known = Knowledge::of(3, 3).without_quorum().stopped(&[2, 3]);
    let known = known.troubled(1, |trouble| trouble.data_dir = Some("d".repeat(4000)));
    let announced = advisor::announced(&known, decide(&known).as_ref()).unwrap();
    assert!(announced.last_entry.is_some() && serde_json::to_vec(&announced).unwrap().len() < 200);
    let later: Trouble = serde_json::from_str(r#"{"is_behind": true, "step": {"kind": "later"}}"#).unwrap();
    assert_eq!(later, Trouble { is_behind: true, ..Trouble::default() });
}

#[test]
fn a_namesake_is_named_beside_a_more_urgent_step_unless_it_is_about_to_join() {
    let kinds = |known: Knowledge| -> Vec<Kind> {
        let steps = namesakes::steps(&known.namesake(3, 7));
        assert!(steps.iter().all(|step| step.nodes == ["node-3"] && step.problem.contains("127.0.0.1:7")));
        steps.iter().map(|step| step.kind).collect()
    };
    assert_eq!(kinds(Knowledge::of(3, 1).failing(3)), [Kind::StopNamesake]);
    let store =
        config::Store { replication_factor: 1, sharded: true, ..config::Store::named("default".to_owned()) };
    let with_data = Knowledge::of(3, 1).edit(|it| drop(it.stores.insert(0, Rules::of(&store))));
    let failed = with_data.stopped(&[3]).leaderless(&[]).partition(|it| it.generation = 2);
    assert_eq!(kinds(failed), [Kind::StartNodes]);
    assert_eq!(kinds(Knowledge::of(3, 3).stopped(&[3])), []);
}

#[test]
fn an_older_release_or_level_gives_the_upgrade_step() {
    let older = |known: &mut Knowledge| known.older_release = "127.0.0.1:9".parse().ok();
    let waiting = || Knowledge::of(3, 2).with(|known| known.has_lease = false);
    let at_old_level = || waiting().with(|known| known.old_level = Some(10));
    for (known, expected) in [
        (waiting().stopped(&[2, 3]).with(older), Some("The node at 127.0.0.1:9 runs an older release")),
        (at_old_level(), Some("The cluster has feature level 10.")),
        (at_old_level().after(Duration::ZERO), None),
        (Knowledge::of(3, 2).with(older), None),
        (Knowledge::of(3, 2).full_disk(2).with(older), None),
    ] {
        let step = decide(&known).filter(|step| step.kind == Kind::UpgradeNodes);
        assert_eq!(step.is_some(), expected.is_some(), "{step:?}");
        for (step, cause) in step.iter().zip(expected) {
            assert!(step.problem.starts_with(cause) && step.action.contains("stop all nodes"), "{step:?}");
        }
    }
}
