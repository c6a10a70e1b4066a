//! `FT.AGGREGATE`, its cursors, `GEO` fields and the counts of `FT.INFO`, on a node and in clusters.

use hypercache_test_support::{TestNode, wait_until};

use crate::support::search::{CREATE, fill};
use crate::support::search_aggregations::{PATIENT, ask, assert_aggregates, endless, has_cursors, page};

#[test]
fn a_node_aggregates() {
    let node = TestNode::configured(PATIENT);
    let client = &mut node.client();
    assert_aggregates(client);
    for line in ["MULTI", "DEL doc:0", "FT.AGGREGATE docs * GROUPBY 0 REDUCE MIN 1 @n AS m"] {
        client.run(line);
    }
    assert_eq!(ask(client, "EXEC"), "1 1 m 1");
    page(client, "FT.AGGREGATE docs * LOAD 1 n WITHCURSOR COUNT 1 MAXIDLE 1");
    wait_until("the idle cursor is closed", || has_cursors(client, 0));
    let open = "FT.AGGREGATE docs * LOAD 1 n LIMIT 0 2 WITHCURSOR COUNT 1";
    (0..128).for_each(|_| drop(page(client, open)));
    assert!(ask(client, open).starts_with("ERR INDEX_CURSOR_LIMIT"));
}

#[test]
fn an_aggregation_ends_at_its_timeout() {
    let node = TestNode::configured(PATIENT);
    let client = &mut node.client();
    assert_eq!(client.text(CREATE), "OK");
    fill(client, 0..1);
    assert!(client.text(&endless("TIMEOUT 50")).starts_with("ERR Timeout limit was reached"));
}
