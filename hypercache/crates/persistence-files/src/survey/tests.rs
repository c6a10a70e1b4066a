use std::collections::BTreeMap;

use hypercache_config::{Compression, Fsync};

use super::*;
use crate::Log;
use crate::disk::faulty::FaultyDisk;
use crate::log::{AppendOptions, LogOptions, frame};
use crate::record::ReplayInputs;

const DIRECTORY: &str = "/data";
const LOG: u64 = 7;
const SNAPSHOT: &str = "1-0-6.hcs";

/// A store with the golden snapshot, followed by 20 writes in two segments.
fn directory() -> FaultyDisk {
    let disk = FaultyDisk::default();
    let directory = Path::new(DIRECTORY);
    let snapshot = include_bytes!("../../../../tests/golden/snapshot-1-lz4.hcs");
    disk.put(&snapshot_directory(directory).join(SNAPSHOT), snapshot);
    let open = Snapshot::open(&disk, &snapshot_directory(directory).join(SNAPSHOT), false).unwrap();
    let mut manifest = Manifest::new(LOG, 1);
    let number = manifest.add("default", BTreeMap::new());
    let store_entry = manifest.store_entry_mut(number).unwrap();
    store_entry.logged_since = Some(0);
    let (keys, bytes) = (open.sums().unwrap().keys, open.bytes());
    store_entry.snapshots =
        vec![SnapshotFile { file: SNAPSHOT.to_owned(), covered: 0, taken_at: 5, keys, bytes }];
    manifest.write(&disk, directory).unwrap();
    let log = wal_directory(directory, LOG);
    let log = Log::open(Arc::new(disk.clone()), &log, LOG, LogOptions::default(), 1, b"", None).unwrap();
    for count in 1..=20 {
        let mut change = Vec::new();
        let with = ReplayInputs { store: number, now: 1000 + count, ..ReplayInputs::default() };
        record::push(&mut change, with, [b"INCR", &b"counter"[..]].into_iter());
        log.append(&change, AppendOptions { store: 0, fsync: Fsync::Never, compression: Compression::None });
        log.sync().unwrap();
        if count == 10 {
            log.rotate().unwrap();
        }
    }
    log.shutdown().unwrap();
    disk
}

fn survey(disk: &FaultyDisk) -> Survey {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Survey::of(&disk, Path::new(DIRECTORY)).unwrap()
}

fn segments(disk: &FaultyDisk) -> Vec<PathBuf> {
    disk.list(&wal_directory(Path::new(DIRECTORY), LOG)).unwrap()
}

#[test]
fn an_intact_directory_is_reported_and_left_unchanged() {
    let disk = directory();
    let calls = disk.calls();
    let found = survey(&disk);
    assert_eq!((found.damages.as_slice(), found.losses()), (&[][..], Vec::new()));
    let log = &found.log;
    assert_eq!((log.segments, log.records, log.first, log.last), (2, 20, Some((1, 1001)), Some((20, 1020))));
    let snapshot = &found.stores[0].snapshots[0];
    assert!(snapshot.is_intact && snapshot.keys == snapshot.file.keys && snapshot.keys > 0, "{snapshot:?}");
    assert_eq!(disk.calls(), calls);
}

#[test]
fn a_torn_write_is_not_corruption() {
    let disk = directory();
    disk.edit(&segments(&disk)[1], |bytes| bytes.extend_from_slice(b"\xf5HCF and no more"));
    let found = survey(&disk);
    assert_eq!((found.damages.len(), found.losses().len()), (0, 0));
    assert_eq!(found.log.tail.unwrap().bytes, 16);
}

#[test]
fn corruption_is_reported_with_its_losses() {
    for (what, damages, losses) in [
        ("a changed record", 1, vec!["the writes in record 3"]),
        ("a lost segment", 1, vec!["the writes in records 1 to 10"]),
        ("a lost log", 1, vec!["all writes from record 1 onward"]),
        ("a lost end", 1, vec!["all writes from record 20 onward"]),
        ("a changed manifest", 1, vec![]),
    ] {
        let disk = directory();
        let segments = segments(&disk);
        match what {
            "a changed record" => {
                let begin = disk.read(&segments[0], u64::MAX).unwrap();
                let third =
                    begin.windows(4).enumerate().filter(|(_, part)| *part == b"INCR").nth(2).unwrap().0;
                disk.edit(&segments[0], |bytes| bytes[third] ^= 1);
            }
            "a lost segment" => disk.remove(&segments[0]).unwrap(),
            "a lost log" => segments.iter().for_each(|path| disk.remove(path).unwrap()),
            "a lost end" => {
                let intact = disk.read(&segments[1], u64::MAX).unwrap();
                let last = intact.windows(4).rposition(|part| part == b"INCR").unwrap();
                disk.edit(&segments[1], |bytes| {
                    bytes[last] ^= 1;
                    // Without the final marker, the number of records is unknown.
                    bytes.truncate(intact.len() - frame::HEADER);
                });
            }
            _ => disk.edit(&Path::new(DIRECTORY).join("manifest.json"), |bytes| bytes[30] ^= 1),
        }
        let found = survey(&disk);
        assert_eq!(found.damages.len(), damages, "{what}: {found:?}");
        assert_eq!(found.losses(), losses, "{what}");
    }
}

#[test]
fn a_corrupt_snapshot_loses_its_unreadable_keys() {
    let disk = directory();
    let path = snapshot_directory(Path::new(DIRECTORY)).join(SNAPSHOT);
    disk.edit(&path, |bytes| bytes[150] ^= 1);
    let found = survey(&disk);
    let all = found.stores[0].snapshots[0].file.keys;
    assert!(!found.damages.is_empty());
    assert_eq!(found.losses(), [format!("{all} of {all} keys in store default")]);
    disk.remove(&path).unwrap();
    let found = survey(&disk);
    assert_eq!(found.damages[0].reason, "the file is listed in the manifest but missing");
    assert_eq!(found.losses(), [format!("{all} of {all} keys in store default")]);
}

#[test]
fn an_empty_directory_is_an_error() {
    let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::default());
    let refused = Survey::of(&disk, Path::new(DIRECTORY)).unwrap_err().to_string();
    assert_eq!(refused, "/data: no manifest found; no node has persisted data in this directory");
}
