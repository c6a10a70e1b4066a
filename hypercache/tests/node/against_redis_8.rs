//! The differential tests against Redis 8.8, the reference.

use hypercache_test_support::{Cluster, FORCE_COMPRESSION, REDIS_8};

use crate::against_redis::{
    CONVERSATION, command_table, compare_conversations, compare_families, encodings, events, scripts,
    standalone,
};

#[test]
fn replies_match() {
    compare_families(REDIS_8, &standalone(), &[]);
}

#[test]
fn replies_to_random_commands_match() {
    compare_conversations(REDIS_8, &standalone(), CONVERSATION);
}

#[test]
fn numeric_and_same_shaped_data_matches() {
    encodings::compare(REDIS_8, &standalone());
}

#[test]
fn keyspace_events_match() {
    events::compare_families(REDIS_8, &standalone());
}

#[test]
fn keyspace_events_of_random_commands_match() {
    events::compare_conversations(REDIS_8, &standalone(), CONVERSATION);
}

#[test]
fn lua_scripts_match() {
    scripts::compare_scripts(REDIS_8, &standalone());
}

#[test]
fn replies_and_events_match_when_every_value_is_compressed() {
    let yaml = "stores: [{name: default}, {name: other}]";
    let cluster = Cluster::builder().standalone().yaml(yaml).env(FORCE_COMPRESSION, "1").start();
    let node = &cluster[0];
    compare_families(REDIS_8, node, &[]);
    compare_conversations(REDIS_8, node, CONVERSATION);
    events::compare_families(REDIS_8, node);
    scripts::compare_scripts(REDIS_8, node);
    assert!(node.query("INFO memory").contains("value_compression_active:1"));
}

#[test]
fn every_missing_command_is_listed() {
    command_table::check_missing(REDIS_8);
}

#[test]
fn the_command_table_matches() {
    command_table::compare_entries(REDIS_8, |_| true);
}
