//! Nodes in cgroups with the limits of the compose file are not OOM-killed, lose no write and always answer `PING`.
//!
//! `$TMPDIR` must not be a tmpfs, whose files would count towards the cgroups.

use std::thread;

use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, text, wait_until};

use crate::deployment::{Deployment, LIMIT, MAX_MEMORY, deploy, metric, save, wait_long};
use crate::support::reservations::{MB, is_oom};
use crate::writes::{Writes, connect};

const VALUE_BYTES: usize = 250_000;
const MISSING_MEMORY: &str = "hypercache_cluster_memory_missing_bytes";
const MISSING_REPLICAS: &str = r#"hypercache_cluster_replicas{state="missing"}"#;

pub fn standalone() -> ClusterBuilder {
    Cluster::builder().standalone()
}

fn sharded(factor: usize) -> ClusterBuilder {
    Cluster::builder().factor(factor).sharded(true)
}

fn unsharded() -> ClusterBuilder {
    Cluster::builder().factor(3).sharded(false)
}

fn concurrently(tasks: &[&(dyn Fn() + Sync)]) {
    thread::scope(|scope| tasks.iter().for_each(|task| drop(scope.spawn(task))));
}

#[test]
fn a_hash_of_250_mb_is_sent_in_a_full_sync_saved_and_loaded() {
    deploy(unsharded(), "none", |nodes, writes| {
        nodes.crash(2);
        assert!(writes.grow_hash(&nodes.cluster[0], 250_000), "a hash that fits was refused");
        nodes.revive(2);
        save(&nodes.cluster[2]);
        nodes.cluster.kill_all();
        nodes.cluster.start_all();
        nodes.settle();
    });
}

#[test]
fn a_full_cluster_that_loses_a_node_regains_its_replicas_when_keys_are_deleted() {
    deploy(sharded(2), "none", |nodes, writes| {
        assert!(!writes.fill(&nodes.cluster[0], 3 * LIMIT, VALUE_BYTES, ""), "no write was refused");
        nodes.remove(2);
        let node = &nodes.cluster[0];
        wait_until("a shortage is reported", || {
            metric(node, MISSING_MEMORY) * metric(node, MISSING_REPLICAS) > 0
        });
        writes.verify(node);
        writes.delete(node, 60);
        wait_long("the replicas are restored", || {
            metric(node, MISSING_MEMORY) + metric(node, MISSING_REPLICAS) == 0
        });
    });
}

#[test]
fn leaders_that_fill_the_same_replicas_concurrently_stop_at_the_limit() {
    for factor in [2, 3] {
        deploy(sharded(factor), "none", |nodes, writes| {
            let fill = |leader| {
                let tag = nodes.cluster.tag_led_by(leader);
                assert!(
                    !writes.fill(&nodes.cluster[0], 3 * LIMIT, VALUE_BYTES, &tag),
                    "no write was refused"
                );
            };
            concurrently(&[&|| fill(0), &|| fill(1), &|| fill(2)]);
            assert!(writes.string_bytes() > MAX_MEMORY * 4 / 5, "refused at {} bytes", writes.string_bytes());
        });
    }
}

/// `cluster::routine::full_size` has the unsharded case.
#[test]
fn a_full_evicting_store_accepts_every_write_while_a_node_resyncs() {
    for factor in [2, 3] {
        deploy(sharded(factor), "lru", |nodes, writes| {
            let fill = |node: &TestNode, bytes| assert!(writes.fill(node, bytes, 1_000_000, ""), "OOM");
            fill(&nodes.cluster[0], MAX_MEMORY * 3 / factor + 20 * MB);
            nodes.crash(2);
            // More than the backlogs hold.
            fill(&nodes.cluster[0], 100 * MB);
            nodes.cluster.start(2);
            fill(&nodes.cluster[0], 50 * MB);
            nodes.settle();
        });
    }
}

#[test]
fn an_evicting_store_accepts_more_than_its_cgroup_holds() {
    deploy(standalone(), "lru", |nodes, writes| {
        assert!(writes.fill(&nodes.cluster[0], LIMIT + 50 * MB, VALUE_BYTES, ""), "a write was refused");
    });
}

/// Short requests for gigabytes. `reservations` has many more, on nodes without data.
fn send_oversized_requests(node: &TestNode) {
    let mut client = connect(node);
    let script = "local s, t = string.rep('x', 1048576), {} for i = 1, 5000 do t[i] = s end return t";
    for command in [&["SETBIT", "bits", "4294967295", "1"][..], &["EVAL", script, "0"]] {
        let reply = client.command(command);
        assert!(is_oom(&reply), "{}: {:.200}", command[0], text(&reply));
    }
    assert_eq!(client.text("EXISTS bits"), "0");
    // The reply is small if the key was refused or evicted.
    client.command(&["SET", "large", &"v".repeat(MB)]);
    let reply = client.run(&format!("MGET{}", " large".repeat(5000)));
    assert!(is_oom(&reply) || client.text("EXISTS large") == "0", "MGET: {:.200}", text(&reply));
}

fn post_oversized_body(node: &TestNode) {
    let numbers = format!("[{}1]", "1,".repeat(30_000_000));
    let status = node.request("POST", "/api/command").json(&numbers).send().status;
    assert!([400, 413, 507].contains(&status), "{status}");
}

fn overlap_everything(nodes: &mut Deployment, writes: &Writes, evicts: bool) {
    writes.fill(&nodes.cluster[0], MAX_MEMORY * 3 / 4, VALUE_BYTES, "");
    for (is_one_down, value_bytes) in [(false, 50_000), (true, 1_000_000)] {
        if is_one_down {
            nodes.crash(1);
        }
        let node = &nodes.cluster[0];
        concurrently(&[
            &|| _ = writes.fill(node, 100 * MB, value_bytes, ""),
            &|| _ = writes.fill(node, 100 * MB, value_bytes, "{one}"),
            // A hash that is evicted while it grows would lack fields.
            &|| _ = evicts || writes.grow_hash(node, 50_000),
            &|| save(&nodes.cluster[2]),
            &|| send_oversized_requests(node),
            &|| post_oversized_body(node),
        ]);
        if is_one_down {
            nodes.revive(1);
        }
        writes.delete(&nodes.cluster[0], 20);
    }
    nodes.remove(2);
}

#[test]
fn writes_snapshots_and_oversized_requests_overlap_on_a_full_cluster() {
    for (options, policy) in [(sharded(2), "none"), (sharded(2), "lru"), (unsharded(), "none")] {
        deploy(options, policy, |nodes, writes| overlap_everything(nodes, writes, policy == "lru"));
    }
}
