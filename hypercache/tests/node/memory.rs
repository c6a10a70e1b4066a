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

#[test]
fn each_log_stays_within_its_share_whatever_its_length() {
    const COMMANDS: usize = 4000;
    let node = TestNode::configured("node: {memory_limit: 256MB}");
    let mut client = node.client();
    for (threshold, length) in [
        ("slowlog-log-slower-than", "slowlog-max-len"),
        ("commandlog-request-larger-than", "commandlog-large-request-max-len"),
        ("commandlog-reply-larger-than", "commandlog-large-reply-max-len"),
    ] {
        assert_eq!(client.text(&format!("CONFIG SET {threshold} 0 {length} 10000")), "OK");
    }
    let setup = "CONFIG SET acllog-max-len 10000;ACL SETUSER app on nopass +@all";
    let mut denied = node.client();
    assert_eq!([client.query(setup), denied.text("AUTH app x")], ["OK"; 2]);
    let keys = format!(" {}", "k".repeat(128)).repeat(31);
    for number in 0..COMMANDS {
        client.run(&format!("MGET{keys}"));
        assert!(denied.text(&format!("GET {number:01024}")).starts_with("NOPERM"));
    }
    // The share is 4 MB. An entry has over 4 kB in a command log, and over 1 kB in the ACL log.
    for log in ["SLOW", "LARGE-REQUEST", "LARGE-REPLY"] {
        let entries: usize = client.text(&format!("COMMANDLOG LEN {log}")).parse().unwrap();
        assert!((500..COMMANDS / 2).contains(&entries), "{log}: {entries}");
    }
    let entries = crate::support::search::items(client.run("ACL LOG 10000")).len();
    assert!((2000..COMMANDS).contains(&entries), "{entries}");
}
