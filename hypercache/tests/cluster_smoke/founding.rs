//! Forming a cluster from nodes that have data, and recovering a lost quorum.

mod quorum;

use hypercache_test_support::wait_until;

use crate::support::cluster::founding::contents::{
    assert_contents, contents, durable, fill, wait_until_replicated,
};

const LIBRARY: &str = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)";

#[test]
fn a_standalone_node_grows_into_a_cluster_with_its_stores_and_functions() {
    let mut cluster = durable(3, 2).build();
    let alone = cluster.start_standalone(1);
    let mut client = alone.client();
    fill(&alone, "flushed");
    assert_eq!(client.text("FLUSHDB"), "OK");
    fill(&alone, "in-snapshot");
    client.command(&["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(client.text("STORE CREATE pages EVICTION lru INDEX 1"), "1");
    assert_eq!(client.text("SAVE"), "OK");
    fill(&alone, "in-wal");
    // These span partitions that the standalone node did not have.
    for line in [
        "MSET a 1 b 2 c 3",
        "RENAME a d",
        "SELECT 1",
        "SET page 1 EX 9000",
        "SELECT 9",
        "SET gone 1",
        "FLUSHDB",
    ] {
        assert_eq!(client.text(line), "OK", "{line}");
    }
    assert_eq!(client.text("MSET e 4 f 5"), "OK");
    let expected = contents(&alone, &[0, 1, 5, 9]);
    drop(alone);

    cluster.start_nodes(&[0, 1, 2]);
    wait_until_replicated(&cluster, 2);
    assert_contents(&cluster, &expected);
    for node in cluster.running() {
        assert!(node.client().text("STORE INFO pages").contains("lru"));
        for key in ["a", "b", "c", "d"] {
            wait_until("the function is loaded", || {
                node.client().text(&format!("FCALL answer 1 {key}")) == "42"
            });
        }
    }
    cluster.kill(1);
    cluster.wait_until_healthy();
    assert_contents(&cluster, &expected);
}
