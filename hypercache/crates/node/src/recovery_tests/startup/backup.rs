//! Tests of online backups.

use hypercache_persistence_files::layout::{backup_directory, functions_file};
use hypercache_persistence_files::survey::Survey;

use super::*;

/// A disk with the backup as its data directory.
fn restored(disk: &FaultyDisk, backup: &Backup, log_id: u64) -> FaultyDisk {
    let restored = FaultyDisk::default();
    for directory in
        [&backup.directory, &snapshot_directory(&backup.directory), &wal_directory(&backup.directory, log_id)]
    {
        for path in disk.list(directory).unwrap() {
            let below = path.strip_prefix(&backup.directory).unwrap();
            restored.put(&Path::new(DATA_DIR).join(below), &disk.read(&path, u64::MAX).unwrap());
        }
    }
    restored
}

fn log_id(world: &World) -> u64 {
    world.manifest().log_id
}

#[test]
fn a_backup_has_all_acknowledged_writes_and_outlives_the_original_files() {
    let disk = FaultyDisk::default();
    let small = || NodePersistence { segment_size: 200, ..NodePersistence::default() };
    let mut world = World::start(&disk, small()).unwrap();
    world.fill(&DATA);
    let storage = Arc::clone(world.storage());
    storage.take_snapshots(&storage.persistent_stores(), Reason::Command).unwrap();
    for number in 0..40 {
        world.fill(&[
            "SELECT 0",
            "INCR a",
            "SELECT 1",
            &format!("SET order:{number} x"),
            "SELECT 2",
            "INCR pages",
        ]);
    }
    let expected = with_stores(world.dump(), &[0, 1, 2]);
    disk.put(&functions_file(Path::new(DATA_DIR)), b"libraries");
    let backup = storage.back_up().unwrap();
    let log = log_id(&world);
    // The node continues, and removes the files that it no longer needs.
    for _ in 0..3 {
        world.fill(&["SELECT 0", "SET a gone", "SELECT 1", "FLUSHDB"]);
        storage.take_snapshots(&storage.persistent_stores(), Reason::Rewrite).unwrap();
    }
    let copied = restored(&world.disk, &backup, log);
    assert_eq!(copied.read(&functions_file(Path::new(DATA_DIR)), 100).unwrap(), b"libraries");
    let copy: Arc<dyn Disk> = Arc::new(copied.clone());
    let found = Survey::of(&copy, Path::new(DATA_DIR)).unwrap();
    assert_eq!(found.damages, []);
    assert!(found.log.records >= 80, "{found:?}");
    let mut again = World::start(&copied, small()).unwrap();
    assert_eq!(again.dump(), expected);
    // The restored node persists new writes.
    again.fill(&["SELECT 0", "SET later 1", "SELECT 2", "SET later 1"]);
    let storage = Arc::clone(again.storage());
    storage.take_snapshots(&[2], Reason::Command).unwrap();
    storage.log.sync().unwrap();
    let expected = again.dump();
    assert_eq!(World::start(&again.end(Tear::All), small()).unwrap().dump(), expected);
}

#[test]
fn a_backup_has_the_current_data_of_a_store_without_a_wal() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&["SELECT 2", "SET page 1"]);
    let backup = world.storage().back_up().unwrap();
    let log = log_id(&world);
    let mut again = World::start(&restored(&world.disk, &backup, log), NodePersistence::default()).unwrap();
    again.fill(&["SELECT 2"]);
    assert_eq!(again.run("GET page"), "$1\r\n1\r\n");
}

/// The backup has the WAL position, even if no store needs any record.
#[test]
fn record_numbers_continue_after_a_restore() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&["SET a 1", "SET a 2", "SET a 3"]);
    let storage = Arc::clone(world.storage());
    storage.take_snapshots(&storage.persistent_stores(), Reason::Rewrite).unwrap();
    let backup = storage.back_up().unwrap();
    assert_eq!(backup.record, storage.log.appended());
    let log = log_id(&world);
    let mut again = World::start(&restored(&world.disk, &backup, log), NodePersistence::default()).unwrap();
    assert_eq!(again.storage().log.appended(), backup.record);
    again.fill(&["SET a 4"]);
    again.storage().log.sync().unwrap();
    let disk = again.end(Tear::All);
    assert_eq!(World::start(&disk, NodePersistence::default()).unwrap().run("GET a"), "$1\r\n4\r\n");
}

#[test]
fn a_failed_backup_leaves_no_files() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&DATA);
    let storage = Arc::clone(world.storage());
    storage.take_snapshots(&storage.persistent_stores(), Reason::Command).unwrap();
    world.fill(&["SELECT 0", "INCR a"]);
    disk.fail_only("link", 3, Fault::Once(std::io::ErrorKind::StorageFull));
    assert!(storage.back_up().is_err());
    let log = log_id(&world);
    let all = backup_directory(Path::new(DATA_DIR));
    let is_left = |path: &PathBuf| path.starts_with(&all);
    assert!(!disk.paths().iter().any(is_left), "{:?}", disk.paths());
    let backup = storage.back_up().unwrap();
    assert!(World::start(&restored(&disk, &backup, log), NodePersistence::default()).is_ok());
}
