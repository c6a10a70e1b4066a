//! Injects a crash or an error at every disk call.

use std::io::ErrorKind;

use super::*;
use crate::disk::faulty::{Fault, Tear};

const OLD: u32 = 20;
const NEW: u32 = 300;

/// A disk with a snapshot of `OLD` keys, and a keyspace of `NEW`.
fn prepared() -> (FaultyDisk, Keyspace) {
    let (disk, keyspace) = (FaultyDisk::default(), Keyspace::new(4, setup()));
    fill(&keyspace, OLD);
    take(&disk, &keyspace, 1).unwrap();
    fill(&keyspace, NEW);
    (disk, keyspace)
}

/// Verifies the snapshot and returns its key count.
fn keys(disk: &FaultyDisk) -> u32 {
    let findings = Snapshot::open(disk, Path::new(PATH), false).unwrap().verify(Limits::DEFAULT).unwrap();
    assert_eq!(findings.damage, []);
    u32::try_from(findings.keys).unwrap()
}

/// The number of disk calls that a snapshot makes.
fn calls() -> u64 {
    let (disk, keyspace) = prepared();
    let before = disk.calls();
    take(&disk, &keyspace, 2).unwrap();
    assert_eq!(keys(&disk), NEW);
    disk.calls() - before
}

#[test]
fn a_crash_leaves_the_old_or_the_new_file_intact() {
    let calls = calls();
    assert!(calls >= 8, "{calls}");
    let mut found = Vec::new();
    for nth in 1..=calls {
        let (disk, keyspace) = prepared();
        disk.fail(nth, Fault::Crash);
        assert!(take(&disk, &keyspace, 2).is_err());
        for tear in [Tear::Nothing, Tear::All].into_iter().chain((0..9).map(Tear::Tails)) {
            found.push(keys(&disk.crash(tear)));
        }
        found.extend((0..9).map(|seed| keys(&disk.crash(Tear::Sectors(seed)))));
    }
    found.sort_unstable();
    found.dedup();
    assert_eq!(found, [OLD, NEW]);
}

#[test]
fn a_disk_error_is_returned_and_leaves_no_temporary_file() {
    for nth in 1..=calls() {
        for fault in [Fault::Once(ErrorKind::StorageFull), Fault::Short] {
            let (disk, keyspace) = prepared();
            disk.fail(nth, fault);
            let taken = take(&disk, &keyspace, 2);
            let name = disk.call_names().last().cloned();
            // A short write is continued.
            assert!(taken.is_err() || fault == Fault::Short, "call {nth}");
            let is_new = taken.is_ok() || name.as_deref() == Some("sync_dir");
            assert_eq!(keys(&disk), if is_new { NEW } else { OLD }, "call {nth}");
            assert_eq!(disk.list(Path::new("/snapshots")).unwrap(), [Path::new(PATH)]);
            take(&disk, &keyspace, 3).unwrap();
            assert_eq!(keys(&disk), NEW);
        }
    }
}

#[test]
fn a_full_disk_keeps_the_old_file() {
    let (disk, keyspace) = prepared();
    disk.set_capacity(Some(20_000));
    let Err(TakeError::Disk { error, .. }) = take(&disk, &keyspace, 2) else {
        panic!("expected a disk error")
    };
    assert_eq!((error.kind(), keys(&disk)), (ErrorKind::StorageFull, OLD));
}
