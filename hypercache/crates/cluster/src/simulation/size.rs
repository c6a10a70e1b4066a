//! How clusters do that have more nodes.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_persistence::disk::faulty::Tear;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::simulation::Plan;
use crate::simulation::RECOVERY;
use crate::simulation::Tormentor;
use crate::simulation::node::STEP;
use crate::simulation::run_with;

/// The variable that has the number of nodes.
const NODES: &str = "SIMULATION_NODES";
/// How long is counted what nodes tell each other while nothing happens.
const CALM: Duration = Duration::from_secs(10);
/// How many nodes are killed, one after the other.
const KILLED: usize = 3;
/// Nobody may find that the keys of a node which was killed are not answered for longer than this.
const SILENCE_MAX: Duration = Duration::from_secs(5);

pub(super) fn nodes() -> Option<usize> {
    std::env::var(NODES).ok()?.parse().ok()
}

/// A row of a table: how many nodes there are, the seconds until all serve, the longest time that nobody answered for keys of a node that
/// was killed, and what a node sends while nothing happens, as gossip and else, in kilobytes a second.
pub(super) fn measure(seed: u64, nodes: usize) -> String {
    let latency = Duration::from_millis(2);
    let plan =
        Plan { nodes, founders: nodes, latency, factors: &[2], partitions: 64, is_busy: false, flaw: None };
    let mut cluster = Tormentor::of(plan, seed, StdRng::seed_from_u64(seed));
    assert!(cluster.run(RECOVERY, Tormentor::is_well), "it does not form\n{}", cluster.ledger.lock().story());
    let formed = cluster.sim.elapsed();

    let sent = |cluster: &Tormentor<'_>| {
        [&cluster.traffic.gossip, &cluster.traffic.requests].map(|sum| sum.load(Relaxed))
    };
    let before = sent(&cluster);
    cluster.run(CALM, |_| false);
    let after = sent(&cluster);
    let rate =
        |which: usize| (after[which] - before[which]) as f64 / 1000.0 / CALM.as_secs_f64() / nodes as f64;
    let (gossip, requests) = (rate(0), rate(1));

    let mut silences = Vec::new();
    for node in 1..=KILLED {
        cluster.ledger.lock().silence = Duration::ZERO;
        cluster.kill(node, Tear::Nothing);
        let killed = cluster.sim.elapsed();
        let is_answered = cluster.run(RECOVERY, |cluster| {
            let now = cluster.sim.elapsed();
            now > killed + 10 * STEP && cluster.ledger.lock().is_answered_since(now - 3 * STEP)
        });
        assert!(is_answered, "keys of node {node} are not answered for\n{}", cluster.ledger.lock().story());
        silences.push(cluster.ledger.lock().silence);
        cluster.sim.bounce(super::name(node));
        assert!(
            cluster.run(RECOVERY, Tormentor::is_well),
            "it does not recover\n{}",
            cluster.ledger.lock().story()
        );
    }
    let silence = silences.into_iter().max().unwrap_or_default();
    assert!(silence <= SILENCE_MAX, "nobody answered for {silence:?}");
    format!(
        "| {nodes} | {:.1} | {:.1} | {gossip:.1} | {requests:.1} |",
        formed.as_secs_f64(),
        silence.as_secs_f64()
    )
}

/// `SIMULATION_SIZES=3,5,9,17,33 cargo test -p hypercache-cluster clusters_of_many_nodes -- --nocapture` prints a table.
#[test]
fn clusters_of_many_nodes_form_and_go_on_without_one() {
    let sizes = std::env::var("SIMULATION_SIZES").unwrap_or_else(|_| "5".to_owned());
    println!("| nodes | serve after, s | no answers for, s | gossip, KB/s | requests, KB/s |");
    for nodes in sizes.split(',') {
        match run_with(1, (NODES, nodes.to_owned())) {
            Ok(row) => println!("{row}"),
            Err(told) => panic!("{nodes} nodes: {told}"),
        }
    }
}
