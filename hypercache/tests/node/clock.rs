//! Wall clock jumps and process pauses.

use hypercache_test_support::{TestNode, text, wire};

use crate::support::clock::Clock;
use crate::support::telemetry::value_of;

#[test]
#[cfg(target_os = "linux")]
fn a_clock_jump_affects_only_ttls() {
    let (directory, clock) = (tempfile::tempdir().unwrap(), Clock::new());
    let set = |seconds| clock.set(seconds);
    let node = TestNode::start_with(|command| {
        std::fs::write(directory.path().join("node.yaml"), "network: { idle_timeout: 1h }\n").unwrap();
        command.arg("--config").arg(directory.path().join("node.yaml"));
        clock.attach(command);
    });
    let (mut client, mut idle) = (node.client(), node.client());
    assert_eq!(idle.text("PING"), "PONG");
    for line in ["SET stays 1", "SET hour 1 EX 3600", "SET week 1 EX 604800"] {
        assert_eq!(client.text(line), "OK");
    }
    let day = 86_400;
    set(day);
    // As in Redis, a TTL is stored as a wall clock time.
    assert_eq!(client.text("EXISTS stays hour week"), "2");
    let left: i64 = client.text("TTL week").parse().unwrap();
    assert!((518_300..=518_400).contains(&left), "{left}");
    set(-day);
    assert_eq!(client.text("EXISTS stays week"), "2");
    assert_eq!(client.text("SET new 1 EX 100"), "OK");
    let left: i64 = client.text("TTL new").parse().unwrap();
    assert!((90..=100).contains(&left), "{left}");
    // Timeouts and uptime use the monotonic clock.
    assert_eq!(idle.text("PING"), "PONG");
    let page = node.metrics();
    assert!(value_of(&page, "hypercache_connections{proto=\"resp\"}") >= 2.0);
    let info = client.text("INFO server");
    let uptime = info.lines().find_map(|line| line.strip_prefix("uptime_in_seconds:")).unwrap();
    assert!(uptime.parse::<u64>().unwrap() < 3600, "{uptime}");
    assert!(node.lines("node").iter().all(|line| line["log.level"] != "error"));
}

#[test]
fn a_paused_process_resumes_normally() {
    let node = TestNode::start();
    let mut client = node.client();
    assert_eq!(client.text("SET k 1"), "OK");
    node.freeze();
    client.send([wire(&["INCR", "k"]), wire(&["INCR", "k"])].concat());
    // Longer than any interval of the node's self-monitoring.
    std::thread::sleep(std::time::Duration::from_millis(2500));
    node.resume();
    assert_eq!((text(&client.reply()), text(&client.reply())), ("2".into(), "3".into()));
    assert_eq!(node.client().text("GET k"), "3");
}
