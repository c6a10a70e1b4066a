//! A primary that comes back without its data.

use hypercache_test_support::{
    Client, Cluster, REDIS_7, Redis, STABLE_LEADERS, TestNode, temp_dir, wait_until,
};

use crate::redis_replication::sentinel::follow_guarded;
use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info, replica_of};

pub fn filled() -> Redis {
    let source = Redis::start(REDIS_7, &[]);
    run_all(&mut source.client(), &["MSET a 1 b 2 c 3"]);
    source
}

#[track_caller]
fn assert_held(client: &mut Client) {
    wait_until("the link is held", || info(client, "master_link_state") == "held");
    assert!(info(client, "master_link_error").starts_with("the primary seems to have lost its data"));
    assert_eq!(client.text("DBSIZE"), "3");
}

/// Sends what a Sentinel sends.
pub fn reconfigure(client: &mut Client, primary: &Redis) {
    run_all(client, &["MULTI", &format!("SLAVEOF 127.0.0.1 {}", primary.address.port())]);
    assert_eq!(client.query("EXEC"), "OK");
}

#[test]
fn a_configured_link_is_held_until_the_operator_confirms() {
    let (source, directory) = (filled(), temp_dir());
    let address = source.address.to_string();
    let start = || {
        TestNode::start_in(&directory, |command| {
            command.args(["--replicaof", &address, "--persistence", "aof_only"]);
        })
    };
    let mut node = start();
    catch_up(&mut node.client(), &mut source.client());
    let source = source.restart_empty(&[]);
    assert_held(&mut node.client());
    wait_until("the hold is reported", || {
        node.events().iter().any(|event| event == "primary-link-held")
            && node.metrics().contains("hypercache_primary_link_state{state=\"held\"} 1\n")
    });
    node.stop();
    let node = start();
    wait_until("the data is loaded", || node.client().text("PING") == "PONG");
    let (mut primary, mut client) = (source.client(), node.client());
    reconfigure(&mut client, &source);
    assert_held(&mut client);
    assert_eq!(info(&mut primary, "sync_full"), "1");

    // A few new keys do not hide the loss.
    run_all(&mut primary, &["SET new 1"]);
    follow_guarded(&mut client, source.address);
    assert_held(&mut client);
    let other = Redis::start(REDIS_7, &[]);
    reconfigure(&mut client, &other);
    assert_held(&mut client);
    reconfigure(&mut client, &source);
    assert_held(&mut client);
    replica_of(&mut client, source.address);
    catch_up(&mut client, &mut primary);
    assert_eq!(client.query("KEYS *"), "new");

    run_all(&mut primary, &["FLUSHALL"]);
    catch_up(&mut client, &mut primary);
    assert_eq!(client.text("DBSIZE"), "0");
    run_all(&mut primary, &["MSET a 1 b 2 c 3"]);
    catch_up(&mut client, &mut primary);
    let _source = source.restart_empty(&[]);
    assert_held(&mut client);
    assert_eq!(client.query("REPLICAOF NO ONE; INCR a"), "2");
}

#[test]
fn a_plain_command_behaves_as_in_redis_unless_the_setting_says_otherwise() {
    let (mut source, node) = (Redis::start(REDIS_7, &[]), TestNode::start());
    let mut client = node.client();
    run_all(&mut client, &["SET own 1"]);
    replica_of(&mut client, source.address);
    for policy in ["auto", "hold"] {
        catch_up(&mut client, &mut source.client());
        assert_eq!(client.text("DBSIZE"), "0");
        run_all(&mut source.client(), &["MSET a 1 b 2 c 3"]);
        catch_up(&mut client, &mut source.client());
        run_all(&mut client, &[&format!("CONFIG SET replica-empty-primary {policy}")]);
        source = source.restart_empty(&[]);
    }
    assert_held(&mut client);
    run_all(&mut client, &["CONFIG SET replica-empty-primary follow"]);
    catch_up(&mut client, &mut source.client());
    assert_eq!(client.text("DBSIZE"), "0");
}

#[test]
fn a_cluster_holds_its_link_and_keeps_its_cut_over() {
    let source = filled();
    let flags = ["--replicaof", &source.address.to_string()];
    let mut cluster =
        Cluster::builder().factor(2).persistence("aof_only").yaml(STABLE_LEADERS).flags(&flags).start();
    catch_up(&mut cluster[1].client(), &mut source.client());
    let source = source.restart_empty(&[]);
    cluster.running().for_each(|node| assert_held(&mut node.client()));
    assert_eq!(cluster[2].query("REPLICAOF NO ONE; INCR a"), "2");
    cluster.stop_all();
    cluster.start_all();
    for node in cluster.running() {
        wait_until("the flag is declined", || {
            node.metrics().contains("hypercache_primary_declined_total 1\n")
        });
        assert_eq!(
            [node.client().text_when_served("GET a"), info(&mut node.client(), "role")],
            ["2", "master"]
        );
    }
    assert_eq!(info(&mut source.client(), "sync_full"), "1");
}

#[test]
fn a_node_that_replaces_a_redis_replica_follows_its_primary() {
    let (source, mut old) = (filled(), Redis::start(REDIS_7, &[]));
    run_all(&mut old.client(), &["SET a 0"]);
    old.stop();
    let (address, dump) = (source.address, old.rdb());
    let node = TestNode::configured(&format!(
        "{{replicaof: {{address: '{address}'}}, persistence: {{mode: aof_only, import_from: {dump:?}}}}}"
    ));
    catch_up(&mut node.client(), &mut source.client());
    assert_eq!(node.query("GET a"), "1");
}
