//! Planned changes of a partition's leader.

use hypercache_cluster::metadata::Change;

use super::*;

/// Pauses a transaction on database 0 of node 0. Returns its client, and a client of node 2 for database 1, which shares
/// the partition but no lock.
async fn pause_transaction(group: &Group) -> (Pause, Connection, Connection) {
    let (mut client, mut writer) = (group.connect(0).await, group.connect(2).await);
    writer.check(&[("SELECT 1", "+OK"), ("SET quick 1", "+OK")]).await;
    client.check(&[("MULTI", "+OK"), ("SET slow 1", "+QUEUED")]).await;
    let transaction = group.pause(0, Point::Locked);
    client.write("EXEC").await;
    transaction.reached().await;
    (transaction, client, writer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn writes_succeed_while_a_long_transaction_delays_a_handover() {
    let group = Group::unsharded().await;
    let (transaction, mut client, mut writer) = pause_transaction(&group).await;
    let handover = group.pause(0, Point::HandoverBegun);
    group.prefer(1);
    handover.reached().await;
    let refusal = group.network.hold_responses(Route::new(2, 0, Kind::Forward));
    writer.write("INCR quick").await;
    refusal.reached().await;
    drop((handover, refusal));
    assert_eq!(writer.read().await, ":2");
    assert!(group.is_led_by("quick", NodeId(0)));

    drop(transaction);
    assert_eq!(client.read().await, "*1 +OK");
    group.until_settled().await;
    writer.check(&[("INCR quick", ":3"), ("SELECT 0", "+OK"), ("GET slow", "$1 1")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_succeed_while_a_long_transaction_delays_a_stop() {
    let mut group = Group::unsharded().await;
    let (transaction, mut client, mut writer) = pause_transaction(&group).await;
    let [waiting, handover] = [Point::AwaitsLongCommand, Point::HandoverBegun].map(|it| group.pause(0, it));
    let stopping = group.cluster.begin_stop(0);
    until("the stop meets the transaction", || waiting.is_reached() || handover.is_reached()).await;
    drop(waiting);
    writer.check(&[("INCR quick", ":2")]).await;
    assert!(!handover.is_reached());

    drop(transaction);
    assert_eq!(client.read().await, "*1 +OK");
    handover.reached().await;
    writer.write("INCR quick").await;
    drop(handover);
    group.finish_stop(stopping).await;
    assert_eq!(writer.read().await, ":3");
    writer.check(&[("SELECT 0", "+OK"), ("GET slow", "$1 1")]).await;
}

fn handovers_to(group: &Group, node: u32) -> usize {
    let is_handover = |change: &&Change| matches!(change, Change::HandOver { to, .. } if to.0 == node);
    group.raft.lock().proposals.iter().filter(is_handover).count()
}

/// The node is still up and in sync in the map when its former partition is due to return.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn no_partition_returns_to_a_node_that_is_stopping_or_has_stopped() {
    for has_stopped in [false, true] {
        let mut group = Group::unsharded().await;
        // These are the first steps of a stop that the map does not show, as in a mixed cluster.
        group.views[0].begin_stop();
        group.replication(NodeId(0)).hand_over_all(|| false).await;
        group.until(|map| map.partitions().all(|(_, partition)| partition.leader != Some(NodeId(0)))).await;
        group.until_leaders_serve().await;
        group.connect(2).await.check(&[("SET confirmed 1", "+OK"), ("DEL confirmed", ":1")]).await;
        if has_stopped {
            group.crash(0);
        }
        let declined = group.pause(1, Point::SuccessorUnavailable);
        until("the return is due", || declined.is_reached() || handovers_to(&group, 0) > 0).await;
        assert_eq!(handovers_to(&group, 0), 0, "has stopped: {has_stopped}");
        drop(declined);
        if has_stopped {
            group.restart(0).await;
            group.until_settled().await;
            assert!(handovers_to(&group, 0) > 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handover_is_refused_if_its_successor_begins_to_stop() {
    let mut group = Group::unsharded().await;
    let drained = group.pause(0, Point::HandoverDrained);
    let stopping = group.cluster.begin_stop(0);
    drained.reached().await;
    group.replication(NodeId(1)).announce_stop().await;
    drop(drained);
    group.finish_stop(stopping).await;
    // Two of three nodes leave no quorum, so the partition stays where a crash would leave it.
    assert!(group.is_led_by("key", NodeId(0)));
    assert_eq!(group.map().get(group.partition_of("key")).unwrap().candidates().len(), 3);
}

/// The replica has finished its own requests while its leader still serves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_replica_acknowledges_the_last_writes_of_a_stopping_leader() {
    let mut group = Group::unsharded_with(2, |_| {}).await;
    group.drop_late_replicas();
    let mut client = group.connect(0).await;
    group.replication(NodeId(0)).announce_stop().await;
    let waiting = group.network.hold_requests(Route::new(1, 0, Kind::Replicate));
    let replica = group.cluster.begin_stop(1);
    waiting.reached().await;
    drop(waiting);
    client.check(&[("SET last 1", "+OK")]).await;
    let leader = group.cluster.begin_stop(0);
    group.finish_stop(replica).await;
    group.finish_stop(leader).await;
    assert_eq!(handovers_to(&group, 0) + handovers_to(&group, 1), 0);
    assert_eq!(group.map().get(group.partition_of("last")).unwrap().candidates().len(), 2);
}

/// Each of these adds 2 to the counter `$k`.
const INCREMENTS: [&str; 5] = [
    "INCRBY $k 2",
    "MULTI; INCR $k; INCR $k; EXEC",
    "EVAL redis.call('INCR',KEYS[1])redis.call('GET',KEYS[1])return(redis.call('INCR',KEYS[1])) 1 $k",
    // This script would swallow an error.
    "EVAL for\t_=1,200\tdo\tredis.pcall('GET',KEYS[1])end;redis.pcall('INCRBY',KEYS[1],2) 1 $k",
    "MULTI; INCR $k; EVAL return(redis.call('INCR',KEYS[1])) 1 $k; EXEC",
];

/// In each case one client is halfway when a partition's handover begins, and another arrives during it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_and_transactions_run_exactly_once_while_leaders_change() {
    let mut group = Group::sharded(2, persistent).await;
    let cases = INCREMENTS.into_iter().flat_map(|commands| [(commands, true), (commands, false)]);
    for (partition, (commands, is_first_local)) in (0..).zip(cases.clone()) {
        let (key, leader) = (key_in(partition, "counter", 0), initial_leader(partition).0);
        let (commands, third) = (commands.replace("$k", &key), (leader + 2) % 3);
        let mut clients = [group.connect(leader).await, group.connect(third).await];
        clients.rotate_left(usize::from(!is_first_local));
        let running = if commands.starts_with("INCRBY") {
            group.pause(leader, Point::Locked)
        } else {
            group.pause_arrivals(leader, Point::InnerCommand, 1..2)
        };
        let count = clients[0].write(&commands).await;
        running.reached().await;
        let handover = group.pause(leader, Point::HandoverBegun);
        group.swap_roles(&key);
        handover.reached().await;
        let answer = group.network.hold_responses(Route::new(third, leader, Kind::Forward));
        clients[1].write(&commands).await;
        drop(running);
        answer.reached().await;
        group.until_received(leader).await;
        drop((answer, handover));
        for client in &mut clients {
            let replies = client.read_many(count).await.join(" ");
            assert!(!replies.split(' ').any(|word| word.starts_with('-')), "{commands}: {replies}");
        }
        group.until_settled().await;
        assert_eq!(clients[0].call(format!("GET {key}")).await, "$1 4", "{commands}");
    }
    group.stop(2).await;
    group.restart(2).await;
    group.until_settled().await;
    let mut client = group.connect(2).await;
    for partition in 0..cases.count() {
        assert_eq!(client.call(format!("GET {}", key_in(partition, "counter", 0))).await, "$1 4");
    }
}

/// Runs a command on all keys, of which `keys[0]` is in the partition that moves.
async fn check_store_wide(client: &mut Connection, command: &str, keys: &[String]) {
    match command {
        "DBSIZE" => assert_eq!(client.call("DBSIZE").await, format!(":{}", keys.len())),
        "KEYS" => assert_eq!(client.call("KEYS *").await.matches("key:").count(), keys.len()),
        "SCAN" => {
            let (mut cursor, mut scanned) = ("0".to_owned(), 0);
            loop {
                let page = client.call(format!("SCAN {cursor} COUNT 20")).await;
                assert!(page.starts_with("*2 "), "{page}");
                scanned += page.matches("key:").count();
                page.split(' ').nth(2).unwrap().clone_into(&mut cursor);
                if cursor == "0" {
                    return assert_eq!(scanned, keys.len());
                }
            }
        }
        _ => {
            // A flush that has to run twice must not remove what is written after it.
            assert_eq!(client.pipeline(format!("FLUSHDB; SET {} after", keys[0])).await, ["+OK"; 2]);
            let reads = format!("EXISTS {}; GET {}", keys.join(" "), keys[0]);
            assert_eq!(client.pipeline(reads).await, [":1", "$5 after"]);
        }
    }
}

/// Each command is sent through node 0. It meets a handover on node 0, meets a handover on node 1, and is overtaken by
/// a handover on node 2.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_wide_commands_reach_every_key_while_leaders_change() {
    let group = Group::sharded(2, |_| {}).await;
    let mut client = group.connect(0).await;
    let commands = ["SCAN", "DBSIZE", "KEYS", "FLUSHDB"].into_iter().flat_map(|command| [command; 3]);
    for (partition, command) in commands.enumerate() {
        let keys =
            (partition..).take(4 * PARTITIONS).map(|at| (at % PARTITIONS, (at - partition) / PARTITIONS));
        let keys: Vec<_> = keys.map(|(partition, number)| key_in(partition, "key:", number)).collect();
        assert_eq!(client.call(format!("MSET {} v", keys.join(" v "))).await, "+OK");
        let leader = initial_leader(partition).0;
        let handover = group.pause(leader, Point::HandoverDrained);
        group.swap_roles(&keys[0]);
        handover.reached().await;
        let route = Route::new(0, leader, Kind::Forward);
        let network = &group.network;
        let held = if leader == 2 { network.hold_requests(route) } else { network.hold_responses(route) };
        let race = async {
            if leader == 0 {
                group.until_received(0).await
            } else {
                held.reached().await
            }
            drop(handover);
            group.until_settled().await;
            drop(held);
        };
        tokio::join!(biased; check_store_wide(&mut client, command, &keys), race);
    }
}
