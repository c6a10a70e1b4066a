//! A replica gets what it can load. Otherwise it is refused with one error, and its retries cost no full sync.

use hypercache_test_support::{Port, TestNode, wait_until};

use crate::support::import::run_all;
use crate::support::redis_replication::way_back::follow;
use crate::support::redis_replication::{catch_up, info};

#[test]
fn json_reaches_a_replica_that_has_it() {
    let (node, other) = (TestNode::start(), TestNode::start());
    let mut replica = other.client();
    run_all(&mut node.client(), &["JSON.SET before $ [1]"]);
    let mut primary = follow(&mut replica, &node);
    run_all(
        &mut primary,
        &[
            "JSON.ARRAPPEND before $ 2",
            "JSON.MSET a $ 1 b $ 2",
            "EXPIRE a 900",
            "JSON.NUMINCRBY a $ 1",
            "JSON.DEL b",
        ],
    );
    catch_up(&mut replica, &mut primary);
    for line in ["JSON.GET before", "JSON.GET a", "PEXPIRETIME a", "DBSIZE"] {
        assert_eq!(replica.text(line), primary.text(line), "{line}");
    }
    assert_eq!(info(&mut primary, "sync_full"), "1");
}

#[test]
fn a_replica_that_never_loads_the_file_backs_off() {
    let (node, port) = (TestNode::start(), Port::reserve());
    wait_until("the replica is refused", || {
        let mut replica = node.client();
        run_all(&mut replica, &[&format!("REPLCONF listening-port {}", port.number())]);
        replica.text("PSYNC ? -1").starts_with("NOMASTERLINK the replica has disconnected without loading")
    });
    assert!(info(&mut node.client(), "refused_replica0").contains("without loading"));
}
