//! Leaders that crash or stop.

use hypercache_test_support::{Cluster, Disk, STABLE_LEADERS, wait_until, wire};

use crate::support::cluster::reachability::raft_roles;

/// The crashing node is the only in-sync replica of some new partitions, and its failing disk cannot record that.
#[test]
fn a_crash_as_a_migration_begins_blocks_no_partition() {
    let mut cluster = Cluster::builder().faults().persistence("aof_only").yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let [healthy, crashed, _] = raft_roles(&cluster);
    let (mut client, key) = (cluster[healthy].client(), cluster.tag_led_by(crashed));
    assert_eq!(client.text_when_served(&format!("SET {key} 1")), "OK");
    cluster.set_disk(crashed, Disk::FailingWrites);
    client.send(wire(&["STORE", "ALTER", "default", "REPLICAS", "2"]));
    wait_until("the migration has begun", || !cluster[healthy].status()["migrations"][0].is_null());
    cluster.kill(crashed);
    cluster.set_disk(crashed, Disk::Healthy);
    cluster.start(crashed);
    cluster.wait_for_status("the migration has ended", |status| status["migrations"][0].is_null());
    cluster.wait_until_settled();
    assert_eq!(cluster[healthy].client().text_when_served(&format!("GET {key}")), "1");
    assert!(cluster.running().all(|node| !node.events().contains(&"cluster-data-lost".to_owned())));
}

#[test]
fn a_leader_hands_over_before_it_stops() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    let leader = cluster.leader_of("default", 0);
    assert_eq!(cluster[leader].client().text_when_served("SET key 1"), "OK");
    cluster.wait_until_settled();
    let leading = |cluster: &Cluster| -> Vec<usize> {
        let leads =
            |node: &usize| cluster[*node].get("/health").json()["cluster"]["leads_default_store"] == true;
        (0..3).filter(|node| cluster.is_running(*node)).filter(leads).collect()
    };
    assert_eq!(leading(&cluster), [leader]);
    let log = cluster[leader].stop().stdout;
    let (_, stopping) = log.split_once("node-stopping").unwrap();
    assert!(stopping.contains("replication-handed-over"), "{stopping}");
    assert_eq!(cluster.any().client().text_when_served("GET key"), "1");
    wait_until("only the new leader reports that it leads", || {
        leading(&cluster) == [cluster.leader_of("default", (leader + 1) % 3)]
    });
}
