//! The differential tests against Valkey 9.1.

use hypercache_test_support::VALKEY;

use crate::support::against_redis::{CONVERSATION, compare_conversations, compare_families, standalone};

#[test]
fn replies_match() {
    compare_families(VALKEY, &standalone(), &[]);
}

#[test]
fn replies_to_random_commands_match() {
    compare_conversations(VALKEY, &standalone(), CONVERSATION);
}

#[test]
fn keyspace_events_match() {
    crate::support::against_redis::events::compare_families(VALKEY, &standalone());
}

#[test]
fn keyspace_events_of_random_commands_match() {
    crate::support::against_redis::events::compare_conversations(VALKEY, &standalone(), CONVERSATION);
}

#[test]
fn lua_scripts_match() {
    crate::support::against_redis::scripts::compare_scripts(VALKEY, &standalone());
}

#[test]
fn every_missing_command_is_listed() {
    crate::against_redis::command_table::check_missing(VALKEY);
}

#[test]
fn the_entries_of_commands_that_redis_lacks_match() {
    let prefixes = ["client|capa", "commandlog", "delifeq", "script|show"];
    crate::against_redis::command_table::compare_entries(VALKEY, |name| {
        prefixes.iter().any(|prefix| name.starts_with(prefix))
    });
}
