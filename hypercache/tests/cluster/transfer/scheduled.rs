//! Scheduled backups of a cluster to directories.

use std::fs;

use hypercache_test_support::{Cluster, temp_dir, wait_until};

use crate::support::scheduled_backups::copies::copy;
use crate::support::scheduled_backups::{cli, files, info, logged, schedule};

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

#[test]
fn a_cluster_keeps_its_series_through_restarts_and_a_copy_of_it_starts_another() {
    let place = temp_dir();
    let builder = Cluster::builder().factor(3).persistence("aof+snapshot");
    let builder = builder.env("HYPERCACHE_BACKUP_DESTINATION", place.path().to_str().unwrap());
    let mut cluster =
        builder.env("HYPERCACHE_BACKUP_SCHEDULE", "1s").env("HYPERCACHE_BACKUP_KEEP", "1").start();
    assert_eq!(cluster.any().client().text_when_served("SET a 1"), "OK");
    let series = || -> Vec<String> {
        let mut names: Vec<_> =
            files(place.path()).iter().map(|name| name.rsplit_once('-').unwrap().0.to_owned()).collect();
        names.dedup();
        names
    };
    let back_up = |cluster: &Cluster| {
        let finished = || cluster.running().map(|node| logged(node, "finished").len()).sum::<usize>();
        let before = finished();
        wait_until("two more backups have run", || finished() >= before + 2);
    };
    let replace_with_copy = |cluster: &Cluster, index: usize| {
        let original =
            cluster.directory(index).join(format!("original-{}", files(cluster.directory(index)).len()));
        fs::rename(cluster.data_dir(index), &original).unwrap();
        copy(&original, &cluster.data_dir(index));
    };
    back_up(&cluster);
    cluster.stop_all();
    replace_with_copy(&cluster, 0);
    cluster.start_nodes(&[1, 2]);
    back_up(&cluster);
    cluster.start(0);
    wait_until("the copied node runs the backups", || {
        info(&mut cluster[0].client(), "last_archive").starts_with(&series()[0])
    });
    back_up(&cluster);
    cluster.stop_all();
    assert_eq!(series().len(), 1, "{:?}", files(place.path()));

    let before = files(place.path());
    (0..3).for_each(|index| replace_with_copy(&cluster, index));
    cluster.start_all();
    back_up(&cluster);
    assert!(files(place.path()).is_superset(&before) && series().len() == 2, "{:?}", files(place.path()));
    assert!(cli(place.path(), "restore . --latest --verify-only").failure().contains("several clusters"));
    assert!(cluster.running().all(|node| logged(node, "missing").is_empty()));
}
