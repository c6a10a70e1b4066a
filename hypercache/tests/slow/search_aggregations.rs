//! `FT.AGGREGATE`, its cursors, `GEO` fields and the counts of `FT.INFO`, on a node and in clusters.

use hypercache_test_support::TestNode;

use crate::support::search::{CREATE, fill};
use crate::support::search_aggregations::{PATIENT, endless};

#[test]
fn an_aggregation_ends_at_the_memory_limit() {
    let node = TestNode::configured(&format!(
        "{PATIENT}\nnode: {{memory_limit: {}}}",
        crate::support::reservations::limit()
    ));
    let client = &mut node.client();
    assert_eq!(client.text(CREATE), "OK");
    fill(client, 0..1);
    assert!(client.text(&endless("")).starts_with("OOM"));
    crate::support::reservations::assert_within_limit(&node, "an aggregation");
}
