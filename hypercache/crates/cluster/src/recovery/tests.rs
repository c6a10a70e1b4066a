use super::Integrity::*;
use super::*;
use crate::fixture::member;
use crate::map::MemberStatus;

fn report(generation: u32, index: u64, integrity: Integrity) -> Report {
    Report { rank: Rank { generation, index }, integrity, keys: index, ..Report::default() }
}

/// Nodes 1 and 2 are in sync, node 3 is a replica that is not, and node 4 is none. A node without a report is down.
fn partition(reports: &[(u32, Report)]) -> (Partition, ClusterMap) {
    let mut partition = Partition {
        replicas: [1, 2, 3].map(NodeId).into(),
        in_sync: [1, 2].map(NodeId).into(),
        generation: 9,
        ..Partition::default()
    };
    partition.recovery.reports = reports.iter().map(|(node, report)| (NodeId(*node), *report)).collect();
    let mut map = ClusterMap::default();
    for mut member in (1..=4).map(|node| member(node, 1)) {
        if !partition.recovery.reports.contains_key(&member.id) {
            member.standing = MemberStatus::Down;
        }
        map.members.insert(member.id, member);
    }
    (partition, map)
}

fn verdict(reports: &[(u32, Report)]) -> Verdict {
    let (partition, map) = partition(reports);
    partition.verdict(&map)
}

fn elect(node: u32, outcome: Outcome) -> Verdict {
    Verdict::Elect(NodeId(node), outcome)
}

#[test]
fn one_complete_candidate_allows_an_election_and_the_highest_position_wins() {
    assert_eq!(verdict(&[(1, report(3, 50, Complete))]), elect(1, Outcome::Complete));
    let both = [(1, report(3, 50, Complete)), (2, report(4, 40, Unsynced))];
    assert_eq!(verdict(&both), elect(2, Outcome::Complete));
    let damaged = [(1, report(3, 50, Complete)), (2, report(3, 60, Damaged))];
    assert_eq!(verdict(&damaged), elect(1, Outcome::Complete));
    assert_eq!(verdict(&[(3, report(3, 50, Complete))]), Verdict::Absent([1, 2].map(NodeId).into()));
}

#[test]
fn an_election_waits_for_every_live_replica() {
    let (partition, mut map) = partition(&[(1, report(3, 50, Complete))]);
    map.members.get_mut(&NodeId(3)).unwrap().standing = MemberStatus::Up;
    assert_eq!(partition.verdict(&map), Verdict::Pending(vec![NodeId(3)]));
    assert_eq!(partition.unavailable_because(&map), None);
}

#[test]
fn without_proof_every_candidate_must_report() {
    let at = |integrity| report(3, 50, integrity);
    let nothing = Report::default();
    assert_eq!(verdict(&[(1, at(Unsynced))]), Verdict::Absent(vec![NodeId(2)]));
    assert_eq!(verdict(&[(1, nothing), (2, at(Unsynced))]), elect(2, Outcome::Unsynced));
    assert_eq!(verdict(&[(1, at(Restored)), (2, at(Restored))]), Verdict::Absent(vec![NodeId(3)]));
    assert_eq!(verdict(&[(1, at(Restored)), (2, at(Restored)), (3, nothing)]), elect(1, Outcome::Restored));
    assert_eq!(verdict(&[(1, at(Restored)), (2, at(Restored)), (3, at(Complete))]), Verdict::Lost);
    assert_eq!(verdict(&[(1, at(Restored)), (2, nothing), (3, nothing)]), Verdict::Lost);
    assert_eq!(verdict(&[(1, at(Damaged)), (2, nothing), (3, at(Complete))]), Verdict::Lost);
    let empty = Report { volatile: true, ..nothing };
    let stale = Report { volatile: true, ..at(Complete) };
    assert_eq!(verdict(&[(1, empty), (2, empty), (3, stale)]), elect(3, Outcome::Volatile));
}

#[test]
fn an_accepted_loss_takes_the_best_of_all_members() {
    let (mut partition, map) =
        partition(&[(1, Report::default()), (3, report(2, 20, Complete)), (4, report(3, 30, Restored))]);
    let reason = partition.unavailable_because(&map).unwrap();
    assert!(
        reason.starts_with("waiting for node-2,") && reason.contains("node-3 has 20 keys (out of sync)"),
        "{reason}"
    );
    partition.recovery.accepts_loss = true;
    assert_eq!(partition.verdict(&map), elect(4, Outcome::Accepted));
}

#[test]
fn point_in_time_recovery_waits_for_all_members() {
    let at = |index| Report { rewound: true, ..report(3, index, Restored) };
    assert_eq!(verdict(&[(1, at(5)), (2, at(6)), (3, at(6))]), Verdict::Absent(vec![NodeId(4)]));
    assert_eq!(verdict(&[(1, at(5)), (2, at(6)), (3, at(6)), (4, at(7))]), elect(4, Outcome::Rewound));
}

#[test]
fn data_without_a_position_does_not_lose_to_a_stale_replica() {
    let unranked = Report { keys: 100, integrity: Restored, ..Report::default() };
    let reports = [(1, unranked), (2, Report { keys: 101, ..unranked }), (3, report(2, 500, Restored))];
    assert_eq!(verdict(&reports), elect(2, Outcome::Restored));
}

#[test]
fn a_replica_was_passed_over_if_it_is_ahead_of_an_election() {
    let election =
        Election { generation: 7, rank: Rank { generation: 3, index: 50 }, outcome: Outcome::Accepted };
    let recovery = Recovery { elections: vec![election], ..Recovery::default() };
    for (replica, expected) in [
        (report(3, 51, Complete), true),
        (report(5, 10, Unsynced), true),
        (report(3, 10, Damaged), true),
        (report(0, 10, Restored), true),
        (report(3, 50, Complete), false),
        (report(7, 51, Complete), false),
        (report(0, 10, Missing), false),
    ] {
        assert_eq!(recovery.has_passed_over(&replica), expected, "{replica:?}");
    }
    let forgetful = Recovery { elections: vec![election; ELECTIONS_MAX], ..Recovery::default() };
    assert!(forgetful.has_passed_over(&report(2, 5, Complete)));
    assert!(!Recovery::default().has_passed_over(&report(3, 51, Damaged)));
}
