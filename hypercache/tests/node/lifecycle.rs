//! Startup, shutdown and startup errors.

use std::net::{TcpListener, TcpStream};
use std::process::Command;

use hypercache_test_support::{
    Cluster, Outcome, TestNode, hypercache, node_command, text, wait_for, wait_until, wire,
};
use rustix::process::Signal;

/// Runs the program until it exits. Returns the exit code and standard error.
fn fails(change: impl FnOnce(&mut Command)) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = node_command(directory.path());
    change(&mut command);
    let outcome = Outcome::of(&mut command);
    (outcome.code, outcome.stderr)
}

#[test]
fn a_node_starts_without_configuration_and_stops_on_a_signal() {
    for signal in [Signal::INT, Signal::TERM] {
        let mut node = TestNode::start();
        assert_eq!(node.client().text("PING"), "PONG");
        assert!(node.get("/health/ready").text().contains("ok"));
        node.signal(signal);
        assert_eq!(node.wait_for_exit().code(), Some(0));
        assert!(node.stderr().contains("stopping"));
        let actions: Vec<_> = node.lines("node").iter().map(|line| line["event.action"].clone()).collect();
        for action in ["node-started", "listener-bound", "node-ready", "node-stopping", "node-stopped"] {
            assert!(actions.contains(&action.into()), "{action} is not among {actions:?}");
        }
    }
}

#[test]
fn commands_sent_before_the_signal_get_replies() {
    let mut node = TestNode::start();
    let mut client = node.client();
    assert_eq!(client.text("PING"), "PONG");
    let batch: Vec<u8> =
        (0..1000).flat_map(|n| wire(&["SET".to_owned(), format!("k{n}"), "v".repeat(100)])).collect();
    client.send(&batch);
    // The first reply shows that the batch has arrived, so it is running or finished when the signal comes.
    assert_eq!(text(&client.reply()), "OK");
    node.signal(Signal::TERM);
    let answered = 1 + std::iter::from_fn(|| client.try_reply()).count();
    assert_eq!(answered, 1000);
    assert_eq!(node.wait_for_exit().code(), Some(0));
}

#[test]
fn a_client_that_does_not_read_delays_shutdown_only_until_the_timeout() {
    let mut node = TestNode::start_with(|command| {
        command.env("HYPERCACHE_SHUTDOWN_TIMEOUT", "200ms");
    });
    let mut client = node.client();
    client.command(&["SET", "big", &"x".repeat(8 << 20)]);
    client.send((0..20).flat_map(|_| wire(&["GET", "big"])).collect::<Vec<_>>());
    wait_until("the replies are on their way", || {
        node.client().text("CLIENT LIST").lines().any(|line| line.contains("cmd=get"))
    });
    node.signal(Signal::TERM);
    assert_eq!(node.wait_for_exit().code(), Some(0));
    let lines = node.lines("node");
    let stopped = lines.iter().find(|line| line["event.action"] == "node-stopped").unwrap();
    assert!(stopped["event.duration"].as_u64().is_some_and(|took| took >= 200_000_000), "{stopped}");
}

#[test]
fn a_second_signal_exits_immediately() {
    let mut node = TestNode::start_with(|command| {
        command.env("HYPERCACHE_SHUTDOWN_TIMEOUT", "10m");
    });
    let mut client = node.client();
    client.command(&["SET", "big", &"x".repeat(8 << 20)]);
    // A client that requests more than the socket buffers hold, and reads nothing, stalls the drain.
    client.send((0..20).flat_map(|_| wire(&["GET", "big"])).collect::<Vec<_>>());
    wait_until("the replies are on their way", || {
        let clients = node.client().text("CLIENT LIST");
        clients.lines().any(|line| line.contains("cmd=get"))
    });
    let waiting = node.get("/health").text();
    assert!(waiting.contains("ok"), "{waiting}");
    node.signal(Signal::TERM);
    wait_until("the shutdown has begun", || {
        node.lines("node").iter().any(|line| line["event.action"] == "node-stopping")
    });
    node.signal(Signal::INT);
    assert_eq!(node.wait_for_exit().code(), Some(130));
}

#[test]
fn a_second_signal_causes_no_panic_while_a_node_leaves_its_cluster() {
    let mut cluster = Cluster::builder().factor(1).start();
    // The node waits for these two after it has closed its ports.
    (1..3).for_each(|index| cluster[index].freeze());
    let node = &mut cluster[0];
    node.signal(Signal::TERM);
    wait_until("the HTTP port is closed", || TcpStream::connect(node.http).is_err());
    // On a busy machine, the node may have exited by now.
    rustix::process::kill_process(node.pid(), Signal::TERM).unwrap();
    assert!(matches!(node.wait_for_exit().code(), Some(143 | 0)), "{}", node.stderr());
    assert!(!node.events().contains(&"panic-caught".to_owned()));
}

#[test]
fn shutdown_stops_the_node() {
    let mut node = TestNode::start();
    let mut client = node.client();
    let refused = "ERR SHUTDOWN SAVE is not available: persistence is disabled on this node";
    assert_eq!(client.text("SHUTDOWN SAVE"), refused);
    client.send([wire(&["SET", "a", "1"]), wire(&["SHUTDOWN", "NOSAVE"]), wire(&["GET", "a"])].concat());
    // Earlier commands get replies. `SHUTDOWN` and later commands do not.
    assert_eq!(text(&client.reply()), "OK");
    assert!(client.has_ended());
    assert_eq!(node.wait_for_exit().code(), Some(0));
}

#[test]
fn an_address_in_use_is_reported_with_its_flag() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    for flag in ["--resp-addr", "--http-addr"] {
        let (code, message) = fails(|command| {
            let other = if flag == "--resp-addr" { "--http-addr" } else { "--resp-addr" };
            *command = hypercache(command.get_current_dir().unwrap());
            command.args([flag, &address, other, "127.0.0.1:0"]);
        });
        assert_eq!(code, Some(1), "{message}");
        assert!(message.contains(&address) && message.contains(flag), "{message}");
    }
}

#[test]
fn two_nodes_cannot_share_a_data_directory() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let _first = TestNode::start_with(|command| {
        command.arg("--data-dir").arg(&data);
    });
    let (code, message) = fails(|command| {
        command.arg("--data-dir").arg(&data);
    });
    assert_eq!(code, Some(1));
    assert!(
        message.contains("another node uses this data directory") && message.contains("--data-dir"),
        "{message}"
    );
}

#[test]
fn a_data_directory_is_usable_after_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        TestNode::start_with(|command| {
            command.arg("--data-dir").arg(directory.path());
        })
    };
    let mut first = start();
    first.signal(Signal::KILL);
    assert_eq!(first.wait_for_exit().code(), None);
    assert_eq!(start().client().text("PING"), "PONG");
}

#[test]
#[cfg(target_os = "linux")]
fn an_unusable_data_directory_is_reported_with_its_flag() {
    for (data, reason) in [("node.yaml", "must be a directory"), ("/proc/none", "No such file or directory")]
    {
        let (code, message) = fails(|command| {
            std::fs::write(command.get_current_dir().unwrap().join("node.yaml"), "").unwrap();
            command.args(["--data-dir", data]);
        });
        assert_eq!(code, Some(1));
        assert!([data, reason, "--data-dir"].iter().all(|part| message.contains(part)), "{message}");
    }
}

#[test]
fn a_configuration_error_is_reported_with_key_and_line() {
    let (code, message) = fails(|command| {
        let file = command.get_current_dir().unwrap().join("bad.yaml");
        std::fs::write(&file, "network:\n  resp_adr: 127.0.0.1:0\n").unwrap();
        command.arg("--config").arg(file);
    });
    assert_eq!(code, Some(1));
    assert!(
        message.contains("bad.yaml:2") && message.contains("resp_adr") && message.contains("resp_addr"),
        "{message}"
    );
}

#[test]
fn sighup_reopens_a_moved_log_and_does_not_stop_the_node() {
    let mut node = TestNode::start();
    let mut client = node.client();
    let log = node.log("node");
    wait_until("the log file exists", || log.exists());
    std::fs::rename(&log, log.with_extension("moved")).unwrap();
    for _ in 0..3 {
        node.signal(Signal::HUP);
        assert_eq!(client.text("PING"), "PONG");
    }
    wait_until("the log file is reopened", || {
        // Cause a log line.
        assert_eq!(client.text("CONFIG SET loglevel notice"), "OK");
        log.exists()
    });
    node.signal(Signal::TERM);
    assert!(node.wait_for_exit().success());
}

#[test]
#[cfg(target_os = "linux")]
fn io_threads_are_parked_when_cores_are_scarce_and_resume_later() {
    // Child processes inherit this thread's affinity to one core.
    let mut one = rustix::thread::CpuSet::new();
    one.set(rustix::thread::sched_getcpu());
    rustix::thread::sched_setaffinity(None, &one).unwrap();
    let node = TestNode::configured("network: { io_threads: 2 }\n");
    let adjusted_to = |threads: u64| {
        let mut lines = node.lines("node").into_iter();
        lines.find(|line| {
            line["event.action"] == "threads-adjusted" && line["hypercache.io_threads"] == threads
        })
    };
    let (mut clients, mut sent) = ([node.client(), node.client()], 0);
    let parked = wait_for("one thread is parked", || {
        for _ in 0..5 {
            clients.iter_mut().for_each(|client| client.send("INCR n\r\n".repeat(500)));
            clients.iter_mut().for_each(|client| (0..500).for_each(|_| drop(client.reply())));
            sent += 1000;
        }
        adjusted_to(1)
    });
    assert_eq!(parked["event.reason"], "crowded");
    wait_for("both threads are active", || adjusted_to(2));
    wait_for("the gauge shows both threads", || node.metrics().find("hypercache_io_threads_active 2"));
    assert_eq!(clients[1].text("GET n"), sent.to_string());
}
