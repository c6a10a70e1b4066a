//! `rename-command`.

use hypercache_test_support::{REDIS_7, Redis, TestNode, temp_dir, wait_until};

use crate::support::renamed_commands::{check_replies, flags, server};

mod against_redis {
    use super::*;

    #[test]
    fn redis_gives_the_same_replies_and_can_be_followed() {
        let redis = Redis::start_in(
            REDIS_7,
            &temp_dir(),
            &[&flags()[..], &["--repl-diskless-sync-delay", "0"]].concat(),
        );
        check_replies(|| redis.client());
        let directory = temp_dir();
        let primary = [redis.address.ip().to_string(), redis.address.port().to_string()];
        let node = TestNode::spawn(server(directory.path()).args(flags()).arg("--replicaof").args(primary));
        wait_until("the full sync has ended", || node.query("GET k") == "x");
        assert_eq!(redis.client().query("hushset k y; LPUSH l z"), "5");
        wait_until("the stream is applied", || node.query("LINDEX l -1") == "z");
        assert_eq!(node.query("GET k"), "y");
    }
}
