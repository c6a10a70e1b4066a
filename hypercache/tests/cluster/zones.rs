//! The availability zone that a node reports.

use hypercache_test_support::{Cluster, wait_until};

use crate::views::cluster_client;

#[test]
fn slots_and_shards_show_the_zone_of_each_member_that_has_one() {
    let mut cluster = Cluster::builder().build();
    cluster.start_with(0, |command| _ = command.env("HYPERCACHE_CLUSTER_ZONE", "eu-1a"));
    cluster.start_nodes(&[1, 2]);
    cluster.wait_until_healthy();
    let zones = |line: &str| {
        let reply = cluster_client(&cluster[2]).query(line);
        let mut zones =
            Vec::from_iter(reply.split("availability-zone\n").skip(1).filter_map(|it| it.lines().next()));
        zones.sort_unstable();
        zones.dedup();
        zones.join(" ")
    };
    assert_eq!([zones("CLUSTER SLOTS"), zones("CLUSTER SHARDS")], ["eu-1a"; 2]);
    assert_eq!(cluster[1].query("CONFIG SET availability-zone eu-1b"), "OK");
    wait_until("the other nodes know the zone", || zones("CLUSTER SHARDS") == "eu-1a eu-1b");
    assert_eq!(cluster[2].query("CONFIG GET availability-zone"), "availability-zone\n");
}
