//! `WAITAOF`, and the `INFO` fields from which clients take its arguments.

use hypercache_test_support::{Client, Cluster, ClusterBuilder, Disk, STABLE_LEADERS};

use crate::views::cluster_client;

fn builder() -> ClusterBuilder {
    Cluster::builder().factor(3).persistence("aof_only").flags(&["--fsync", "periodic"]).yaml(STABLE_LEADERS)
}

fn info(client: &mut Client, section: &str, field: &str) -> String {
    let page = client.text(&format!("INFO {section}"));
    page.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap().to_owned()
}

#[test]
fn every_node_and_port_counts_the_replicas_of_the_selected_store() {
    let cluster = builder().start();
    let tags = [0, 1, 2].map(|index| cluster.tag_led_by(index));
    for (node, tag) in cluster.running().zip(&tags) {
        assert_eq!(cluster_client(node).query(&format!("SET {tag} 1; WAITAOF 1 2 0")), "1\n2");
    }
    let stores = [
        ("three", "SHARDED NO REPLICAS 3", 2),
        ("two", "SHARDED NO REPLICAS 2", 1),
        ("one", "SHARDED NO REPLICAS 1", 0),
        ("pairs", "SHARDED YES REPLICAS 2", 1),
    ];
    for (index, (name, settings, _)) in (16..).zip(stores) {
        assert_eq!(cluster[0].query(&format!("STORE CREATE {name} {settings}")), format!("{index}"));
    }
    cluster.wait_until_settled();
    for (name, _, replicas) in stores.into_iter().chain([("default", "", 2)]) {
        for node in cluster.running() {
            let (mut client, counts) = (node.client(), format!("1\n{replicas}"));
            assert_eq!(
                client.query(&format!("SELECT {name}; MSET a 1 b 2 c 3; WAITAOF 1 {replicas} 0")),
                counts
            );
            assert_eq!(
                client.query(&format!("WAITAOF 1 {} 20", replicas + 1)).lines().last(),
                counts.lines().last()
            );
            assert_eq!(info(&mut client, "replication", "connected_slaves"), replicas.to_string(), "{name}");
        }
    }
}

#[test]
fn a_replica_counts_only_after_its_fsync() {
    let cluster = builder().sharded(false).faults().start();
    let leader = cluster.leader_of("default", 0);
    let (stalled, healthy) = ((leader + 1) % 3, (leader + 2) % 3);
    for node in [leader, healthy] {
        let mut client = cluster[node].client();
        assert_eq!(client.query("SET lock 1; WAITAOF 1 2 0"), "1\n2");
        assert_eq!(client.query("WAITAOF 0 0 0"), "1\n2");

        cluster.set_disk(stalled, Disk::StalledFsync);
        assert_eq!(client.query("SET lock 2; WAITAOF 1 1 0"), "1\n1");
        assert_eq!(client.query("WAITAOF 1 2 300"), "1\n1");
        client.send("WAITAOF 1 2 0\r\n");
        cluster.set_disk(stalled, Disk::Healthy);
        assert_eq!(format!("{:?}", client.reply()), "Array([Integer(1), Integer(2)])");
    }

    // Redisson sends the write and the wait as one pipeline.
    let mut client = cluster[leader].client();
    client.send("SET lock 3\r\nWAITAOF 1 2 0\r\n");
    client.reply();
    assert_eq!(format!("{:?}", client.reply()), "Array([Integer(1), Integer(2)])");
}

#[test]
fn no_replica_fsyncs_a_store_without_a_wal() {
    let cluster = builder().sharded(false).start();
    assert_eq!(cluster[0].query("STORE CREATE pages PERSISTENCE disabled"), "16");
    cluster.wait_until_settled();
    let mut client = cluster[cluster.leader_of("pages", 0)].client();
    assert_eq!(info(&mut client, "persistence", "aof_enabled"), "1");
    assert_eq!(client.query("SELECT pages; SET page 1; WAIT 2 0"), "2");
    assert_eq!(client.query("WAITAOF 0 1 200").lines().last(), Some("0"));
    assert_eq!(info(&mut client, "persistence", "aof_enabled"), "0");
}
