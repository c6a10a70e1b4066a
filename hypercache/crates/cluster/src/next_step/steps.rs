//! The steps that several states share, and the parts of their texts.

use crate::NodeId;
use crate::next_step::{Kind, Knowledge, NextStep, quoted};

/// Joins names as in a sentence.
pub(super) fn list(names: &[String]) -> String {
    match names {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

/// The names, followed by the words for one node or for several.
pub(super) fn subject(names: &[String], one: &str, several: &str) -> String {
    format!("{} {}", list(names), if names.len() == 1 { one } else { several })
}

/// A step without a command or a risk.
pub(super) fn safe(kind: Kind, problem: String, action: String, nodes: Vec<String>) -> NextStep {
    NextStep { kind, problem, action, nodes, command: None, risk: "None.".to_owned(), is_outage: true }
}

pub(super) fn wait(problem: String) -> NextStep {
    safe(Kind::Wait, problem, "Wait, and check the status again.".to_owned(), Vec::new())
}

/// A `hypercache cluster` command that this node serves.
pub(super) fn command(known: &Knowledge, arguments: &str) -> String {
    format!("hypercache cluster {arguments} --url {}", quoted(&known.url))
}

/// The step that starts the `down` nodes. This node cannot distinguish stopped nodes from unreachable nodes.
/// `otherwise` says what to do if the nodes are permanently lost.
pub(super) fn start(known: &Knowledge, problem: &str, down: &[NodeId], otherwise: &str) -> NextStep {
    let nodes = known.names(down.iter().copied());
    let problem = format!("{problem} {} down or unreachable.", subject(&nodes, "is", "are"));
    let (directory, running) = match nodes.len() {
        1 => ("its data directory", "it is"),
        _ => ("their data directories", "they are"),
    };
    // A node with a lease has found the cluster, so its own seeds do not matter.
    let seeds = if known.has_lease { String::new() } else { seed_advice(known) };
    let action = format!(
        "Start {} with {directory}. If {running} already running, check the network between the nodes{seeds}.",
        list(&nodes)
    );
    let risk = format!("None. If {} gone for good, {otherwise}", subject(&nodes, "is", "are"));
    NextStep { risk, ..safe(Kind::StartNodes, problem, action, nodes) }
}

/// The advice to check the seeds that do not answer. Empty if all seeds answer.
pub(super) fn seed_advice(known: &Knowledge) -> String {
    if known.silent_seeds.is_empty() {
        return String::new();
    }
    format!(
        ", and cluster.seeds on {} ({} not answer)",
        list(&known.names([known.me])),
        subject(&known.silent_seeds, "does", "do"),
    )
}

/// The step that repairs the connections to running nodes.
pub(super) fn repair_network(known: &Knowledge, problem: String, nodes: &[NodeId]) -> NextStep {
    let addresses = nodes.iter().filter_map(|node| known.map().members.get(node));
    let mut addresses: Vec<String> = addresses.map(|member| member.endpoints.rpc.to_string()).collect();
    addresses.sort_unstable();
    let action = format!(
        "Repair the network, so that every node can connect to {} (TCP). The events peer-lost and peer-refuses in \
         the logs have the errors. If the network works, check whether the nodes lack CPU time or their disks stall.",
        list(&addresses)
    );
    safe(Kind::RepairNetwork, problem, action, known.names(nodes.iter().copied()))
}

/// The step that repairs a disk. Of the `nodes` that report a problem, the step names the first in alphabetical order.
/// `effect` precedes the description of the problem.
pub(super) fn repair_disk(known: &Knowledge, effect: &str, nodes: &[NodeId]) -> Option<NextStep> {
    let faulty = nodes.iter().filter_map(|node| {
        let (name, trouble) = (&known.live.get(node)?.name, known.trouble(*node));
        // The memory report may arrive before gossip does.
        let reported =
            || known.reports.0.get(node).filter(|_| known.map().is_live(*node))?.condition.disk_error.clone();
        let (problem, repair) = match trouble.and_then(|it| it.disk_error.clone()).or_else(reported) {
            Some(error) => (
                format!("The disk of {name} fails: {error}."),
                format!("Free space on the disk of {name}, or repair the disk."),
            ),
            None if trouble?.is_behind => (
                format!("{name} cannot apply a cluster-wide change, so it refuses clients."),
                format!(
                    "Give {name} what it lacks: a working disk, CPU time, or a connection to a quorum. The event \
                     metadata-not-applied in its log says whether its disk accepts writes."
                ),
            ),
            None => return None,
        };
        Some((name, problem, repair, trouble.and_then(|it| it.data_dir.as_deref())))
    });
    let (name, problem, repair, data_dir) = faulty.min()?;
    let check = if data_dir.is_some() { " To see the free space, run this command there:" } else { "" };
    let action = format!("{repair} The node then recovers by itself.{check}");
    Some(NextStep {
        command: data_dir.map(|directory| format!("df -h {}", quoted(directory))),
        risk: "None, if you delete no file in the data directory and leave the node running.".to_owned(),
        ..safe(
            Kind::RepairDisk,
            format!("{effect} {problem}").trim_start().to_owned(),
            action,
            vec![name.clone()],
        )
    })
}

/// The step that waits for any of these nodes that are running but cannot serve yet. `None` if there are none.
pub(super) fn await_loading(known: &Knowledge, effect: &str, nodes: &[NodeId]) -> Option<NextStep> {
    let is_loading = |node: &NodeId| known.live.get(node).is_some_and(|node| !node.is_ready);
    let loading = known.names(nodes.iter().copied().filter(is_loading));
    let problem = format!("{effect} {} loading data or stopping.", subject(&loading, "is", "are"));
    (!loading.is_empty()).then(|| wait(problem))
}

/// The step that stops a node which has the name of another running node.
pub(super) fn stop_namesake(known: &Knowledge, namesake: NodeId, original: NodeId) -> Option<NextStep> {
    let (namesake, original) = (known.live.get(&namesake)?, known.live.get(&original)?);
    // A node that has just restarted empty at its own address also looks like a namesake for a while.
    if namesake.endpoints.rpc == original.endpoints.rpc && !known.is_overdue() {
        return None;
    }
    let (name, address) = (&namesake.name, &namesake.endpoints.rpc);
    let problem = format!(
        "The node at {address} has the node.id of {name} at {}, so it cannot join.",
        original.endpoints.rpc
    );
    let action =
        format!("Stop the node at {address}. To add it to the cluster, restart it with its own node.id.");
    Some(NextStep { is_outage: false, ..safe(Kind::StopNamesake, problem, action, vec![name.clone()]) })
}

/// Refers to the log, for a state that should have ended by itself and whose cause is not announced.
pub(super) fn read_log(problem: String, events: &str, nodes: Vec<String>) -> NextStep {
    let action = format!("Look for {events} in the log of {}.", list(&nodes));
    safe(Kind::ReadLog, problem, action, nodes)
}
