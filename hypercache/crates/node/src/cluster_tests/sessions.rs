//! Transactions, scripts, blocking commands and Pub/Sub through any node.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_runs_where_its_keys_are() {
    let cluster = Cluster::start().await;
    let (mut client, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let (remote, too, third) = (key_of(1, "t", 0), key_of(1, "t", 1), key_of(2, "t", 0));
    let (set, get) = (format!("SET {remote} 1"), format!("INCRBY {too} 5"));
    client.check(&[("MULTI", "+OK"), (&set, "+QUEUED"), (&get, "+QUEUED"), ("EXEC", "*2 +OK :5")]).await;
    // Keys watched on another node: first unchanged, then changed.
    client
        .check(&[
            (&format!("WATCH {remote}"), "+OK"),
            ("MULTI", "+OK"),
            (&get, "+QUEUED"),
            ("EXEC", "*1 :10"),
        ])
        .await;
    client.check(&[(&format!("WATCH {too}"), "+OK"), (&format!("WATCH {remote}"), "+OK")]).await;
    other.check(&[(&format!("SET {remote} 2"), "+OK")]).await;
    client
        .check(&[("MULTI", "+OK"), (&get, "+QUEUED"), ("EXEC", "*-1"), (&format!("GET {too}"), "$2 10")])
        .await;
    // After `UNWATCH`, a change no longer aborts the transaction.
    client.check(&[(&format!("WATCH {remote}"), "+OK"), ("UNWATCH", "+OK")]).await;
    other.check(&[(&format!("SET {remote} 3"), "+OK")]).await;
    client.check(&[("MULTI", "+OK"), (&get, "+QUEUED"), ("EXEC", "*1 :15")]).await;
    let crossed = "-EXECABORT Transaction discarded because of: CROSSSLOT Keys in request don't hash to the same slot; \
         give the keys the same {hash tag}, or run STORE ALTER default SHARDED NO";
    client
        .check(&[
            ("MULTI", "+OK"),
            (&get, "+QUEUED"),
            (&format!("GET {third}"), "+QUEUED"),
            ("EXEC", crossed),
        ])
        .await;
    client.check(&[("MULTI", "+OK"), (&get, "+QUEUED")]).await;
    assert!(client.call("DBSIZE").await.starts_with("-ERR DBSIZE runs on every node"));
    client
        .check(&[
            ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
            (&format!("GET {too}"), "$2 15"),
        ])
        .await;
    // In a pipeline, the commands around a transaction keep their order.
    let lines = [
        format!("SET {remote} 9"),
        "MULTI".to_owned(),
        format!("GET {remote}"),
        "EXEC".to_owned(),
        format!("DEL {remote}"),
    ];
    client.send(&lines).await;
    for wanted in ["+OK", "+OK", "+QUEUED", "*1 $1 9", ":1"] {
        assert_eq!(client.read().await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_run_where_their_keys_are_and_are_known_everywhere() {
    let cluster = Cluster::start().await;
    let (mut client, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let (remote, third) = (key_of(1, "e", 0), key_of(2, "e", 0));
    let script = "return{redis.call('incr',KEYS[1]),ARGV[1]}";
    client.check(&[(&format!("EVAL {script} 1 {remote} a"), "*2 :1 $1 a")]).await;
    let digest = client.call(format!("SCRIPT LOAD {script}")).await;
    let digest = digest.split(' ').nth(1).unwrap().to_owned();
    for key in [&remote, &third, &key_of(0, "e", 0)] {
        assert!(other.call(format!("EVALSHA {digest} 1 {key} b")).await.starts_with("*2 :"));
    }
    other.check(&[(&format!("SCRIPT EXISTS {digest} {}", "0".repeat(40)), "*2 :1 :0")]).await;
    let refused = client.call(format!("EVAL return{{redis.call('get','{third}')}} 1 {remote}")).await;
    let expected = "-ERR Script attempted to access a non local key in a cluster node; give the keys the same \
                    {hash tag}, or run STORE ALTER default SHARDED NO";
    assert!(refused.starts_with(expected), "{refused}");
    client.check(&[("SCRIPT FLUSH", "+OK"), (&format!("SCRIPT EXISTS {digest}"), "*1 :0")]).await;
    assert!(other.call(format!("EVALSHA {digest} 1 {remote} b")).await.starts_with("-NOSCRIPT"));
    other.check(&[(&format!("GET {remote}"), "$1 2")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_client_is_served_by_the_leader_of_its_key() {
    let cluster = Cluster::start().await;
    let (mut client, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let key = key_of(1, "b", 0);
    let blocked = |number: usize| ("INFO clients".to_owned(), format!("blocked_clients:{number}"));
    let mut there = cluster.connect(1).await;
    let wait_for = async |there: &mut Connection, number: usize| {
        let (ask, wanted) = blocked(number);
        while !there.call(&ask).await.contains(&wanted) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    client.send(&[format!("BLPOP {key} 0")]).await;
    wait_for(&mut there, 1).await;
    other.check(&[(&format!("RPUSH {key} a"), ":1")]).await;
    assert_eq!(client.read().await, format!("*2 ${} {key} $1 a", key.len()));
    client.check(&[(&format!("BLPOP {key} 0.01"), "*-1")]).await;
    // A disconnected client consumes no element.
    let mut gone = cluster.connect(0).await;
    gone.send(&[format!("BLPOP {key} 0")]).await;
    wait_for(&mut there, 1).await;
    drop(gone);
    wait_for(&mut there, 0).await;
    other.check(&[(&format!("RPUSH {key} b"), ":1"), (&format!("LLEN {key}"), ":1")]).await;
    // `CLIENT UNBLOCK` works on the client's own node.
    let id = client.call("CLIENT ID").await;
    client.send(&[format!("BRPOPLPUSH none{{{key}}} {key} 0")]).await;
    wait_for(&mut there, 1).await;
    let mut first = cluster.connect(0).await;
    first.check(&[(&format!("CLIENT UNBLOCK {}", &id[1..]), ":1")]).await;
    assert_eq!(client.read().await, "$-1");
    wait_for(&mut there, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_and_events_reach_subscribers_of_all_nodes() {
    let cluster = Cluster::start().await;
    let (mut first, mut second) = (cluster.connect(0).await, cluster.connect(1).await);
    first.check(&[("SUBSCRIBE news", "*3 $9 subscribe $4 news :1")]).await;
    second.check(&[("SUBSCRIBE news", "*3 $9 subscribe $4 news :1")]).await;
    let mut client = cluster.connect(2).await;
    client
        .check(&[
            ("PUBLISH news a", ":2"),
            ("PUBSUB CHANNELS", "*1 $4 news"),
            ("PUBSUB NUMSUB news none", "*4 $4 news :2 $4 none :0"),
            ("MULTI", "+OK"),
            ("PUBLISH news b", "+QUEUED"),
            // A transaction does not wait for the other nodes, and counts their subscribers from its mirror.
            ("EXEC", "*1 :2"),
        ])
        .await;
    for subscriber in [&mut first, &mut second] {
        assert_eq!(subscriber.read().await, "*3 $7 message $4 news $1 a");
        assert_eq!(subscriber.read().await, "*3 $7 message $4 news $1 b");
    }
    let mut listener = cluster.connect(0).await;
    listener.call("PSUBSCRIBE __keyevent@0__:set").await;
    let key = key_of(2, "v", 0);
    client.check(&[(&format!("SET {key} 1"), "+OK")]).await;
    assert!(listener.read().await.ends_with(&key));
}
