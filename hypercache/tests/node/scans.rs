//! A scan that completes returns every element, whatever happens between its pages.

use hypercache_test_support::Cluster;

use crate::support::scans::{Scan, assert_complete, compressed_node};

#[test]
fn a_compressed_hash_is_scanned_completely() {
    assert_eq!(Scan::new("HSCAN hash").finish(&mut compressed_node().client()).len(), 100);
}

#[test]
fn scans_continue_after_a_restart() {
    let mut cluster = Cluster::builder().standalone().persistence("snapshot_only").start();
    let restart = |cluster: &mut Cluster| {
        cluster.restart(0);
        cluster[0].wait_until_ready();
    };
    assert_complete(&mut cluster, 0, &[&restart]);
}
