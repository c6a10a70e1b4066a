use futures_util::FutureExt;

use super::*;

const PARTITION: Partition = Partition { group: hypercache_config::PlacementGroup::sharded(2), number: 3 };

fn open() -> (Stream, Arc<SenderSignal>) {
    let stream = Stream::new(PARTITION, 2, true);
    stream.open(1, 7);
    (stream, Arc::default())
}

#[tokio::test]
async fn replies_wait_for_the_required_replicas() {
    let (stream, signal) = open();
    let follower = |node, required| (NodeId(node), required, Arc::clone(&signal));
    stream.set_followers(&[follower(1, true), follower(2, true), follower(3, false)], false);
    assert_eq!((stream.unconfirmed(0), stream.all_unconfirmed()), (None, None));
    stream.push(b"a", [0], None);
    stream.push(b"b", [1], None);
    let awaited = stream.unconfirmed(0).unwrap();
    assert_eq!((awaited.term, awaited.index), (1, 1));
    stream.confirm(NodeId(1), 1, 2, 0);
    stream.confirm(NodeId(3), 1, 2, 0);
    assert!(stream.unconfirmed(0).is_some(), "one of two is not enough");
    stream.confirm(NodeId(2), 1, 1, 0);
    assert_eq!((stream.unconfirmed(0), stream.unconfirmed(1).unwrap().index), (None, 2));
    stream.until_confirmed(1, 1).await.unwrap();
    stream.set_followers(&[follower(1, true), follower(2, false)], false);
    stream.until_confirmed(1, 2).await.unwrap();
    stream.set_followers(&[], true);
    stream.push(b"c", [1], None);
    assert_eq!(stream.confirmed(), 2, "the in-sync set is too small");
}

#[test]
fn an_entry_does_not_retain_its_receive_buffer() {
    let stream = Stream::new(PARTITION, 2, true);
    let mut frame = Bytes::from(vec![1; 16 << 10]);
    let entry = frame.split_to(10);
    assert!(!frame.is_unique());
    stream.follow(5, &[entry]);
    assert!(frame.is_unique());
}

#[tokio::test]
async fn an_entry_unconfirmed_at_the_end_of_a_term_is_not_acknowledged() {
    let (stream, signal) = open();
    stream.set_followers(&[(NodeId(1), true, signal)], false);
    stream.push(b"a", [0], None);
    stream.push(b"b", [0], None);
    stream.confirm(NodeId(1), 1, 1, 0);
    let stream = Arc::new(stream);
    let waiting = tokio::spawn({
        let stream = Arc::clone(&stream);
        async move { stream.until_confirmed(1, 2).await }
    });
    tokio::task::yield_now().await;
    stream.close();
    assert_eq!(waiting.await.unwrap(), Err(Over));
    assert_eq!(stream.until_confirmed(1, 1).await, Ok(()));
    stream.push(b"c", [0], None);
    stream.open(2, 8);
    assert_eq!((stream.last(), stream.term()), (2, 2));
    assert_eq!(stream.until_confirmed(1, 2).await, Err(Over), "even if the replicas have it by now");
    assert_eq!(stream.unconfirmed(1).unwrap().index, 2, "a new leader must confirm all entries again");
}

fn is_woken(signal: &SenderSignal) -> bool {
    signal.woken().now_or_never().is_some()
}

#[tokio::test]
async fn entries_wait_for_a_flush_and_only_an_idle_sender_is_woken() {
    let (stream, signal) = open();
    stream.set_followers(&[(NodeId(1), true, Arc::clone(&signal))], false);
    assert!(is_woken(&signal));
    signal.set_idle(true);
    stream.push(b"a", [0], None);
    stream.push(b"b", [1], None);
    assert_eq!((stream.flushed(), is_woken(&signal)), (0, false));
    assert_eq!(stream.until_confirmed(1, 1).now_or_never(), None);
    assert_eq!((stream.flushed(), is_woken(&signal)), (2, true), "a waiting reply flushes all entries");
    stream.push(b"c", [0], None);
    stream.flush(3);
    assert_eq!((stream.flushed(), is_woken(&signal)), (3, false), "the sender is busy");
    for _ in 3..FLUSH_ENTRIES {
        stream.push(b"d", [0], None);
    }
    assert_eq!((stream.flushed(), is_woken(&signal)), (FLUSH_ENTRIES, true));
    stream.push(b"e", [0], None);
    stream.set_followers(&[(NodeId(1), true, Arc::clone(&signal))], false);
    assert_eq!(stream.flushed(), stream.last(), "an entry that no reply waits for is sent too");
}

#[test]
fn a_replica_that_no_reply_waits_for_is_sent_each_entry() {
    let (stream, signal) = open();
    stream.set_followers(&[(NodeId(1), false, Arc::clone(&signal))], false);
    assert!(is_woken(&signal));
    signal.set_idle(true);
    stream.push(b"a", [0], None);
    assert_eq!((stream.confirmed(), stream.flushed(), is_woken(&signal)), (1, 1, true));
    assert!(!stream.is_settled());
}

/// A stream with one replica that is out of sync, and a function that appends entries of 10 KB.
fn with_absent_replica(limits: BacklogLimits) -> (Arc<Stream>, impl Fn(usize)) {
    let (stream, signal) = open();
    stream.limit_backlog(limits);
    stream.set_followers(&[(NodeId(1), false, signal)], false);
    let stream = Arc::new(stream);
    let writer = Arc::clone(&stream);
    (stream, move |entries| {
        (0..entries).for_each(|_| assert!(writer.push(&[0; 10_000], [0], None).is_some()))
    })
}

#[test]
fn replies_wait_for_the_spool_when_the_backlog_is_full() {
    let limits = BacklogLimits { normal: 64 << 10, syncing: 1 << 20 };
    let (stream, push) = with_absent_replica(limits);
    push(50);
    assert_eq!(stream.confirmed(), 50);
    push(150);
    assert!(stream.confirmed() < 200 && stream.state().can_resume(Position::default()));
    stream.state().retention.as_mut().unwrap().released = 200;
    stream.regulate(stream.state(), None, true);
    assert_eq!(stream.confirmed(), 200);
    assert!(stream.state().backlog.bytes() <= limits.normal);
}

#[test]
fn without_a_spool_a_replica_is_given_up_instead_of_delaying_replies() {
    let limits = BacklogLimits { normal: 64 << 10, syncing: 1 << 20 };
    let (stream, push) = with_absent_replica(limits);
    stream.state().followers.get_mut(&NodeId(1)).unwrap().image = Some(0);
    stream.regulate(stream.state(), None, false);
    push(50);
    assert_eq!(stream.state().lose_overrun_replicas(true, Instant::now()), []);
    push(150);
    assert_eq!(stream.confirmed(), 200);
    assert!(stream.state().backlog.bytes() <= limits.syncing);
    assert_eq!(stream.state().lose_overrun_replicas(true, Instant::now()), [NodeId(1)]);
}

#[test]
fn only_an_overrun_of_a_full_sync_counts_and_only_until_the_replica_is_in_sync() {
    for (image, has_synced, expected) in [(None, false, 0), (Some(0), false, 1), (None, true, 1)] {
        let (stream, push) = with_absent_replica(BacklogLimits { normal: 64 << 10, syncing: 1 << 20 });
        let overrun_syncs = || stream.state().followers[&NodeId(1)].overrun_syncs;
        for follower in stream.state().followers.values_mut() {
            (follower.image, follower.has_synced) = (image, has_synced);
        }
        stream.regulate(stream.state(), None, false);
        push(200);
        assert_eq!(stream.state().lose_overrun_replicas(true, Instant::now()), [NodeId(1)]);
        assert_eq!(overrun_syncs(), expected);
        stream.set_followers(&[(NodeId(1), true, open().1)], false);
        assert_eq!(overrun_syncs(), 0);
    }
}

#[test]
fn replies_wait_for_the_throttle_and_for_a_replica_that_is_joining() {
    let (stream, push) = with_absent_replica(BacklogLimits::default());
    stream.regulate(stream.state(), Some(2), true);
    push(5);
    assert_eq!(stream.confirmed(), 2);
    stream.state().followers.get_mut(&NodeId(1)).unwrap().is_joining = true;
    stream.regulate(stream.state(), None, true);
    assert_eq!(stream.confirmed(), 2);
    stream.confirm(NodeId(1), 1, 4, 0);
    assert_eq!(stream.confirmed(), 4);
}

/// An open stream whose only replica, node 1, holds a read lease.
fn with_reader() -> (Stream, ReadLease) {
    let (stream, signal) = open();
    let until = Instant::now() + std::time::Duration::from_secs(3600);
    let lease = ReadLease { until, version: 1, is_revoking: false };
    stream.set_followers(&[(NodeId(1), true, signal)], false);
    assert_eq!(stream.grant_read_lease(NodeId(1), 1, lease), None, "its position is unknown");
    stream.confirm(NodeId(1), 1, 0, 1);
    assert_eq!(stream.grant_read_lease(NodeId(1), 2, lease), None, "another generation");
    assert!(stream.grant_read_lease(NodeId(1), 1, lease).is_some());
    (stream, lease)
}

#[test]
fn a_write_waits_for_a_removed_replica_until_its_read_lease_has_ended() {
    let (stream, lease) = with_reader();
    stream.set_followers(&[], false);
    stream.push(b"a", [0], None);
    assert_eq!((stream.confirmed(), stream.is_settled()), (0, false));
    assert_eq!(stream.grant_read_lease(NodeId(1), 1, lease), None);
    let [(node, lease)] = stream.review_read_leases()[..] else { panic!("the lease is not revoked") };
    assert!(stream.review_read_leases().is_empty() && stream.confirmed() == 0);
    stream.end_read_lease(node, lease);
    assert_eq!((stream.confirmed(), stream.leased_generation()), (1, None));
}

#[test]
fn a_write_to_two_partitions_is_confirmed_in_neither_until_all_readers_have_it() {
    let ((one, _), (other, _), write) = (with_reader(), with_reader(), Arc::new(()));
    for stream in [&one, &other] {
        stream.push(b"before", [0], None);
        stream.push(b"both", [0], Some(&write));
    }
    drop(write);
    one.confirm(NodeId(1), 1, 2, 1);
    assert_eq!(one.confirmed(), 1);
    other.confirm(NodeId(1), 1, 2, 1);
    one.release_spanning();
    assert_eq!((one.confirmed(), other.confirmed()), (2, 2));
}
