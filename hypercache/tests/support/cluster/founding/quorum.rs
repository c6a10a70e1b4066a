//! Lost Raft state: of a majority, or in part on one node.

use hypercache_test_support::{Cluster, wait_for};

use crate::support::cluster::founding::contents::{Contents, contents, durable, fill, wait_until_replicated};

pub const FORCE: [&str; 4] = ["cluster", "force-quorum", "--data-dir", "data"];

pub fn filled(size: usize, factor: usize) -> (Cluster, Contents) {
    let mut cluster = durable(size, factor).build();
    cluster.start_all();
    wait_until_replicated(&cluster, factor);
    fill(&cluster[0], "key");
    let expected = contents(&cluster[0], &[0, 5]);
    wait_until_replicated(&cluster, factor);
    (cluster, expected)
}

pub fn wait_for_voters(cluster: &Cluster, count: usize) {
    for node in cluster.running() {
        wait_for("the Raft group has its voters", || {
            let voters =
                node.status()["nodes"].as_array()?.iter().filter(|node| node["votes"] == true).count();
            (voters == count).then_some(())
        });
    }
}
