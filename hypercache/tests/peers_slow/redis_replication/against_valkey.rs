//! With Valkey 9.1.

use hypercache_test_support::{Redis, TestNode, VALKEY, wait_for};

use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, replica_of};

#[test]
fn a_node_obeys_a_sentinel() {
    crate::redis_replication::sentinel::standalone(VALKEY);
}

#[test]
fn a_sharded_cluster_obeys_a_sentinel() {
    crate::redis_replication::sentinel::clustered(VALKEY, true);
}

#[test]
fn a_node_follows() {
    crate::redis_replication::follow::standalone(VALKEY, "yes");
}

#[test]
fn a_sharded_cluster_follows() {
    crate::redis_replication::follow::clustered(VALKEY, true);
}

#[test]
fn a_node_is_followed() {
    crate::redis_replication::serve::compare(&TestNode::start(), VALKEY);
}

#[test]
fn a_field_ttl_beyond_the_maximum_is_shortened_with_a_warning() {
    let (source, node) = (Redis::start(VALKEY, &[]), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    run_all(&mut primary, &["HSET h f v", "HPEXPIREAT h 9000000000000000 FIELDS 1 f"]);
    catch_up(&mut client, &mut primary);
    assert_eq!(client.text("HGET h f"), "v");
    let warning = wait_for("the warning is logged", || {
        node.lines("node").into_iter().find(|line| line["event.action"] == "primary-detail-dropped")
    });
    assert_eq!(warning["event.reason"], "hash field TTLs of thousands of years are shortened");
}

#[test]
fn generated_writes_are_applied() {
    crate::redis_replication::generated::standalone(VALKEY);
}

#[test]
fn a_migration_carries_its_settings_over() {
    crate::redis_replication::against_redis::migrate_tool::parity::with_everything(VALKEY);
}
