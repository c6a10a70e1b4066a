//! Transactions, scripts, commands that wait, and messages, from any node.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_runs_where_its_keys_are() {
    let cluster = Cluster::start().await;
    let (mut line, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let (far, too, third) = (key_of(1, "t", 0), key_of(1, "t", 1), key_of(2, "t", 0));
    let (set, get) = (format!("SET {far} 1"), format!("INCRBY {too} 5"));
    line.check(&[("MULTI", "+OK"), (&set, "+QUEUED"), (&get, "+QUEUED"), ("EXEC", "*2 +OK :5")]).await;
    // What is watched elsewhere has not changed, and then it has.
    line.check(&[(&format!("WATCH {far}"), "+OK"), ("MULTI", "+OK"), (&get, "+QUEUED"), ("EXEC", "*1 :10")])
        .await;
    line.check(&[(&format!("WATCH {too}"), "+OK"), (&format!("WATCH {far}"), "+OK")]).await;
    other.check(&[(&format!("SET {far} 2"), "+OK")]).await;
    line.check(&[("MULTI", "+OK"), (&get, "+QUEUED"), ("EXEC", "*-1"), (&format!("GET {too}"), "$2 10")])
        .await;
    // Given up, it is watched no more.
    line.check(&[(&format!("WATCH {far}"), "+OK"), ("UNWATCH", "+OK")]).await;
    other.check(&[(&format!("SET {far} 3"), "+OK")]).await;
    line.check(&[("MULTI", "+OK"), (&get, "+QUEUED"), ("EXEC", "*1 :15")]).await;
    let crossed = "-EXECABORT Transaction discarded because of: CROSSSLOT Keys in request don't hash to the same slot; \
         give the keys the same {hash tag}, or run STORE ALTER default SHARDED NO";
    line.check(&[
        ("MULTI", "+OK"),
        (&get, "+QUEUED"),
        (&format!("GET {third}"), "+QUEUED"),
        ("EXEC", crossed),
    ])
    .await;
    line.check(&[("MULTI", "+OK"), (&get, "+QUEUED")]).await;
    assert!(line.ask("DBSIZE").await.starts_with("-ERR DBSIZE runs on every node"));
    line.check(&[
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        (&format!("GET {too}"), "$2 15"),
    ])
    .await;
    // A pipeline: what comes before and after keeps its order.
    let lines = [
        format!("SET {far} 9"),
        "MULTI".to_owned(),
        format!("GET {far}"),
        "EXEC".to_owned(),
        format!("DEL {far}"),
    ];
    line.send(&lines).await;
    for wanted in ["+OK", "+OK", "+QUEUED", "*1 $1 9", ":1"] {
        assert_eq!(line.read().await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_run_where_their_keys_are_and_are_known_everywhere() {
    let cluster = Cluster::start().await;
    let (mut line, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let (far, third) = (key_of(1, "e", 0), key_of(2, "e", 0));
    let script = "return{redis.call('incr',KEYS[1]),ARGV[1]}";
    line.check(&[(&format!("EVAL {script} 1 {far} a"), "*2 :1 $1 a")]).await;
    let digest = line.ask(format!("SCRIPT LOAD {script}")).await;
    let digest = digest.split(' ').nth(1).unwrap().to_owned();
    for key in [&far, &third, &key_of(0, "e", 0)] {
        assert!(other.ask(format!("EVALSHA {digest} 1 {key} b")).await.starts_with("*2 :"));
    }
    other.check(&[(&format!("SCRIPT EXISTS {digest} {}", "0".repeat(40)), "*2 :1 :0")]).await;
    let refused = line.ask(format!("EVAL return{{redis.call('get','{third}')}} 1 {far}")).await;
    assert!(refused.contains("Script attempted to access a non local key in a cluster node"), "{refused}");
    line.check(&[("SCRIPT FLUSH", "+OK"), (&format!("SCRIPT EXISTS {digest}"), "*1 :0")]).await;
    assert!(other.ask(format!("EVALSHA {digest} 1 {far} b")).await.starts_with("-NOSCRIPT"));
    other.check(&[(&format!("GET {far}"), "$1 2")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_waits_is_served_by_the_node_that_has_the_key() {
    let cluster = Cluster::start().await;
    let (mut line, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let key = key_of(1, "b", 0);
    let blocked = |number: usize| ("INFO clients".to_owned(), format!("blocked_clients:{number}"));
    let mut there = cluster.connect(1).await;
    let wait_for = async |there: &mut Line, number: usize| {
        let (ask, wanted) = blocked(number);
        while !there.ask(&ask).await.contains(&wanted) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    line.send(&[format!("BLPOP {key} 0")]).await;
    wait_for(&mut there, 1).await;
    other.check(&[(&format!("RPUSH {key} a"), ":1")]).await;
    assert_eq!(line.read().await, format!("*2 ${} {key} $1 a", key.len()));
    line.check(&[(&format!("BLPOP {key} 0.01"), "*-1")]).await;
    // Whoever has gone takes nothing.
    let mut gone = cluster.connect(0).await;
    gone.send(&[format!("BLPOP {key} 0")]).await;
    wait_for(&mut there, 1).await;
    drop(gone);
    wait_for(&mut there, 0).await;
    other.check(&[(&format!("RPUSH {key} b"), ":1"), (&format!("LLEN {key}"), ":1")]).await;
    // Its own node can end its wait.
    let id = line.ask("CLIENT ID").await;
    line.send(&[format!("BRPOPLPUSH none{{{key}}} {key} 0")]).await;
    wait_for(&mut there, 1).await;
    let mut first = cluster.connect(0).await;
    first.check(&[(&format!("CLIENT UNBLOCK {}", &id[1..]), ":1")]).await;
    assert_eq!(line.read().await, "$-1");
    wait_for(&mut there, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_and_events_reach_subscribers_of_all_nodes() {
    let cluster = Cluster::start().await;
    let (mut first, mut second) = (cluster.connect(0).await, cluster.connect(1).await);
    first.check(&[("SUBSCRIBE news", "*3 $9 subscribe $4 news :1")]).await;
    second.check(&[("SUBSCRIBE news", "*3 $9 subscribe $4 news :1")]).await;
    let mut line = cluster.connect(2).await;
    line.check(&[
        ("PUBLISH news a", ":2"),
        ("PUBSUB CHANNELS", "*1 $4 news"),
        ("PUBSUB NUMSUB news none", "*4 $4 news :2 $4 none :0"),
        ("MULTI", "+OK"),
        ("PUBLISH news b", "+QUEUED"),
        // Others are told, and not waited for.
        ("EXEC", "*1 :0"),
    ])
    .await;
    for subscriber in [&mut first, &mut second] {
        assert_eq!(subscriber.read().await, "*3 $7 message $4 news $1 a");
        assert_eq!(subscriber.read().await, "*3 $7 message $4 news $1 b");
    }
    let mut listener = cluster.connect(0).await;
    listener.ask("PSUBSCRIBE __keyevent@0__:set").await;
    let key = key_of(2, "v", 0);
    line.check(&[(&format!("SET {key} 1"), "+OK")]).await;
    assert!(listener.read().await.ends_with(&key));
}
