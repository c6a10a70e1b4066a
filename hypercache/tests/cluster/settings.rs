//! One set of settings: cluster-wide `CONFIG SET`, configurations that change, and `INFO keyspace`.

mod statistics;

use std::collections::BTreeSet;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, Outcome, text, wait_until};

use crate::support::databases::{expect, setting};
use crate::support::settings::{self, value};

/// Enough keys that every node leads some.
const KEYS: usize = 30;

fn start_again(cluster: &mut Cluster, indexes: &[usize]) {
    cluster.start_nodes(indexes);
    cluster.wait_until_settled();
}

/// Writes `KEYS` keys, of which every third has a TTL.
fn fill(client: &mut Client, store: &str) {
    expect(client, &[(&format!("SELECT {store}"), "OK")]);
    for key in 0..KEYS {
        let ttl = if key % 3 == 0 { " EX 9999" } else { "" };
        expect(client, &[(&format!("SET key:{key} {store}{ttl}"), "OK")]);
    }
}

fn assert_filled(client: &mut Client, store: &str) {
    expect(client, &[(&format!("SELECT {store}"), "OK")]);
    (0..KEYS).for_each(|key| expect(client, &[(&format!("GET key:{key}"), store)]));
}

/// The value of a parameter on each node.
fn values(cluster: &Cluster, name: &str) -> [String; 3] {
    [0, 1, 2].map(|index| value(&cluster[index], name))
}

fn wait_for_value(cluster: &Cluster, name: &str, wanted: &str) {
    wait_until(name, || values(cluster, name) == [wanted; 3]);
}

fn assert_every_expiry_is_notified(cluster: &Cluster) {
    let (mut subscriber, mut client) = (cluster[1].client(), cluster[2].client());
    subscriber.run("SUBSCRIBE __keyevent@0__:expired");
    let keys: BTreeSet<String> = (0..KEYS).map(|key| format!("brief:{key}")).collect();
    keys.iter().for_each(|key| expect(&mut client, &[(&format!("SET {key} 1 PX 20"), "OK")]));
    let expired = (0..KEYS).map(|_| match subscriber.reply() {
        Frame::Array(message) => text(&message[2]),
        other => panic!("{other:?}"),
    });
    assert_eq!(expired.collect::<BTreeSet<_>>(), keys);
}

#[test]
fn config_set_holds_on_all_nodes_and_survives_restarts() {
    let mut cluster =
        Cluster::builder().yaml("cluster: {replication_factor: 2}\ncache: {max_memory: 64MB}").start();
    let mut client = cluster[0].client();
    expect(&mut client, &[("SELECT 1", "OK"), ("CONFIG SET notify-keyspace-events Ex timeout 500", "OK")]);
    assert_every_expiry_is_notified(&cluster);
    assert_eq!(values(&cluster, "timeout"), ["500"; 3]);
    assert!(client.text("CONFIG SET maxmemory 1mb appendfsync often").starts_with("ERR"));
    assert_eq!(values(&cluster, "maxmemory"), ["67108864"; 3]);
    expect(&mut client, &[("CONFIG SET appendfsync always", "OK")]);
    assert_eq!(values(&cluster, "appendfsync"), ["always"; 3]);
    expect(&mut client, &[("CONFIG SET appendonly yes", "OK")]);
    fill(&mut client, "1");

    // A transaction sees its own change.
    let queued = ("CONFIG SET slowlog-max-len 7", "QUEUED");
    expect(&mut client, &[("MULTI", "OK"), queued, ("CONFIG GET slowlog-max-len", "QUEUED")]);
    assert!(client.text("EXEC").contains("\"7\""));
    assert_eq!(values(&cluster, "slowlog-max-len"), ["7"; 3]);

    cluster.fail_over(2);
    let missed = "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lfu hash-max-ziplist-entries 9";
    expect(&mut client, &[(missed, "OK")]);
    cluster.wipe(2);
    start_again(&mut cluster, &[2]);
    wait_for_value(&cluster, "maxmemory", "104857600");

    cluster.kill_nodes(&[1, 2]);
    assert!(client.text("CONFIG SET maxmemory 200mb").starts_with("CLUSTERDOWN"));
    start_again(&mut cluster, &[1, 2]);
    assert_eq!(values(&cluster, "maxmemory"), ["104857600"; 3]);

    cluster.kill_nodes(&[0, 1, 2]);
    start_again(&mut cluster, &[0, 1, 2]);
    for (name, wanted) in [
        ("maxmemory", "104857600"),
        ("maxmemory-policy", "allkeys-lfu"),
        ("hash-max-listpack-entries", "9"),
        ("appendfsync", "always"),
        ("timeout", "500"),
    ] {
        assert_eq!(values(&cluster, name), [wanted; 3], "{name}");
    }
    assert_eq!(setting(&cluster[2], "1", "eviction"), "lfu");
    assert_filled(&mut cluster[1].client(), "1");
    assert_every_expiry_is_notified(&cluster);
    cluster[1].wait_for_event("config-overridden");
    expect(&mut cluster[1].client(), &[("CONFIG UNSET maxmemory maxmemory-policy", "OK")]);
    assert_eq!(values(&cluster, "maxmemory"), ["67108864"; 3]);
    assert_eq!(values(&cluster, "maxmemory-policy"), ["noeviction"; 3]);
}

#[test]
fn every_parameter_follows_the_latest_change() {
    settings::assert_every_parameter_follows_the_latest_change(
        &mut Cluster::builder().server_defaults().start(),
    );
}

#[test]
fn every_store_setting_follows_the_latest_change() {
    settings::assert_every_store_setting_follows_the_latest_change(
        &mut Cluster::builder().server_defaults().start(),
    );
}

#[test]
fn what_commands_have_set_survives_becoming_a_cluster() {
    let mut cluster = Cluster::builder().server_defaults().build();
    let mut alone = cluster.start_standalone(0);
    let cases = settings::cases(&alone);
    settings::set_all(&alone, &cases);
    alone.query(
        "SET job:1 a; SELECT 3; STORE ALTER 3 EVICTION none; STORE CREATE pages TTL 1h PERSISTENCE disabled",
    );
    alone.stop();
    // Its place in the file is taken, so it gets another index.
    cluster.configure(|options| options.yaml("stores: {a: {}, b: {}, c: {}}"));
    start_again(&mut cluster, &[0, 1, 2]);
    settings::assert_values(&cluster, &cases, "in the new cluster", settings::as_set);
    assert_eq!(cluster[1].query("CONFIG SET maxmemory-policy allkeys-lfu; GET job:1"), "a");
    for node in cluster.running() {
        assert_eq!(["0", "3"].map(|it| setting(node, it, "eviction")), ["lfu", "none"]);
        assert_eq!(["a", "db3", "pages", "c"].map(|it| setting(node, it, "index")), ["1", "3", "16", "17"]);
    }
}

#[test]
fn a_changed_file_replaces_an_override_on_each_node_as_it_restarts() {
    let mut cluster = Cluster::builder().server_defaults().yaml("cache: {max_memory: 1MB}").start();
    assert_eq!(cluster[0].query("CONFIG SET maxmemory 300000000"), "OK");
    cluster.configure(|options| options.yaml("cache: {max_memory: 200000000}"));
    for index in 0..3 {
        cluster.restart(index);
        cluster.wait_until_settled();
        let wanted = [0, 1, 2].map(|node| if node <= index { "200000000" } else { "300000000" });
        assert_eq!(values(&cluster, "maxmemory"), wanted);
    }
    let added = cluster.add();
    cluster.start(added);
    cluster.wait_until_settled();
    wait_until("the override has ended", || value(&cluster[added], "maxmemory") == "200000000");
}

#[test]
fn the_retry_of_a_refused_change_undoes_no_later_command() {
    let mut cluster = Cluster::builder().yaml("stores: [{name: pages}]").start();
    let changed = "cluster: {replication_factor: 5}
cache: {eviction_policy: lru}
stores: [{name: pages, replication_factor: 3, max_memory: 2000000}]";
    cluster.configure(|options| options.yaml(changed).founders(5));
    let retries = |cluster: &Cluster| {
        let lines = cluster[0].lines("node");
        lines.iter().filter(|line| line.to_string().contains("the node retries it")).count()
    };
    let restart = |cluster: &mut Cluster| {
        let before = retries(cluster);
        cluster.stop(0);
        start_again(cluster, &[0]);
        wait_until("the change is refused again", || retries(cluster) > before);
    };
    let settings = |cluster: &Cluster| {
        [("0", "eviction"), ("pages", "max-memory")].map(|(store, name)| setting(&cluster[1], store, name))
    };
    restart(&mut cluster);
    assert_eq!(settings(&cluster), ["lru", "2000000"]);
    cluster[1].query("CONFIG SET maxmemory-policy allkeys-lfu; STORE ALTER pages MAXMEMORY 3000000");
    restart(&mut cluster);
    assert_eq!(settings(&cluster), ["lfu", "3000000"]);
}

#[test]
fn persistence_that_is_turned_on_in_the_file_survives_a_full_restart() {
    let mut cluster = Cluster::builder().factor(3).yaml("persistence: {mode: disabled}").start();
    fill(&mut cluster[0].client(), "0");
    cluster.configure(|options| options.yaml("persistence: {mode: aof+snapshot}"));
    for index in 0..3 {
        cluster.restart(index);
        cluster.wait_until_settled();
    }
    cluster.stop_all();
    start_again(&mut cluster, &[0, 1, 2]);
    assert_filled(&mut cluster[1].client(), "0");
}

const SHARDED: &str = "cluster: {replication_factor: 2, sharded: true}
persistence: {mode: aof_only}
stores: [{name: pages}, {name: old}]";

/// Its stores claim the indexes of `pages`, `old` and database 3.
const UNSHARDED: &str = "cluster: {replication_factor: 3, sharded: false}
cache: {eviction_policy: lru}
persistence: {mode: aof_only}
stores:
  - {name: extra, sharded: true, replication_factor: 2, default_ttl: 90m}
  - {name: more, sharded: true, replication_factor: 2, persistence: {mode: aof+snapshot, fsync: always}}
  - {name: pages, sharded: true, replication_factor: 2, max_memory: 64MB, cuckoo_filter: true}";

#[test]
fn a_changed_configuration_takes_effect_and_keeps_keys_and_indexes() {
    const STORES: [&str; 4] = ["0", "pages", "old", "3"];
    let mut cluster = Cluster::builder().yaml(SHARDED).start();
    STORES.iter().for_each(|store| fill(&mut cluster[0].client(), store));
    cluster.configure(|options| options.yaml(UNSHARDED));
    let identity = cluster.directory(1).join("data/cluster/identity.json");
    for restarted in [&[0][..], &[0, 1, 2], &[1], &[2]] {
        cluster.kill_nodes(restarted);
        match restarted {
            [1] => std::fs::remove_file(&identity).unwrap(),
            [2] => cluster.wipe(2),
            _ => {}
        }
        start_again(&mut cluster, restarted);
        wait_until("the cluster has the changes", || {
            cluster.running().all(|node| {
                setting(node, "3", "sharded") == "no" && setting(node, "pages", "eviction") == "lru"
            })
        });
        cluster.wait_until_settled();
        for node in cluster.running() {
            let stores = ["pages", "old", "db3", "extra", "more"];
            assert_eq!(stores.map(|it| setting(node, it, "index")), ["1", "2", "3", "16", "17"]);
            assert_eq!(
                ["0", "3", "pages"].map(|it| setting(node, it, "replication-factor")),
                ["3", "3", "2"]
            );
            assert_eq!(
                [setting(node, "more", "fsync"), setting(node, "old", "eviction")],
                ["always", "none"]
            );
            STORES.iter().for_each(|store| assert_filled(&mut node.client(), store));
        }
    }

    cluster.kill(0);
    for (yaml, error) in [
        ("cache: {eviction_policy: session}", "cannot switch to or from session eviction"),
        ("cluster: {partitions: 8}", "cluster.partitions is 8 on this node but 16 in the cluster"),
    ] {
        cluster.configure(|options| options.yaml(yaml));
        let printed = Outcome::of(&mut cluster.command(0)).failure();
        assert!(printed.contains(error), "{printed}");
    }
}

/// Removes each `avg_ttl`, after checking that it is close to the TTL that `fill` sets.
fn without_ttls(info: &str) -> String {
    for ttl in info.split(',').filter_map(|part| part.strip_prefix("avg_ttl=")) {
        assert!((9_000_000..10_000_000).contains(&ttl.parse::<u64>().unwrap()), "{info}");
    }
    info.split(',').filter(|part| !part.starts_with("avg_ttl=")).collect::<Vec<_>>().join(",")
}

#[test]
fn info_keyspace_counts_the_whole_cluster_even_while_a_node_is_frozen() {
    let cluster = Cluster::builder()
        .yaml("cluster: {replication_factor: 2}\nstores: [{name: jobs, sharded: false}]")
        .start();
    ["0", "jobs"].iter().for_each(|store| fill(&mut cluster[0].client(), store));
    let wanted = "# Keyspace\r\ndb0:keys=30,expires=10,subexpiry=0\r\ndb1:keys=30,expires=10,subexpiry=0\r\n";
    let sizes = "# Keysizes\r\ndb0_distrib_strings_sizes:1=30\r\ndb1_distrib_strings_sizes:4=30\r\n";
    let mut led = 0;
    for node in cluster.running() {
        let mut client = node.client();
        assert_eq!(without_ttls(&client.text("INFO keyspace")), wanted);
        expect(&mut client, &[("INFO keysizes", sizes), ("DBSIZE", "30")]);
        assert!(without_ttls(&client.text("INFO")).contains(&format!("{wanted}\r\n{sizes}\r\n# Stores")));
        // In a transaction the wait for the other nodes is short.
        wait_until("a transaction gets the same answer", || {
            expect(&mut client, &[("MULTI", "OK"), ("INFO keyspace", "QUEUED")]);
            matches!(client.run("EXEC"), Frame::Array(replies) if without_ttls(&text(&replies[0])) == wanted)
        });
        let status = node.status();
        let own = status["nodes"].as_array().unwrap().iter().find(|it| it["id"] == status["id"]).unwrap();
        let mut cluster_port =
            Client::connect(own["addresses"]["cluster"].as_str().unwrap().parse().unwrap());
        let info = cluster_port.text("INFO keyspace");
        let counts = info.split("keys=").skip(1).map(|rest| rest.split(',').next().unwrap());
        led += counts.map(|count| count.parse::<usize>().unwrap()).sum::<usize>();
    }
    assert_eq!(led, 2 * KEYS);
    cluster[2].freeze();
    assert_eq!(
        without_ttls(&cluster[0].client().text("INFO keyspace keysizes")),
        format!("{wanted}\r\n{sizes}")
    );
    cluster[1].freeze();
    assert!(cluster[0].client().text("INFO keyspace").starts_with("# Keyspace\r\n"));
}
