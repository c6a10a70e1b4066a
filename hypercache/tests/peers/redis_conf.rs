//! Real nodes, started like `redis-server`.

use std::fs;
use std::sync::Arc;

use hypercache_test_support::{Outcome, REDIS_7, Redis, TestNode, temp_dir};
use tempfile::TempDir;

use crate::support::redis_conf::{check, server};

/// These tests need Redis 7.0, from `REDIS_SERVER` or the `PATH`.
mod against_redis {
    use super::*;

    /// Runs commands on a Redis server in `directory`, which then saves and exits. Returns the replies.
    fn redis(directory: &Arc<TempDir>, arguments: &str, commands: &str) -> String {
        let mut server = Redis::start_in(REDIS_7, directory, &arguments.split(' ').collect::<Vec<_>>());
        let mut client = server.client();
        let replies: Vec<String> = commands.split(';').map(|command| client.query(command)).collect();
        server.stop();
        replies.join("\n")
    }

    #[test]
    fn the_data_of_redis_is_imported_once() {
        for (arguments, is_persistent) in
            [("--save 60 1", true), ("--appendonly yes", true), ("--save ", false)]
        {
            let directory = temp_dir();
            redis(&directory, arguments, "SET a 1;SET b 2 EX 86400;SELECT 5; RPUSH list x y");
            let mut node = TestNode::spawn(&mut server(directory.path(), arguments));
            assert_eq!(
                (node.query("MGET a b"), node.query("SELECT 5; LRANGE list 0 -1")),
                ("1\n2".into(), "x\ny".into())
            );
            assert!(node.query("TTL b").parse::<u32>().unwrap() > 80_000);
            assert_eq!((node.query("DEL a"), node.query("SELECT 5; LPOP list")), ("1".into(), "x".into()));
            assert!(node.stop().stdout.contains("Redis data was imported"));

            let mut node = TestNode::spawn(&mut server(directory.path(), arguments));
            let expected = if is_persistent { ["1", "0", "y"] } else { ["2", "1", "x\ny"] };
            assert_eq!(
                ["DBSIZE", "EXISTS a", "SELECT 5; LRANGE list 0 -1"].map(|line| node.query(line)),
                expected,
                "{arguments}"
            );
            let Outcome { stdout, stderr, .. } = node.stop();
            assert!(
                !stdout.contains("Redis data was imported") && !stdout.contains("is not imported"),
                "{stdout}"
            );
            assert_eq!(stderr.contains("a restart can lose the keys"), !is_persistent, "{stderr}");
            let loaded = redis(&directory, "--save ", "DBSIZE");
            assert_eq!(loaded, expected[0], "the RDB file has the same keys");
        }
    }

    #[test]
    fn every_parameter_of_redis_is_accepted_with_its_default() {
        let directory = temp_dir();
        let replies = redis(&directory, "--save ", "PING;CONFIG GET *;PING");
        let mut lines: Vec<&str> = replies.lines().skip(1).collect();
        lines.pop();
        let directive = |pair: &[&str]| format!("{} {:?}\n", pair[0], pair.get(1).unwrap_or(&""));
        let is_unset = |pair: &&[&str]| ["replicaof", "slaveof"].contains(&pair[0]);
        let text: String = lines.chunks(2).filter(|pair| !is_unset(pair)).map(directive).collect();
        assert!(text.lines().count() > 150, "{text}");
        fs::write(directory.path().join("redis.conf"), text).unwrap();
        let (code, _, errors) = check(directory.path(), "redis.conf --port 7000");
        assert_eq!(code, 0, "{errors}");
    }
}
