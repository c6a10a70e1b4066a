//! Going back estimates the memory that Redis needs.

use std::fs;

use hypercache_test_support::Outcome;

use crate::support::import::assert_exit;
use crate::support::import::service::room::{filled, needs, with_arguments};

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
    if hypercache::config::MemoryLimit::Auto.resolve().source == hypercache::config::LimitSource::Machine {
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
