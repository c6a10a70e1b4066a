//! No command or route shows a restricted user the names of other keys, unless Redis does.

use hypercache_test_support::Cluster;

use crate::support::key_privacy::{
    ask, check, check_reports, check_telemetry, start, try_all_commands, try_all_routes,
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
fn by_default_a_user_sees_hashed_labels_but_no_foreign_pattern() {
    let cluster = start(Cluster::builder().standalone(), "hashed");
    let node = &cluster[0];
    // `alice` is a person's name, so her pattern and her queue are hashed.
    check(&[node], "/metrics", ("prometheus", "prefix=\"zebra:*\""), "\nhypercache_prefix_keys{");
    check(&[node], "/metrics", ("prometheus", "queue=\"zebra:queue:"), "\nhypercache_queue_depth{");
    assert!(!ask(node, "prometheus", "/metrics").contains("=\"alice:"));
}
