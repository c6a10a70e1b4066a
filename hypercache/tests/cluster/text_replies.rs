//! The `TEXT` option, and the subcommands that print the same lines.

use hypercache_test_support::{Cluster, STABLE_LEADERS};

use crate::support::text_replies::{TEAMS, check_reports, check_stores, pages};

#[test]
fn every_node_of_a_cluster_replies_in_lines_and_names_a_missing_one() {
    let mut cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    check_reports(&Vec::from_iter(cluster.running()));
    cluster.kill(2);
    for (command, subcommand) in [("CLIENT COSTS", "clients"), ("STORE LIST", "stores")] {
        for page in pages(&cluster[0], command, subcommand) {
            assert!(page.contains("\nIncomplete: no reply from node-3 ("), "{page}");
        }
        assert_eq!(cluster[0].cli(&[subcommand]).code, Some(3));
    }
}

#[test]
fn every_node_reports_the_same_use_of_replicated_stores() {
    let yaml = format!("{STABLE_LEADERS}\n{TEAMS}");
    let cluster = Cluster::builder().sharded(false).factor(3).yaml(&yaml).start();
    check_stores(&Vec::from_iter(cluster.running()));
}
