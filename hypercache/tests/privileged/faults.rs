//! Disk, network and memory faults.

use hypercache_test_support::Cluster;

const LIMIT: u64 = 128 << 20;

/// Writes twice the limit to a node in a cgroup. Returns the first reply that is not `OK`, or `None` if the node
/// dies.
fn overfill(flags: &[&str]) -> (Cluster, Option<String>) {
    let mut cluster =
        Cluster::builder().standalone().flags(flags).env("HYPERCACHE_VALUE_COMPRESSION", "no").build();
    cluster.limit_memory(0, LIMIT);
    cluster.start(0);
    let (mut client, value) = (cluster[0].client(), "v".repeat(32 << 10));
    let mut replies =
        (0..2 * LIMIT / value.len() as u64).map(|key| client.try_text(&format!("SET {key} {value}")));
    (cluster, replies.find(|reply| reply.as_deref() != Some("OK")).expect("every write was accepted"))
}

#[test]
fn a_node_refuses_writes_before_its_cgroup_runs_out_of_memory() {
    let (cluster, reply) = overfill(&[]);
    assert!(reply.as_ref().is_some_and(|reply| reply.starts_with("OOM")), "{reply:?}");
    assert_eq!(cluster[0].query("EXISTS 0"), "1");
    assert_eq!(cluster.cgroup(0).oom_kills(), 0);
    assert!(cluster.cgroup(0).peak_bytes() > LIMIT / 4);
}

#[test]
fn a_short_record_that_outgrows_a_lowered_limit_ends_the_start_with_the_needed_size() {
    let mut cluster = Cluster::builder().standalone().persistence("aof_only").build();
    cluster.limit_memory(0, 16 * LIMIT);
    cluster.start(0);
    let length = (LIMIT + 1).to_string();
    assert_eq!(cluster[0].query(&format!("SETRANGE key {LIMIT} x")), length);
    cluster.stop(0);
    cluster.limit_memory(0, LIMIT);
    let error = hypercache_test_support::Outcome::of(&mut cluster.command(0)).failure();
    let needed = error.split_once("needs about ").and_then(|it| it.1.split_once("MB")).expect(&error).0;
    cluster.limit_memory(0, needed.parse::<u64>().unwrap() << 20);
    cluster.start(0);
    assert_eq!(cluster[0].client().text_when_served("STRLEN key"), length);
    assert_eq!(cluster.cgroup(0).oom_kills(), 0);
}

#[test]
fn a_node_whose_limit_is_disabled_is_oom_killed() {
    let (cluster, reply) = overfill(&["--memory-limit", "0"]);
    assert_eq!(reply, None);
    assert_ne!(cluster.cgroup(0).oom_kills(), 0);
}
