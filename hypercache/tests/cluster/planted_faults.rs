//! Only a debug build contains planted faults and pause points. The suite `cluster` runs these tests on a release build.

use std::process::Command;

use hypercache_test_support::{Cluster, Outcome, REPLICA_READ_FAULT, program, wait_until};

fn server_contains(text: &str) -> bool {
    let status =
        Command::new("grep").env("LC_ALL", "C").args(["-aqF", text]).arg(program()).status().unwrap();
    assert!(matches!(status.code(), Some(0 | 1)), "grep: {status}");
    status.success()
}

fn is_debug_build() -> bool {
    server_contains("unoptimized, not for benchmarks")
}

#[test]
fn only_a_debug_build_contains_them() {
    let is_debug_build = is_debug_build();
    for text in
        [REPLICA_READ_FAULT, "the planted fault ", "the pause point was never released", "HandoverBegun"]
    {
        assert_eq!(server_contains(text), is_debug_build, "{text}");
    }
}

#[test]
fn a_debug_build_logs_a_planted_fault_and_a_release_build_refuses_it() {
    let mut cluster = Cluster::builder().env(REPLICA_READ_FAULT, "no-lease").build();
    if is_debug_build() {
        cluster.start(0);
        wait_until("the fault is logged", || {
            let lines = cluster[0].lines("node");
            lines.iter().any(|line| {
                line["error.message"].to_string().contains("the planted fault no-lease is active")
            })
        });
    } else {
        let message = Outcome::of(&mut cluster.command(0)).failure();
        assert!(message.contains(REPLICA_READ_FAULT) && message.contains("unknown variable"), "{message}");
    }
}
