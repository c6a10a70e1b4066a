//! The availability zone that a node reports.

use hypercache_test_support::TestNode;

use crate::support::zones::check_replies;

#[test]
fn the_zone_comes_from_a_variable_or_a_directive() {
    check_replies(
        TestNode::start_with(|command| _ = command.env("HYPERCACHE_CLUSTER_ZONE", "eu-1a")).client(),
    );
    let node = TestNode::start_with(|command| _ = command.args(["--availability-zone", "eu-1a"]));
    check_replies(node.client());
    for invalid in ["a\r\nrole:slave".to_owned(), "a".repeat(256)] {
        let reply = hypercache_test_support::text(&node.client().command(&[
            "CONFIG",
            "SET",
            "availability-zone",
            &invalid,
        ]));
        assert!(reply.contains("at most 255 bytes"), "{reply}");
    }
}
