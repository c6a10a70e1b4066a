//! Measures simulated clusters of different sizes.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_fixtures::faulty_disk::Tear;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::simulation::node::STEP;
use crate::simulation::{Plan, RECOVERY, Simulation, run_with};

/// The environment variable with the number of nodes.
const NODES: &str = "SIMULATION_NODES";
/// How long idle traffic is measured.
const CALM: Duration = Duration::from_secs(10);
/// How many nodes are killed, one after the other.
const KILLED: usize = 3;
/// The longest time for which a killed node's keys may be unavailable.
const OUTAGE_MAX: Duration = Duration::from_secs(5);

pub(super) fn nodes() -> Option<usize> {
    std::env::var(NODES).ok()?.parse().ok()
}

/// Returns a table row: the number of nodes, the seconds until all serve, the longest failover, and a node's idle
/// gossip and request traffic in KB/s.
pub(super) fn measure(seed: u64, nodes: usize) -> String {
    let latency = Duration::from_millis(2);
    let plan =
        Plan { nodes, founders: nodes, latency, factors: &[2], partitions: 64, is_busy: false, flaw: None };
    let mut cluster = Simulation::of(plan, seed, StdRng::seed_from_u64(seed));
    assert!(
        cluster.run(RECOVERY, Simulation::is_healthy),
        "the cluster does not form\n{}",
        cluster.ledger.lock().recent_events()
    );
    let formed = cluster.sim.elapsed();

    let sent = |cluster: &Simulation<'_>| {
        [&cluster.traffic.gossip, &cluster.traffic.requests].map(|sum| sum.load(Relaxed))
    };
    let before = sent(&cluster);
    cluster.run(CALM, |_| false);
    let after = sent(&cluster);
    let rate =
        |which: usize| (after[which] - before[which]) as f64 / 1000.0 / CALM.as_secs_f64() / nodes as f64;
    let (gossip, requests) = (rate(0), rate(1));

    let mut outages = Vec::new();
    for node in 1..=KILLED {
        cluster.ledger.lock().unavailable_for = Duration::ZERO;
        cluster.kill(node, Tear::Nothing);
        let killed = cluster.sim.elapsed();
        let is_answered = cluster.run(RECOVERY, |cluster| {
            let now = cluster.sim.elapsed();
            now > killed + 10 * STEP && cluster.ledger.lock().is_answered_since(now - 3 * STEP)
        });
        assert!(is_answered, "keys of node {node} are not served\n{}", cluster.ledger.lock().recent_events());
        outages.push(cluster.ledger.lock().unavailable_for);
        cluster.sim.bounce(super::name(node));
        assert!(
            cluster.run(RECOVERY, Simulation::is_healthy),
            "the cluster does not recover\n{}",
            cluster.ledger.lock().recent_events()
        );
    }
    let unavailable_for = outages.into_iter().max().unwrap_or_default();
    assert!(unavailable_for <= OUTAGE_MAX, "keys were unavailable for {unavailable_for:?}");
    format!(
        "| {nodes} | {:.1} | {:.1} | {gossip:.1} | {requests:.1} |",
        formed.as_secs_f64(),
        unavailable_for.as_secs_f64()
    )
}

/// `SIMULATION_SIZES=3,5,9,17,33 cargo test -p hypercache-cluster clusters_of_many_nodes -- --nocapture` prints a
/// table.
#[test]
#[ignore = "too slow for `cargo test`"]
fn clusters_of_many_nodes_form_and_survive_a_failure() {
    let sizes = std::env::var("SIMULATION_SIZES").unwrap_or_else(|_| "5".to_owned());
    println!("| nodes | serve after, s | unavailable for, s | gossip, KB/s | requests, KB/s |");
    for nodes in sizes.split(',') {
        match run_with(1, (NODES, nodes.to_owned())) {
            Ok(row) => println!("{row}"),
            Err(output) => panic!("{nodes} nodes: {output}"),
        }
    }
}
