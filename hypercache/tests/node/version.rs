//! The Redis version that a node reports.

use hypercache_test_support::{TestNode, text};

#[test]
fn every_interface_reports_the_configured_version() {
    for (variable, version, number) in [("", "8.8.0", 0x08_0800), ("7.2.4", "7.2.4", 0x07_0204)] {
        let node = TestNode::start_with(|command| {
            command.env("HYPERCACHE_REDIS_VERSION", variable);
        });
        let mut client = node.client();
        assert_eq!(client.text("SCRIPT FLUSH"), "OK");
        for line in ["INFO server", "HELLO", "LOLWUT", "EVAL return(redis.REDIS_VERSION) 0"] {
            assert!(client.text(line).contains(version), "{line}");
        }
        assert!(node.get("/health").text().contains(version));
        let library = "#!lua name=l\nlocal n = redis.REDIS_VERSION_NUM redis.register_function('f', function() return n end)";
        assert_eq!(text(&client.command(&["FUNCTION", "LOAD", library])), "l");
        assert_eq!(client.text("FCALL f 0"), number.to_string());
    }
}
