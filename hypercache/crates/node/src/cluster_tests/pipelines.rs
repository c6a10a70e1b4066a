//! Pipelines on an unsharded store.

use super::*;

/// The number in each reply that has one.
fn numbers(replies: &[String]) -> Vec<u64> {
    assert!(!replies.iter().any(|reply| reply.starts_with('-')), "{replies:?}");
    replies.iter().filter_map(|reply| reply.rsplit([':', ' ']).next()?.parse().ok()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_transactions_run_once_and_in_order_while_the_leader_stops() {
    // The first node becomes the leader, and the second forwards to it.
    for node in [1, 2] {
        let mut group = Group::unsharded().await;
        let (mut client, mut slow) = (group.connect(node).await, group.connect(0).await);
        // A command on another database delays the stop until the pipeline is halfway.
        assert_eq!(slow.call("SELECT 1").await, "+OK");
        let delay = group.pause(0, Point::Locked);
        slow.write("SET slow 1").await;
        delay.reached().await;
        let halfway = group.pause_arrivals(0, Point::Locked, 40..41);
        let [waiting, handover] =
            [Point::AwaitsLongCommand, Point::HandoverBegun].map(|it| group.pause(0, it));
        let stopping = group.cluster.begin_stop(0);
        waiting.reached().await;
        let count = client.write("MULTI; INCR n; EXEC; INCR n; ".repeat(50) + "GET n").await;
        halfway.reached().await;
        drop((delay, waiting));
        handover.reached().await;
        drop((halfway, handover));
        assert_eq!(numbers(&client.read_many(count).await), Vec::from_iter((1..=100).chain([100])));
        group.finish_stop(stopping).await;
        assert!(group.is_led_by("n", NodeId(1)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_whose_leader_dies_is_not_repeated() {
    let mut group = Group::unsharded().await;
    let mut client = group.connect(1).await;
    assert_eq!(client.call("SET n 0").await, "+OK");
    let script = group.pause_arrivals(0, Point::Locked, 2..3);
    client.write("MULTI; GET n; EXEC; MULTI; INCR n; EXEC; EVAL return 0; INCR n; GET n").await;
    script.reached().await;
    group.until_replicated("n", &[1, 2]).await;
    group.crash(0);
    drop(script);
    group.mark_down(0);
    // If the first transaction were repeated, it would see the write of the second.
    assert_eq!(client.read_many(2).await, ["+OK", "+QUEUED"]);
    assert_eq!(client.try_read().await, None);
    assert_eq!(group.connect(1).await.call("GET n").await, "$1 1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_on_the_script_thread_wait_for_the_replicas_together() {
    let group = Group::unsharded().await;
    // While there is a monitor, every script runs on the script thread.
    let (mut monitor, mut client) = (group.connect(0).await, group.connect(0).await);
    assert_eq!([client.call("SET n 0").await, monitor.call("MONITOR").await], ["+OK"; 2]);
    let waits = || group.metric(0, "hypercache_replication_wait_seconds_count");
    let (before, script) = (waits(), "EVAL return(redis.call('incr','n')) 1 n");
    let acknowledgements = group.network.hold_responses(Route::new(0, None, Kind::Replicate));
    let count = client.write(format!("{script}; INCR n; ").repeat(20)).await;
    // The monitor shows each script, and also the command that the script calls.
    monitor.read_many(60).await;
    acknowledgements.reached().await;
    drop(acknowledgements);
    assert_eq!(numbers(&client.read_many(count).await), Vec::from_iter(1..=40));
    assert!(waits() - before <= 1.0);
    assert_eq!(group.connect(1).await.pipeline("READONLY; GET n").await, ["+OK", "$2 40"]);

    // Neither a script that fails nor a command that blocks holds the earlier replies.
    client.write(format!("{script}; EVAL error() 0; {script}; BLPOP empty 0")).await;
    let replies = client.read_many(3).await;
    assert!(replies[0] == ":41" && replies[1].starts_with('-') && replies[2] == ":42", "{replies:?}");
}
