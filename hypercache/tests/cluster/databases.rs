//! The numbered databases of a cluster.

use std::collections::BTreeMap;

use hypercache_test_support::{Cluster, STABLE_LEADERS, TestNode, text, wait_for, wait_until, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::databases::{expect, setting, use_through_every_command};

#[test]
fn every_command_that_names_a_database_creates_it() {
    use_through_every_command(&Cluster::builder().factor(2).yaml(STABLE_LEADERS).start()[1]);
}

#[test]
fn a_user_starts_in_its_own_store() {
    let cluster = Cluster::builder().yaml(STABLE_LEADERS).server_defaults().start();
    crate::support::homes::start_in_own_stores(&cluster[1]);
}

#[test]
fn clients_of_all_nodes_use_new_databases_concurrently() {
    let cluster = Cluster::builder().factor(2).persistence("aof_only").yaml(STABLE_LEADERS).start();
    std::thread::scope(|threads| {
        for (number, node) in cluster.running().cycle().take(9).enumerate() {
            let mut client = node.client();
            threads.spawn(move || {
                for database in (1..16).map(|database| database.to_string()) {
                    let key = format!("key:{number}");
                    client.send([wire(&["SELECT", &database]), wire(&["SET", &key, &database])].concat());
                    assert_eq!([text(&client.reply()), text(&client.reply())], ["OK", "OK"]);
                }
            });
        }
    });
    let mut client = cluster[0].client();
    expect(&mut client, &[("DBSIZE", "0")]);
    for database in (1..16).map(|database| database.to_string()) {
        expect(
            &mut client,
            &[(&format!("SELECT {database}"), "OK"), ("DBSIZE", "9"), ("GET key:4", &database)],
        );
    }
}

#[test]
fn config_set_outlasts_the_creation_of_a_database() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let node = &cluster[0];
    let before = setting(node, "0", "eviction");
    let mut client = node.client();
    expect(
        &mut client,
        &[("SELECT 1", "OK"), ("CONFIG SET maxmemory-policy volatile-ttl", "OK"), ("SELECT 2", "OK")],
    );
    assert_eq!(["0", "1", "2"].map(|database| setting(node, database, "eviction")), ["volatile-ttl"; 3]);
    expect(&mut client, &[(&format!("STORE ALTER 1 EVICTION {before}"), "OK")]);
    assert_eq!(setting(node, "1", "eviction"), before);
}

#[test]
fn a_swap_serves_blocked_clients() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let (mut blocked, mut client) = (cluster[0].client(), cluster[1].client());
    expect(&mut client, &[("SELECT 1", "OK"), ("RPUSH jobs first second", "2")]);
    blocked.send(wire(&["BLMOVE", "jobs", "jobs", "LEFT", "RIGHT", "0"]));
    wait_for("the client is blocked", || {
        cluster.running().find(|node| node.client().text("INFO clients").contains("blocked_clients:1"))
    });
    expect(&mut client, &[("SWAPDB 0 1", "OK")]);
    assert_eq!(text(&blocked.reply()), "first");
    expect(&mut client, &[("DBSIZE", "0"), ("SELECT 0", "OK"), ("LINDEX jobs 0", "second")]);
}

#[test]
fn select_without_a_quorum_closes_the_connection() {
    let mut cluster = Cluster::builder().factor(2).start();
    cluster.kill_nodes(&[1, 2]);
    let mut client = cluster[0].client();
    assert!(client.text("SELECT 1").starts_with("CLUSTERDOWN"));
    assert!(client.has_ended());
    assert_eq!(cluster[0].status()["state"], "fail");
}

/// The keys of each database.
type Model = [BTreeMap<String, String>; 4];

/// Runs random writes, swaps and drops through one node.
fn change(node: &TestNode, model: &mut Model, random: &mut StdRng) {
    let mut client = node.client();
    for _ in 0..60 {
        let (database, other) = (random.random_range(0..model.len()), random.random_range(0..model.len()));
        expect(&mut client, &[(&format!("SELECT {database}"), "OK")]);
        match random.random_range(0..30) {
            0..4 => {
                expect(&mut client, &[(&format!("SWAPDB {database} {other}"), "OK")]);
                model.swap(database, other);
            }
            4 if database != 0 => {
                expect(&mut client, &[(&format!("STORE DROP {database}"), "OK")]);
                model[database].clear();
            }
            _ => {
                let (key, value) =
                    (format!("key:{}", random.random::<u8>()), random.random::<u32>().to_string());
                expect(&mut client, &[(&format!("SET {key} {value}"), "OK")]);
                model[database].insert(key, value);
            }
        }
    }
}

fn compare(node: &TestNode, model: &Model) {
    let mut client = node.client();
    for (database, keys) in model.iter().enumerate() {
        expect(&mut client, &[(&format!("SELECT {database}"), "OK")]);
        keys.iter().for_each(|(key, value)| expect(&mut client, &[(&format!("GET {key}"), value)]));
        expect(&mut client, &[("DBSIZE", &keys.len().to_string())]);
    }
}

/// Each node in turn misses some swaps, returns, and then has to serve what it has.
fn swaps_survive_failovers(persistence: &'static str, seed: u64) {
    println!("seed {seed}");
    let (mut cluster, mut random) = (
        Cluster::builder().factor(2).persistence(persistence).yaml(STABLE_LEADERS).start(),
        StdRng::seed_from_u64(seed),
    );
    let mut model = Model::default();
    for victim in [0, 1, 2, 0] {
        change(&cluster[victim], &mut model, &mut random);
        cluster.wait_until_in_sync();
        cluster.fail_over(victim);
        let survivor = &cluster[(victim + 1) % 3];
        compare(survivor, &model);
        change(survivor, &mut model, &mut random);
        cluster.start(victim);
        cluster.wait_until_in_sync();
        compare(&cluster[victim], &model);
    }
}

#[test]
fn swaps_survive_failovers_with_persistence() {
    swaps_survive_failovers("aof+snapshot", 1);
}

#[test]
fn swaps_survive_failovers_without_persistence() {
    swaps_survive_failovers("disabled", 2);
}

#[test]
fn named_stores_leave_the_databases_alone_and_every_node_counts_all_their_keys() {
    let mut cluster = Cluster::builder().sharded(true).factor(1).start();
    crate::support::databases::leave_databases_to_their_clients(&cluster[1]);
    let mut client = cluster[1].client();
    expect(&mut client, &[("STORE CREATE single SHARDED NO", "18")]);
    for (store, index) in [("pages", 16), ("single", 18)] {
        expect(&mut client, &[(&format!("SELECT {store}"), "OK")]);
        (0..100).for_each(|key| expect(&mut client, &[(&format!("SET k{key} v EX 1000"), "OK")]));
        for node in cluster.running() {
            // A node that answers late is reported as missing.
            wait_until("all nodes are counted", || {
                let listed = format!("name\n{store}\nindex\n{index}\nkeys\n100\nexpiring-keys\n100\n");
                [format!("STORE INFO {store}"), "STORE LIST".to_owned()]
                    .iter()
                    .all(|it| node.query(it).contains(&listed))
                    && node.query("INFO stores").contains(&format!("name={store},keys=100,expires=100,"))
                    && node.get(&format!("/api/stores/{store}")).json()["keys"] == 100
            });
        }
    }
    cluster.kill(2);
    assert!(cluster[0].query("STORE INFO pages").contains("missing-partitions"));
    assert!(cluster[0].query("INFO stores").contains("missing_partitions="));
    assert!(cluster[0].get("/api/stores/pages").json()["missing_partitions"].is_u64());
}
