//! Process memory: accounting, and the response to memory pressure.

use hypercache_test_support::TestNode;

/// A table or queue that is allocated at its full capacity would show here.
#[test]
fn an_empty_node_allocates_little() {
    let node = TestNode::start_with(|command| {
        command.envs([("HYPERCACHE_IO_THREADS", "2"), ("TOKIO_WORKER_THREADS", "2")]);
    });
    let memory = &node.get("/stats").json()["memory"];
    // The pages of the miss history are not resident until keys are removed.
    let [tables, caches] = ["tables", "thread_caches"].map(|name| memory["areas"][name].as_u64().unwrap());
    assert!(memory["allocated_bytes"].as_u64().unwrap() < tables + caches + (5 << 19), "{memory}");
}
