//! Going back estimates the memory that Redis needs.

use hypercache_test_support::text;

use crate::support::import::service::Service;

#[test]
fn a_save_warns_if_redis_could_not_hold_the_file() {
    for (count, warns) in [(100, false), (1200, true)] {
        let service = Service::new("--maxmemory|8mb");
        let mut node = service.start();
        let mut client = node.client();
        for number in 0..count {
            assert_eq!(
                text(&client.command(&["SET", &format!("key:{number}"), &"text ".repeat(2000)])),
                "OK"
            );
        }
        assert_eq!(client.text("SAVE"), "OK");
        assert_eq!(node.stop().stdout.contains("to load the RDB file, Redis needs about 1"), warns);
    }
}
