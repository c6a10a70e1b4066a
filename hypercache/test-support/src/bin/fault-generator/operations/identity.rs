//! Empty nodes with the cluster's secret and node names. The usual checks show that they do no harm.

use std::time::Duration;

use hypercache_test_support::Cluster;

use crate::load::hold;
use crate::operations::copies::check_addresses;
use crate::operations::processes;
use crate::run::{Run, ensure};

/// A node moves, and a staging cluster gets its previous address, which the running nodes still list as a seed.
pub fn reuse_address(run: &Run<'_>, node: usize, duration: Duration) {
    let mut staging = run.nodes.lock().cluster.lookalike();
    processes::restart_with(run, node, || {
        staging.swap_node_ports(node, &mut run.nodes.lock().cluster);
        staging.start(node);
        hold(run, duration);
    });
    staging.start_all();
    run.wait("staging", || {
        let status = staging[node].status();
        ensure(status["state"] == "ok", || format!("staging has not formed: {}", status["reason"]))?;
        let is_separate = status["cluster"] != run.status(node)?["cluster"];
        ensure(is_separate, || "staging has joined the cluster".to_owned())
    });
    check_addresses(run, &staging);
}

/// An empty node with a member's name waits while that member restarts.
pub fn namesake(run: &Run<'_>, node: usize, duration: Duration) {
    let (mut namesake, seeds) = {
        let nodes = run.nodes.lock();
        (nodes.cluster.lookalike(), nodes.cluster.seeds())
    };
    namesake.configure(|options| options.seeds(&seeds));
    namesake.start(node);
    let wait_for_refusal = |reason: &str| {
        run.wait("namesake", || {
            let is_logged =
                run.members().into_iter().any(|member| run.nodes.lock().log(member).contains(reason));
            ensure(is_logged, || format!("no node has refused the second {}: {reason}", Cluster::name(node)))
        });
    };
    wait_for_refusal("already has this name");
    processes::restart_with(run, node, || {
        wait_for_refusal("may have the only copy");
        hold(run, duration);
    });
    check_addresses(run, &namesake);
}
