//! Nodes that join, leave or lose their identity.

use std::fs;
use std::time::Duration;

use hypercache_test_support::{Cluster, temp_dir};

use crate::nodes::configuration;
use crate::operations::admin::cli;
use crate::operations::processes;
use crate::run::{Run, ensure, list};

/// Starts a node, and waits until it is a member.
fn add_node(run: &Run<'_>) -> usize {
    let node = run.nodes.lock().add();
    let name = Cluster::name(node);
    run.wait("join", || {
        let status = run.status(node)?;
        let is_member = list(&status["nodes"]).iter().any(|it| it["name"] == name && it["standing"] == "up");
        ensure(is_member, || format!("{name} has not joined: {}", status["reason"]))
    });
    node
}

pub fn join(run: &Run<'_>, _: usize, _: Duration) {
    let node = add_node(run);
    // `rebalance` reports missing memory, which a full store that cannot evict may have.
    if !run.scenario.shape.refuses()
        && run.operate(|| cli(run, node, temp_dir().path(), "cluster rebalance")).is_some()
    {
        check_redundancy(run, "rebalance", node, "");
    }
}

pub fn leave(run: &Run<'_>, node: usize, _: Duration) {
    let (added, name, directory) = (add_node(run), Cluster::name(node), temp_dir());
    let leave = || cli(run, added, directory.path(), &format!("cluster leave {name}"));
    if run.operate(leave).is_none() {
        return run.abort("operation", "the node cannot leave");
    }
    check_redundancy(run, "leave", added, &name);
    run.nodes.lock().retired.insert(node);
    processes::stop(run, node);
    // This is refused until the node is marked down.
    run.wait("operation", || {
        let status = run.status(added)?;
        let member = list(&status["nodes"]).iter().find(|member| member["name"] == name);
        ensure(!list(&status["nodes"]).is_empty(), || "the new node has no map".to_owned())?;
        let Some(member) = member else { return Ok(()) };
        ensure(member["standing"] == "down", || format!("{name} is {}", member["standing"]))?;
        cli(run, added, directory.path(), &format!("cluster remove {name}"))
    });
}

pub fn drain(run: &Run<'_>, node: usize, _: Duration) {
    let (asked, directory) = ((node + 1) % run.scenario.shape.nodes, temp_dir());
    for command in ["leave", "join"] {
        run.operate(|| {
            cli(run, asked, directory.path(), &format!("cluster {command} {}", Cluster::name(node)))
        });
    }
}

/// Checks that a command that waits has returned only at full redundancy, unless another operation takes a node away.
fn check_redundancy(run: &Run<'_>, command: &str, asked: usize, leaving: &str) {
    if run.scenario.disruptions() > usize::from(!leaving.is_empty()) {
        return;
    }
    for partition in list(&run.status(asked).unwrap_or_default()["partitions"]) {
        let replicas = list(&partition["in_sync"]).iter().filter(|node| *node != leaving).count();
        // A migration to a higher factor may have begun since.
        if replicas < run.scenario.shape.factor && !list(&partition["stores"]).is_empty() {
            run.fail("redundancy", &format!("{command} has returned, but {partition}"));
        }
    }
}

/// Deletes a node's Raft log. The configuration also gains a store, which changes the configured index of `orders`.
pub fn lose_raft_log(run: &Run<'_>, node: usize, _: Duration) {
    processes::restart_with(run, node, || {
        let mut nodes = run.nodes.lock();
        // Another operation may have started the node again.
        nodes.kill(node);
        fs::remove_file(nodes.cluster.data_dir(node).join("cluster/consensus.log"))
            .expect("a member has a Raft log");
        nodes.cluster.configure(|options| options.yaml(&configuration(run.scenario, "{name: added}, ")));
    });
}
