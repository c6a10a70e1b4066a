//! Scheduled backups of a cluster to directories.

use std::fs;

use hypercache_test_support::Cluster;
use hypercache_test_support::wait_until;

use crate::scheduled_backups::files;
use crate::scheduled_backups::info;
use crate::scheduled_backups::logged;
use crate::scheduled_backups::schedule;

#[test]
fn one_node_runs_a_backup_to_its_own_directory_and_one_that_cannot_is_passed_over() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).build();
    // The directory of the first node, whose turn it is, cannot be created.
    fs::write(cluster.directory(0).join("volume"), "").unwrap();
    for index in 0..3 {
        cluster.start_with(index, |command| schedule(command, "366d", "volume/archives"));
    }
    let last = |cluster: &Cluster, index: usize| info(&mut cluster[index].client(), "last_archive");
    let finished = |cluster: &Cluster, index: usize| logged(&cluster[index], "finished").len();
    wait_until("a backup has run", || finished(&cluster, 1) + finished(&cluster, 2) > 0);
    let runner = if finished(&cluster, 1) > 0 { 1 } else { 2 };
    let archive = last(&cluster, runner);
    assert!(files(&cluster.directory(runner).join("volume/archives")).contains(&archive));
    wait_until("every node reports it", || (0..3).all(|index| last(&cluster, index) == archive));
    wait_until("no node reports a failure", || info(&mut cluster[0].client(), "last_status") == "ok");

    // The other nodes cannot see the archive, but know that it exists.
    cluster.fail_over(runner);
    cluster.kill(3 - runner);
    cluster.start_with(3 - runner, |command| schedule(command, "366d", "volume/archives"));
    assert_eq!(last(&cluster, 3 - runner), archive);
    cluster.wait_for_status("the cluster has a quorum", |status| status["state"] == "ok");
    assert_eq!(finished(&cluster, 0) + finished(&cluster, 3 - runner), 0);
}
