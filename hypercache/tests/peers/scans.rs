//! A scan that completes returns every element, whatever happens between its pages.

use hypercache_test_support::{REDIS_7, Redis};

use crate::support::scans::{COMMANDS, Scan, compressed_node, fill};

mod against_redis {
    use super::*;

    #[test]
    fn scans_of_compressed_values_return_what_redis_does() {
        let (node, redis) = (compressed_node(), Redis::start(REDIS_7, &[]));
        fill(&mut redis.client(), 100);
        for command in COMMANDS {
            assert_eq!(
                Scan::new(command).finish(&mut node.client()),
                Scan::new(command).finish(&mut redis.client())
            );
        }
    }
}
