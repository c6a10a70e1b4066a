//! Leaders and replicas that fail, fail in part, or fail repeatedly.

use hypercache_cluster::metadata::Change;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_wait_for_a_leader_that_restarts() {
    let mut group = Group::sharded(1, persistent).await;
    let [own, key] = [0, 1].map(|node| format!("{{{}}}", key_of(node, "tag", 0)));
    assert_eq!(group.connect(0).await.call(format!("RPUSH {key}list x")).await, ":1");
    let cases = [
        (format!("INCR {key}a"), ":1"),
        (format!("MSET {key}b 1 {own}b 1"), "+OK"),
        (format!("BLMOVE {key}list {key}to LEFT LEFT 0"), "$1 x"),
        (format!("EVAL return(redis.call('INCR',KEYS[1])) 1 {key}c"), ":1"),
        (format!("MULTI; INCR {key}d; EXEC"), "*1 :1"),
        (format!("WATCH {key}e; MULTI; INCR {key}e; EXEC"), "*1 :1"),
        (format!("SELECT 1; INCR {key}f"), ":1"),
        ("KEYS nothing".to_owned(), "*0"),
        ("WAIT 0 0".to_owned(), ":0"),
    ];
    group.stop(1).await;
    group.load(1).await;
    let mut clients = Vec::new();
    for (commands, _) in &cases {
        let mut client = group.connect(0).await;
        clients.push((client.write(commands).await, client));
    }
    group.until_received(0).await;
    assert!(group.map().unserved() > 0);
    group.rejoin(1);
    for ((count, mut client), (commands, expected)) in clients.into_iter().zip(cases) {
        let replies = client.read_many(count).await;
        assert_eq!(replies[count - 1], expected, "{commands}: {replies:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_that_reaches_only_some_nodes_says_so() {
    let mut group = Group::sharded(1, persistent).await;
    let (key, mut client) = (key_of(0, "own", 0), group.connect(0).await);
    let commands = format!("SET {key} 1; FLUSHDB; EXISTS {key}");
    group.crash(1);
    let replies = client.pipeline(&commands).await;
    assert!(replies[1].contains(" have been executed") && replies[2] == ":0", "{replies:?}");
    // Once the node is marked down, the command is refused as a whole.
    group.mark_down(1);
    assert_eq!(client.pipeline(&commands).await, ["+OK", "-CLUSTERDOWN The cluster is down", ":1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn a_leader_that_keeps_failing_returns_more_and_more_slowly() {
    let group = Group::unsharded().await;
    for _ in 0..3 {
        group.fail_over(0).await;
        group.reconnect(0);
        group.until_settled().await;
    }
    let delays = || {
        let lines = group.events(1, "replication-handover-delayed");
        lines.iter().map(|line| line["event.duration"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    until("the second and third failures are logged", || delays().len() >= 2).await;
    assert!(delays()[0] < delays()[1], "{:?}", delays());
}

/// The leader's proposals still reach the Raft leader, so it could drop its healthy replica before its lease expires.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_hears_nothing_leaves_its_only_replica_in_sync() {
    let long_ago = Instant::now();
    let group = Group::unsharded_with(2, |_| {}).await;
    let mut client = group.connect(0).await;
    assert_eq!(client.call("SET before 1").await, "+OK");
    let _deafness = group.network.hold_responses(Route::new(0, None, None));
    group.raft.lock().deaf.insert(NodeId(0));
    group.views[0].note_contact(long_ago);
    let earlier = group.raft.lock().proposals.len();
    group.drop_late_replicas();
    client.write("SET during 1").await;
    // The leader asks for a renewal each time that it finds the replica late.
    for _ in 0..2 {
        let doubt = tokio::time::timeout(TIMEOUT, group.views[0].renewal_wanted.notified()).await;
        assert_eq!(group.raft.lock().proposals[earlier..], [] as [Change; 0]);
        doubt.unwrap();
    }
    group.fail_over(0).await;
    assert_eq!(group.connect(2).await.call("GET before").await, "$1 1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_of_a_write_that_cannot_be_confirmed_fails_instead_of_waiting() {
    let group = Group::unsharded().await;
    let mut writer = group.connect(0).await;
    assert_eq!(writer.call("SET key 1").await, "+OK");
    let cut = group.network.hold_requests(Route::new(0, None, Kind::Replicate));
    let write = group.pause(0, Point::BeforeCommit);
    writer.write("SET key 2").await;
    write.reached().await;
    drop(write);
    group.drop_late_replicas();
    group.until_in_sync(1).await;
    group.until_refusing_writes(0).await;
    let refusal = group.connect(0).await.call("SET key 3").await;
    assert!(refusal.starts_with("-NOREPLICAS"), "{refusal}");
    let mut readers = Vec::new();
    for read in ["DBSIZE", "GET key", "EVAL_RO return(redis.call('GET',KEYS[1])) 1 key"] {
        let mut reader = group.connect(0).await;
        reader.write(read).await;
        readers.push((read, reader));
    }
    for (read, mut reader) in readers {
        let reply = reader.read().await;
        assert!(reply.starts_with("-CLUSTERDOWN"), "{read}: {reply}");
    }
    drop(cut);
    assert_eq!(writer.read().await, "+OK");
    assert_eq!(writer.call("GET key").await, "$1 2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_too_few_replicas_a_transaction_or_script_changes_nothing() {
    const REFUSAL: &str = "NOREPLICAS Not enough good replicas to write.";
    let aborted = format!("-EXECABORT Transaction discarded because of: {REFUSAL}");
    let refused = format!("-{REFUSAL}");
    let cases = [
        ("MULTI; SET key 2; GET key; EXEC", &aborted[..]),
        ("MULTI; PUBLISH news 2; SET key 2; EXEC", &aborted),
        ("WATCH key; MULTI; DEL key; EXEC", &aborted),
        ("MULTI; GET key; EXEC", "*1 $1 1"),
        ("FLUSHDB", &refused),
        ("FLUSHALL", &refused),
        ("DEL a b c d e f key", &refused),
        ("EVAL return(redis.pcall('APPEND',KEYS[1],2)) 1 key", &refused),
        ("EVAL return(redis.call('GET',KEYS[1])) 1 key", "$1 1"),
    ];
    let unsharded_cases = [
        ("MULTI; FLUSHDB; SET key 2; EXEC", &aborted[..]),
        ("MULTI; FLUSHALL; EXEC", &aborted),
        ("EVAL return(redis.pcall('FLUSHDB')) 0", &refused),
        ("MULTI; EVAL return(redis.pcall('FLUSHDB')) 0; EXEC", &format!("*1 {refused}")),
    ];
    let groups =
        [(Group::unsharded().await, &unsharded_cases[..]), (Group::sharded(3, |_| {}).await, &[][..])];
    for (group, more_cases) in groups {
        let mut subscriber = group.connect(0).await;
        subscriber.check(&[("SET key 1", "+OK"), ("SUBSCRIBE news", "*3 $9 subscribe $4 news :1")]).await;
        let (map, partition) = (group.map(), group.partition_of("key"));
        let (leader, generation) = map.get(partition).map(|it| (it.leader.unwrap(), it.generation)).unwrap();
        let cut = group.network.hold_requests(Route::new(leader.0, None, Kind::Replicate));
        group.apply(Change::InSync { partition, generation, in_sync: vec![leader], seen: map.version });
        group.until_refusing_writes(leader.0).await;
        for node in 0..3 {
            let mut client = group.connect(node).await;
            for (commands, wanted) in cases.iter().chain(more_cases) {
                let replies = client.pipeline(commands).await;
                assert_eq!(replies.last().unwrap(), wanted, "{commands} through node {node}");
                client.check(&[("GET key", "$1 1")]).await;
            }
        }
        drop(cut);
        group.until_settled().await;
        let replies = group.connect(leader.0).await.pipeline("MULTI; PUBLISH news 3; SET key 3; EXEC").await;
        assert!(replies.last().unwrap().ends_with(" +OK"), "{replies:?}");
        assert_eq!(subscriber.read().await, "*3 $7 message $4 news $1 3");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partly_forwarded_pipeline_does_not_acknowledge_a_write_that_was_not_replicated() {
    for is_killed in [false, true] {
        let group = Group::sharded(3, |_| {}).await;
        let (mut writer, mut operator) = (group.connect(0).await, group.connect(0).await);
        let id = writer.call("CLIENT ID").await[1..].to_owned();
        let cut = group.network.hold_requests(Route::new(0, None, Kind::Replicate));
        let write = group.pause(0, Point::BeforeCommit);
        writer.write(format!("SET {} 1; SET {} 1", key_of(0, "own", 0), key_of(1, "other", 0))).await;
        write.reached().await;
        drop(write);
        if is_killed {
            operator.check(&[(&format!("CLIENT KILL ID {id}"), ":1")]).await;
        } else {
            group.mark_down(0);
        }
        assert_eq!(writer.try_read().await, None, "killed: {is_killed}");
        drop(cut);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_stays_atomic_when_its_replicas_are_dropped() {
    let group = Group::unsharded().await;
    let (mut client, mut other) = (group.connect(1).await, group.connect(0).await);
    let halfway = group.pause_arrivals(0, Point::InnerCommand, 1..2);
    client
        .write("EVAL redis.call('APPEND','key','first')return(redis.call('APPEND','key','-last')) 1 key")
        .await;
    halfway.reached().await;
    // An unacknowledged write makes the leader drop the replicas.
    let cut = group.network.hold_requests(Route::new(0, None, Kind::Replicate));
    group.drop_late_replicas();
    other.write("SELECT 1; SET other 1").await;
    group.until_refusing_writes(0).await;
    let ended = group.pause(0, Point::BeforeCommit);
    drop(halfway);
    ended.reached().await;
    drop((ended, cut));
    assert_eq!(client.read().await, ":10");
    group.until_in_sync(3).await;
    assert_eq!(client.call("GET key").await, "$10 first-last");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_apply_a_slow_script_stay_in_sync() {
    let group = Group::unsharded().await;
    let (mut client, version) = (group.connect(0).await, group.map().version);
    let applying = [1, 2].map(|node| group.pause(node, Point::Applying));
    client.write("EVAL return(redis.call('INCR','key')) 1 key").await;
    for replica in &applying {
        replica.reached().await;
    }
    group.drop_late_replicas();
    // A replica that makes no progress is dropped after 800 ms.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(group.map().version, version, "the in-sync set has changed");
    drop(applying);
    assert_eq!(client.read().await, ":1");
    assert_eq!(group.connect(1).await.call("SET other 1").await, "+OK");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waitaof_and_role_follow_the_loss_of_a_replica_and_of_the_lease() {
    let mut group = Group::unsharded_with(3, persistent).await;
    let (mut client, mut port) = (group.connect(0).await, group.connect_to_cluster_port(0).await);
    client.check(&[("SET lock 1", "+OK"), ("WAITAOF 1 2 0", "*2 :1 :2")]).await;
    group.crash(1);
    group.mark_down(1);
    group.until_in_sync(2).await;
    client.until_reply_has("INFO replication", " connected_slaves:1 ").await;
    let role = client.call("ROLE").await;
    assert_eq!(role.matches("127.0.0.1").count(), 1, "{role}");
    client.check(&[("WAITAOF 1 1 0", "*2 :1 :1"), ("WAITAOF 1 2 100", "*2 :1 :1")]).await;
    assert!(port.call("CLUSTER INFO").await.contains("cluster_state:ok"));
    group.crash(2);
    group.views[0].end_lease();
    assert!(port.call("CLUSTER INFO").await.contains("cluster_state:fail"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_write_is_refused_if_a_leader_is_known_to_be_missing() {
    let group = Group::sharded(1, |_| {}).await;
    let [own, other, lost] = [0, 1, 2].map(|node| key_of(node, "key", 0));
    let mut client = group.connect(0).await;
    client.check(&[(&format!("MSET {own} 1 {other} 1"), "+OK")]).await;
    group.isolate(2).await;
    for write in [
        format!("MSET {own} 2 {other} 2 {lost} 2"),
        format!("MSETEX 3 {own} 2 {other} 2 {lost} 2 EX 999"),
        format!("DEL {own} {other} {lost}"),
        format!("UNLINK {own} {other} {lost}"),
        "FLUSHDB".to_owned(),
    ] {
        let reply = client.call(&write).await;
        assert!(reply.starts_with("-CLUSTERDOWN"), "{write}: {reply}");
        client.check(&[(&format!("MGET {own} {other}"), "*2 $1 1 $1 1")]).await;
    }
}
