//! The guarantees of the harness that no other test would miss.

use std::process::Command;
use std::thread;
use std::time::Duration;

use hypercache_test_support::{Cluster, Outcome, Port, assert_returns, poll, wait_until};

/// Makes a test play the part of the child process.
const CHILD: &str = "HARNESS_TEST_CHILD";

fn run_as_child(argument: &str) -> Outcome {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.env_remove("CONCURRENT_CLUSTERS");
    Outcome::of(command.args([std::thread::current().name().unwrap(), "--exact"]).env(CHILD, argument))
}

#[test]
fn another_process_does_not_get_a_reserved_port() {
    if let Ok(held) = std::env::var(CHILD) {
        // Ports are tried in ascending order.
        let held: u16 = held.parse().unwrap();
        assert_ne!((0..4000).map(|_| Port::reserve().number()).find(|port| *port >= held), Some(held));
    } else {
        let port = Port::reserve();
        assert!(run_as_child(&port.number().to_string()).success().contains(" 1 passed;"));
    }
}

#[test]
fn a_failure_prints_the_output_of_running_and_stopped_nodes() {
    if std::env::var_os(CHILD).is_some() {
        let mut cluster = Cluster::builder().standalone().start();
        cluster.restart(0);
        panic!("on purpose");
    }
    let output = run_as_child("").text();
    for part in ["on purpose", "stopping: SIGTERM", "node-stopped", "still running"] {
        assert!(output.contains(part), "{part} is not in {output}");
    }
}

#[test]
fn a_cluster_waits_for_those_of_another_test() {
    if std::env::var_os(CHILD).is_none() {
        return assert!(run_as_child("").success().contains(" 1 passed;"));
    }
    let [first, second] = [(); 2].map(|()| Cluster::builder().build());
    thread::spawn(|| drop(Cluster::builder().standalone().build())).join().unwrap();
    let first = assert_returns("a lookalike in another thread", move || first.lookalike());
    let other = thread::spawn(|| drop(Cluster::builder().build()));
    drop(first);
    assert_eq!(poll(Duration::from_millis(300), || other.is_finished().then_some(())), None);
    drop(second);
    wait_until("the other test has had its turn", || other.is_finished());
}
