//! Planned stops of several nodes together.

use hypercache_test_support::Cluster;

const KEYS: usize = 64;

fn handovers(cluster: &Cluster, node: usize) -> usize {
    cluster[node].events().iter().filter(|event| *event == "replication-handed-over").count()
}

#[test]
fn any_majority_serves_every_key_after_all_nodes_have_stopped() {
    let builder = Cluster::builder().factor(2).sharded(true).persistence("aof_only");
    let mut cluster = builder.yaml("cluster: {partitions: 8, election_timeout: 2s}").start();
    cluster.wait_until_settled();
    let mut client = cluster[1].client();
    (0..KEYS).for_each(|key| assert_eq!(client.text_when_served(&format!("SET {key} {key}")), "OK"));
    cluster.wait_until_settled();
    let before: usize = (0..3).map(|node| handovers(&cluster, node)).sum();
    cluster.stop_all();
    let after: usize = (0..3).map(|node| handovers(&cluster, node)).sum();
    assert!(after - before <= 8, "{} handovers of 8 partitions", after - before);
    cluster.start_nodes(&[0, 2]);
    cluster.wait_until_healthy();
    let mut client = cluster[0].client();
    (0..KEYS).for_each(|key| assert_eq!(client.text_when_served(&format!("GET {key}")), key.to_string()));
}
