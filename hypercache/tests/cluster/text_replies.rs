//! The `TEXT` option, and the subcommands that print the same lines.

use hypercache_test_support::{Cluster, STABLE_LEADERS};

use crate::support::text_replies::{check_reports, pages};

#[test]
fn every_node_of_a_cluster_replies_in_lines_and_names_a_missing_one() {
    let mut cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    check_reports(&Vec::from_iter(cluster.running()));
    cluster.kill(2);
    for page in pages(&cluster[0], "CLIENT COSTS", "clients") {
        assert!(page.contains("\nIncomplete: no reply from node-3 ("), "{page}");
    }
    assert_eq!(cluster[0].cli(&["clients"]).code, Some(3));
}
