//! The differential tests against Redis 8.8, the reference.

mod procedures;

use hypercache_test_support::{Cluster, FORCE_COMPRESSION, REDIS_8};

use crate::support::against_redis::{CONVERSATION, compare_conversations, compare_families, standalone};

#[test]
fn numeric_and_same_shaped_data_matches() {
    crate::against_redis::encodings::compare(REDIS_8, &standalone());
}

#[test]
fn replies_and_events_match_when_every_value_is_compressed() {
    let yaml = "stores: [{name: default}, {name: other}]";
    let cluster = Cluster::builder().standalone().yaml(yaml).env(FORCE_COMPRESSION, "1").start();
    let node = &cluster[0];
    compare_families(REDIS_8, node, &[]);
    compare_conversations(REDIS_8, node, CONVERSATION);
    crate::support::against_redis::events::compare_families(REDIS_8, node);
    crate::support::against_redis::scripts::compare_scripts(REDIS_8, node);
    assert!(node.query("INFO memory").contains("value_compression_active:1"));
}
