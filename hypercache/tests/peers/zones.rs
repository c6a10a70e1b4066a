//! The availability zone that a node reports.

use hypercache_test_support::{Redis, VALKEY};

mod against_valkey {
    use super::*;

    #[test]
    fn valkey_gives_the_same_replies() {
        crate::support::zones::check_replies(
            Redis::start(VALKEY, &["--availability-zone", "eu-1a"]).client(),
        );
    }
}
