//! The clusters of every release in `tests/released` open with all their data.

use hypercache_cluster::features::LOWEST;

use crate::support::released::{assert_data_loads, assert_replies, nodes_of, stored_clusters};

#[test]
fn cluster_data_loads_through_every_node_and_after_a_restart() {
    for (release, name, options) in stored_clusters() {
        assert_data_loads(&release, name, options);
    }
}

#[test]
fn the_feature_level_is_raised_while_a_member_is_down() {
    for (release, name, options) in stored_clusters() {
        let mut cluster = nodes_of(&release, name, options);
        cluster.start_nodes(&[0, 1]);
        cluster.wait_for_status("the feature level is raised", |status| status["feature_level"] == LOWEST);
        cluster.start(2);
        cluster.wait_until_in_sync();
        assert_replies(&cluster[2], &release.join(format!("{name}.json")), "the late member");
    }
}
