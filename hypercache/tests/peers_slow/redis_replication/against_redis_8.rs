//! With Redis 8.8.

use hypercache_test_support::{REDIS_8, Redis, TestNode, wait_until};

use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, replica_of, start_cluster, stopped};

#[test]
fn a_node_obeys_a_sentinel() {
    crate::redis_replication::sentinel::standalone(REDIS_8);
}

#[test]
fn an_unsharded_cluster_obeys_a_sentinel() {
    crate::redis_replication::sentinel::clustered(REDIS_8, false);
}

#[test]
fn a_node_follows() {
    crate::redis_replication::follow::standalone(REDIS_8, "no");
}

#[test]
fn an_unsharded_cluster_follows() {
    crate::redis_replication::follow::clustered(REDIS_8, false);
}

#[test]
fn the_leader_of_an_unsharded_cluster_is_followed() {
    let cluster = start_cluster(false);
    let address = cluster[0].client().text("SENTINEL GET-MASTER-ADDR-BY-NAME default");
    let (leaders, others): (Vec<_>, Vec<_>) =
        cluster.running().partition(|it| address.contains(&it.resp.port().to_string()));
    assert!(others[0].client().text("SYNC").ends_with(&leaders[0].resp.to_string()));
    crate::redis_replication::serve::compare(leaders[0], REDIS_8);
}

#[test]
fn an_unsupported_type_stops_the_link_and_loses_nothing() {
    let (source, node) = (Redis::start(REDIS_8, &[]), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    run_all(&mut primary, &["SET before 1", "ARSET secret-name 0 a", "SET after 1"]);
    assert_eq!(
        stopped(&mut client),
        "cannot apply ARSET: the type array is not supported: key \"secret-name\""
    );
    assert_eq!(client.text("EXISTS before after"), "1");

    // The full sync checks the file before it deletes anything.
    replica_of(&mut client, source.address);
    assert_eq!(
        stopped(&mut client),
        "the primary has a key of the unsupported type array: key \"secret-name\""
    );
    assert_eq!(client.text("GET before"), "1");
    let (code, output) =
        crate::support::redis_replication::migrate_tool::migrate(source.address, TestNode::start().resp, &[]);
    assert!(code == 1 && output.contains("1 keys have the unsupported type array"), "{output}");
    assert!(client.text("REPLICAOF NO ONE").contains("so data may be missing"));
    assert_eq!([client.text("REPLICAOF NO ONE FORCE"), client.text("SET k v")], ["OK", "OK"]);
    let stops =
        || node.lines("node").iter().filter(|line| line["event.action"] == "primary-link-stopped").count();
    wait_until("both stops are logged", || stops() == 2);
    assert!(!std::fs::read_to_string(node.log("node")).unwrap().contains("secret-name"));
}

#[test]
fn generated_writes_are_applied() {
    crate::redis_replication::generated::standalone(REDIS_8);
}

#[test]
fn generated_writes_are_applied_to_a_sharded_cluster() {
    crate::redis_replication::generated::clustered(REDIS_8);
}

#[test]
fn a_migration_carries_its_settings_over() {
    crate::redis_replication::against_redis::migrate_tool::parity::with_everything(REDIS_8);
}
