//! Tests the WAL on a disk with injected faults.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

use hypercache_config::{Compression, Fsync};

use crate::disk::Disk;
use crate::disk::faulty::{Fault, FaultyDisk, Tear};
use crate::log::inner::Inner;
use crate::log::read::{Ending, Item, Reader, cut};
use crate::log::writer::Location;
use crate::log::{AppendOptions, LogOptions, LogState, Sequence, frame};

mod crash;
mod damage;
mod golden;
mod thread;

const DIRECTORY: &str = "/log";
const ID: u64 = 0x1234;
const ALWAYS: AppendOptions =
    AppendOptions { store: 0, fsync: Fsync::Always, compression: Compression::None };

fn options() -> LogOptions {
    LogOptions { segment_size: 2000, buffer_limit: 1 << 20, ..LogOptions::default() }
}

/// A WAL without its background thread, so that disk calls are deterministic.
fn open(disk: &FaultyDisk, next: Sequence) -> std::io::Result<Inner> {
    let location = Location { disk: Arc::new(disk.clone()), directory: DIRECTORY.into(), log_id: ID };
    Inner::open(location, options(), next, b"header".to_vec(), None)
}

/// A record whose content depends only on its sequence number.
fn record(sequence: Sequence) -> Vec<u8> {
    let length = (sequence * 37 % 150) as usize + 8;
    sequence.to_le_bytes().iter().copied().cycle().map(|byte| byte | 1).take(length).collect()
}

fn append(log: &Inner) -> Sequence {
    let next = log.appended() + 1;
    assert_eq!(log.append(&record(next), ALWAYS), next);
    next
}

#[derive(Debug)]
struct Read {
    records: Vec<Sequence>,
    damage: Vec<crate::log::read::Damage>,
    ending: Ending,
    next: Sequence,
}

/// Reads the WAL from a record on, and checks each record's content.
fn read(disk: &FaultyDisk, from: Sequence) -> Read {
    let mut reader = Reader::open(Arc::new(disk.clone()), Path::new(DIRECTORY), Some(ID), from).unwrap();
    let mut records = Vec::new();
    let mut damage = Vec::new();
    while let Some(item) = reader.next_item().unwrap() {
        match item {
            Item::Header(bytes) => assert_eq!(bytes, b"header"),
            Item::Block(block) => {
                for (sequence, bytes) in block.records() {
                    assert_eq!(bytes, record(sequence));
                    records.push(sequence);
                }
            }
            Item::Damage(found) => damage.push(found),
        }
    }
    Read { records, damage, ending: reader.ending().unwrap().clone(), next: reader.next_sequence() }
}

/// Reads the WAL and truncates a torn tail, as startup does.
fn recover(disk: &FaultyDisk, from: Sequence) -> Read {
    let found = read(disk, from);
    if let Ending::Torn(tail) = &found.ending {
        cut(disk, Path::new(DIRECTORY), tail).unwrap();
        let again = read(disk, from);
        assert_eq!(again.ending, Ending::Clean, "after {tail:?}");
        assert_eq!((&again.records, again.next), (&found.records, found.next));
    }
    found
}

#[test]
fn records_round_trip() {
    for compression in [Compression::None, Compression::Lz4, Compression::Zstd] {
        let disk = FaultyDisk::default();
        let log = open(&disk, 1).unwrap();
        for sequence in 1..=100 {
            log.append(&record(sequence), AppendOptions { compression, ..ALWAYS });
            if sequence % 7 == 0 {
                log.sync().unwrap();
            }
            if log.rotation_requested.load(Acquire) {
                log.rotate().unwrap();
            }
        }
        assert_eq!((log.appended(), log.written(), log.synced()), (100, 98, 98));
        log.close().unwrap();
        let tally = log.tally();
        assert_eq!((tally.records, tally.pending_bytes, tally.synced_records), (100, 0, 100));
        assert_eq!(tally.segments, disk.list(Path::new(DIRECTORY)).unwrap().len() as u64);
        let files = disk.list(Path::new(DIRECTORY)).unwrap();
        let bytes: usize = files.iter().map(|path| disk.read(path, u64::MAX).unwrap().len()).sum();
        assert_eq!(tally.size_bytes, bytes as u64);
        let found = read(&disk.crash(Tear::All), 1);
        assert_eq!(found.records, (1..=100).collect::<Vec<_>>());
        assert_eq!((found.ending, found.damage.len(), found.next), (Ending::Clean, 0, 101));
    }
}

#[test]
fn a_large_frame_is_read_only_if_it_is_needed_and_admitted() {
    let (disk, large) = (FaultyDisk::default(), vec![7; 3 << 19]);
    let log = open(&disk, 1).unwrap();
    for record in [&large[..], b"small", &large, &large, b"small"] {
        log.append(record, ALWAYS);
        log.sync().unwrap();
    }
    let mut reader = Reader::open(Arc::new(disk), Path::new(DIRECTORY), Some(ID), 2).unwrap();
    let (mut asked, mut found) = (Vec::new(), Vec::new());
    let mut admit = |first, bytes| {
        asked.push((first, bytes / large.len() as u64));
        first == 4
    };
    while let Some(item) = reader.next_item_within(1000, &mut admit).unwrap() {
        match item {
            Item::Header(_) => {}
            Item::Block(block) => found.extend(block.records().map(|(at, bytes)| (at, bytes == large))),
            Item::Damage(damage) => panic!("{damage:?}"),
        }
    }
    assert_eq!((asked, found), (vec![(3, 1), (4, 1)], vec![(2, false), (4, true), (5, false)]));
    assert_eq!((reader.ending(), reader.next_sequence()), (Some(&Ending::Clean), 6));
}

#[test]
fn a_wal_closed_right_after_a_rotation_reopens() {
    let disk = FaultyDisk::default();
    let log = open(&disk, 1).unwrap();
    append(&log);
    log.rotate().unwrap();
    log.close().unwrap();
    // A marker appears here if records were written between the rotation's first fsync and the new segment.
    let mut mark = vec![0; frame::HEADER];
    frame::seal(&mut mark, Compression::None, 0, 2, 1, ID);
    let last = disk.list(Path::new(DIRECTORY)).unwrap().pop().unwrap();
    disk.edit(&last, |bytes| bytes.extend_from_slice(&mark));
    let disk = disk.crash(Tear::All);
    assert_eq!(recover(&disk, 1).next, 2);
    assert!(open(&disk, 1).is_err(), "opening here would lose a record");
    append(&open(&disk, 2).unwrap());
}

#[test]
fn every_segment_begins_with_the_header_record() {
    let disk = FaultyDisk::default();
    let log = open(&disk, 1).unwrap();
    append(&log);
    log.rotate().unwrap();
    append(&log);
    log.sync().unwrap();
    let mut reader = Reader::open(Arc::new(disk), Path::new(DIRECTORY), Some(ID), 1).unwrap();
    let mut found = Vec::new();
    while let Some(item) = reader.next_item().unwrap() {
        match item {
            Item::Header(bytes) => found.push(bytes),
            Item::Block(block) => found.extend(block.records().map(|(_, bytes)| bytes.to_vec())),
            Item::Damage(damage) => panic!("{damage:?}"),
        }
    }
    assert_eq!(found, [b"header".to_vec(), record(1), b"header".to_vec(), record(2)]);
}

#[test]
fn covered_segments_are_removed() {
    let disk = FaultyDisk::default();
    let log = open(&disk, 1).unwrap();
    for _ in 0..3 {
        for _ in 0..10 {
            append(&log);
        }
        log.rotate().unwrap();
    }
    assert_eq!(log.tally().segments, 4);
    assert_eq!(log.remove_through(9).unwrap(), 0);
    assert_eq!(log.remove_through(10).unwrap(), 1);
    assert_eq!(log.remove_through(1000).unwrap(), 2);
    assert_eq!(log.remove_through(1000).unwrap(), 0);
    assert_eq!(log.tally().segments, 1);
    append(&log);
    log.sync().unwrap();
    assert_eq!(read(&disk, 31).records, [31]);
    assert_eq!(read(&disk, 0).records, [31]);
    let missing = read(&disk, 5);
    assert_eq!((missing.damage[0].missing.clone(), missing.records), (5..31, vec![31]));
}

/// A snapshot can end while the WAL's thread is at any step of a rotation. A fault stops the rotation at that step.
#[test]
fn a_removal_during_a_rotation_leaves_a_durable_segment() {
    for nth in 1.. {
        let disk = FaultyDisk::default();
        let log = open(&disk, 1).unwrap();
        append(&log);
        log.sync().unwrap();
        disk.fail(nth, Fault::Once(ErrorKind::Other));
        let is_rotated = log.rotate().is_ok();
        disk.heal();
        assert_eq!(log.remove_through(1).unwrap(), u64::from(is_rotated), "stopped at call {nth}");
        let disk = Arc::new(disk.crash(Tear::All));
        let mut reader = Reader::open(disk, Path::new(DIRECTORY), Some(ID), 2).unwrap();
        while reader.next_item().unwrap().is_some() {}
        let shortfall = reader.shortfall(log.end());
        assert!(shortfall.is_none(), "stopped at call {nth}: {shortfall:?}");
        if is_rotated {
            return assert!(nth > 4, "{nth}");
        }
    }
}

#[test]
fn opening_does_not_overwrite_existing_records() {
    let disk = FaultyDisk::default();
    let log = open(&disk, 1).unwrap();
    append(&log);
    log.sync().unwrap();
    drop(log);
    assert_eq!(open(&disk, 1).unwrap_err().kind(), ErrorKind::AlreadyExists);
    // An empty segment is recreated.
    drop(open(&disk, 2).unwrap());
    let log = open(&disk, 2).unwrap();
    append(&log);
    log.sync().unwrap();
    assert_eq!(read(&disk, 1).records, [1, 2]);
}

#[test]
fn a_failed_write_is_truncated_and_retried() {
    for fault in [Fault::Short, Fault::Once(ErrorKind::StorageFull)] {
        let disk = FaultyDisk::default();
        let log = open(&disk, 1).unwrap();
        append(&log);
        log.sync().unwrap();
        append(&log);
        disk.fail_only("append", 1, fault);
        if fault == Fault::Short {
            // A second call writes the rest, so make that one hit a full disk.
            let used =
                disk.read(&disk.list(Path::new(DIRECTORY)).unwrap()[0], u64::MAX).unwrap().len() as u64;
            disk.set_capacity(Some(used + 10));
        }
        assert!(log.write(2).is_err());
        assert!(matches!(log.state(), LogState::Failing(_)));
        assert!(log.check().is_err());
        assert!(log.write(2).is_err());
        append(&log);
        assert_eq!((log.written(), log.tally().consecutive_failures), (1, 1));
        assert_eq!(read(&disk, 1).ending, Ending::Clean, "{fault:?}");
        disk.set_capacity(None);
        disk.heal();
        log.sync().unwrap();
        log.check().unwrap();
        assert_eq!((log.synced(), log.tally().consecutive_failures), (3, 0));
        assert_eq!(read(&disk.crash(Tear::All), 1).records, [1, 2, 3]);
    }
}

#[test]
fn a_failed_fsync_is_never_retried() {
    let disk = FaultyDisk::default();
    let log = open(&disk, 1).unwrap();
    append(&log);
    log.sync().unwrap();
    append(&log);
    disk.fail_only("sync", 1, Fault::Once(ErrorKind::Other));
    assert!(log.sync().is_err());
    disk.heal();
    let calls = disk.call_names().len();
    // The second record is in the file, but may not be durable.
    log.write(2).unwrap();
    append(&log);
    assert!(log.write(3).is_err());
    assert!(log.sync().is_err() && log.rotate().is_err() && log.finish_repair().is_err());
    assert_eq!(disk.call_names().len(), calls);
    assert!(matches!(log.state(), LogState::Broken(_)));
    // The next snapshot covers the records that were appended meanwhile.
    assert_eq!(log.begin_repair(b"header").unwrap(), 4);
    assert!(matches!(log.state(), LogState::Repairing(_)));
    assert!(log.check().is_err());
    append(&log);
    log.sync().unwrap();
    assert_eq!((log.written(), log.synced()), (4, 1));
    log.finish_repair().unwrap();
    log.check().unwrap();
    assert_eq!(log.synced(), 4);
    append(&log);
    log.sync().unwrap();
    let after = disk.crash(Tear::All);
    assert_eq!(read(&after, 4).records, [4, 5]);
    // Without that snapshot, the reader reports the gap.
    assert_eq!(read(&after, 1).damage[0].missing, 2..4);
}

#[test]
fn a_crash_during_a_repair_ends_the_wal_where_it_broke() {
    let disk = FaultyDisk::default();
    let log = open(&disk, 1).unwrap();
    append(&log);
    log.sync().unwrap();
    append(&log);
    disk.fail_only("sync", 1, Fault::Once(ErrorKind::Other));
    assert!(log.sync().is_err());
    disk.heal();
    log.begin_repair(b"header").unwrap();
    append(&log);
    log.sync().unwrap();
    let found = recover(&disk.crash(Tear::All), 1);
    assert_eq!((found.records, found.next, found.damage.len()), (vec![1], 2, 0));
}

#[test]
fn the_buffer_is_bounded_while_writes_fail() {
    let disk = FaultyDisk::default();
    let location = Location { disk: Arc::new(disk.clone()), directory: DIRECTORY.into(), log_id: ID };
    let options = LogOptions { segment_size: 1 << 20, buffer_limit: 1000, ..LogOptions::default() };
    let log = Inner::open(location, options, 1, Vec::new(), None).unwrap();
    for _ in 0..20 {
        append(&log);
    }
    assert!(log.written() > 0);
    disk.fail(1, Fault::From(ErrorKind::StorageFull));
    for _ in 0..100 {
        append(&log);
    }
    assert!(matches!(log.state(), LogState::Broken(_)));
    assert_eq!(log.appended(), 120);
}
