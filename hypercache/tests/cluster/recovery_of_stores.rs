//! Recovery of a cluster whose stores have changed.

use std::fs;
use std::process::Command;

use hypercache_test_support::{Cluster, Outcome, STABLE_LEADERS, TestNode, wait_for, wait_until, wire};

use crate::recovery::start_at;
use crate::support::point_in_time::{load_function, run, target};

const KEYS: usize = 40;

fn start(factor: usize) -> Cluster {
    let cluster = Cluster::builder().factor(factor).persistence("aof_only").yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    cluster
}

fn fill(cluster: &Cluster, store: &str, value: &str) {
    let writes: String = (0..KEYS).map(|key| format!(";SET key:{key} {value}")).collect();
    run(cluster.any(), &format!("SELECT {store}{writes}"));
}

fn assert_filled(cluster: &Cluster, store: &str, value: &str) {
    for node in cluster.running() {
        let mut client = node.client();
        assert_eq!(client.text_when_served(&format!("SELECT {store}")), "OK", "{store}");
        for key in 0..KEYS {
            assert_eq!(client.text_when_served(&format!("GET key:{key}")), value, "{store} key:{key}");
        }
    }
}

/// Waits for an event with this text in a field.
fn await_event(cluster: &Cluster, index: usize, action: &str, (field, text): (&str, &str)) {
    wait_for(action, || {
        let mut lines = cluster[index].lines("node").into_iter();
        lines.find(|line| line["event.action"] == action && line[field].to_string().contains(text))
    });
}

fn migrate(cluster: &Cluster, command: &str) {
    run(cluster.any(), command);
    for node in cluster.running() {
        wait_until("the node has switched", || {
            node.status()["migrations"][0].is_null()
                && node.lines("node").iter().any(|line| line.to_string().contains("\"migrated\""))
        });
    }
}

#[test]
fn dropped_and_swapped_stores_and_functions_go_back_after_an_interruption_and_a_forgotten_flag() {
    let mut cluster = start(3);
    run(cluster.any(), "STORE CREATE pages PERSISTENCE aof_only REPLICAS 2");
    [("0", "zero"), ("5", "five"), ("pages", "page")]
        .iter()
        .for_each(|(store, value)| fill(&cluster, store, value));
    load_function(cluster.any(), 1);
    cluster.wait_until_settled();
    let target = target();
    load_function(cluster.any(), 2);
    run(cluster.any(), "SWAPDB 0 5;STORE DROP pages;STORE CREATE late PERSISTENCE aof_only");
    fill(&cluster, "late", "late");
    cluster.stop_all();

    start_at(&mut cluster, &[0, 1], &target);
    cluster.start(2);
    await_event(&cluster, 0, "recovery-awaits-nodes", ("error.message", &Cluster::name(2)));
    cluster.kill_all();
    // A node whose files have gone back needs the flag no longer.
    cluster.start(0);
    start_at(&mut cluster, &[1, 2], &target);
    for _ in 0..2 {
        cluster.wait_until_settled();
        assert_filled(&cluster, "0", "zero");
        assert_filled(&cluster, "5", "five");
        assert_filled(&cluster, "pages", "page");
        for node in cluster.running() {
            wait_until("the function is back", || node.query("FCALL answer 1 key") == "1");
            assert!(node.query("SELECT late").starts_with("ERR"));
        }
        cluster.kill_all();
        cluster.start_all();
    }

    // A flag that is left in place does not undo later changes.
    cluster.wait_until_settled();
    run(cluster.any(), "SWAPDB 0 5");
    for index in 0..3 {
        cluster.stop(index);
        start_at(&mut cluster, &[index], &target);
        cluster.wait_until_settled();
    }
    assert_filled(&cluster, "0", "five");
}

#[test]
fn a_migrated_store_goes_back_to_its_placement_and_the_recovery_can_be_undone() {
    let mut cluster = start(1);
    fill(&cluster, "0", "early");
    let early = target();
    migrate(&cluster, "STORE ALTER default REPLICAS 3");
    fill(&cluster, "0", "late");
    cluster.stop_all();
    let stopped = target();
    start_at(&mut cluster, &[0, 1, 2], &early);
    cluster.wait_until_settled();
    assert_filled(&cluster, "0", "early");
    cluster.stop_all();

    for data_dir in (0..3).map(|index| cluster.data_dir(index)) {
        let kept = fs::read_dir(data_dir.join("set-aside")).unwrap().next().unwrap().unwrap().path();
        for name in ["manifest.json", "manifest.copy.json", "functions", "log", "snapshots"] {
            fs::rename(data_dir.join(name), data_dir.join(format!("{name}.old"))).unwrap();
            fs::rename(kept.join(name), data_dir.join(name)).unwrap();
        }
    }
    start_at(&mut cluster, &[0, 1, 2], &stopped);
    cluster.wait_until_settled();
    assert_filled(&cluster, "0", "late");
}

#[test]
fn a_node_that_cannot_go_back_sets_later_stores_aside_and_gets_the_dropped_one() {
    let mut cluster = start(3);
    run(cluster.any(), "STORE CREATE pages PERSISTENCE aof_only REPLICAS 3");
    fill(&cluster, "pages", "page");
    cluster.wait_until_settled();
    let target = target();
    run(cluster.any(), "STORE DROP pages;STORE CREATE late PERSISTENCE aof_only REPLICAS 3");
    fill(&cluster, "late", "late");
    run(&cluster[2], "SAVE;SAVE");
    cluster.stop_all();
    start_at(&mut cluster, &[2, 1, 0], &target);
    cluster.wait_until_settled();
    assert_filled(&cluster, "pages", "page");
    await_event(&cluster, 2, "recovery-target-unreachable", ("error.message", "store pages"));
    await_event(&cluster, 2, "recovery-files-set-aside", ("event.reason", "store unknown to the cluster"));
    assert_set_aside(&cluster, 2, "recovery-files-set-aside", ("late", "late"));
}

#[test]
fn a_target_before_the_removal_of_the_only_replica_is_refused() {
    let mut cluster = start(1);
    fill(&cluster, "0", "first");
    let target = target();
    cluster[0].cli(&["cluster", "leave", &Cluster::name(2), "--wait", "60s"]).success();
    cluster.stop(2);
    wait_until("the node is removed", || {
        cluster[0].cli(&["cluster", "remove", &Cluster::name(2)]).is_success()
    });
    wait_until("the node knows that", || cluster[0].status()["nodes"].as_array().unwrap().len() == 2);
    cluster.wait_until_settled();
    cluster.stop_all();
    let error = Outcome::of(cluster.command(0).args(["--recover-to", &target])).failure();
    assert!(error.contains("store default") && error.contains(&Cluster::name(2)), "{error}");
    cluster.start_nodes(&[0, 1]);
    cluster.wait_until_settled();
    assert_filled(&cluster, "0", "first");
}

#[test]
fn a_member_without_a_record_of_the_stores_says_so() {
    let mut cluster = Cluster::builder().size(1).factor(1).persistence("aof_only").start();
    cluster.stop(0);
    fs::remove_dir_all(cluster.data_dir(0).join("definitions")).unwrap();
    start_at(&mut cluster, &[0], &target());
    await_event(&cluster, 0, "config-warned", ("error.message", "no record of the cluster's stores"));
}

/// Checks that the directory which an event names has all keys of a store.
fn assert_set_aside(cluster: &Cluster, index: usize, action: &str, (store, value): (&str, &str)) {
    let line =
        wait_for(action, || cluster[index].lines("node").into_iter().find(|it| it["event.action"] == action));
    let directory = cluster.directory(index).join(line["file.path"].as_str().unwrap());
    let kept = TestNode::start_with(|command| {
        command.args(["--persistence", "aof_only", "--data-dir"]).arg(&directory);
    });
    wait_until("the copy is loaded", || !kept.query("DBSIZE").contains("LOADING"));
    assert!((0..KEYS).all(|key| kept.query(&format!("SELECT {store};GET key:{key}")) == value));
}

#[test]
fn a_store_that_is_newer_than_the_metadata_is_set_aside() {
    let mut cluster = Cluster::builder().size(1).factor(1).persistence("aof_only").start();
    cluster.stop(0);
    let (raft, older) = (cluster.data_dir(0).join("cluster"), cluster.directory(0).join("older"));
    assert!(Command::new("cp").arg("-a").args([&raft, &older]).status().unwrap().success());
    cluster.start(0);
    cluster.wait_until_settled();
    run(cluster.any(), "STORE CREATE pages PERSISTENCE aof_only");
    fill(&cluster, "pages", "page");
    cluster.stop(0);
    fs::remove_dir_all(&raft).unwrap();
    fs::rename(older, raft).unwrap();
    cluster.cli(0, &["cluster", "force-quorum", "--data-dir", "data"]).success();
    cluster.start(0);
    assert_set_aside(&cluster, 0, "recovery-files-set-aside", ("pages", "page"));
}

/// The node rejoins with a new ID, under which its positions mean nothing.
#[test]
fn keys_without_a_position_are_set_aside_before_a_full_sync() {
    let mut cluster = start(3);
    fill(&cluster, "0", "first");
    cluster.wait_until_settled();
    cluster.stop(2);
    fill(&cluster, "0", "second");
    fs::remove_file(cluster.data_dir(2).join("cluster/consensus.log")).unwrap();
    cluster.start(2);
    assert_set_aside(&cluster, 2, "replication-replica-set-aside", ("0", "first"));
    cluster.wait_until_settled();
    assert_filled(&cluster, "0", "second");
}

#[test]
fn a_crash_during_store_create_blocks_no_partition() {
    // In the second cluster, the new store is the first that needs the data directory.
    for mode in ["aof_only", "disabled"] {
        let mut cluster = Cluster::builder().factor(3).persistence(mode).yaml(STABLE_LEADERS).start();
        cluster.wait_until_settled();
        let obstacles: Vec<_> =
            (0..3).map(|index| cluster.data_dir(index).join("manifest.json.new")).collect();
        obstacles.iter().for_each(|path| fs::create_dir(path).unwrap());
        let mut client = cluster.any().client();
        client.send(wire(&["STORE", "CREATE", "pages", "PERSISTENCE", "aof_only", "REPLICAS", "1"]));
        for node in cluster.running() {
            wait_until("the node cannot create the store", || {
                node.events().iter().any(|event| event == "store-not-followed")
            });
        }
        cluster.kill_all();
        obstacles.iter().for_each(|path| fs::remove_dir(path).unwrap());
        cluster.start_all();
        cluster.wait_until_settled();
        fill(&cluster, "pages", "page");
    }
}
