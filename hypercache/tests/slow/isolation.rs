//! Budgets hold at the process's limit, and at a start with a lower one.

use hypercache_test_support::{TestNode, temp_dir};

use crate::support::memory::small_limit;
use crate::support::protected_prefixes::{KEYS_PER_MB, MB, count, run, try_write, write};

#[test]
fn another_store_at_the_limit_of_the_process_takes_nothing_from_a_budget() {
    for (policy, limits) in [("none", [2, 2]), ("lru", [2, 1])] {
        let directory = temp_dir();
        let start = |factor: u64| {
            let yaml = format!(
                "node: {{memory_limit: {}}}\npersistence: {{mode: snapshot_only}}\n\
                 cache: {{eviction_policy: {policy}, value_compression: no}}\n\
                 stores: {{sessions: {{max_memory: 8MB, eviction_policy: lru}}}}",
                factor * small_limit()
            );
            std::fs::write(directory.path().join("node.yaml"), yaml).unwrap();
            TestNode::start_in(&directory, |command| _ = command.args(["--config", "node.yaml"]))
        };
        let mut kept = 0;
        for factor in limits {
            let mut node = start(factor);
            let (mut greedy, mut sessions) = (node.client(), node.client());
            run(&mut sessions, "SELECT sessions");
            write(&mut sessions, "session:", kept..kept + KEYS_PER_MB);
            let keys = (factor * small_limit() / MB) as u32 * KEYS_PER_MB;
            try_write(&mut greedy, "page:", 0..keys);
            assert!(count(&mut greedy, "page:", 0..keys) < keys, "{policy}: the node was not full");
            write(&mut sessions, "session:", kept + KEYS_PER_MB..kept + 3 * KEYS_PER_MB);
            kept += 3 * KEYS_PER_MB;
            assert_eq!(count(&mut sessions, "session:", 0..kept), kept, "{policy}");
            node.stop();
        }
    }
}
