//! With Valkey 9.1.

use crate::import::source::VALKEY;
use crate::process::TestNode;
use crate::redis_replication::follow;
use crate::redis_replication::serve;

#[test]
fn a_node_follows() {
    follow::standalone(VALKEY, "yes");
}

#[test]
fn a_sharded_cluster_follows() {
    follow::clustered(VALKEY, true);
}

#[test]
fn a_node_is_followed() {
    serve::compare(&TestNode::start(), VALKEY);
}
