use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::identity::{ClusterId, JoinPromise, Origin};
use crate::label::Affiliation;
use crate::{NodeId, fixture};

const OURS: ClusterId = ClusterId(1);
const THEIRS: ClusterId = ClusterId(2);
const MEMBER: NodeId = NodeId(3);

fn with<T>(mut value: T, change: impl FnOnce(&mut T)) -> T {
    change(&mut value);
    value
}

#[track_caller]
fn check(table: Vec<(Verdict, Verdict)>) {
    for (row, (found, expected)) in table.into_iter().enumerate() {
        assert_eq!(found, expected, "row {row}");
    }
}

fn at(port: u16) -> Endpoint {
    Endpoint { host: "127.0.0.1".to_owned(), port }
}

/// A member that has just restarted, after these forks.
fn restarted(forks: &[u64]) -> Claim {
    let mut lineage = Lineage::default();
    for id in forks {
        lineage.begin_fork(*id);
        lineage.finish_fork();
    }
    Claim { lineage: Some(lineage), process: 0, ..Claim::new(at(1), 100) }
}

fn serving(forks: &[u64]) -> Claim {
    Claim { has_lease: true, established: 7, started: 50, ..restarted(forks) }
}

fn moved(forks: &[u64]) -> Claim {
    Claim { is_moved: true, rpc: at(2), ..restarted(forks) }
}

fn own(claim: &Claim, seeded: &[u64]) -> Own {
    Own { claim: claim.clone(), seeded: seeded.iter().copied().collect() }
}

fn counts(own: &Own, other: &Claim, chosen: Option<&Claim>) -> bool {
    decide(Evidence::Announcement { own, other, chosen }) == Admit
}

fn exits(own: &Own, other: &Claim, started_moved: bool) -> bool {
    decide(Evidence::Twin { own, other, started_moved, occupant: Occupant::Duplicate }) != Admit
}

fn keys_of(cluster: Option<ClusterId>, members: &[NodeId]) -> Data {
    Data::Keys(Origin { cluster, members: members.iter().copied().collect() })
}

fn promise(cluster: ClusterId) -> JoinPromise {
    JoinPromise { cluster, asked_by: MEMBER }
}

fn affiliation(id: ClusterId, lineage: Option<u64>) -> Option<Affiliation> {
    Some(Affiliation { id, lineage })
}

/// Three empty nodes that can form a cluster.
fn founders() -> Founders {
    Founders {
        nodes: 3,
        expect: 3,
        members: Vec::new(),
        same_name: None,
        is_loading: false,
        awaits_seeds: false,
        has_promised: false,
        has_invited: false,
        data: Data::Empty,
    }
}

/// A running cluster invites an empty node whose seeds lead to it.
fn invitation() -> Invitation {
    Invitation {
        from: MEMBER,
        cluster: OURS,
        lineage: 0,
        is_founding: false,
        mismatch: None,
        promise: None,
        affiliation: affiliation(OURS, Some(0)),
        data: Data::Empty,
    }
}

#[test]
fn a_datagram() {
    let new = Label { node: NodeId(7), promise: None, affiliation: None, hops: 1, is_to_seed: false };
    let member =
        |id, lineage| Label { promise: Some(id), affiliation: affiliation(id, lineage), hops: 0, ..new };
    let seeded = |id, lineage| Label { affiliation: affiliation(id, lineage), ..new };
    let verdict = |own, sender, is_unsolicited| decide(Evidence::Datagram { own, sender, is_unsolicited });
    let ours = member(OURS, Some(0));
    check(vec![
        (verdict(new, new, true), Admit),
        (verdict(ours, ours, true), Admit),
        (verdict(ours, seeded(OURS, Some(0)), true), Admit),
        (verdict(ours, Label { promise: Some(OURS), ..new }, true), Admit),
        (verdict(new, ours, true), Refuse(Reason::NoSeed)),
        (verdict(ours, new, false), Refuse(Reason::OtherSeeds)),
        (verdict(ours, member(THEIRS, Some(0)), false), Refuse(Reason::OtherCluster)),
        (verdict(ours, seeded(OURS, Some(5)), false), Refuse(Reason::OtherCluster)),
        (verdict(ours, member(OURS, Some(5)), true), Refuse(Reason::OtherLineage)),
        (verdict(member(OURS, None), ours, true), Refuse(Reason::OtherLineage)),
        (verdict(ours, member(OURS, Some(5)), false), Admit),
        (verdict(ours, member(OURS, None), true), Admit),
    ]);
}

#[test]
fn a_node_without_a_promise_gossips_only_where_its_seeds_lead() {
    let talks = |own, sender| decide(Evidence::Datagram { own, sender, is_unsolicited: false }) == Admit;
    for one in fixture::labels() {
        for other in fixture::labels() {
            let expected = match one.promise.zip(other.promise) {
                None => one.affiliation == other.affiliation,
                Some((own, theirs)) => own == theirs || one.affiliation.or(other.affiliation).is_none(),
            };
            assert_eq!([talks(one, other), talks(other, one)], [expected; 2], "{one:?} {other:?}");
        }
    }
}

#[test]
fn a_node_follows_a_fork_only_if_it_was_moved_or_pointed_there() {
    let fork = serving(&[5, 6]);
    for (node, expected) in [
        (restarted(&[]), [false, true]),
        (restarted(&[5]), [false, true]),
        (moved(&[5]), [true, true]),
        (serving(&[5]), [false, false]),
        (moved(&[5, 9]), [false, false]),
        (serving(&[5, 6]), [true, true]),
        (Claim::new(at(3), 0), [true, true]),
    ] {
        assert_eq!(
            [&[][..], &[6]].map(|seeded| counts(&own(&node, seeded), &fork, None)),
            expected,
            "{node:?}"
        );
    }
}

#[test]
fn a_connection() {
    let own = &own(&serving(&[]), &[]);
    let verdict = |other: Claim, port: Option<u16>| {
        decide(Evidence::Connection { own, other: &other, expected: port.map(at).as_ref() })
    };
    let elsewhere = |known, claimed| Wait(Reason::OtherAddress { known: at(known), claimed: at(claimed) });
    check(vec![
        (verdict(restarted(&[]), None), Admit),
        (verdict(restarted(&[]), Some(2)), elsewhere(2, 1)),
        (verdict(moved(&[]), None), Wait(Reason::UnknownAddress(at(2)))),
        (verdict(moved(&[]), Some(1)), elsewhere(1, 2)),
        (verdict(moved(&[]), Some(2)), Admit),
        (verdict(serving(&[5]), Some(1)), Refuse(Reason::OtherLineage)),
    ]);
}

#[test]
fn a_twin() {
    let verdict = |claim: Claim, other: Claim, occupant| {
        decide(Evidence::Twin { own: &own(&claim, &[]), other: &other, started_moved: true, occupant })
    };
    check(vec![
        (verdict(moved(&[]), serving(&[]), Occupant::Duplicate), Refuse(Reason::Duplicate(at(1)))),
        (verdict(moved(&[]), serving(&[]), Occupant::Stalled), Wait(Reason::StalledTwin)),
        (verdict(moved(&[]), serving(&[]), Occupant::None), Admit),
        (verdict(serving(&[]), moved(&[]), Occupant::Stalled), Admit),
        // On a cloned machine, the node's own address leads to the original.
        (verdict(serving(&[]), serving(&[]), Occupant::Duplicate), Refuse(Reason::Duplicate(at(1)))),
    ]);
}

#[test]
fn of_two_processes_only_the_one_that_is_not_established_exits() {
    for (stays, other) in [
        (serving(&[]), moved(&[])),
        (restarted(&[]), Claim { started: 1, ..moved(&[]) }),
        (moved(&[]), Claim { started: 101, ..moved(&[]) }),
        // The original returns after its copy has replaced it.
        (Claim { established: 9, ..serving(&[]) }, Claim { has_lease: false, ..serving(&[]) }),
        (serving(&[]), Claim { started: 60, established: 9, ..serving(&[5]) }),
        (serving(&[5]), moved(&[])),
    ] {
        let other = Claim { rpc: at(9), ..other };
        let judge = own(&stays, &[0]);
        assert!(exits(&own(&other, &[0]), &stays, true) && !exits(&judge, &other, true), "{stays:?}");
        assert!(counts(&judge, &stays, Some(&other)) && !counts(&judge, &other, Some(&stays)), "{stays:?}");
    }
    // An original that restarts beside a running copy of its cluster.
    assert!(!exits(&own(&restarted(&[]), &[0]), &Claim { rpc: at(9), ..serving(&[5]) }, false));
    // A restart at the same address.
    assert!(counts(&own(&serving(&[]), &[]), &restarted(&[]), Some(&serving(&[]))));
}

/// Every state of the process at a port.
fn states(port: u16) -> Vec<Own> {
    let mut states = Vec::new();
    for forks in [&[][..], &[5], &[5, 6], &[9]] {
        for bits in 0..32_u64 {
            let [is_moved, has_lease, is_old, is_established, has_all_seeds] =
                [0, 1, 2, 3, 4].map(|bit| (bits >> bit) & 1 == 1);
            let claim = Claim {
                process: port.into(),
                rpc: at(port),
                is_moved,
                has_lease,
                started: u64::from(!is_old),
                established: is_established.into(),
                ..restarted(forks)
            };
            let own_lineage = forks.last().copied().unwrap_or(0);
            let seeded = if has_all_seeds { [0, 5, 6, 9].into() } else { BTreeSet::from([own_lineage]) };
            states.push(Own { claim, seeded });
        }
    }
    states
}

#[test]
fn no_pair_of_processes_harms_a_serving_node() {
    for one in &states(1) {
        for other in &states(2) {
            let pair = (one, other);
            let yields = exits(one, &other.claim, true);
            assert!(!(yields && exits(other, &one.claim, true)), "both exit: {pair:?}");
            if is_serving(&one.claim) {
                assert!(!exits(one, &other.claim, false), "the original exits: {pair:?}");
                assert!(!yields || one.seeded.len() > 1, "a drill with its own seeds exits: {pair:?}");
            }
            if is_serving(&one.claim) && is_serving(&other.claim) && one.claim.lineage != other.claim.lineage
            {
                assert!(!counts(one, &other.claim, None), "two clusters talk: {pair:?}");
            }
        }
    }
}

#[test]
fn nodes_that_may_form_a_cluster() {
    let before = |change: fn(&mut Founders)| decide(Evidence::Founders(&with(founders(), change)));
    let formed = || Founders { members: vec![(OURS, MEMBER)], awaits_seeds: true, ..founders() };
    let after = |change: fn(&mut Founders)| decide(Evidence::Founders(&with(formed(), change)));
    let same_name = Reason::SameName { original: NodeId(1), namesake: NodeId(2) };
    check(vec![
        (before(|_| {}), Admit),
        (before(|it| it.data = keys_of(None, &[])), Admit),
        (before(|it| it.nodes = 2), Wait(Reason::TooFewNodes)),
        (before(|it| it.awaits_seeds = true), Wait(Reason::Seeds)),
        (before(|it| (it.awaits_seeds, it.has_invited) = (true, true)), Admit),
        (before(|it| it.same_name = Some([NodeId(1), NodeId(2)])), Refuse(same_name)),
        (before(|it| it.is_loading = true), Wait(Reason::Loading)),
        (after(|_| {}), Wait(Reason::Uninvited)),
        (after(|it| it.same_name = Some([NodeId(1), NodeId(2)])), Wait(Reason::Uninvited)),
        (after(|it| it.data = keys_of(None, &[])), Refuse(Reason::UnknownKeys)),
        (after(|it| (it.nodes, it.data) = (2, keys_of(Some(THEIRS), &[]))), Refuse(Reason::UnknownKeys)),
        (after(|it| it.data = keys_of(Some(OURS), &[])), Wait(Reason::Uninvited)),
        (after(|it| it.data = keys_of(None, &[MEMBER])), Wait(Reason::Uninvited)),
        // A founder that has not heard from Raft yet.
        (after(|it| (it.has_promised, it.data) = (true, keys_of(None, &[]))), Wait(Reason::Uninvited)),
    ]);
}

#[test]
fn an_invitation() {
    let verdict = |change: fn(&mut Invitation)| decide(Evidence::Invitation(&with(invitation(), change)));
    let new = || Invitation { is_founding: true, affiliation: None, ..invitation() };
    let founding = |change: fn(&mut Invitation)| decide(Evidence::Invitation(&with(new(), change)));
    check(vec![
        (verdict(|_| {}), Admit),
        (verdict(|it| it.mismatch = Some("x".to_owned())), Refuse(Reason::Settings("x".to_owned()))),
        (verdict(|it| it.promise = Some(promise(THEIRS))), Refuse(Reason::Promised(promise(THEIRS)))),
        (verdict(|it| (it.promise, it.data) = (Some(promise(OURS)), Data::Loading)), Admit),
        (verdict(|it| it.affiliation = None), Refuse(Reason::NotSeeded)),
        (verdict(|it| it.cluster = THEIRS), Refuse(Reason::NotSeeded)),
        (verdict(|it| it.lineage = 5), Refuse(Reason::NotSeeded)),
        (verdict(|it| (it.lineage, it.affiliation) = (5, affiliation(OURS, None))), Admit),
        (verdict(|it| it.data = Data::Loading), Wait(Reason::Loading)),
        (verdict(|it| it.data = keys_of(None, &[])), Refuse(Reason::OwnKeys)),
        (verdict(|it| it.data = keys_of(Some(OURS), &[])), Admit),
        (verdict(|it| it.data = keys_of(None, &[MEMBER])), Admit),
        (founding(|it| it.data = keys_of(Some(THEIRS), &[])), Admit),
        (founding(|it| it.data = Data::Loading), Wait(Reason::Loading)),
    ]);
}

#[test]
fn a_candidate() {
    let new = || Candidate { is_loading: false, is_outdated: false, namesake: None };
    let verdict = |change: fn(&mut Candidate)| decide(Evidence::Candidate(&with(new(), change)));
    // The member has just gone down with the only copy of some volatile keys.
    let member = Namesake {
        member: MEMBER,
        is_up: false,
        has_left_its_data: false,
        has_lost_its_address: false,
        is_needed: true,
        has_only_copy: false,
        silent_for: Duration::ZERO,
    };
    let beside = |change: fn(&mut Namesake)| {
        decide(Evidence::Candidate(&Candidate { namesake: Some(with(member.clone(), change)), ..new() }))
    };
    check(vec![
        (verdict(|_| {}), Admit),
        (verdict(|it| it.is_loading = true), Wait(Reason::Loading)),
        (verdict(|it| it.is_outdated = true), Refuse(Reason::OlderBuild)),
        (beside(|it| (it.is_up, it.has_left_its_data) = (true, true)), Refuse(Reason::NameTaken(MEMBER))),
        (beside(|_| {}), Wait(Reason::InMemory(MEMBER))),
        (beside(|it| it.silent_for = VOLATILE_WAIT), Admit),
        (beside(|it| it.has_lost_its_address = true), Admit),
        (beside(|it| it.is_needed = false), Admit),
        (beside(|it| it.has_only_copy = true), Wait(Reason::OnlyCopy(MEMBER))),
        (beside(|it| (it.has_only_copy, it.has_left_its_data) = (true, true)), Admit),
    ]);
}

fn clusters() -> impl Strategy<Value = Option<ClusterId>> {
    prop::option::of(prop::sample::select(vec![OURS, THEIRS]))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2048, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn foreign_data_is_never_admitted_to_a_running_cluster(
        origin in prop::option::of(Just(THEIRS)),
        former_members in prop::collection::vec((4..9_u32).prop_map(NodeId), 0..3),
        promised in prop::option::of(Just(THEIRS)),
        seeded in clusters(),
        lineage in prop::option::of(0..2_u64),
        nodes in 1..5_usize,
        [is_loaded, is_loading, awaits_seeds]: [bool; 3],
    ) {
        let data = if is_loaded { keys_of(origin, &former_members) } else { Data::Loading };
        let affiliation = seeded.and_then(|id| affiliation(id, lineage));
        let invited = Invitation { promise: promised.map(promise), affiliation, data: data.clone(), ..invitation() };
        prop_assert_ne!(decide(Evidence::Invitation(&invited)), Admit);
        let found = Founders { nodes, members: vec![(OURS, MEMBER)], is_loading, awaits_seeds, data, ..founders() };
        let verdict = decide(Evidence::Founders(&found));
        prop_assert_eq!(verdict == Refuse(Reason::UnknownKeys), is_loaded);
        prop_assert_ne!(verdict, Admit);
    }

    #[test]
    fn an_empty_node_never_replaces_a_running_member_or_an_only_copy(
        [is_loading, is_outdated, is_up, has_lost_its_address, has_only_copy]: [bool; 5],
        seconds in 0..100_u64,
    ) {
        let namesake = Namesake {
            member: MEMBER,
            is_up,
            has_left_its_data: false,
            has_lost_its_address,
            is_needed: true,
            has_only_copy,
            silent_for: Duration::from_secs(seconds),
        };
        let verdict = decide(Evidence::Candidate(&Candidate { is_loading, is_outdated, namesake: Some(namesake) }));
        prop_assert!(verdict != Admit || !is_up && !has_only_copy && (has_lost_its_address || seconds >= 10));
    }
}
