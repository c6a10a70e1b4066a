//! Nodes whose wall clocks are wrong.

use std::time::UNIX_EPOCH;

use hypercache_test_support::{Cluster, TestNode, wait_for, wait_until};
use serde_json::Value;

use crate::support::telemetry::value_of;

const KEYS: usize = 48;
const TWO_HOURS: i32 = 7200;

/// A settled cluster whose keys expire in an hour.
fn start(factor: usize) -> Cluster {
    let builder = Cluster::builder().faults().factor(factor).persistence("aof_only");
    let cluster = builder.yaml("cluster: {partitions: 4, election_timeout: 2s}").start();
    cluster.wait_until_settled();
    write_keys(&cluster[0], "old");
    cluster
}

fn write_keys(node: &TestNode, prefix: &str) {
    let mut client = node.client();
    for key in 0..KEYS {
        assert_eq!(client.text_when_served(&format!("SET {prefix}:{key} 1 EX 3600")), "OK");
    }
}

#[track_caller]
fn assert_keys_live(node: &TestNode, prefix: &str) {
    let mut client = node.client();
    for key in 0..KEYS {
        let ttl: i64 = client.text_when_served(&format!("TTL {prefix}:{key}")).parse().unwrap();
        assert!((3000..=3605).contains(&ttl), "{prefix}:{key} has the TTL {ttl}");
    }
}

fn wait_until_skewed(node: &TestNode, is_skewed: bool) {
    wait_until("the node has compared its clock", || {
        value_of(&node.metrics(), "hypercache_cluster_clock_skewed") == f64::from(u8::from(is_skewed))
    });
}

fn wait_until_only_a_replica(cluster: &Cluster, index: usize) {
    let name = Cluster::name(index);
    cluster.wait_for_partitions("the node is skewed and leads nothing", |partition| {
        partition["leader"] != name && partition["states"][&name] == "skewed"
    });
}

fn skewed_nodes(node: &TestNode) -> Vec<Value> {
    let findings = node.get("/api/diagnose").json()["findings"].take();
    let skewed = findings.as_array().unwrap().iter().filter(|finding| finding["kind"] == "clock-skewed");
    skewed.map(|finding| finding["culprit"].clone()).collect()
}

#[test]
fn a_node_that_restarts_with_a_wrong_clock_does_not_lead_until_it_is_corrected() {
    let mut cluster = start(3);
    let sick = cluster.leader_of("default", 0);
    let healthy = (sick + 1) % 3;
    cluster.fail_over(sick);
    let times_led = |node: &TestNode| node.events().iter().filter(|it| *it == "replication-led").count();
    cluster.set_clock(sick, TWO_HOURS);
    cluster.start(sick);
    wait_until("the node has logged its clock", || {
        cluster[sick].events().iter().any(|event| event == "cluster-clock-skewed")
    });
    let led_before = times_led(&cluster[sick]);
    wait_until_only_a_replica(&cluster, sick);
    assert_keys_live(&cluster[sick], "old");
    wait_until_skewed(&cluster[sick], true);
    let offset = value_of(&cluster[sick].metrics(), "hypercache_cluster_clock_offset_seconds");
    assert!((7195.0..7205.0).contains(&offset), "{offset}");
    wait_until("a finding names the node", || skewed_nodes(&cluster[healthy]) == [Cluster::name(sick)]);
    cluster[healthy].cli(&["cluster", "rebalance"]).success();

    // The node with the wrong clock does not take over in a failover either, although it comes first in some
    // partitions.
    cluster.fail_over(healthy);
    wait_until_only_a_replica(&cluster, sick);
    assert_keys_live(&cluster[sick], "old");
    assert_eq!(times_led(&cluster[sick]), led_before);

    cluster.start(healthy);
    cluster.set_clock(sick, 0);
    cluster.wait_until_settled();
    assert_keys_live(&cluster[sick], "old");
    wait_until("the finding has ended", || skewed_nodes(&cluster[healthy]).is_empty());
}

#[test]
fn a_leader_whose_clock_jumps_expires_nothing_and_hands_over() {
    let cluster = start(3);
    for seconds in [TWO_HOURS, -TWO_HOURS] {
        let sick = cluster.leader_of("default", 0);
        cluster.set_clock(sick, seconds);
        assert_keys_live(&cluster[sick], "old");
        write_keys(&cluster[sick], "new");
        let time = |node: &TestNode| node.query("TIME").lines().next().unwrap().parse::<i64>().unwrap();
        assert!(time(&cluster[sick]).abs_diff(time(&cluster[(sick + 1) % 3])) < 600);
        wait_until_only_a_replica(&cluster, sick);
        cluster.set_clock(sick, 0);
        cluster.wait_until_settled();
        assert_keys_live(&cluster[sick], "old");
        assert_keys_live(&cluster[sick], "new");
    }
}

#[test]
fn a_node_without_replicas_leads_by_the_cluster_time() {
    let mut cluster = start(1);
    let sick = cluster.leader_of("default", 0);
    cluster.set_clock(sick, TWO_HOURS);
    wait_until_skewed(&cluster[sick], true);
    assert_keys_live(&cluster[sick], "old");
    cluster.kill_all();
    cluster.start_nodes(&[sick]);
    cluster.start_nodes(&[(sick + 1) % 3, (sick + 2) % 3]);
    cluster.wait_until_settled();
    assert_keys_live(&cluster[sick], "old");
    // Keys still expire.
    let (mut client, key) = (cluster[sick].client(), cluster.tag_led_by(sick));
    assert_eq!(client.text_when_served(&format!("SET {key} 1 PX 50")), "OK");
    wait_until("the key has expired", || client.text_when_served(&format!("EXISTS {key}")) == "0");
}

#[test]
fn without_a_majority_no_key_expires_early() {
    let mut cluster = start(3);
    cluster.fail_over(2);
    cluster.set_clock(0, TWO_HOURS);
    wait_until_only_a_replica(&cluster, 0);
    assert_keys_live(&cluster[0], "old");
    for restarted in [&[0][..], &[0, 1]] {
        cluster.stop_nodes(restarted);
        cluster.start_nodes(restarted);
        wait_until_only_a_replica(&cluster, 0);
        assert_keys_live(&cluster[0], "old");
    }
}

#[test]
fn the_cluster_follows_a_step_of_all_clocks() {
    let cluster = start(3);
    (0..3).for_each(|node| cluster.set_clock(node, TWO_HOURS));
    let mut client = cluster[0].client();
    wait_until("the keys have expired", || {
        (0..KEYS).all(|key| client.text_when_served(&format!("EXISTS old:{key}")) == "0")
    });
    cluster.running().for_each(|node| wait_until_skewed(node, false));
    cluster.wait_until_settled();
}

/// Each command starts a TTL of an hour on the key `$k`, or on its field `f`. `$at` is the new time plus an hour.
const TTL_STARTS: [&str; 8] = [
    "SET $k 1 NX EX 3600",
    "SETEX $k 3600 1",
    "SET $k 1; PEXPIRE $k 3600000",
    "SET $k 1; GETEX $k EX 3600",
    "HSET $k f 1; HEXPIRE $k 3600 FIELDS 1 f",
    "EVAL return(redis.call('SETEX',KEYS[1],3600,1)) 1 $k",
    "SET $k 1; EXPIREAT $k $at",
    "SET $k 1 EXAT $at",
];

fn time_ahead(seconds: i32) -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed() + i64::from(seconds)
}

/// Steps the clocks of `stepped` to `seconds` ahead, and immediately starts TTLs through the last of them. Checks the TTLs
/// through every node once it uses the new time.
#[track_caller]
fn assert_ttls_survive_step(cluster: &Cluster, stepped: &[usize], seconds: i32) {
    let mut client = cluster[*stepped.last().unwrap()].client();
    let key = |case: usize| format!("step{seconds}:{case}");
    stepped.iter().for_each(|node| cluster.set_clock(*node, seconds));
    for (case, commands) in TTL_STARTS.iter().enumerate() {
        let commands =
            commands.replace("$k", &key(case)).replace("$at", &time_ahead(seconds + 3600).to_string());
        commands.split("; ").for_each(|command| drop(client.text_when_served(command)));
    }
    for node in cluster.running() {
        wait_until("the node uses the new time", || {
            node.query("TIME").lines().next().unwrap().parse::<i64>().unwrap().abs_diff(time_ahead(seconds))
                < 600
        });
        let mut client = node.client();
        for (case, commands) in TTL_STARTS.iter().enumerate() {
            let read = if commands.contains("HEXPIRE") { "HTTL $k FIELDS 1 f" } else { "TTL $k" };
            let read = read.replace("$k", &key(case));
            let ttl: i64 = wait_for("the TTL is returned", || client.query(&read).parse().ok());
            let is_right = (3000..=3605).contains(&ttl);
            assert!(is_right, "{commands} after {stepped:?} stepped to {seconds}: the TTL is {ttl}");
        }
    }
}

#[test]
fn a_ttl_that_starts_after_a_common_step_lasts_as_asked() {
    let mut cluster = start(3);
    assert_ttls_survive_step(&cluster, &[0, 1, 2], TWO_HOURS);
    assert_ttls_survive_step(&cluster, &[0, 1, 2], -TWO_HOURS);
    // The first clock steps long before the second clock, and the third clock never steps.
    cluster.set_clock(0, 2 * TWO_HOURS);
    wait_until_skewed(&cluster[0], true);
    assert_ttls_survive_step(&cluster, &[1], 2 * TWO_HOURS);
    cluster.fail_over(2);
    assert_ttls_survive_step(&cluster, &[0, 1], 3 * TWO_HOURS);
}

/// Without replicas, a node leads whether or not its clock steps.
#[test]
fn a_leader_follows_a_common_step_before_a_forwarded_ttl_starts() {
    let cluster = start(1);
    assert_ttls_survive_step(&cluster, &[0, 1], TWO_HOURS);
    assert_ttls_survive_step(&cluster, &[0, 1], -TWO_HOURS);
}

#[test]
fn a_cluster_of_one_node_follows_its_clock_immediately() {
    let cluster = Cluster::builder().faults().size(1).factor(1).start();
    assert_ttls_survive_step(&cluster, &[0], TWO_HOURS);
    assert_ttls_survive_step(&cluster, &[0], -TWO_HOURS);
}

#[test]
fn an_offset_within_the_bound_is_only_measured() {
    let cluster = Cluster::builder().faults().factor(3).yaml("cluster: {max_clock_offset: 10m}").start();
    cluster.set_clock(0, 300);
    wait_until("the offset is measured", || {
        value_of(&cluster[0].metrics(), "hypercache_cluster_clock_offset_seconds") > 290.0
    });
    assert!(value_of(&cluster[0].metrics(), "hypercache_cluster_clock_skewed") < 1.0);
    cluster.wait_until_settled();
}
