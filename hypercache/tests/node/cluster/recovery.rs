//! Recovery after every in-sync replica of a partition has restarted.

use std::path::Path;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::SystemTime;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::Plan;
use super::actions;
use super::folder;
use super::is_well;
use super::status;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

const KEYS: usize = 200;

/// Three nodes, any of which can be stopped.
struct Cluster {
    plan: Plan,
    directories: [Arc<TempDir>; 3],
    factor: usize,
    flags: Vec<String>,
    nodes: [Option<TestNode>; 3],
}

impl Cluster {
    /// Starts a cluster and writes the value `first` to each key.
    fn filled(factor: usize, flags: &str) -> Self {
        let cluster = Self::empty(factor, flags);
        cluster.write("first");
        cluster
    }

    fn empty(factor: usize, flags: &str) -> Self {
        let flags = flags.split(' ').map(str::to_owned).collect();
        let directories = [folder(), folder(), folder()];
        let mut cluster = Self { plan: Plan::new(3), directories, factor, flags, nodes: [None, None, None] };
        cluster.start(&[0, 1, 2]);
        cluster.await_in_sync();
        cluster
    }

    fn start(&mut self, indexes: &[usize]) {
        for index in indexes {
            self.nodes[*index] = Some(self.plan.start_with(*index, &self.directories[*index], |command| {
                command.args(["--replication-factor", &self.factor.to_string()]).args(&self.flags);
            }));
        }
    }

    /// Signals all these nodes before it waits for any.
    fn stop(&mut self, indexes: &[usize], signal: Signal) {
        let mut nodes: Vec<_> = indexes.iter().map(|index| self.nodes[*index].take().unwrap()).collect();
        nodes.iter().for_each(|node| node.signal(signal));
        for node in &mut nodes {
            node.ended();
        }
    }

    fn running(&self) -> impl Iterator<Item = &TestNode> {
        self.nodes.iter().flatten()
    }

    fn any(&self) -> &TestNode {
        self.running().next().unwrap()
    }

    fn data(&self, index: usize) -> PathBuf {
        self.directories[index].path().join("data")
    }

    fn await_status(&self, why: &str, holds: impl Fn(&Value) -> bool) {
        for node in self.running() {
            wait_for(why, || is_well(node).filter(|status| partitions(status).iter().all(&holds)));
        }
    }

    fn await_in_sync(&self) {
        self.await_status("all replicas are in sync", |partition| {
            partition["in_sync"].as_array().unwrap().len() == self.factor
                && partition["leader"] == partition["replicas"][0]
        });
    }

    fn await_unavailable(&self, reason: &str) -> usize {
        wait_for("the partitions without a leader have a reason", || {
            let status = status(self.any());
            let blocked: Vec<_> =
                partitions(&status).iter().filter(|partition| partition["leader"].is_null()).collect();
            let has_reason = |partition: &&Value| {
                partition["unavailable"].as_str().is_some_and(|text| text.contains(reason))
            };
            (!blocked.is_empty() && blocked.iter().all(has_reason)).then_some(blocked.len())
        })
    }

    fn write(&self, value: &str) {
        let mut client = self.any().client();
        for key in 0..KEYS {
            assert_eq!(client.text(&format!("SET key:{key} {value}-{key} EX 100000")), "OK");
        }
    }

    /// The number of keys with this value and their TTL, once every partition has a leader.
    fn count(&self, value: &str) -> usize {
        self.await_status("every partition has a leader", |_| true);
        let mut client = self.any().client();
        let mut has_value = |key: &usize| {
            let reply = client.text(&format!("GET key:{key}"));
            assert!(!reply.contains(' '), "key:{key}: {reply}");
            reply == format!("{value}-{key}")
                && client.text(&format!("TTL key:{key}")).parse::<i64>().unwrap() > 99_000
        };
        (0..KEYS).filter(|key| has_value(key)).count()
    }

    /// The sum of a metric over the running nodes.
    fn metric(&self, series: &str) -> f64 {
        let of_node = |node: &TestNode| {
            let page = node.curl("/metrics", &[]);
            page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse::<f64>().ok()).expect(series)
        };
        self.running().map(of_node).sum()
    }

    fn recoveries(&self, outcome: &str) -> f64 {
        self.metric(&format!("hypercache_cluster_partition_recoveries_total{{outcome=\"{outcome}\"}}"))
    }

    fn await_event(&self, action: &str) {
        wait_for(action, || {
            self.running().any(|node| actions(node).iter().any(|found| found == action)).then_some(())
        });
    }

    /// Runs `hypercache cluster recover`; its output, and whether it succeeded.
    fn recover(&self, flags: &[&str]) -> (String, bool) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hypercache"));
        command.args(["cluster", "recover", "--url", &format!("http://{}", self.any().http)]).args(flags);
        let output = command.output().unwrap();
        (String::from_utf8([output.stdout, output.stderr].concat()).unwrap(), output.status.success())
    }

    /// Deletes everything but the Raft state.
    fn wipe_data(&self, index: usize) {
        for entry in std::fs::read_dir(self.data(index)).unwrap().map(Result::unwrap) {
            if entry.file_name() != "cluster" {
                std::fs::remove_dir_all(entry.path())
                    .or_else(|_| std::fs::remove_file(entry.path()))
                    .unwrap();
            }
        }
    }

    /// Makes a stopped node believe that its machine has restarted.
    fn reboot(&self, index: usize) {
        let path = self.data(index).join("places.json");
        let mut places: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        assert!(places["run"]["boot_id"].is_string(), "{places}");
        places["run"]["boot_id"] = "earlier".into();
        std::fs::write(path, places.to_string()).unwrap();
    }
}

fn partitions(status: &Value) -> &Vec<Value> {
    status["partitions"].as_array().unwrap()
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

const ALL: &[usize] = &[0, 1, 2];
const ALWAYS: &str = "--persistence aof+snapshot --fsync always";
const PERIODIC: &str = "--persistence aof+snapshot";
const FULL_SYNCS: &str = "hypercache_replication_full_syncs_total{outcome=\"taken\"}";

#[test]
fn two_of_three_nodes_serve_after_a_power_cut_and_an_empty_third_erases_nothing() {
    let mut cluster = Cluster::filled(3, ALWAYS);
    cluster.stop(ALL, Signal::KILL);
    (0..2).for_each(|index| cluster.reboot(index));
    cluster.start(&[0, 1]);
    assert_eq!(cluster.count("first"), KEYS);
    cluster.await_status("two replicas are in sync", |partition| {
        partition["in_sync"].as_array().unwrap().len() == 2
    });
    cluster.write("second");
    assert_eq!((cluster.recoveries("complete"), cluster.recoveries("unsynced")), (16.0, 0.0));

    std::fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.start(&[2]);
    cluster.await_in_sync();
    assert_eq!(cluster.count("second"), KEYS);
}

#[test]
fn a_node_that_lost_its_data_but_not_its_identity_erases_nothing() {
    let mut cluster = Cluster::filled(2, PERIODIC);
    for order in [[0, 1, 2], [2, 0, 1]] {
        cluster.stop(ALL, Signal::KILL);
        cluster.wipe_data(2);
        cluster.start(&order);
        assert_eq!(cluster.count("first"), KEYS);
        cluster.await_in_sync();
        assert_eq!(cluster.count("first"), KEYS);
    }
}

#[test]
fn a_stale_copy_waits_for_the_node_that_has_more() {
    let mut cluster = Cluster::filled(2, ALWAYS);
    let old = cluster.directories[0].path().join("old");
    copy(&cluster.data(0), &old);
    cluster.write("second");
    cluster.stop(ALL, Signal::KILL);
    std::fs::remove_dir_all(cluster.data(0)).unwrap();
    std::fs::rename(old, cluster.data(0)).unwrap();
    cluster.start(&[0, 1]);
    cluster.await_unavailable("waiting for node-3");
    cluster.await_event("replication-partition-unavailable");
    cluster.start(&[2]);
    assert_eq!(cluster.count("second"), KEYS);
}

#[test]
fn a_crashed_replica_resumes_without_a_full_sync() {
    let mut cluster = Cluster::filled(3, PERIODIC);
    // A snapshot removes the WAL segments with the latest positions.
    let mut client = cluster.nodes[2].as_ref().unwrap().client();
    client.text("BGREWRITEAOF");
    wait_for("the WAL is rewritten", || {
        (!client.text("INFO persistence").contains("aof_last_rewrite_time_sec:-1")).then_some(())
    });
    let mut increments = 0;
    // The second time the leaders have crashed too, and send what their WAL has.
    for others in [&[][..], &[0, 1]] {
        cluster.stop(&[2], Signal::KILL);
        cluster.await_status("node-3 is left out", |partition| {
            partition["in_sync"].as_array().unwrap().len() == 2
        });
        let mut client = cluster.any().client();
        increments += 2;
        (0..2 * KEYS).for_each(|key| drop(client.text(&format!("INCR count:{}", key % KEYS))));
        cluster.stop(others, Signal::KILL);
        cluster.start(&[others, &[2]].concat());
        cluster.await_in_sync();
        assert_eq!(cluster.metric(FULL_SYNCS), 0.0);
        assert_eq!(cluster.count("first"), KEYS);
        let mut client = cluster.any().client();
        assert!((0..KEYS).all(|key| client.text(&format!("GET count:{key}")) == increments.to_string()));
    }
}

#[test]
fn unsynced_writes_need_every_replica_or_the_operator() {
    let mut cluster = Cluster::filled(3, PERIODIC);
    cluster.stop(ALL, Signal::KILL);
    (0..3).for_each(|index| cluster.reboot(index));
    cluster.start(&[0, 1]);
    assert_eq!(cluster.await_unavailable("waiting for node-3"), 16);
    // A clean stop does not make the node forget that it may have lost writes.
    cluster.stop(&[0, 1], Signal::TERM);
    cluster.start(&[0, 1]);
    wait_for("both nodes have a lease", || {
        (status(cluster.any())["reason"] == "some partitions have no leader").then_some(())
    });
    assert_eq!(cluster.await_unavailable("(unsynced)"), 16);
    cluster.start(&[2]);
    assert_eq!(cluster.count("first"), KEYS);
    assert_eq!(cluster.recoveries("unsynced"), 16.0);
    cluster.await_event("replication-possible-data-loss");
}

/// The steps of the runbooks for `NoLeader` and `DataSetAside`.
#[test]
fn the_operator_accepts_a_loss_and_data_that_returns_later_is_set_aside() {
    let mut cluster = Cluster::filled(2, ALWAYS);
    cluster.stop(&[0], Signal::KILL);
    cluster.await_status("node-1 is left out", |partition| {
        !partition["in_sync"].as_array().unwrap().contains(&"node-1".into())
    });
    cluster.write("second");
    cluster.stop(&[1], Signal::KILL);
    cluster.start(&[0]);
    let blocked = cluster.await_unavailable("waiting for node-2");

    let (output, is_ok) = cluster.recover(&[]);
    assert!(!is_ok && output.contains("node-1 has") && output.contains("nothing was changed"), "{output}");
    let (output, is_ok) = cluster.recover(&["--accept-data-loss", "--partition", "2/99"]);
    assert!(!is_ok && output.contains("not an unavailable partition"), "{output}");
    assert_eq!(cluster.await_unavailable("waiting for node-2"), blocked);
    let (output, is_ok) = cluster.recover(&["--accept-data-loss"]);
    assert!(is_ok && output.matches("node-1 leads").count() == blocked, "{output}");
    let old = cluster.count("first");
    assert!(old > 0 && old + cluster.count("second") == KEYS, "{old}");
    assert_eq!(cluster.recoveries("accepted"), blocked as f64);
    cluster.await_event("cluster-data-lost");

    // A replica that cannot be set aside is not emptied.
    let obstacle = cluster.data(1).join("set-aside");
    std::fs::write(&obstacle, "").unwrap();
    cluster.start(&[1]);
    cluster.await_event("replication-set-aside-failed");
    std::fs::remove_file(obstacle).unwrap();
    cluster.await_in_sync();
    assert_eq!(cluster.metric("hypercache_replication_set_aside_total"), blocked as f64);
    let copies: Vec<_> = std::fs::read_dir(cluster.data(1).join("set-aside"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    assert_eq!(copies.len(), 1);
    let kept = TestNode::start_with(|command| {
        command.args(["--persistence", "aof+snapshot", "--data-dir"]).arg(&copies[0]);
    });
    let (mut kept, mut live) = (kept.client(), cluster.any().client());
    wait_for("the copy is loaded", || (!kept.text("DBSIZE").contains("LOADING")).then_some(()));
    for key in 0..KEYS {
        let values = [&mut kept, &mut live].map(|client| client.text(&format!("GET key:{key}")));
        assert!(values.contains(&format!("second-{key}")), "{values:?}");
    }
}

#[test]
fn a_lost_disk_without_replicas_needs_the_operator() {
    let mut cluster = Cluster::filled(1, PERIODIC);
    cluster.stop(&[2], Signal::KILL);
    std::fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.start(&[2]);
    cluster.await_unavailable("no in-sync replica can prove");
    let (output, is_ok) = cluster.recover(&["--accept-data-loss"]);
    assert!(is_ok, "{output}");
    assert!((1..KEYS).contains(&cluster.count("first")));
    cluster.write("second");
    cluster.stop(ALL, Signal::KILL);
    cluster.start(ALL);
    assert_eq!(cluster.count("second"), KEYS);
}

#[test]
fn a_crash_before_the_first_write_needs_no_operator() {
    let mut cluster = Cluster::empty(1, PERIODIC);
    assert_eq!(cluster.any().client().text("DBSIZE"), "0");
    cluster.stop(ALL, Signal::KILL);
    cluster.start(ALL);
    assert_eq!((cluster.count("first"), cluster.recoveries("complete")), (0, 16.0));
}

#[test]
fn stores_without_persistence_restart_empty_by_themselves() {
    let mut cluster = Cluster::filled(2, "--persistence disabled");
    cluster.stop(ALL, Signal::KILL);
    cluster.start(ALL);
    assert_eq!(cluster.count("first"), 0);
    assert_eq!(cluster.recoveries("volatile"), 16.0);
    cluster.await_event("cluster-data-lost");
}

#[test]
fn stores_with_only_snapshots_keep_the_newest() {
    let mut cluster = Cluster::filled(3, "--persistence snapshot_only");
    cluster.running().for_each(|node| assert_eq!(node.client().text("SAVE"), "OK"));
    cluster.write("second");
    assert_eq!(cluster.nodes[1].as_ref().unwrap().client().text("SAVE"), "OK");
    cluster.stop(ALL, Signal::KILL);
    cluster.start(ALL);
    assert_eq!(cluster.count("second"), KEYS);
    cluster.await_in_sync();
    cluster.write("third");
    cluster.stop(ALL, Signal::TERM);
    cluster.start(ALL);
    assert_eq!(cluster.count("third"), KEYS);
    assert_eq!(cluster.recoveries("unsynced"), 0.0);
}

#[test]
fn a_cluster_recovers_to_a_point_in_time() {
    let mut cluster = Cluster::filled(2, PERIODIC);
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let before = now();
    wait_for("the clock has moved on", || (now() > before + 1).then_some(()));
    // Partitions move after that time, so their present replicas did not have them then.
    cluster.any().curl("/api/cluster/nodes/node-3/drain", &["-X", "POST"]);
    cluster.await_status("node-3 is drained", |partition| {
        !partition["replicas"].as_array().unwrap().contains(&"node-3".into())
    });
    assert_eq!(cluster.any().client().text("FLUSHALL"), "OK");
    cluster.write("later");
    cluster.stop(ALL, Signal::TERM);

    cluster.flags.extend(["--recover-to".to_owned(), format!("{before}ms")]);
    cluster.start(ALL);
    assert_eq!(cluster.count("first"), KEYS);
    cluster.await_in_sync();
    cluster.flags.truncate(2);
    cluster.stop(ALL, Signal::KILL);
    cluster.start(ALL);
    assert_eq!(cluster.count("first"), KEYS);
}

#[test]
fn recovering_one_node_to_a_point_in_time_loses_nothing() {
    let mut cluster = Cluster::filled(3, PERIODIC);
    let before = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    cluster.write("second");
    cluster.stop(&[2], Signal::KILL);
    let mut refused = crate::process::command(cluster.directories[2].path());
    refused.args([
        "--data-dir",
        "data",
        "--node-id",
        "node-3",
        "--cluster-enabled",
        "true",
        "--cluster-expect",
        "3",
    ]);
    refused.args([
        "--cluster-addr",
        "127.0.0.1:0",
        "--rpc-addr",
        "127.0.0.1:0",
        "--gossip-addr",
        "127.0.0.1:0",
    ]);
    refused.args(["--cluster-seeds", &cluster.plan.gossip[2], "--replication-factor", "3"]);
    let refused = refused.args(&cluster.flags).args(["--recover-to", "record:5"]).output().unwrap();
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && message.contains("record numbers differ"), "{message}");

    cluster.flags.extend(["--recover-to".to_owned(), format!("{before}ms")]);
    cluster.start(&[2]);
    cluster.await_event("replication-rewind-ignored");
    cluster.await_in_sync();
    assert_eq!(cluster.count("second"), KEYS);
}

/// The runbooks for `DataDamaged` and `ReplicaMissing`.
#[test]
fn a_repaired_replica_never_wins_over_an_intact_one() {
    let mut cluster = Cluster::filled(3, "--persistence aof_only --fsync always --recovery repair");
    cluster.stop(ALL, Signal::KILL);
    let directory = std::fs::read_dir(cluster.data(0).join("log")).unwrap().next().unwrap().unwrap().path();
    let segment = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).min().unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let value = bytes.windows(8).position(|window| window == b"first-20").unwrap();
    bytes[value] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    cluster.start(&[0, 1]);
    assert_eq!(cluster.count("first"), KEYS);

    let removed = cluster.any().curl("/api/cluster/nodes/node-3", &["-X", "DELETE"]);
    assert!(removed.contains("removed"), "{removed}");
    cluster.factor = 2;
    cluster.await_in_sync();
    assert_eq!(cluster.count("first"), KEYS);
}
