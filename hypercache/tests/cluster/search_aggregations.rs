//! `FT.AGGREGATE`, its cursors, `GEO` fields and the counts of `FT.INFO`, on a node and in clusters.

use hypercache_test_support::{Cluster, STABLE_LEADERS};

use crate::support::search_aggregations::{PATIENT, assert_aggregates};

#[test]
fn any_node_aggregates_a_sharded_or_an_unsharded_store() {
    for is_sharded in [false, true] {
        let yaml = format!("{STABLE_LEADERS}\n{PATIENT}");
        let cluster = Cluster::builder().sharded(is_sharded).factor(2).yaml(&yaml).start();
        let asked = if is_sharded { 0 } else { (cluster.leader_of("default", 0) + 1) % 3 };
        assert_aggregates(&mut cluster[asked].client());
    }
}
