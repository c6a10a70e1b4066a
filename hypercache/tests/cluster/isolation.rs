//! Budgets hold on replicas and after a failover.

use hypercache_test_support::Cluster;

use crate::support::isolation::{NODE, Teams};

#[test]
fn no_store_within_its_budget_is_harmed() {
    for (seed, (is_sharded, factor)) in (0..).zip([(false, 3), (true, 3), (true, 2)]) {
        let mut cluster = Cluster::builder().sharded(is_sharded).factor(factor).yaml(NODE).start();
        let mut teams = Teams::create(&mut cluster[0].client(), seed);
        cluster.wait_until_settled();
        teams.write(&mut cluster[1].client());
        cluster.running().for_each(|node| teams.assert_unharmed(node));
        cluster.wait_until_in_sync();
        cluster.fail_over(cluster.leader_of("modest-1", 0));
        teams.write(&mut cluster.any().client());
        cluster.running().for_each(|node| teams.assert_unharmed(node));
    }
}
