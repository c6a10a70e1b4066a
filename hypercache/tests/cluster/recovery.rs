//! Recovery after every in-sync replica of a partition has restarted.

mod rollbacks;

use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use hypercache_test_support::{Cluster, Outcome, TestNode, wait_for, wait_until};
use serde_json::Value;

const KEYS: usize = 200;

/// Starts a cluster and writes the value `first` to each key.
fn filled(factor: usize, flags: &str) -> Cluster {
    let cluster = empty(factor, flags);
    write(&cluster, "first");
    cluster
}

fn empty(factor: usize, flags: &str) -> Cluster {
    Cluster::builder().factor(factor).flags(&flags.split(' ').collect::<Vec<_>>()).start()
}

fn await_unavailable(cluster: &Cluster, reason: &str) -> usize {
    wait_for("the partitions without a leader have a reason", || {
        let status = cluster.any().status();
        let blocked: Vec<_> =
            partitions(&status).iter().filter(|partition| partition["leader"].is_null()).collect();
        let has_reason =
            |partition: &&Value| partition["unavailable"].as_str().is_some_and(|text| text.contains(reason));
        (!blocked.is_empty() && blocked.iter().all(has_reason)).then_some(blocked.len())
    })
}

fn write(cluster: &Cluster, value: &str) {
    let mut client = cluster.any().client();
    for key in 0..KEYS {
        assert_eq!(client.text_when_served(&format!("SET key:{key} {value}-{key} EX 100000")), "OK");
    }
}

/// The number of keys with this value and their TTL, once every partition has a leader.
fn count(cluster: &Cluster, value: &str) -> usize {
    cluster.wait_until_healthy();
    let mut client = cluster.any().client();
    let mut has_value = |key: &usize| {
        let reply = client.text_when_served(&format!("GET key:{key}"));
        assert!(!reply.contains(' '), "key:{key}: {reply}");
        reply == format!("{value}-{key}")
            && client.text_when_served(&format!("TTL key:{key}")).parse::<i64>().unwrap() > 99_000
    };
    (0..KEYS).filter(|key| has_value(key)).count()
}

/// The sum of a metric over the running nodes.
fn metric(cluster: &Cluster, series: &str) -> f64 {
    let of_node = |node: &TestNode| {
        let page = node.metrics();
        page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse::<f64>().ok()).expect(series)
    };
    cluster.running().map(of_node).sum()
}

fn recoveries(cluster: &Cluster, outcome: &str) -> f64 {
    metric(cluster, &format!("hypercache_cluster_partition_recoveries_total{{outcome=\"{outcome}\"}}"))
}

/// Runs `hypercache cluster recover`; its output, and whether it succeeded.
fn recover(cluster: &Cluster, flags: &[&str]) -> (String, bool) {
    let outcome = cluster.any().cli(&[&["cluster", "recover"], flags].concat());
    (outcome.text(), outcome.is_success())
}

fn partitions(status: &Value) -> &Vec<Value> {
    status["partitions"].as_array().unwrap()
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

const ALWAYS: &str = "--persistence aof+snapshot --fsync always";
const PERIODIC: &str = "--persistence aof+snapshot";
const FULL_SYNCS: &str = "hypercache_replication_full_syncs_total{outcome=\"taken\"}";

#[test]
fn two_of_three_nodes_serve_after_a_power_cut_and_an_empty_third_erases_nothing() {
    let mut cluster = filled(3, ALWAYS);
    cluster.kill_all();
    (0..2).for_each(|index| cluster.reboot(index));
    cluster.start_nodes(&[0, 1]);
    assert_eq!(count(&cluster, "first"), KEYS);
    cluster.wait_for_partitions("two replicas are in sync", |partition| {
        partition["in_sync"].as_array().unwrap().len() == 2
    });
    write(&cluster, "second");
    assert_eq!((recoveries(&cluster, "complete"), recoveries(&cluster, "unsynced")), (16.0, 0.0));

    std::fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.start(2);
    cluster.wait_until_settled();
    assert_eq!(count(&cluster, "second"), KEYS);
}

#[test]
fn a_node_that_lost_its_data_but_not_its_identity_erases_nothing() {
    let mut cluster = filled(2, PERIODIC);
    for order in [[0, 1, 2], [2, 0, 1]] {
        cluster.kill_all();
        cluster.wipe_stores(2);
        cluster.start_nodes(&order);
        assert_eq!(count(&cluster, "first"), KEYS);
        cluster.wait_until_settled();
        assert_eq!(count(&cluster, "first"), KEYS);
    }
}

#[test]
fn a_stale_replica_waits_for_the_node_with_newer_data() {
    let mut cluster = filled(2, ALWAYS);
    let old = cluster.directory(0).join("old");
    copy(&cluster.data_dir(0), &old);
    write(&cluster, "second");
    cluster.kill_all();
    std::fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    std::fs::rename(old, cluster.data_dir(0)).unwrap();
    cluster.start_nodes(&[0, 1]);
    await_unavailable(&cluster, "waiting for node-3");
    cluster.wait_for_event("replication-partition-unavailable");
    cluster.start(2);
    assert_eq!(count(&cluster, "second"), KEYS);
}

#[test]
fn a_crashed_replica_resumes_without_a_full_sync() {
    let mut cluster = filled(3, PERIODIC);
    // A snapshot removes the WAL segments with the latest positions.
    let mut client = cluster[2].client();
    client.text("BGREWRITEAOF");
    wait_until("the WAL is rewritten", || {
        !client.text("INFO persistence").contains("aof_last_rewrite_time_sec:-1")
    });
    let mut increments = 0;
    // In the second round, the leaders have crashed too, and send the data from their WAL.
    for others in [&[][..], &[0, 1]] {
        cluster.kill(2);
        cluster.wait_for_partitions("node-3 is left out", |partition| {
            partition["in_sync"].as_array().unwrap().len() == 2
        });
        let mut client = cluster.any().client();
        increments += 2;
        (0..2 * KEYS).for_each(|key| drop(client.text(&format!("INCR count:{}", key % KEYS))));
        cluster.kill_nodes(others);
        cluster.start_nodes(&[others, &[2]].concat());
        cluster.wait_until_settled();
        assert_eq!(metric(&cluster, FULL_SYNCS), 0.0);
        assert_eq!(count(&cluster, "first"), KEYS);
        let mut client = cluster.any().client();
        assert!((0..KEYS).all(|key| client.text(&format!("GET count:{key}")) == increments.to_string()));
    }
}

#[test]
fn unsynced_writes_need_every_replica_or_the_operator() {
    let mut cluster = filled(3, PERIODIC);
    cluster.kill_all();
    (0..3).for_each(|index| cluster.reboot(index));
    cluster.start_nodes(&[0, 1]);
    assert_eq!(await_unavailable(&cluster, "waiting for node-3"), 16);
    // A clean stop does not make the node forget that it may have lost writes.
    cluster.stop_nodes(&[0, 1]);
    cluster.start_nodes(&[0, 1]);
    wait_until("both nodes have a lease", || {
        cluster.any().status()["reason"] == "some partitions have no leader"
    });
    assert_eq!(await_unavailable(&cluster, "(unsynced)"), 16);
    cluster.start(2);
    assert_eq!(count(&cluster, "first"), KEYS);
    assert_eq!(recoveries(&cluster, "unsynced"), 16.0);
    cluster.wait_for_event("replication-possible-data-loss");
}

/// The steps of the runbooks for `NoLeader` and `DataSetAside`.
#[test]
fn the_operator_accepts_a_loss_and_data_that_returns_later_is_set_aside() {
    let mut cluster = filled(2, ALWAYS);
    cluster.kill(0);
    cluster.wait_for_partitions("node-1 is left out", |partition| {
        !partition["in_sync"].as_array().unwrap().contains(&"node-1".into())
    });
    write(&cluster, "second");
    cluster.kill(1);
    cluster.start(0);
    let blocked = await_unavailable(&cluster, "waiting for node-2");

    let (output, is_ok) = recover(&cluster, &[]);
    assert!(!is_ok && output.contains("node-1 has") && output.contains("nothing was changed"), "{output}");
    let (output, is_ok) = recover(&cluster, &["--accept-data-loss", "--partition", "2/99"]);
    assert!(!is_ok && output.contains("not an unavailable partition"), "{output}");
    assert_eq!(await_unavailable(&cluster, "waiting for node-2"), blocked);
    let (output, is_ok) = recover(&cluster, &["--accept-data-loss"]);
    assert!(is_ok && output.matches("node-1 leads").count() == blocked, "{output}");
    let old = count(&cluster, "first");
    assert!(old > 0 && old + count(&cluster, "second") == KEYS, "{old}");
    assert_eq!(recoveries(&cluster, "accepted"), blocked as f64);
    cluster.wait_for_event("cluster-data-lost");

    // A replica that cannot be set aside is not emptied.
    let obstacle = cluster.data_dir(1).join("set-aside");
    std::fs::write(&obstacle, "").unwrap();
    cluster.start(1);
    cluster.wait_for_event("replication-set-aside-failed");
    std::fs::remove_file(obstacle).unwrap();
    cluster.wait_until_settled();
    assert_eq!(metric(&cluster, "hypercache_replication_set_aside_total"), blocked as f64);
    let copies: Vec<_> = std::fs::read_dir(cluster.data_dir(1).join("set-aside"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    assert_eq!(copies.len(), 1);
    let kept = TestNode::start_with(|command| {
        command.args(["--persistence", "aof+snapshot", "--data-dir"]).arg(&copies[0]);
    });
    let (mut kept, mut live) = (kept.client(), cluster.any().client());
    wait_until("the copy is loaded", || !kept.text("DBSIZE").contains("LOADING"));
    for key in 0..KEYS {
        let values = [&mut kept, &mut live].map(|client| client.text(&format!("GET key:{key}")));
        assert!(values.contains(&format!("second-{key}")), "{values:?}");
    }
}

#[test]
fn a_lost_disk_without_replicas_needs_the_operator() {
    let mut cluster = filled(1, PERIODIC);
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.start(2);
    await_unavailable(&cluster, "waiting for node-3");
    let (output, is_ok) = recover(&cluster, &["--accept-data-loss"]);
    assert!(is_ok, "{output}");
    cluster.wait_until_settled();
    assert!((1..KEYS).contains(&count(&cluster, "first")));
    write(&cluster, "second");
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(count(&cluster, "second"), KEYS);
}

#[test]
fn a_crash_before_the_first_write_needs_no_operator() {
    let mut cluster = empty(1, PERIODIC);
    assert_eq!(cluster.any().client().text("DBSIZE"), "0");
    cluster.kill_all();
    cluster.start_all();
    assert_eq!((count(&cluster, "first"), recoveries(&cluster, "complete")), (0, 16.0));
}

#[test]
fn stores_without_persistence_restart_empty_by_themselves() {
    let mut cluster = filled(2, "--persistence disabled");
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(count(&cluster, "first"), 0);
    assert_eq!(recoveries(&cluster, "volatile"), 16.0);
    cluster.wait_for_event("cluster-data-lost");
}

#[test]
fn stores_with_only_snapshots_keep_the_newest() {
    let mut cluster = filled(3, "--persistence snapshot_only");
    cluster.running().for_each(|node| assert_eq!(node.client().text("SAVE"), "OK"));
    write(&cluster, "second");
    assert_eq!(cluster[1].client().text("SAVE"), "OK");
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(count(&cluster, "second"), KEYS);
    cluster.wait_until_settled();
    write(&cluster, "third");
    cluster.stop_all();
    cluster.start_all();
    assert_eq!(count(&cluster, "third"), KEYS);
    assert_eq!(recoveries(&cluster, "unsynced"), 0.0);
}

#[test]
fn a_cluster_recovers_to_a_point_in_time() {
    let mut cluster = filled(2, PERIODIC);
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let before = now();
    wait_until("the clock has moved on", || now() > before + 1);
    // Partitions move after that time, so their present replicas did not have them then.
    cluster.any().post("/api/cluster/nodes/node-3/drain");
    cluster.wait_for_partitions("node-3 is drained", |partition| {
        !partition["replicas"].as_array().unwrap().contains(&"node-3".into())
    });
    assert_eq!(cluster.any().client().text("FLUSHALL"), "OK");
    write(&cluster, "later");
    cluster.stop_all();

    cluster.configure(|options| options.env("HYPERCACHE_RECOVER_TO", &format!("{before}ms")));
    cluster.start_all();
    assert_eq!(count(&cluster, "first"), KEYS);
    cluster.wait_until_settled();
    cluster.configure(|options| options.env("HYPERCACHE_RECOVER_TO", ""));
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(count(&cluster, "first"), KEYS);
}

#[test]
fn recovering_one_node_to_a_point_in_time_loses_nothing() {
    let mut cluster = filled(3, PERIODIC);
    let before = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    write(&cluster, "second");
    cluster.kill(2);
    let message = Outcome::of(cluster.command(2).args(["--recover-to", "record:5"])).failure();
    assert!(message.contains("record numbers differ"), "{message}");

    cluster.configure(|options| options.env("HYPERCACHE_RECOVER_TO", &format!("{before}ms")));
    cluster.start(2);
    cluster.wait_for_event("replication-rewind-ignored");
    cluster.wait_until_settled();
    assert_eq!(count(&cluster, "second"), KEYS);
}

/// Flushes all keys and stops the cluster. The `forgetful` nodes first take snapshots, after which they cannot recover
/// to an earlier time. Returns the time before the flush.
fn flush_and_stop(cluster: &mut Cluster, forgetful: &[usize]) -> String {
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let before = now();
    wait_until("the clock has moved on", || now() > before + 1);
    assert_eq!(cluster.any().client().text_when_served("FLUSHALL"), "OK");
    assert_eq!(cluster.any().client().text_when_served("SET later 1"), "OK");
    for index in forgetful.iter().chain(forgetful) {
        assert_eq!(cluster[*index].query("SAVE"), "OK");
    }
    cluster.stop_all();
    format!("{before}ms")
}

pub fn start_at(cluster: &mut Cluster, indexes: &[usize], target: &str) {
    for index in indexes {
        cluster.start_with(*index, |command| _ = command.args(["--recover-to", target]));
    }
}

#[test]
fn a_node_that_cannot_go_back_gets_the_recovered_data_even_after_an_interruption() {
    let mut cluster = filled(3, PERIODIC);
    let target = flush_and_stop(&mut cluster, &[2]);
    start_at(&mut cluster, &[0, 1], &target);
    await_unavailable(&cluster, "the same --recover-to");
    cluster.kill_all();
    let other = Outcome::of(cluster.command(0).args(["--recover-to", "1000ms"])).failure();
    assert!(other.contains("set-aside/"), "{other}");
    start_at(&mut cluster, &[2, 0, 1], &target);
    assert_eq!(count(&cluster, "first"), KEYS);
    cluster.wait_until_settled();
    cluster.wait_for_event("recovery-target-unreachable");
    assert_eq!(cluster.any().client().text_when_served("EXISTS later"), "0");

    // The flag is still there at the next restart of a node.
    write(&cluster, "second");
    cluster.stop(0);
    start_at(&mut cluster, &[0], &target);
    cluster.wait_until_settled();
    assert_eq!(count(&cluster, "second"), KEYS);
}

#[test]
fn a_target_that_no_node_reaches_changes_nothing() {
    let mut cluster = filled(3, PERIODIC);
    let target = flush_and_stop(&mut cluster, &[0, 1, 2]);
    start_at(&mut cluster, &[0, 1, 2], &target);
    // The first node to stop may have left the in-sync sets. It then withholds nothing, and has no advice.
    wait_until("a node says what to do", || {
        let mut lines = cluster.running().flat_map(|node| node.lines("node"));
        lines.any(|line| line["error.message"].to_string().contains("without --recover-to"))
    });
    cluster.kill_all();
    cluster.start_all();
    assert_eq!((count(&cluster, "first"), &*cluster.any().client().text_when_served("GET later")), (0, "1"));
}

#[test]
fn recovered_data_is_set_aside_if_a_node_starts_without_the_target() {
    start_one_node_without_the_target(|_| {});
}

/// The restored node cannot prove that it has all its writes, as after a power cut.
#[test]
fn recovered_data_is_set_aside_if_a_restored_node_starts_without_the_target() {
    start_one_node_without_the_target(|cluster| {
        std::fs::remove_file(cluster.data_dir(2).join("places.json")).unwrap();
    });
}

fn start_one_node_without_the_target(prepare: impl FnOnce(&Cluster)) {
    let mut cluster = filled(3, PERIODIC);
    let target = flush_and_stop(&mut cluster, &[]);
    prepare(&cluster);
    start_at(&mut cluster, &[0, 1], &target);
    cluster.start(2);
    assert_eq!(count(&cluster, "first"), 0);
    cluster.wait_until_settled();
    cluster.wait_for_event("replication-rewind-ignored");
    let first = wait_for("the log names the directory", || {
        cluster[0]
            .lines("node")
            .into_iter()
            .find(|line| line["event.action"] == "replication-replica-set-aside")
    });
    let directory = cluster.directory(0).join(first["file.path"].as_str().unwrap());
    let kept = TestNode::start_with(|command| {
        command.args(["--persistence", "aof+snapshot", "--data-dir"]).arg(&directory);
    });
    wait_until("the copy is loaded", || !kept.query("DBSIZE").contains("LOADING"));
    assert!((0..KEYS).all(|key| kept.query(&format!("GET key:{key}")) == format!("first-{key}")));
}

#[test]
fn a_node_that_returns_empty_is_ready_only_when_it_votes() {
    let mut cluster = empty(3, "--persistence disabled");
    for index in 0..3 {
        cluster.kill(index);
        cluster.wipe(index);
        cluster.start(index);
        wait_until("the node is ready", || cluster[index].get("/health/ready").status == 200);
        let status = cluster[index].status();
        assert!(status["nodes"].as_array().unwrap().iter().all(|node| node["votes"] == true), "{status}");
    }
}

/// The runbooks for `DataDamaged` and `ReplicaMissing`.
#[test]
fn a_repaired_replica_never_wins_over_an_intact_one() {
    let mut cluster = filled(3, "--persistence aof_only --fsync always --recovery repair");
    cluster.kill_all();
    let directory =
        std::fs::read_dir(cluster.data_dir(0).join("log")).unwrap().next().unwrap().unwrap().path();
    let segment = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).min().unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let value = bytes.windows(8).position(|window| window == b"first-20").unwrap();
    bytes[value] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    cluster.start_nodes(&[0, 1]);
    assert_eq!(count(&cluster, "first"), KEYS);

    let removed = cluster.any().request("DELETE", "/api/cluster/nodes/node-3").send().text();
    assert!(removed.contains("removed"), "{removed}");

    cluster.wait_until_settled();
    assert_eq!(count(&cluster, "first"), KEYS);
}
