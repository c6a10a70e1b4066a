//! Real nodes, started like `redis-server`.

use std::fs;

use hypercache_test_support::{TestNode, temp_dir};

use crate::support::redis_conf::server;

/// These tests need Redis 7.0, from `REDIS_SERVER` or the `PATH`.
mod against_redis {
    use super::*;

    #[test]
    fn the_stock_file_of_debian_starts_a_node() {
        const STOCK: &str = "/etc/redis/redis.conf";
        fs::read(STOCK).expect("this test needs to read /etc/redis/redis.conf of Debian's redis-server");
        let directory = temp_dir();
        let mut node = TestNode::spawn(server(directory.path(), STOCK).arg("--dir").arg(directory.path()));
        assert_eq!(node.query("CONFIG GET hash-max-listpack-entries"), "hash-max-listpack-entries\n512");
        assert!(directory.path().join("hypercache-data/manifest.json").exists());
        assert!(node.stop().stderr.contains("no effect here: daemonize, logfile, pidfile\n"));
    }
}
