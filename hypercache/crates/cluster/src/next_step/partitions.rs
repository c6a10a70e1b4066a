//! The next step of a node that has a lease, and therefore the current map.

use std::collections::BTreeSet;

use crate::life_cycle::Phase;
use crate::map::{MemberStatus, Partition};
use crate::next_step::steps::{
    await_loading, command, list, read_log, repair_disk, repair_network, safe, start, subject, wait,
};
use crate::next_step::{Kind, Knowledge, NextStep, namesakes, quoted};
use crate::recovery::Verdict;
use crate::{NodeId, placement};

/// The step for the most urgent problem, if there is a problem.
pub(super) fn decide(known: &Knowledge) -> Option<NextStep> {
    without_leader(known)
        .or_else(|| unreachable_leaders(known))
        .or_else(|| too_few_replicas(known))
        .or_else(|| failing_disk(known))
        .or_else(|| previous_addresses(known))
        .or_else(|| namesakes::of_running_members(known).next())
}

/// The start of a sentence about `count` partitions, such as "2 of 8 partitions have".
fn share(known: &Knowledge, count: usize, one: &str, several: &str) -> String {
    match known.map().used().count() {
        1 => format!("The only partition {one}"),
        all => format!("{count} of {all} partitions {}", if count == 1 { one } else { several }),
    }
}

fn without_leader(known: &Knowledge) -> Option<NextStep> {
    let map = known.map();
    let partitions: Vec<&Partition> = map.used_partitions().filter(|it| it.leader.is_none()).collect();
    if partitions.is_empty() {
        return None;
    }
    let (mut absent, mut pending, mut is_data_lost) = (BTreeSet::new(), BTreeSet::new(), false);
    for partition in &partitions {
        match partition.verdict(map) {
            Verdict::Elect(..) => {}
            Verdict::Pending(nodes) => pending.extend(nodes),
            Verdict::Absent(nodes) => {
                is_data_lost |= !nodes.is_empty() && nodes.iter().all(|node| known.is_lost(*node));
                absent.extend(nodes);
            }
            Verdict::Lost => is_data_lost = true,
        }
    }
    let effect = format!("{} no leader.", share(known, partitions.len(), "has", "have"));
    let accept = command(known, "recover --accept-data-loss");
    if is_data_lost {
        // Any member that is down may still have an older replica, which is better than no data.
        absent.extend(map.down());
    }
    let (lost, awaited): (Vec<NodeId>, Vec<NodeId>) = absent.iter().partition(|node| known.is_lost(**node));
    let otherwise = format!("run `{accept}`, which loses the writes that no running node has.");
    if let Some(mut step) = bring_back(known, &effect, &awaited, &otherwise) {
        let is_rewound = partitions.iter().flat_map(|it| it.recovery.reports.values()).any(|it| it.rewound);
        if is_rewound && step.kind == Kind::StartNodes {
            step.action += " Use the same --recover-to as on the other nodes.";
        }
        return Some(step);
    }
    Some(match () {
        () if !pending.is_empty() && known.is_overdue() => {
            let nodes = known.names(pending);
            let problem =
                format!("{effect} The replicas on {} have not reported their positions.", list(&nodes));
            read_log(problem, "replication-partition-unavailable", nodes)
        }
        () if is_data_lost && pending.is_empty() && known.is_settled() => {
            accept_loss(&effect, &known.names(lost), accept)
        }
        () => wait(format!("{effect} The replicas are comparing their positions.")),
    })
}

fn accept_loss(effect: &str, lost: &[String], command: String) -> NextStep {
    let cause = match lost {
        [] => "The replicas that had the latest writes are damaged, empty or old".to_owned(),
        _ => format!("{} restarted empty", subject(lost, "has", "have")),
    };
    let problem = format!("{effect} {cause}, so no node can prove that it has every acknowledged write.");
    let action = "Let the replicas with the most data lead. Run this command on any host:".to_owned();
    let risk = "Acknowledged writes that no running node has are lost, which can be all keys of those partitions. If a \
                node's own data directory still exists, as on a volume that is not mounted, restart the node with it \
                instead.";
    let step = safe(Kind::AcceptDataLoss, problem, action, Vec::new());
    NextStep { command: Some(command), risk: risk.to_owned(), ..step }
}

/// The step that returns these members to service. None if all of them are in service.
fn bring_back(known: &Knowledge, effect: &str, nodes: &[NodeId], otherwise: &str) -> Option<NextStep> {
    let out_of_service = nodes.iter().filter(|node| !known.map().is_live(**node));
    let (running, down): (Vec<NodeId>, Vec<NodeId>) =
        out_of_service.partition(|node| known.live.contains_key(node));
    if !down.is_empty() {
        return Some(start(known, effect, &down, otherwise));
    }
    let without_lease = || {
        let names = known.names(running.iter().copied());
        let problem = format!("{effect} {} no lease.", subject(&names, "has", "have"));
        // These nodes may have ended without gossip noticing yet, so wait before blaming the network.
        if known.is_overdue() { repair_network(known, problem, &running) } else { wait(problem) }
    };
    repair_disk(known, effect, nodes)
        .or_else(|| await_loading(known, effect, &running))
        .or_else(|| (!running.is_empty()).then(without_lease))
}

fn unreachable_leaders(known: &Knowledge) -> Option<NextStep> {
    let leaders = known.names(known.unreachable_leaders.iter().copied());
    let own = list(&known.names([known.me]));
    let problem = format!("{own} cannot reach {}, and cannot forward commands there.", list(&leaders));
    let nodes: Vec<NodeId> = known.unreachable_leaders.iter().copied().chain([known.me]).collect();
    (!leaders.is_empty()).then(|| repair_network(known, problem, &nodes))
}

fn too_few_replicas(known: &Knowledge) -> Option<NextStep> {
    let map = known.map();
    let is_in_sync = |id, node: &NodeId| known.reports.phase(map, id, *node).is_in_sync();
    let short: Vec<_> = known
        .map()
        .used()
        .filter(|(id, partition)| {
            id.is_short(partition.in_sync.iter().filter(|node| is_in_sync(*id, node)).count())
        })
        .collect();
    if short.is_empty() {
        return None;
    }
    let effect =
        format!("{} too few in-sync replicas to accept writes.", share(known, short.len(), "has", "have"));
    let mut behind: BTreeSet<NodeId> = BTreeSet::new();
    for (id, partition) in &short {
        behind.extend(partition.replicas.iter().filter(|node| !is_in_sync(*id, node)));
    }
    let lacks_nodes = short.iter().any(|(id, partition)| id.is_short(partition.replicas.len()));
    if lacks_nodes {
        behind.extend(map.down());
    }
    // Do not wait for a lost node, because its replacement is already running.
    let behind: Vec<NodeId> = behind.into_iter().filter(|node| !known.is_lost(*node)).collect();
    let otherwise = "start a replacement for each, with the same node.id and an empty data directory.";
    bring_back(known, &effect, &behind, otherwise)
        .or_else(|| add_capacity(known, &effect, lacks_nodes))
        .or_else(|| Some(wait(format!("{effect} Replicas are catching up."))))
}

/// The step if the replicas cannot be placed on the members that are in service.
fn add_capacity(known: &Knowledge, effect: &str, lacks_nodes: bool) -> Option<NextStep> {
    let map = known.map();
    let missing_bytes = placement::missing_bytes(map, &known.reports);
    if missing_bytes > 0 {
        let missing = hypercache_base::human::bytes(missing_bytes as f64);
        let problem = format!("{effect} The nodes lack {missing} of memory for the replicas.");
        let action = "Raise cache.max_memory together with the process limit, or add a node.".to_owned();
        return Some(safe(Kind::AddCapacity, problem, action, Vec::new()));
    }
    if !lacks_nodes || !known.is_settled() {
        return None;
    }
    let drained = map.members.values().filter(|member| member.standing == MemberStatus::Draining);
    let Some(name) = drained.map(|member| &member.name).min() else {
        let problem = format!("{effect} The cluster has too few members for the replication factor.");
        let action = "Add a node with its own node.id and an empty data directory.".to_owned();
        return Some(safe(Kind::AddCapacity, problem, action, Vec::new()));
    };
    let action = format!("Return {name} to service. Run this command on any host:");
    let step = safe(Kind::AddCapacity, format!("{effect} {name} is drained."), action, vec![name.clone()]);
    Some(NextStep { command: Some(command(known, &format!("join {}", quoted(name)))), ..step })
}

/// The step for a failing disk. The failure is an outage only while the node leads a partition that it cannot persist.
fn failing_disk(known: &Knowledge) -> Option<NextStep> {
    let map = known.map();
    let is_stuck = |id, node| matches!(known.reports.phase(map, id, node), Phase::Failing | Phase::Stalled);
    let stuck: Vec<NodeId> =
        known.map().used().filter_map(|(id, it)| it.leader.filter(|node| is_stuck(id, *node))).collect();
    let effect = format!("{} persist writes.", share(known, stuck.len(), "cannot", "cannot"));
    repair_disk(known, &effect, &stuck).or_else(|| {
        let members: Vec<NodeId> = map.members.keys().copied().collect();
        Some(NextStep { is_outage: false, ..repair_disk(known, "", &members)? })
    })
}

fn previous_addresses(known: &Knowledge) -> Option<NextStep> {
    let (own, recorded) = (known.live.get(&known.me)?, known.map().members.get(&known.me)?);
    (own.endpoints != recorded.endpoints)
        .then(|| wait(format!("The cluster map still has the previous addresses of {}.", own.name)))
}
