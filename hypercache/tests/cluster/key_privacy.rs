//! No command or route shows a restricted user the names of other keys, unless Redis does.

use hypercache_test_support::Cluster;

use crate::support::key_privacy::{
    check, check_history, check_reports, check_telemetry, start, try_all_commands, try_all_routes,
};

#[test]
fn a_non_leader_shows_no_foreign_key() {
    let cluster = start(Cluster::builder().factor(1).sharded(false), "plain");
    let leader = cluster.leader_of("default", 0);
    let nodes = [0, 1, 2].map(|offset| &cluster[(leader + offset) % 3]);
    let (name, other) = (Cluster::name(leader), nodes[1]);
    check_telemetry(&nodes, "hypercache.key.text");
    check(&[other], &format!("/api/events?node={name}"), ("admin", "zebra:hot"), "key-hot");
    check_reports(other);
    check_history(&nodes);
    try_all_routes(other, &[("since", "1h"), ("scope", "cluster"), ("node", &name)]);
    try_all_commands(other);
    check_reports(other);
}
