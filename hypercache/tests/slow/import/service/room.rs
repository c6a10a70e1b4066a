//! Going back estimates the memory that Redis needs.

use std::fs;

use hypercache_test_support::{Outcome, text};

use crate::support::import::assert_exit;
use crate::support::import::service::Service;
use crate::support::import::service::room::{filled, needs, with_arguments};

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

#[test]
fn data_that_redis_cannot_hold_changes_nothing() {
    let service = filled();
    for (arguments, request, expected) in [
        ("--maxmemory|8mb", "yes", "but maxmemory is 8MB"),
        ("--maxmemory|8mb", "recent-keys,allow-partial", "noeviction, no key may be left out"),
        ("--maxmemory|8mb|--maxmemory-policy|allkeys-lru", "yes", "or add recent-keys"),
        ("--maxmemory|3mb|--maxmemory-policy|volatile-lru", "recent-keys", "never evicts already need"),
    ] {
        with_arguments(&service, arguments).assert_stays(request, 1, expected);
    }
    // Write the limit as a start in a container records it. A limit of the test's own cgroup would take precedence.
    if hypercache_config::MemoryLimit::Auto.resolve().source == hypercache_config::LimitSource::Machine {
        let file = service.path("hypercache-data/last-start");
        fs::write(&file, (24 << 20).to_string()).unwrap();
        service.assert_stays("yes", 1, "24MB (the cgroup limit when the server last started)");
        fs::remove_file(file).unwrap();
    }
    let small = with_arguments(&service, "--maxmemory|8mb");
    let [max_memory, _] = needs(&small.go_back("yes"));
    let outcome = Outcome::of(
        service
            .command()
            .args(["--maxmemory", &max_memory.to_string()])
            .env("HYPERCACHE_GO_BACK", "recent-keys"),
    );
    assert_exit(&outcome, 0, "has 1200 keys");
    assert_exit(&small.go_back("ignore-memory"), 0, "has 1200 keys");
}
