//! Every node serves every key as a standalone node would.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// A random command on a few keys that span all nodes. Its reply depends on the preceding commands.
fn command(random: &mut StdRng) -> String {
    let mut key = || format!("k{}", random.random_range(0..30));
    let (a, b, c) = (key(), key(), key());
    match random.random_range(0..16) {
        0 => format!("SET {a} {b}"),
        1 => format!("GET {a}"),
        2 => format!("INCR n{a}"),
        3 => format!("APPEND {a} x"),
        4 => format!("DEL {a} {b} {c}"),
        5 => format!("MGET {a} {b} {c} {a}"),
        6 => format!("MSET {a} 1 {b} 2 {c} 3"),
        7 => format!("EXISTS {a} {b} {b}"),
        8 => format!("RPUSH l{a} {b}"),
        9 => format!("LRANGE l{a} 0 -1"),
        10 => "DBSIZE".to_owned(),
        11 => format!("TOUCH {a} {b}"),
        12 => format!("INCR {a}"),
        13 => format!("UNLINK l{a} n{b}"),
        14 => format!("PING {a}"),
        _ => format!("MSET {a} 1 {b}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelines_to_any_node_match_a_standalone_node() {
    let cluster = Cluster::start().await;
    let directory = tempfile::tempdir().unwrap();
    let config = config(&directory);
    let (telemetry, _guard) = quiet_telemetry(&config);
    let single = Node::start(config, None, telemetry, None, None).await.unwrap();
    let mut model = Connection::to(single.resp_address().port()).await;
    let mut random = StdRng::seed_from_u64(7);
    for round in 0..60 {
        let mut client = cluster.connect(round % 3).await;
        let commands: Vec<String> = (0..random.random_range(1..80)).map(|_| command(&mut random)).collect();
        client.send(&commands).await;
        model.send(&commands).await;
        for command in &commands {
            assert_eq!(client.read().await, model.read().await, "{command} in round {round}");
        }
    }
    single.stop("test").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_keys_are_found_counted_and_flushed_from_any_node() {
    let cluster = Cluster::start().await;
    let mut client = cluster.connect(1).await;
    for store in ["default", "logins"] {
        client.check(&[(&format!("SELECT {store}"), "+OK")]).await;
        let keys: BTreeSet<String> = (0..300).map(|number| format!("u{number}:x")).collect();
        client.send(&keys.iter().map(|key| format!("SET {key} v")).collect::<Vec<_>>()).await;
        for _ in &keys {
            assert_eq!(client.read().await, "+OK");
        }
        client.check(&[("DBSIZE", ":300")]).await;
        for count in ["", " COUNT 1", " COUNT 70", " COUNT 1000"] {
            let (mut seen, mut cursor) = (Vec::new(), "0".to_owned());
            loop {
                let page = client.call(format!("SCAN {cursor}{count}")).await;
                let words: Vec<&str> = page.split(' ').collect();
                seen.extend(
                    words[4..].iter().filter(|word| word.starts_with('u')).map(|key| key.to_string()),
                );
                cursor = words[2].to_owned();
                if cursor == "0" {
                    break;
                }
            }
            assert_eq!(
                (seen.len(), seen.into_iter().collect::<BTreeSet<_>>()),
                (300, keys.clone()),
                "{store}{count}"
            );
        }
        let page = client.call("SCAN 0 COUNT 1000").await;
        assert!(page.starts_with("*2 $1 0 *300 "), "one page has all the requested keys: {}", &page[..30]);
        assert_ne!(client.call("SCAN 0 MATCH none").await, "*2 $1 0 *0", "one page visits only some keys");
        assert!(client.call("KEYS *").await.starts_with("*300 "));
        assert!(keys.contains(client.call("RANDOMKEY").await.split(' ').nth(1).unwrap()));
        client
            .check(&[
                ("FLUSHDB", "+OK"),
                ("DBSIZE", ":0"),
                ("RANDOMKEY", "$-1"),
                ("SCAN x", "-ERR invalid cursor"),
            ])
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsplittable_command_needs_its_keys_on_one_node() {
    let cluster = Cluster::start().await;
    let mut client = cluster.connect(0).await;
    let (remote, too, other) = (key_of(1, "s", 0), key_of(1, "s", 1), key_of(2, "s", 0));
    let crossed = "-CROSSSLOT Keys in request don't hash to the same slot; give the keys the same \
                   {hash tag}, or run STORE ALTER default SHARDED NO";
    client.check(&[
        (&format!("SADD {remote} 1 2 3"), ":3"),
        (&format!("SADD {too} 2 3 4"), ":3"),
        (&format!("SINTERCARD 2 {remote} {too}"), ":2"),
        (&format!("SINTER {remote} {other}"), crossed),
        (&format!("RENAME {remote} {other}"), crossed),
        (&format!("MSETNX {remote} 1 {other} 2"), crossed),
        (&format!("RENAME {remote} {too}"), "+OK"),
        (&format!("TYPE {too}"), "+set"),
        (&format!("OBJECT ENCODING {too}"), "$6 intset"),
        (&format!("INCR {too}"), "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        (&format!("SORT {too} BY w_*"), "-ERR BY and GET options of SORT are denied in a cluster, because the keys they form may belong to other nodes"),
        (&format!("MOVE {too} other"), ":1"),
        ("SELECT other", "+OK"),
        (&format!("EXISTS {too}"), ":1"),
    ])
    .await;
    // A RESP3 client on another node.
    let mut third = cluster.connect(2).await;
    third.call("HELLO 3").await;
    third.call("SELECT other").await;
    assert_eq!(third.call(format!("SMEMBERS {too}")).await, "~3 $1 1 $1 2 $1 3");
    third.check(&[("GET none", "_"), ("MGET none non", "*2 _ _")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_serves_any_key_on_any_node() {
    let cluster = Cluster::start().await;
    let key = key_of(2, "h", 0);
    let mut client = cluster.connect(0).await;
    client.check(&[(&format!("SET {key} {{\"a\":1}}"), "+OK")]).await;
    for node in [0, 1, 2].map(|node| cluster.node(node)) {
        let mut stream = TcpStream::connect(node.http_address()).await.unwrap();
        let request = format!("GET /api/cache/{key} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("{\"a\":1}"), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_a_single_node_is_found_when_it_joins_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let config = || {
        let mut config = config(&directory);
        config.stores.iter_mut().for_each(|store| {
            store.persistence.mode = config::PersistenceMode::AofAndSnapshot;
        });
        config
    };
    let (telemetry, _guard) = quiet_telemetry(&config());
    let single = Node::start(config(), None, telemetry.clone(), None, None).await.unwrap();
    let mut client = Connection::to(single.resp_address().port()).await;
    let keys: Vec<String> = (0..200).map(|number| format!("u{number}:x")).collect();
    for store in ["default", "logins"] {
        client.check(&[(&format!("SELECT {store}"), "+OK")]).await;
        for (number, key) in keys.iter().enumerate() {
            client.check(&[(&format!("SET {key} {number}"), "+OK")]).await;
            // Half of the keys are recovered from snapshots, and the rest from the WAL.
            if number == 100 {
                client.check(&[("SAVE", "+OK")]).await;
            }
        }
    }
    drop(client);
    single.stop("test").await;
    let view = Arc::new(View::default());
    view.join(NodeId(0));
    let own = vec![Partition { leader: Some(NodeId(0)), ..Partition::default() }; PARTITIONS];
    view.show(ClusterMap {
        version: 1,
        placements: [(hypercache_config::PlacementGroup::sharded(1), own)].into(),
        ..ClusterMap::default()
    });
    let peers = Arc::<Network>::default().transport(NodeId(0));
    let membership = Membership { view, peers, partitions: PARTITIONS, port: None, cluster: None };
    let node = Node::start(config(), None, telemetry, Some(membership), None).await.unwrap();
    let mut client = Connection::to(node.resp_address().port()).await;
    for store in ["default", "logins"] {
        client.check(&[(&format!("SELECT {store}"), "+OK"), ("DBSIZE", ":200")]).await;
        for (number, key) in keys.iter().enumerate() {
            let text = number.to_string();
            client.check(&[(&format!("GET {key}"), &format!("${} {text}", text.len()))]).await;
        }
    }
    node.stop("test").await;
}
