//! The memory check of a restore counts everything, and other writes leave the checked memory alone.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_test_support::{Cluster, STABLE_LEADERS, StopOnDrop, TestNode, temp_dir, wait_until};

use crate::support::cluster::transfer::{fails, succeeds, url};

const INDEX: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA a TEXT b TEXT n NUMERIC";

fn limited(bytes: u64, policy: &str) -> TestNode {
    TestNode::configured(&format!(
        "cache: {{max_memory: {bytes}, eviction_policy: {policy}, value_compression: no}}"
    ))
}

fn used(node: &TestNode) -> u64 {
    let inventory = node.get("/api/admin/inventory").json();
    let stores = inventory["nodes"].as_object().unwrap().values().next().unwrap()["stores"].clone();
    stores.as_object().unwrap().values().map(|store| store["used_bytes"].as_u64().unwrap()).sum()
}

fn write(node: &TestNode, keys: usize, line: impl Fn(usize) -> String) {
    crate::support::cluster::transfer::data::run(
        &mut node.client(),
        &(0..keys).map(line).collect::<Vec<_>>(),
    );
}

/// A node with documents whose index is much larger than they are.
fn indexed() -> TestNode {
    let node = limited(0, "none");
    write(&node, 3000, |at| format!("HSET doc:{at} a first{at} b second{at} n {at}"));
    let plain = used(&node);
    assert_eq!(node.query(INDEX), "OK");
    node.query("FT.SEARCH docs first7 NOCONTENT");
    let mut before = 0;
    wait_until("the index counts", || {
        std::mem::replace(&mut before, used(&node)) == before && before > 4 * plain
    });
    node
}

fn with_sessions() -> TestNode {
    let node = limited(0, "none");
    assert_eq!(node.query("STORE CREATE carts EVICTION session TTL 1h INDEX 1"), "1");
    let lines = (0..3000).map(|at| format!("SET u{at}:a 1"));
    crate::support::cluster::transfer::data::run(
        &mut node.client(),
        &["SELECT 1".to_owned()].into_iter().chain(lines).collect::<Vec<_>>(),
    );
    node
}

#[test]
fn the_check_counts_indexes_and_sessions() {
    for source in [indexed(), with_sessions()] {
        let (work, bytes) = (temp_dir(), used(&source));
        succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
        let small = limited(bytes * 2 / 3, "none");
        assert_eq!(small.query("SET precious 1"), "OK");
        for mode in ["--replace", "--merge"] {
            fails(work.path(), &format!("restore all.hcb {mode} {}", url(&small)), "does not fit");
        }
        assert_eq!(small.query("GET precious"), "1");
        let equal = limited(bytes, "lru");
        let output = succeeds(work.path(), &format!("restore all.hcb {}", url(&equal)));
        assert!(output.contains("loaded 3000 keys"), "{output}");
    }
}

#[test]
fn the_check_of_an_import_counts_the_indexes_of_the_target() {
    let (work, source) = (temp_dir(), indexed());
    succeeds(work.path(), &format!("export all.rdb {}", url(&source)));
    let [small, large] = [used(&source) * 2 / 3, used(&source) * 5 / 4].map(|bytes| limited(bytes, "none"));
    for node in [&small, &large] {
        assert_eq!(node.query(INDEX), "OK");
    }
    fails(work.path(), &format!("import all.rdb {}", url(&small)), "does not fit");
    assert_eq!(small.query("DBSIZE"), "0");
    succeeds(work.path(), &format!("import all.rdb {}", url(&large)));
}

#[test]
fn a_reservation_applies_on_every_node_until_it_is_released() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).flags(&["--max-memory", "8mb"]).start();
    let reserve = |value: &str| {
        cluster[0].request("POST", &format!("/api/admin/restore/keys?reserve={value}")).send().status
    };
    let accepted = || {
        let mut client = cluster[1].client();
        (0..30).filter(|at| client.text_when_served(&format!("SET key:{at} 1")) == "OK").count()
    };
    assert_eq!((reserve("0:4000000"), accepted()), (204, 30));
    assert_eq!((reserve("0:9000000"), accepted()), (204, 0));
    assert_eq!((["0", "64:1", "0:x"].map(reserve), accepted()), ([400; 3], 0));
    assert_eq!((reserve(""), accepted()), (204, 30));
}

#[test]
fn other_writes_neither_evict_nor_displace_the_restored_keys() {
    let (work, source) = (temp_dir(), limited(0, "lru"));
    write(&source, 6000, |at| format!("SETRANGE key:{at} 999 x"));
    succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
    let (target, stop) = (limited(used(&source) * 3 / 2, "lru"), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        scope.spawn(|| {
            let mut client = target.client();
            while client.text("DBSIZE") == "0" && !stop.load(Relaxed) {
                std::thread::yield_now();
            }
            for at in (0..20_000).take_while(|_| !stop.load(Relaxed)) {
                client.text(&format!("SETRANGE other:{at} 99999 x"));
            }
        });
        succeeds(work.path(), &format!("restore all.hcb --replace {}", url(&target)));
    });
}
