//! A leftover `--replicaof` never erases data.

use hypercache_test_support::{Cluster, Port};

use crate::support::redis_replication::cut_over::assert_declined;

#[test]
fn a_node_that_joins_with_the_flag_does_not_make_the_cluster_follow() {
    let (mut cluster, primary) = (Cluster::builder().size(1).factor(1).start(), Port::reserve());
    assert_eq!(cluster[0].client().text_when_served("SET own 1"), "OK");
    cluster.configure(|it| it.flags(&["--replicaof", &primary.address().to_string()]));
    let joined = cluster.add();
    cluster.start(joined);
    assert_declined(&cluster[joined]);
    assert_eq!(cluster[joined].client().text_when_served("INCR own"), "2");
}
