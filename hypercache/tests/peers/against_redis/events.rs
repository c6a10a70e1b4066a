//! Checks that a node and a peer emit the same keyspace events, in the same order, for the same commands.

use hypercache_test_support::REDIS_7;

use crate::support::against_redis::events::{compare_conversations, compare_families};
use crate::support::against_redis::{CONVERSATION, standalone};

#[test]
fn keyspace_events_match() {
    compare_families(REDIS_7, &standalone());
}

#[test]
fn keyspace_events_of_random_commands_match() {
    compare_conversations(REDIS_7, &standalone(), CONVERSATION);
}
