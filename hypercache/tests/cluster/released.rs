//! Compatibility with every release in `tests/released`: its data loads, and its interface still exists.

use crate::support::released::{assert_data_loads, stored_clusters};

#[test]
fn cluster_data_loads_through_every_node_and_after_a_restart() {
    for (release, name, options) in stored_clusters() {
        assert_data_loads(&release, name, options);
    }
}
