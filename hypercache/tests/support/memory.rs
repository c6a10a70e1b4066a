//! Process memory: accounting, and the response to memory pressure.

#[cfg(target_os = "linux")]
pub mod fragmentation;

use std::sync::LazyLock;

use hypercache_test_support::{Client, TestNode, text, wait_until, wire};

/// The resident memory of a node without data. Most of it is code, so it depends on the build. That includes the
/// code of the background diagnosis, which first runs after a few seconds.
pub static IDLE_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let node = TestNode::start();
    wait_for_diagnosis(&node);
    // The kernel may have paged out code since, which the node still counts.
    node.resident_bytes_max()
});

/// Waits until the background diagnosis has run, and so has its code and tables resident.
pub fn wait_for_diagnosis(node: &TestNode) {
    wait_until("the history has two samples", || {
        let history = node.get("/api/history?since=1m").json();
        let values = history["series"][0]["values"].as_array().into_iter().flatten();
        values.filter(|value| !value.is_null()).count() >= 2
    });
}

/// A limit that leaves at least half for data.
pub fn small_limit() -> u64 {
    (2 * *IDLE_BYTES).max(96 << 20)
}

/// A field of `INFO memory`.
pub fn line(client: &mut Client, key: &str) -> String {
    let info = client.text("INFO memory");
    let found = info.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':').map(str::to_owned));
    found.unwrap_or_else(|| panic!("no {key} in {info}"))
}

/// Sends the commands as one pipeline, and returns how many were refused.
pub fn refused(client: &mut Client, commands: &[Vec<String>]) -> usize {
    client.send(commands.iter().flat_map(|words| wire(words)).collect::<Vec<u8>>());
    commands.iter().filter(|_| text(&client.reply()).starts_with("OOM ")).count()
}
