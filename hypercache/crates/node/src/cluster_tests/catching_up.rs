//! How a replica rejoins the in-sync set.

use std::fs;

use hypercache_cluster::metadata::Change;
use hypercache_cluster_replication::LocalStorage;
use hypercache_cluster_replication::message::Message;

use super::*;

/// This many values of `fill` exceed the backlog.
const MANY: usize = 400;
const FEW: usize = 150;

/// Writes values of 20 KB to one partition, which node 0 initially leads.
async fn fill(group: &Group, node: u32, keys: usize) {
    let (mut client, value, tag) = (group.connect(node).await, "v".repeat(20_000), key_of(0, "tag", 0));
    for key in 0..keys {
        assert_eq!(client.call(format!("SET {{{tag}}}{key} {value}")).await, "+OK");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn a_replica_that_missed_more_than_the_backlog_catches_up_from_the_spool() {
    for (is_sharded, restarts) in [(false, true), (false, false), (true, true)] {
        let change = |config: &mut Config| {
            if restarts {
                persistent(config);
            }
        };
        let mut group =
            if is_sharded { Group::sharded(3, change).await } else { Group::unsharded_with(3, change).await };
        fill(&group, 1, 20).await;
        // The leader goes away, so that its successor has never seen the old leader as a replica.
        if restarts {
            group.stop(0).await;
        } else {
            // An entry that only the old leader has would need a full sync.
            group.views[0].end_lease();
            group.until_replicated("key", &[1, 2]).await;
            group.isolate(0).await;
        }
        group.until_leaders_serve().await;
        fill(&group, 1, MANY).await;
        let leader = group.replication(NodeId(1));
        until("the writes are spooled", || leader.catch_up_costs().0 > 0).await;

        if restarts {
            group.restart(0).await
        } else {
            group.reconnect(0)
        }
        group.until_settled().await;
        group.until_logged("replication-spool-sent").await;
        assert!(group.metric(1, "hypercache_replication_catch_ups_total") > 0.0);
        let operation = r#"hypercache_operation_duration_seconds_count{operation="replication.catch_up""#;
        until("the operation is measured", || group.metric(1, operation) > 0.0).await;
        for action in ["replication-copy-sent", "replication-copy-repeated", "replication-copy-failed"] {
            assert!((0..3).all(|node| group.events(node, action).is_empty()), "{action}");
        }
        until("the spool is deleted", || leader.catch_up_costs().0 == 0).await;
        assert_eq!((group.keys_on(0), group.check_replicas()), (MANY, MANY));
    }
}

/// The only replica, node 1, has stopped with `FEW` keys, and needs a full sync to get the remaining keys.
async fn with_stale_replica() -> Group {
    let mut group = Group::unsharded_with(2, |config| {
        persistent(config);
        config.cluster.spool_max_size = 0;
    })
    .await;
    fill(&group, 0, FEW).await;
    group.stop(1).await;
    fill(&group, 0, MANY).await;
    // Even without a spool, the leader keeps the writes for a replica that returns within a second.
    group.until_logged("replication-spool-overrun").await;
    group
}

fn staged_files(group: &Group) -> usize {
    fs::read_dir(group.configs[1].node.data_dir.join("full-sync")).map_or(0, Iterator::count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn a_replica_has_its_old_data_or_the_new_if_its_leader_is_lost_during_a_full_sync() {
    let is_end = |request: &Request| matches!(Message::read(request.body.clone()), Ok(Message::SyncEnd(_)));
    for (point, keys) in
        [(None, FEW), (Some(Point::FullSyncStaged), FEW), (Some(Point::FullSyncEmptied), MANY)]
    {
        let mut group = with_stale_replica().await;
        group.load(1).await;
        let pause = point.map(|point| group.pause(1, point));
        let end = group.network.hold_requests(Route::new(0, 1, Kind::Copy).matching(is_end));
        group.rejoin(1);
        end.reached().await;
        if let Some(pause) = &pause {
            drop(end);
            pause.reached().await;
        }
        assert_eq!(staged_files(&group), 1);
        group.node(1).state.durability.wal().unwrap().sync().unwrap();
        group.crash(1);
        group.crash(0);
        drop(pause);

        fs::remove_dir_all(&group.configs[0].node.data_dir).unwrap();
        group.restart(0).await;
        group.restart(1).await;
        let id = group.partition_of("key");
        group
            .until(|map| map.get(id).is_some_and(|it| it.leader.is_some() || it.recovery.reports.len() == 3))
            .await;
        let partition = group.map().get(id).unwrap().clone();
        if partition.leader.is_none() {
            group.apply(Change::AcceptLoss { partitions: vec![(id, partition.generation)] });
        }
        group.until_in_sync(2).await;
        assert_eq!(group.connect(1).await.call("DBSIZE").await, format!(":{keys}"), "{point:?}");
        assert_eq!(staged_files(&group), 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_cannot_stage_a_full_sync_loads_it_directly() {
    let mut group = with_stale_replica().await;
    fs::write(group.configs[1].node.data_dir.join("full-sync"), "not a directory").unwrap();
    group.restart(1).await;
    group.until_in_sync(2).await;
    group.until_logged("replication-staging-skipped").await;
    group.hand_over_to(1).await;
    assert_eq!(group.connect(1).await.call("DBSIZE").await, format!(":{MANY}"));
}
