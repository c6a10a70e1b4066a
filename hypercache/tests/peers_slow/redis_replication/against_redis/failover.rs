//! Failovers of the source in which the node cannot simply follow.

use hypercache_test_support::{Client, REDIS_7, Redis, Sentinel, TestNode, wait_until};

use crate::redis_replication::sentinel::{fail_over, follow_guarded, redis_replica, wait_until_known};
use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info, replica_of, start_cluster, stopped};

fn logged_in(mut client: Client, password: &str) -> Client {
    run_all(&mut client, &[&format!("AUTH {password}")]);
    client
}

#[test]
fn neither_a_full_sync_nor_a_stopped_link_holds_up_a_failover() {
    let source = Redis::start(REDIS_7, &[]);
    let replica = redis_replica(REDIS_7, &source, &["--repl-diskless-sync-delay", "3600"]);
    let mut primary = source.client();
    let (unfit, syncing) = (TestNode::configured("cache: {databases: 2}"), TestNode::start());
    let sentinel = Sentinel::start(REDIS_7, source.address, &[]);
    replica_of(&mut unfit.client(), source.address);
    wait_until_known(&sentinel, unfit.resp);
    catch_up(&mut unfit.client(), &mut primary);
    run_all(&mut primary, &["SELECT 5", "SET k 2", "CONFIG SET repl-diskless-sync-delay 3600"]);
    stopped(&mut unfit.client());
    // Its priority does not count before it has the data.
    run_all(&mut syncing.client(), &["CONFIG SET replica-priority 1"]);
    replica_of(&mut syncing.client(), source.address);
    wait_until_known(&sentinel, syncing.resp);
    fail_over(&sentinel, &source, replica.address);
    for node in [&unfit, &syncing] {
        assert_eq!(info(&mut node.client(), "master_port"), replica.address.port().to_string());
        assert_eq!(info(&mut node.client(), "master_link_status"), "down");
    }
}

#[test]
fn a_sentinel_with_a_password_reconfigures_the_nodes_that_accept_it() {
    let passwords = ["--requirepass", "secret", "--masterauth", "secret"];
    let source = Redis::start(REDIS_7, &passwords);
    let replica = redis_replica(REDIS_7, &source, &passwords);
    let start = |own: &str| {
        let address = source.address;
        TestNode::configured(&format!(
            "{{replicaof: {{address: '{address}', password: secret}}, security: {{requirepass: '{own}'}}}}"
        ))
    };
    let (open, same, other) = (start(""), start("secret"), start("other"));
    let sentinel = Sentinel::start(REDIS_7, source.address, &["auth-pass secret"]);
    wait_until_known(&sentinel, open.resp);
    wait_until_known(&sentinel, same.resp);
    sentinel.wait_for_event("+slave", other.resp);
    let mut stranger = other.client();
    stranger.send("CLIENT SETNAME sentinel-12345678-cmd\r\n");
    while stranger.try_reply().is_some() {}
    assert!(stranger.has_ended());
    fail_over(&sentinel, &source, replica.address);
    let mut promoted = logged_in(replica.client(), "secret");
    catch_up(&mut open.client(), &mut promoted);
    catch_up(&mut logged_in(same.client(), "secret"), &mut promoted);
}

#[test]
fn a_node_with_a_priority_is_promoted() {
    let source = Redis::start(REDIS_7, &[]);
    let (replica, node) =
        (redis_replica(REDIS_7, &source, &[]), TestNode::configured("replicaof: {priority: 1}"));
    run_all(&mut source.client(), &["SET k 1"]);
    follow_guarded(&mut node.client(), source.address);
    catch_up(&mut node.client(), &mut source.client());
    let sentinel = Sentinel::start(REDIS_7, source.address, &[]);
    wait_until_known(&sentinel, node.resp);
    sentinel.wait_for_event("+slave", replica.address);
    fail_over(&sentinel, &source, node.resp);
    assert_eq!(node.query("INCR k"), "2");
    wait_until("Redis follows the node", || replica.client().text("GET k") == "2");
}

#[test]
fn the_other_nodes_of_a_promoted_cluster_do_not_follow_it() {
    let (source, cluster) = (Redis::start(REDIS_7, &[]), start_cluster(false));
    let mut client = cluster[0].client();
    run_all(&mut client, &["CONFIG SET replica-priority 1"]);
    follow_guarded(&mut client, source.address);
    catch_up(&mut client, &mut source.client());
    let [mut promoted, mut other] = [1, 2].map(|node| cluster[node].client());
    for client in [&mut promoted, &mut other] {
        run_all(client, &["CLIENT SETNAME sentinel-12345678-cmd", "MULTI"]);
    }
    run_all(&mut promoted, &["SLAVEOF NO ONE", "EXEC"]);
    assert_eq!([info(&mut promoted, "role"), info(&mut promoted, "slave0")], ["master", ""]);
    run_all(&mut other, &[&format!("SLAVEOF 127.0.0.1 {}", cluster[1].resp.port())]);
    assert!(other.text("EXEC").contains("is not followed"));
    assert_eq!([info(&mut other, "master_link_status"), client.text("SET k 1")], ["up", "OK"]);
}

#[test]
fn a_sentinel_cannot_undo_a_cut_over() {
    let (source, node) = (Redis::start(REDIS_7, &[]), TestNode::configured("replicaof: {priority: 300}"));
    let (replica, mut client) = (redis_replica(REDIS_7, &source, &[]), node.client());
    follow_guarded(&mut client, source.address);
    catch_up(&mut client, &mut source.client());
    let sentinel = Sentinel::start(REDIS_7, source.address, &[]);
    wait_until_known(&sentinel, node.resp);
    run_all(&mut client, &["REPLICAOF NO ONE", "SET own 1"]);
    wait_until("the refusal is logged", || node.events().iter().any(|event| event == "primary-declined"));
    fail_over(&sentinel, &source, replica.address);
    assert_eq!([client.text("GET own"), info(&mut client, "role")], ["1", "master"]);
}

#[test]
fn a_source_that_chooses_the_node_for_failover_stays_the_primary() {
    let (source, node) = (Redis::start(REDIS_7, &[]), TestNode::start());
    let (mut primary, mut client) = (source.client(), node.client());
    follow_guarded(&mut client, source.address);
    run_all(&mut primary, &["SET k 1"]);
    catch_up(&mut client, &mut primary);
    wait_until("the node is online", || info(&mut primary, "slave0").contains("online"));
    run_all(&mut primary, &["FAILOVER"]);
    wait_until("the failover is aborted", || source.log().contains("Failover target rejected psync request"));
    assert_eq!([primary.text("INCR k"), info(&mut primary, "role")], ["2", "master"]);
    catch_up(&mut client, &mut primary);
    assert_eq!([client.text("GET k"), info(&mut primary, "sync_full")], ["2", "1"]);
}

#[test]
fn the_source_lists_the_announced_address() {
    let source = Redis::start(REDIS_7, &[]);
    let node = TestNode::start_with(|command| {
        command.args([
            "--slave-announce-ip",
            "localhost",
            "--slave-priority",
            "7",
            "--replica-announced",
            "yes",
        ]);
        command.args(["--save", "", "--log-dir", "logs/node-1"]);
    });
    let (mut primary, mut client) = (source.client(), node.client());
    run_all(&mut client, &["CONFIG SET replica-announce-port 7"]);
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    assert!(info(&mut primary, "slave0").starts_with("ip=localhost,port=7,"));
    assert_eq!([info(&mut client, "slave_priority"), info(&mut client, "replica_announced")], ["7", "1"]);
    for invalid in ["replica-priority -1", "replica-announce-port 65536", "replica-announce-ip a,b"] {
        assert!(
            client.text(&format!("CONFIG SET {invalid}")).starts_with("ERR CONFIG SET failed"),
            "{invalid}"
        );
    }
}
