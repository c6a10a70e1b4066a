//! The definitions of search indexes on a standalone node: their commands, persistence, flushes and backups.

use hypercache_test_support::{REDIS_7, Redis, TestNode, wait_until};

use crate::support::search_definitions::{create_all, listed};

mod against_redis {
    use super::*;

    #[test]
    fn indexes_outlast_the_flushes_of_a_followed_primary() {
        let (primary, node) =
            (Redis::start(REDIS_7, &["--repl-diskless-sync-delay", "0"]), TestNode::start());
        create_all(&node, "0/before");
        assert_eq!(primary.client().query("SET k 1"), "OK");
        assert_eq!(node.query(&format!("REPLICAOF 127.0.0.1 {}", primary.address.port())), "OK");
        wait_until("the full sync is complete", || node.query("GET k") == "1");
        create_all(&node, "0/during");
        assert!(node.query("FLUSHDB").starts_with("READONLY"));
        assert_eq!(primary.client().query("FLUSHALL;SET k 2"), "OK");
        wait_until("the flush has arrived", || node.query("GET k") == "2");
        assert_eq!(listed(&node, "0"), "0/before 0/during");
    }
}
