//! A cluster with too few replicas refuses every write before it has an effect.

use hypercache_test_support::{Cluster, STABLE_LEADERS, TestNode, wait_until};

use crate::support::refusals::{WRITES, Write, assert_degraded, load, send};

#[test]
fn by_too_few_replicas() {
    let config = format!("{STABLE_LEADERS}\nsecurity: {{enable_debug_command: local}}");
    let mut cluster = Cluster::builder().factor(3).sharded(false).yaml(&config).start();
    cluster.wait_until_in_sync();
    let target = TestNode::start();
    let migration = Write::migration(&target);
    let writes = || WRITES.iter().chain([&migration]);
    load(&mut cluster[0].client(), writes());
    assert_eq!(cluster[0].query("FT.CREATE docs PREFIX 1 doc: SCHEMA f TEXT"), "OK");
    let mut client = cluster[0].client();
    for line in ["FUNCTION FLUSH", "CLUSTER CAPACITY", "CLIENT KILL USER default"] {
        assert!(client.query(&format!("MULTI;{line}")).starts_with("ERR"), "{line}");
        assert!(client.text("EXEC").starts_with("EXECABORT"), "{line}");
    }
    // The remaining node keeps its quorum, because it becomes the only voter.
    for name in ["node-2", "node-3"] {
        cluster[0].post(&format!("/api/cluster/nodes/{name}/drain")).success();
    }
    let voters = || cluster[0].status()["nodes"].to_string().matches(r#""votes":true"#).count();
    wait_until("one node votes", || voters() == 1);
    cluster.stop_nodes(&[1, 2]);
    cluster.wait_until_healthy();
    cluster.wait_for_status("writes are refused", |status| status["state"] == "degraded");
    let node = &cluster[0];
    wait_until("the leader refuses writes", || client.text("DEL none").starts_with("NOREPLICAS"));
    // No script may call `SWAPDB` in a cluster.
    let refusals = ["NOREPLICAS", "cannot be used in a transaction or a script"];
    let accepted = send((&mut client, &mut node.client()), writes(), &refusals);
    assert!(accepted.is_empty(), "{accepted:?}");
    assert_eq!([target.query("DBSIZE"), node.query("FT._LIST")], ["0", "docs"]);
    assert_degraded(node);
    assert!(node.cli(&["cluster", "status"]).stdout.starts_with("state degraded"));
}
