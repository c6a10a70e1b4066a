//! No command or route shows a restricted user the names of other keys, unless Redis does.

use hypercache_test_support::Cluster;

use crate::support::key_privacy::{
    ask, assert_private, check_reports, check_telemetry, load_until, start, try_all_commands, try_all_routes,
};

#[test]
fn a_standalone_node_shows_no_foreign_key() {
    let cluster = start(Cluster::builder().standalone(), "plain");
    let node = &cluster[0];
    check_telemetry(&[node], "hypercache.key.text");
    check_reports(node);
    try_all_routes(node, &[("since", "1h")]);
    try_all_commands(node);
    check_reports(node);
}

#[test]
fn the_prefix_of_a_foreign_key_is_hidden_too() {
    let cluster = start(Cluster::builder().standalone(), "prefix");
    check_telemetry(&[&cluster[0]], "hypercache.key.prefix");
}

#[test]
fn hashed_labels_are_shown_to_every_user() {
    let cluster = start(Cluster::builder().standalone(), "hashed");
    load_until(&cluster[0], "both queues have a series", || {
        let page = ask(&cluster[0], "alice", "/metrics");
        assert_private("/metrics", &page);
        page.matches("\nhypercache_queue_depth{").count() == 2
    });
}
