//! The writes of Redis 8, JSON documents and sketches in the WAL, in snapshots, on replicas and in exports.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, TestNode, temp_dir, text, wait_for};

use crate::support::cluster::transfer::{fails, succeeds, url};

const WRITES: &str = include_str!("../../fixtures/redis-8-writes.txt");
const UPDATES: &str = "JSON.NUMINCRBY @json $.z[*] 0.2
JSON.ARRAPPEND @json $.z null
JSON.DEL @json $..b
CMS.INCRBY @cms a 3 b 4
CMS.MERGE @cms 1 @cms WEIGHTS 2
TOPK.ADD @topk a b c d e f g a b a h i j k c c c
TDIGEST.ADD @digest 1 2.5 -3 1e9
TDIGEST.MERGE @merged 1 @digest
XADD @x IDMP producer one * f v";

fn write(node: &TestNode, commands: &str) {
    for tag in 0..8 {
        let lines = commands.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let lines: Vec<_> = lines.map(|line| line.replace('@', &format!("{{{tag}}}"))).collect();
        crate::support::cluster::transfer::data::run(&mut node.client(), &lines);
    }
}

/// The name, payload and expiration time of each key.
fn content(node: &TestNode) -> Vec<(String, Vec<Frame>)> {
    let mut client = node.client();
    let keys = wait_for("the node serves its keys", || match client.run("KEYS *") {
        Frame::Array(keys) => Some(keys),
        _ => None,
    });
    let mut keys: Vec<_> = keys.iter().map(text).collect();
    keys.sort();
    assert!(keys.len() >= 32, "{keys:?}");
    let read = |key: String| {
        let replies = crate::support::cluster::transfer::data::run(
            &mut client,
            &[format!("DUMP {key}"), format!("PEXPIRETIME {key}")],
        );
        (key, replies)
    };
    keys.into_iter().map(read).collect()
}

#[track_caller]
fn assert_content(node: &TestNode, expected: &[(String, Vec<Frame>)]) {
    let found = content(node);
    assert_eq!(found.len(), expected.len());
    found.iter().zip(expected).for_each(|(found, expected)| assert_eq!(found, expected));
}

#[test]
fn the_wal_and_snapshots_restore_every_value() {
    let directory = temp_dir();
    let mut node = crate::transfer::large::start_persistent(&directory);
    for commands in [WRITES, UPDATES, "SAVE", UPDATES] {
        write(&node, commands);
        let expected = content(&node);
        node.kill();
        node = crate::transfer::large::start_persistent(&directory);
        assert_content(&node, &expected);
    }
}

#[test]
fn replicas_have_every_value_after_a_failover_and_a_full_sync() {
    let mut cluster = Cluster::builder().factor(2).start();
    write(&cluster[0], WRITES);
    write(&cluster[1], UPDATES);
    let expected = content(&cluster[2]);
    cluster.fail_over(0);
    assert_content(&cluster[1], &expected);
    cluster.start(0);
    cluster.wait_until_in_sync();
    cluster.fail_over(1);
    assert_content(&cluster[0], &expected);
}

#[test]
fn documents_are_exported_and_imported_and_sketches_fail_an_export() {
    let (work, source, target) = (temp_dir(), TestNode::start(), TestNode::start());
    WRITES.lines().filter(|line| line.starts_with("JSON.")).for_each(|line| write(&source, line));
    succeeds(work.path(), &format!("export dump.rdb {}", url(&source)));
    succeeds(work.path(), &format!("import dump.rdb {}", url(&target)));
    assert_content(&target, &content(&source));
    write(&source, "TDIGEST.CREATE @digest");
    fails(work.path(), &format!("export more.rdb {}", url(&source)), "sketches");
}

#[test]
fn documents_and_sketches_count_as_memory_and_are_evicted() {
    let node = TestNode::start();
    let mut client = node.client();
    crate::support::cluster::transfer::data::run(
        &mut client,
        &["CONFIG SET maxmemory 2mb maxmemory-policy allkeys-lru value-compression no"],
    );
    let document = format!("JSON.SET @ $ [{}0]", "0,".repeat(5000));
    for create in [&document, "CMS.INITBYDIM @ 5000 2", "TOPK.RESERVE @ 5 2500 2 0.9"] {
        crate::support::cluster::transfer::data::run(&mut client, &["FLUSHALL"]);
        crate::support::cluster::transfer::data::run(
            &mut client,
            &(0..150).map(|key| create.replace('@', &key.to_string())).collect::<Vec<_>>(),
        );
        let keys: u32 = client.text("DBSIZE").parse().unwrap();
        assert!((1..75).contains(&keys), "{keys} keys of at least 40 KB");
    }
}
