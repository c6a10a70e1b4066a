//! Planned changes of a partition's leader.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use hypercache::resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, member_state, text, wait_until, wire};
use rustix::process::Signal;

use super::reachability::raft_roles;

/// The stopped node is still up in the map when its former partitions are due to return.
#[test]
fn no_partition_returns_to_a_raft_leader_that_has_stopped() {
    let mut cluster = Cluster::builder().factor(3).yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let [stopped, other, _] = raft_roles(&cluster);
    let name = Cluster::name(stopped);
    let returns = |cluster: &Cluster| {
        let lines = (0..3).filter(|index| *index != stopped).flat_map(|index| cluster[index].lines("node"));
        let handovers = lines.filter(|line| line["event.action"] == "replication-handed-over");
        handovers.filter(|line| line["hypercache.cluster.node"] == name).count()
    };
    cluster.stop(stopped);
    let earlier = returns(&cluster);
    wait_until("the node is down", || member_state(&cluster[other].status(), &name) == "down");
    assert_eq!(returns(&cluster), earlier);

    cluster.start(stopped);
    cluster.wait_until_settled();
    wait_until("its partitions have returned", || returns(&cluster) > earlier);
}

fn unsharded_with_debug() -> Cluster {
    let yaml = "{cluster: {election_timeout: 5s}, security: {enable_debug_command: local}}";
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(yaml).start();
    cluster.wait_until_settled();
    cluster
}

/// A client of database 1, which shares its partition with database 0, but no lock.
fn writer_of(cluster: &Cluster, node: usize) -> Client {
    let mut writer = cluster[node].client();
    assert_eq!(writer.text_when_served("SELECT 1"), "OK");
    assert_eq!(writer.text_when_served("SET quick 1"), "OK");
    writer
}

fn start_long_transaction(cluster: &Cluster, node: usize) -> JoinHandle<()> {
    let mut client = cluster[node].client();
    assert_eq!(client.text("MULTI"), "OK");
    assert_eq!([client.text("SET slow 1"), client.text("DEBUG SLEEP 12")], ["QUEUED"; 2]);
    client.send(wire(&["EXEC"]));
    thread::spawn(move || drop(client.reply()))
}

fn write_throughout(writer: &mut Client, transaction: JoinHandle<()>) {
    while !transaction.is_finished() {
        assert_eq!(writer.text("SET quick 1"), "OK");
        thread::sleep(Duration::from_millis(50));
    }
    transaction.join().unwrap();
    assert_eq!([writer.text("SELECT 0"), writer.text_when_served("GET slow")], ["OK", "1"]);
}

/// Returns the cluster, the stopped node, and the node that leads in its place.
fn without_preferred_leader() -> (Cluster, usize, usize) {
    let mut cluster = unsharded_with_debug();
    let preferred = cluster.leader_of("default", 0);
    let other = (preferred + 1) % 3;
    cluster.stop(preferred);
    wait_until("the node is down", || {
        member_state(&cluster[other].status(), &Cluster::name(preferred)) == "down"
    });
    let leader = cluster.leader_of("default", other);
    (cluster, preferred, leader)
}

#[test]
fn commands_without_keys_work_in_a_transaction_that_delays_the_return() {
    let (mut cluster, preferred, leader) = without_preferred_leader();
    let mut client = cluster[leader].client();
    cluster.start(preferred);
    // Only a short gap between the transactions is outside their locks, so the handover begins during one.
    wait_until("the partition has returned", || {
        let lines =
            ["MULTI", "SET a 1", "DEBUG SLEEP 0.5", "DBSIZE", "RANDOMKEY", "FLUSHDB", "EXISTS a", "EXEC"];
        let [.., replies] = lines.map(|line| client.run(line));
        let Frame::Array(replies) = replies else { panic!("{replies:?}") };
        assert_eq!(replies.iter().map(text).collect::<Vec<_>>(), ["OK", "OK", "1", "a", "OK", "0"]);
        cluster.leader_of("default", leader) == preferred
    });
}

#[test]
fn writes_succeed_while_a_long_transaction_delays_the_return() {
    let (mut cluster, preferred, leader) = without_preferred_leader();
    let mut writer = writer_of(&cluster, 3 - preferred - leader);
    let transaction = start_long_transaction(&cluster, leader);
    cluster.start(preferred);
    write_throughout(&mut writer, transaction);
    wait_until("the partition has returned", || cluster.leader_of("default", leader) == preferred);
}

#[test]
fn writes_succeed_while_a_long_transaction_delays_a_stop() {
    let mut cluster = unsharded_with_debug();
    let leader = cluster.leader_of("default", 0);
    let mut writer = writer_of(&cluster, (leader + 1) % 3);
    let mut reader = cluster[leader].client();
    let transaction = start_long_transaction(&cluster, leader);
    // Only the transaction can delay a read of its key for long.
    reader.set_timeout(Duration::from_secs(2));
    wait_until("the transaction holds its lock", || {
        reader.send(wire(&["GET", "slow"]));
        reader.read_reply().is_err() || transaction.is_finished()
    });
    cluster[leader].signal(Signal::TERM);
    write_throughout(&mut writer, transaction);
    assert_eq!(cluster[leader].wait_for_exit().code(), Some(0));
}
