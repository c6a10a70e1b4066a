//! Tests the WAL with its background thread.

use std::time::Duration;

use hypercache_config::Persistence;

use super::*;
use crate::log::Log;

fn start(disk: &FaultyDisk) -> Log {
    Log::open(Arc::new(disk.clone()), Path::new(DIRECTORY), ID, options(), 1, b"header", None).unwrap()
}

fn wait(what: impl Fn() -> bool) {
    for _ in 0..5000 {
        if what() {
            return;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    panic!("timed out");
}

fn periodic(log: &Log, interval: Duration, batch_size: usize) -> AppendOptions {
    log.set_policy(0, &Persistence { fsync_interval: interval, batch_size, ..Persistence::default() });
    AppendOptions { fsync: Fsync::Periodic, ..ALWAYS }
}

#[tokio::test]
async fn one_fsync_serves_many_waiters() {
    let disk = FaultyDisk::default();
    let log = Arc::new(start(&disk));
    // Only a waiter causes an fsync, and the tasks start after the last append.
    let handling = periodic(&log, Duration::from_secs(3600), 1_000_000);
    let waiting: Vec<_> = (0..50)
        .map(|_| {
            let (log, sequence) = (Arc::clone(&log), log.append(b"x", handling));
            tokio::spawn(async move {
                log.until_synced(sequence).await.unwrap();
                assert!(log.synced() >= sequence);
            })
        })
        .collect();
    for one in waiting {
        one.await.unwrap();
    }
    assert_eq!(log.synced(), 50);
    assert!(log.tally().syncs < 50, "{:?}", log.tally());
}

#[test]
fn records_are_synced_after_the_interval() {
    let log = start(&FaultyDisk::default());
    let (interval, began) = (Duration::from_millis(30), std::time::Instant::now());
    log.append(b"x", periodic(&log, interval, 1_000_000));
    assert!(log.unsynced_since().is_some() || began.elapsed() >= interval);
    wait(|| log.synced() == 1);
    wait(|| log.unsynced_since().is_none());
}

#[test]
fn records_are_synced_when_the_batch_is_full() {
    let log = start(&FaultyDisk::default());
    let handling = periodic(&log, Duration::from_secs(3600), 10);
    for _ in 0..9 {
        log.append(b"x", handling);
    }
    std::thread::sleep(Duration::from_millis(50));
    assert_eq!(log.synced(), 0);
    log.append(b"x", handling);
    wait(|| log.synced() == 10);
}

#[test]
fn a_full_segment_is_rotated() {
    let disk = FaultyDisk::default();
    let log = start(&disk);
    for _ in 0..60 {
        let sequence = log.append(&record(log.appended() + 1), ALWAYS);
        log.write(sequence).unwrap();
    }
    wait(|| log.segments() > 1);
    log.shutdown().unwrap();
    assert_eq!(read(&disk.crash(Tear::All), 1).records.len(), 60);
}

#[tokio::test]
async fn writes_to_a_full_disk_are_retried() {
    let disk = FaultyDisk::default();
    let log = start(&disk);
    disk.set_capacity(Some(100));
    let sequence = log.append(&record(1), ALWAYS);
    assert!(log.until_synced(sequence).await.is_err());
    assert!(log.check().is_err());
    disk.set_capacity(None);
    wait(|| log.check().is_ok());
    log.until_synced(sequence).await.unwrap();
    assert_eq!(read(&disk.crash(Tear::All), 1).records, [1]);
}

#[tokio::test]
async fn waiters_get_an_error_when_the_fsync_fails() {
    let disk = FaultyDisk::default();
    let log = start(&disk);
    disk.fail_only("sync", 1, Fault::Once(ErrorKind::Other));
    let sequence = log.append(b"x", ALWAYS);
    assert!(log.until_synced(sequence).await.is_err());
    assert!(matches!(log.state(), LogState::Broken(_)));
    log.begin_repair(b"header").unwrap();
    assert!(log.until_synced(sequence).await.is_err());
    log.finish_repair().unwrap();
    log.until_synced(sequence).await.unwrap();
    let sequence = log.append(b"x", ALWAYS);
    log.until_synced(sequence).await.unwrap();
    drop(log);
}

#[tokio::test]
async fn waiting_on_a_closed_wal_fails() {
    let log = start(&FaultyDisk::default());
    log.append(b"x", ALWAYS);
    log.shutdown().unwrap();
    log.until_synced(1).await.unwrap();
    let sequence = log.append(b"x", ALWAYS);
    assert!(log.until_synced(sequence).await.is_err());
}
