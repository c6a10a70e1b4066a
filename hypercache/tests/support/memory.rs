//! Process memory: accounting, and the response to memory pressure.

#[cfg(target_os = "linux")]
pub mod fragmentation;

use std::sync::LazyLock;

use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};

pub fn limited(size: &str) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--memory-limit", size]).env("HYPERCACHE_VALUE_COMPRESSION", "no");
    })
}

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

/// Writes until a write is refused. Returns the pressure levels that it saw, and the error.
pub fn fill(client: &mut Client) -> (Vec<String>, String) {
    let (mut levels, mut number) = (Vec::new(), 0);
    let value = "v".repeat(4000);
    let limit: u64 = line(client, "process_memory_limit").parse().unwrap();
    loop {
        // The level follows a periodic measurement. Writes that outran it could skip a level.
        let level = wait_for("the level has followed the resident memory", || {
            let percent = line(client, "used_memory_rss").parse::<u64>().unwrap() * 100 / limit;
            let level = line(client, "memory_pressure");
            let is_behind = level == "normal" && percent >= 78 || level == "elevated" && percent >= 88;
            (!is_behind).then_some(level)
        });
        if levels.last() != Some(&level) {
            levels.push(level);
        }
        for _ in 0..32 {
            number += 1;
            let reply = text(&client.command(&["SET", &format!("k{number}"), &value]));
            if reply != "OK" {
                return (levels, reply);
            }
        }
        assert!(number < 100_000, "nothing was refused: {levels:?}");
    }
}

/// Sends the commands as one pipeline, and returns how many were refused.
pub fn refused(client: &mut Client, commands: &[Vec<String>]) -> usize {
    client.send(commands.iter().flat_map(|words| wire(words)).collect::<Vec<u8>>());
    commands.iter().filter(|_| text(&client.reply()).starts_with("OOM ")).count()
}
