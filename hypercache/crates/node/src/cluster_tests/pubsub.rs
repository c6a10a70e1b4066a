//! `PUBLISH` and `PUBSUB` count the subscribers of all nodes.

use hypercache_cluster::map::MemberStatus;
use hypercache_cluster::metadata::Change;

use super::*;

const UNKNOWN: &str = "-CLUSTERDOWN The subscribers of node";
const PUBLISH: &str = "EVAL return\tredis.call('publish','c','m') 0";
const NUMSUB: &str = "EVAL return\tredis.call('pubsub','numsub','c')[2] 0";
const MESSAGE: &str = "*3 $7 message $1 c $1 m";

async fn subscribe(group: &Group, node: u32, commands: &str) -> Connection {
    let mut subscriber = group.connect(node).await;
    for reply in subscriber.pipeline(commands).await {
        assert!(reply.contains("subscribe $"), "{reply}");
    }
    subscriber
}

/// The last reply to a pipeline, once the node has the counts. A mirror's lease can end on a busy machine.
async fn counted(client: &mut Connection, commands: &str) -> String {
    let began = Instant::now();
    loop {
        let reply = client.pipeline(commands).await.pop().unwrap();
        if !reply.contains(UNKNOWN) {
            return reply;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{commands}: {reply}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_that_stops_without_receivers_delivers_every_message() {
    let group = Group::unsharded().await;
    let script = "EVAL for\ti=1,50\tdo\tif\tredis.call('publish','c',i)==0\tthen\treturn\ti\tend\tend 0";
    for node in 0..3 {
        let mut subscriber = subscribe(&group, 2, "SUBSCRIBE c").await;
        assert_eq!(group.connect(node).await.call(script).await, "$-1");
        for number in 1..=50 {
            assert!(subscriber.read().await.ends_with(&format!(" {number}")));
        }
        subscriber.check(&[("UNSUBSCRIBE", "*3 $11 unsubscribe $1 c :0")]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_counts_the_cluster_in_scripts_and_transactions() {
    for group in [Group::unsharded().await, Group::sharded(2, |_| {}).await] {
        let _subscribers = [
            subscribe(&group, 0, "SUBSCRIBE c; PSUBSCRIBE c*").await,
            subscribe(&group, 1, "SUBSCRIBE c; PSUBSCRIBE c*; SSUBSCRIBE c").await,
            subscribe(&group, 2, "SUBSCRIBE d; PSUBSCRIBE ?; SSUBSCRIBE s").await,
            subscribe(&group, 2, "SSUBSCRIBE s").await,
        ];
        for node in 0..3 {
            let mut client = group.connect(node).await;
            for (command, wanted) in [
                ("PUBSUB NUMSUB c d e", "*6 $1 c :2 $1 d :1 $1 e :0"),
                ("PUBSUB SHARDNUMSUB c s", "*4 $1 c :1 $1 s :2"),
                ("PUBSUB CHANNELS", "*2 $1 c $1 d"),
                ("PUBSUB CHANNELS d*", "*1 $1 d"),
                ("PUBSUB SHARDCHANNELS", "*2 $1 c $1 s"),
                ("PUBSUB NUMPAT", ":2"),
                ("PUBLISH c m", ":5"),
                ("PUBLISH e m", ":1"),
                ("SPUBLISH s m", ":2"),
            ] {
                assert_eq!(counted(&mut client, command).await, wanted, "{command}");
                let script = format!("EVAL return\tredis.call(unpack(ARGV)) 0 {command}");
                assert_eq!(counted(&mut client, &script).await, wanted, "{script}");
                let transaction = format!("MULTI; SET k 1; {command}; EXEC");
                assert_eq!(counted(&mut client, &transaction).await, format!("*2 +OK {wanted}"), "{command}");
            }
            let unheard = "MULTI; PUBLISH other m; PUBSUB NUMPAT; EXEC";
            assert_eq!(counted(&mut client, unheard).await, "*2 :0 :2");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_end_of_a_subscription_is_counted() {
    let group = Group::unsharded().await;
    let mut client = group.connect(0).await;
    for command in ["UNSUBSCRIBE c", "RESET"] {
        let mut subscriber = subscribe(&group, 2, "SUBSCRIBE c").await;
        assert_eq!(counted(&mut client, NUMSUB).await, ":1");
        subscriber.call(command).await;
        assert_eq!(counted(&mut client, NUMSUB).await, ":0", "{command}");
    }
    drop(subscribe(&group, 2, "SUBSCRIBE c").await);
    client.until_reply_has(NUMSUB, ":0").await;
    let _killed = subscribe(&group, 2, "SUBSCRIBE c").await;
    group.connect(2).await.check(&[("CLIENT KILL TYPE pubsub", ":1")]).await;
    client.until_reply_has(NUMSUB, ":0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_is_not_counted_as_zero_by_a_leader_that_has_not_heard_of_it() {
    let group = Group::unsharded().await;
    let mut client = group.connect(0).await;
    assert_eq!(counted(&mut client, NUMSUB).await, ":0");
    let updates = group.network.hold_responses(Route::new(0, 2, Kind::Subscribers));
    let mut subscriber = subscribe(&group, 2, "SUBSCRIBE c").await;
    updates.reached().await;
    assert_eq!(client.call(PUBLISH).await, ":1");
    assert_eq!(subscriber.read().await, MESSAGE);
    assert!(client.call(NUMSUB).await.starts_with(UNKNOWN));
    drop(updates);
    assert_eq!(counted(&mut client, NUMSUB).await, ":1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn a_pipeline_counts_its_own_subscription_and_confirms_it_first() {
    let group = Group::unsharded().await;
    for commands in [PUBLISH, "MULTI; PUBLISH c m; EXEC", "MULTI; SELECT 1; PUBLISH c m; EXEC"] {
        let mut client = group.connect(2).await;
        client.call("HELLO 3").await;
        let updates = group.network.hold_responses(Route::new(0, 2, Kind::Subscribers));
        let count = client.write(format!("SUBSCRIBE c; {commands}")).await;
        let mut replies = client.read_many(count + 1).await;
        updates.reached().await;
        assert_eq!(replies[0], ">3 $9 subscribe $1 c :1");
        replies.retain(|reply| reply != ">3 $7 message $1 c $1 m");
        assert!(replies.len() == count && replies[count - 1].ends_with(":1"), "{replies:?}");
        drop(updates);
        client.check(&[("RESET", "+RESET")]).await;
        assert_eq!(counted(&mut client, NUMSUB).await, ":0");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_pipeline_of_subscriptions_is_confirmed_in_order() {
    const CHANNELS: usize = 3000;
    let group = Group::unsharded().await;
    let mut subscriber = group.connect(2).await;
    let commands: String = (1..=CHANNELS).map(|number| format!("SUBSCRIBE c{number}; ")).collect();
    for (number, reply) in (1..).zip(subscriber.pipeline(commands).await) {
        assert!(reply.ends_with(&format!(" c{number} :{number}")), "{reply}");
    }
    let channels = "EVAL return\t#redis.call('pubsub','channels') 0";
    assert_eq!(counted(&mut group.connect(0).await, channels).await, format!(":{CHANNELS}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_missed_subscriptions_counts_them_when_it_leads() {
    let mut group = Group::unsharded().await;
    let mut first = subscribe(&group, 2, "SUBSCRIBE c").await;
    group.fail_over(0).await;
    assert_eq!(group.connect(1).await.call(PUBLISH).await, ":1");
    assert_eq!(first.read().await, MESSAGE);

    let _second = subscribe(&group, 2, "SUBSCRIBE c").await;
    group.reconnect(0);
    group.until_settled().await;
    assert_eq!(counted(&mut group.connect(0).await, NUMSUB).await, ":2");

    group.stop(0).await;
    let _third = subscribe(&group, 1, "SUBSCRIBE c").await;
    let tables = group.network.hold_responses(Route::new(0, None, Kind::Subscribers));
    group.restart(0).await;
    group.until_settled().await;
    tables.reached().await;
    let mut client = group.connect(0).await;
    assert_eq!(client.call(PUBLISH).await, ":1");
    assert_eq!(first.read().await, MESSAGE);
    drop(tables);
    assert_eq!(counted(&mut client, NUMSUB).await, ":3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn the_subscribers_of_a_crashed_node_go_and_its_new_ones_count() {
    let mut group = Group::unsharded().await;
    let mut client = group.connect(0).await;
    for is_marked_down in [true, false] {
        let _lost = subscribe(&group, 2, "SUBSCRIBE c").await;
        group.crash(2);
        let other = subscribe(&group, 1, "SUBSCRIBE c").await;
        if is_marked_down {
            group.mark_down(2);
            assert_eq!(counted(&mut client, NUMSUB).await, ":1");
        }
        client.call(PUBLISH).await;
        group.load(2).await;
        let mut early = group.connect(2).await;
        early.write("SUBSCRIBE c").await;
        assert_eq!(early.try_read().await, None, "the node has not joined");
        group.rejoin(2);
        group.apply(Change::Stand { node: NodeId(2), standing: MemberStatus::Up });
        let mut new = subscribe(&group, 2, "SUBSCRIBE c").await;
        assert_eq!(counted(&mut client, NUMSUB).await, ":2");
        client.call(PUBLISH).await;
        assert_eq!(new.read().await, MESSAGE);
        drop((new, other));
        client.until_reply_has(NUMSUB, ":0").await;
        group.until_settled().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_that_misses_a_message_is_counted_and_then_disconnected() {
    let group = Group::unsharded().await;
    let mut client = group.connect(0).await;
    for is_marked_down in [false, true] {
        let mut subscriber = subscribe(&group, 2, "SUBSCRIBE c").await;
        let mut other = subscribe(&group, 2, "SUBSCRIBE d").await;
        assert_eq!(counted(&mut client, NUMSUB).await, ":1");
        if is_marked_down {
            group.isolate(2).await;
            client.call("PUBLISH c m").await;
            group.reconnect(2);
        } else {
            group.network.faults.lock().insert(NodeId(2), Fault::Unreachable);
            assert_eq!(client.call("PUBLISH c m").await, ":1");
            assert!(client.call("PUBSUB NUMSUB c").await.starts_with("-CLUSTERDOWN"));
            group.network.faults.lock().clear();
        }
        assert_eq!(subscriber.try_read().await, None);
        other.check(&[("UNSUBSCRIBE", "*3 $11 unsubscribe $1 d :0")]).await;
        group.until_settled().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_relay_queue_neither_hides_a_subscriber_nor_drops_its_messages_silently() {
    let group = Group::unsharded().await;
    let mut client = group.connect(0).await;
    let relayed = group.network.hold_requests(Route::new(0, 2, Kind::Publish));
    // The replies to these clients wait for the held request if the subscriber counts are unknown.
    let (mut first, mut filler) = (group.connect(0).await, group.connect(0).await);
    first.write(PUBLISH).await;
    relayed.reached().await;
    let fill = "for\ti=1,32\tdo\tredis.call('publish','e',string.rep('x',2^20))\tend";
    filler.write(format!("EVAL {fill}\tredis.call('set','filled',1) 0")).await;
    client.until_reply_has("EXISTS filled", ":1").await;
    let mut subscriber = subscribe(&group, 2, "SUBSCRIBE c").await;
    client.write(PUBLISH).await;
    assert_eq!(subscriber.try_read().await, None);
    drop(relayed);
    assert_eq!(client.read().await, ":1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counted_subscriber_has_the_message_before_the_publisher_has_the_reply() {
    let group = Group::unsharded().await;
    for (node, commands) in [(0, PUBLISH), (1, PUBLISH), (0, "MULTI; PUBLISH c m; EXEC")] {
        let (mut subscriber, mut publisher) =
            (subscribe(&group, 2, "SUBSCRIBE c").await, group.connect(node).await);
        let relayed = group.network.hold_requests(Route::new(0, 2, Kind::Publish));
        let count = publisher.write(commands).await;
        relayed.reached().await;
        let mut replies = std::pin::pin!(publisher.read_many(count));
        assert!(tokio::time::timeout(Duration::from_millis(100), &mut replies).await.is_err(), "{commands}");
        drop(relayed);
        assert!(replies.await[count - 1].ends_with(":1"));
        subscriber.check(&[("UNSUBSCRIBE", MESSAGE)]).await;
        subscriber.read().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_marked_down_counts_its_own_subscribers() {
    let group = Group::unsharded().await;
    let _subscriber = subscribe(&group, 2, "SUBSCRIBE c").await;
    group.mark_down(2);
    assert_eq!(counted(&mut group.connect(2).await, "PUBSUB NUMSUB c").await, "*2 $1 c :1");
}
