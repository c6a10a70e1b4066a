//! Tests that snapshots round-trip.

use hypercache_data::keyspace::Census;

use super::*;
use crate::snapshot::remove_unfinished;

#[test]
fn a_store_round_trips_with_ttls_and_access_statistics() {
    for compression in [Compression::None, Compression::Lz4, Compression::Zstd] {
        let keyspace = Keyspace::new(16, setup());
        fill(&keyspace, 3000);
        for number in 0..500 {
            let name = format!("s{}:{number}", number % 50);
            let key = keyspace.hashed(name.as_bytes());
            keyspace.lock(keyspace.shard_of(key.hash)).read(key, NOW - number);
        }
        let disk = FaultyDisk::default();
        let taking = begin(&disk, &keyspace, 5, compression);
        let progress = taking.progress();
        let summary = taking.run(|| vec![&keyspace], Pace::default()).unwrap();
        assert_eq!((summary.sums.keys, progress.keys(), progress.waiting_bytes()), (3000, 3000, 0));
        assert_eq!(summary.bytes, progress.bytes());
        assert!(compression == Compression::None || summary.bytes < summary.sums.raw_bytes / 2);
        let snapshot = Snapshot::open(&disk, Path::new(PATH), false).unwrap();
        assert_eq!((snapshot.head(), snapshot.sums()), (head(&keyspace, 5), Some(summary.sums)));
        assert_eq!(snapshot.bytes(), summary.bytes);
        assert_eq!(snapshot.entries(Limits::DEFAULT).map(Result::unwrap).count(), 3000);
        let expected = contents(&keyspace);
        // Load with other shard counts and hash seeds too.
        for (shards, seed, partition_bits) in
            [(16, SEED, 0), (4, SEED, 0), (64, HashSeed(3), 0), (64, HashSeed(3), 4)]
        {
            let other = Keyspace::new(shards, Setup { partition_bits, ..Setup::plain(seed) });
            let loaded = load_into(&disk, &other, false).unwrap();
            assert_eq!((loaded.keys, loaded.damage.len()), (3000, 0));
            assert!(contents(&other) == expected, "{shards} shards");
            let sizes = |census: Census| (census.keys, census.expiring, census.expiring_in_part);
            assert_eq!(sizes(other.census()), sizes(keyspace.census()));
        }
    }
}

#[test]
fn an_empty_store_round_trips() {
    let (disk, keyspace) = (FaultyDisk::default(), Keyspace::new(4, setup()));
    assert_eq!(take(&disk, &keyspace, 1).unwrap().sums.blocks, 0);
    assert_eq!(load_into(&disk, &keyspace, false).unwrap().keys, 0);
}

#[test]
fn sessions_keep_their_ttls() {
    let by_session = Setup { by_session: true, ..setup() };
    let keyspace = Keyspace::new(4, by_session);
    for number in 0..400_u64 {
        let ttl = (number % 3 > 0).then_some(NOW + 1000 * (number % 40 + 1));
        set(&keyspace, format!("u{}:{number}", number % 40).as_bytes(), Str::new(b"v"), ttl, NOW);
    }
    let disk = FaultyDisk::default();
    take(&disk, &keyspace, 1).unwrap();
    let again = Keyspace::new(4, by_session);
    load_into(&disk, &again, false).unwrap();
    assert!(contents(&again) == contents(&keyspace));
    let sizes = |keyspace: &Keyspace| (keyspace.census().sessions, keyspace.census().expiring);
    assert_eq!(sizes(&again), sizes(&keyspace));
    for keyspace in [&keyspace, &again] {
        for shard in 0..4 {
            keyspace.lock(shard).touch_session(b"u7:x", NOW + 500);
        }
        let swept: u64 = (0..4).map(|shard| keyspace.lock(shard).sweep(NOW + 8_499, u64::MAX).sessions).sum();
        assert_eq!(swept, 7, "u7 expires at 8500");
    }
    assert!(contents(&again) == contents(&keyspace));
    // In a store without sessions, keys get their session's deadline.
    let plain = Keyspace::new(4, setup());
    load_into(&disk, &plain, false).unwrap();
    assert_eq!(plain.census().expiring, 400);
}

#[test]
fn lfu_counters_round_trip() {
    let (disk, keyspace, again) =
        (FaultyDisk::default(), Keyspace::new(1, setup()), Keyspace::new(1, setup()));
    for keyspace in [&keyspace, &again] {
        keyspace.lock(0).count_usage(true);
    }
    fill(&keyspace, 100);
    let hash = keyspace.hashed(b"s3:3").hash;
    (0..9).for_each(|_| keyspace.lock(0).note_access(hash));
    take(&disk, &keyspace, 1).unwrap();
    load_into(&disk, &again, false).unwrap();
    let (before, after) = (keyspace.lock(0).frequency(hash), again.lock(0).frequency(hash));
    assert!(before >= Some(9) && before == after, "{before:?} {after:?}");
}

#[test]
fn a_cancelled_snapshot_leaves_no_file_and_no_capture() {
    let (disk, keyspace) = (FaultyDisk::default(), Keyspace::new(4, setup()));
    fill(&keyspace, 500);
    let taking = begin(&disk, &keyspace, 1, Compression::None);
    let mut other =
        SnapshotTask::new(Arc::new(disk.clone()), PATH.into(), head(&keyspace, 2), Compression::None);
    assert!(other.begin(0, &mut keyspace.lock(0)).is_err(), "a shard supports one capture at a time");
    taking.progress().cancel();
    assert!(matches!(taking.run(|| vec![&keyspace], Pace::default()), Err(TakeError::Cancelled)));
    assert!(matches!(other.run(|| vec![&keyspace], Pace::default()), Err(TakeError::Incomplete(0))));
    assert_eq!(disk.list(Path::new("/snapshots")).unwrap().len(), 0);
    drop(begin(&disk, &keyspace, 3, Compression::None));
    take(&disk, &keyspace, 4).unwrap();
    let progress = Progress::default();
    progress.cancel();
    let snapshot = Snapshot::open(&disk, Path::new(PATH), false).unwrap();
    let loaded = load(&snapshot, &Keyspace::new(1, setup()), 1, Limits::DEFAULT, &progress, None);
    assert!(matches!(loaded, Err(ReadError::Cancelled)));
}

#[test]
fn loading_does_not_overwrite_existing_keys() {
    let (disk, keyspace) = (FaultyDisk::default(), Keyspace::new(4, setup()));
    fill(&keyspace, 50);
    take(&disk, &keyspace, 1).unwrap();
    let other = Keyspace::new(4, setup());
    set(&other, b"s3:3", Str::new(b"mine"), None, NOW);
    let refused = load_into(&disk, &other, false).unwrap_err().to_string();
    assert!(refused.ends_with("1 duplicate keys"), "{refused}");
    assert_eq!(contents(&other)[&b"s3:3"[..]].value, Str::new(b"mine").into());
}

#[test]
fn unfinished_snapshots_are_removed() {
    let disk = FaultyDisk::default();
    for name in ["a.hcs", "b.hcs.unfinished", "c.unfinished"] {
        disk.put(&Path::new("/snapshots").join(name), b"x");
    }
    remove_unfinished(&disk, Path::new("/snapshots")).unwrap();
    let left = disk.list(Path::new("/snapshots")).unwrap();
    assert_eq!(left, [Path::new("/snapshots/a.hcs"), Path::new("/snapshots/c.unfinished")]);
}
