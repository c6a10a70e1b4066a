//! A leftover `--replicaof` never erases data.

use hypercache_test_support::{Cluster, Port, wait_until};

use crate::support::redis_replication::cut_over::assert_declined;
use crate::support::redis_replication::info;

#[test]
fn a_cluster_stops_following_when_its_flag_is_removed() {
    let primary = Port::reserve();
    let yaml = format!("replicaof: {{address: '{}'}}", primary.address());
    let mut cluster = Cluster::builder().size(1).factor(1).yaml(&yaml).start();
    wait_until("it follows", || info(&mut cluster[0].client(), "role") == "slave");
    cluster.stop_all();
    cluster.configure(|it| it.flags(&["--replicaof", "no one"]));
    cluster.start_all();
    wait_until("it accepts writes", || cluster[0].query("SET own 1") == "OK");
}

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
