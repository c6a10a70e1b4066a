//! Lost Raft state: of a majority, or in part on one node.

use std::fs;

use crate::support::cluster::founding::contents::{assert_contents, wait_until_replicated};
use crate::support::cluster::founding::quorum::{FORCE, filled, wait_for_voters};

#[test]
fn one_survivor_and_two_empty_replacements_recover_every_key() {
    let (mut cluster, expected) = filled(3, 3);
    assert!(cluster.cli(0, &FORCE).failure().contains("stop it first"));
    cluster.kill_all();
    (1..3).for_each(|index| cluster.wipe(index));
    assert!(cluster.cli(1, &FORCE).failure().contains("has no cluster metadata"));
    cluster.start(1);

    let log = || fs::read(cluster.data_dir(0).join("cluster/consensus.log")).unwrap();
    let before = log();
    let report = cluster.cli(0, &[&FORCE[..], &["--dry-run"]].concat()).success();
    assert!(report.contains("in-sync replica of 16 of 16 partitions"), "{report}");
    assert_eq!(log(), before);
    assert!(cluster.cli(0, &FORCE).success().contains("node-1 is now the only voter"));
    assert_eq!(fs::read(cluster.data_dir(0).join("cluster/previous-1/consensus.log")).unwrap(), before);

    cluster.start(0);
    cluster.start(2);
    wait_until_replicated(&cluster, 3);
    assert_contents(&cluster, &expected);
    wait_for_voters(&cluster, 3);
    cluster.kill(0);
    cluster.wait_until_healthy();
    assert_contents(&cluster, &expected);
}
