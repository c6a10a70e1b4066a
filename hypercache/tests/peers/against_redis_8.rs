//! The differential tests against Redis 8.8, the reference.

use hypercache_test_support::REDIS_8;

use crate::support::against_redis::{CONVERSATION, compare_conversations, compare_families, standalone};

#[test]
fn replies_match() {
    compare_families(REDIS_8, &standalone(), &[]);
}

#[test]
fn replies_to_random_commands_match() {
    compare_conversations(REDIS_8, &standalone(), CONVERSATION);
}

#[test]
fn keyspace_events_match() {
    crate::support::against_redis::events::compare_families(REDIS_8, &standalone());
}

#[test]
fn keyspace_events_of_random_commands_match() {
    crate::support::against_redis::events::compare_conversations(REDIS_8, &standalone(), CONVERSATION);
}

#[test]
fn lua_scripts_match() {
    crate::support::against_redis::scripts::compare_scripts(REDIS_8, &standalone());
}

#[test]
fn every_missing_command_is_listed() {
    crate::against_redis::command_table::check_missing(REDIS_8);
}

#[test]
fn the_command_table_matches() {
    crate::against_redis::command_table::compare_entries(REDIS_8, |_| true);
}
