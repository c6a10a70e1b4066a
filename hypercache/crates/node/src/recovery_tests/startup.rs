use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_cluster_replication::positions::Place;
use hypercache_config as config;
use hypercache_config::{Fsync, NodePersistence, PersistenceMode, RecoverTo, Recovery};
use hypercache_fixtures::faulty_disk::{Fault, FaultyDisk, Tear};
use hypercache_fixtures::node::Fixture;
use hypercache_fixtures::test_bench::{Dump, dump};
use hypercache_persistence::*;
use hypercache_persistence_files::disk::Disk;
use hypercache_persistence_files::layout::{snapshot_directory, wal_directory};
use hypercache_persistence_files::manifest;

mod backup;
mod modes;

/// A node's stores on an in-memory disk.
struct World {
    fixture: Fixture,
    disk: FaultyDisk,
}

const DATA_DIR: &str = "/data";

fn modes() -> [PersistenceMode; 4] {
    use PersistenceMode::{AofAndSnapshot, AofOnly, Disabled, SnapshotOnly};
    [AofAndSnapshot, AofOnly, SnapshotOnly, Disabled]
}

impl World {
    fn manifest(&self) -> hypercache_persistence_files::Manifest {
        hypercache_persistence_files::Manifest::read(&self.disk, Path::new(DATA_DIR)).unwrap().unwrap().0
    }

    /// Starts a node from the disk's contents.
    fn start(disk: &FaultyDisk, settings: NodePersistence) -> Result<Self, RecoveryError> {
        Self::start_with(disk, settings, Fsync::Always)
    }

    fn start_with(disk: &FaultyDisk, settings: NodePersistence, fsync: Fsync) -> Result<Self, RecoveryError> {
        let fixture = Fixture::with(|config| {
            config.cache.shards = 4;
            let names = ["default", "orders", "pages", "scratch"];
            config.stores = names
                .iter()
                .zip(modes())
                .map(|(name, mode)| {
                    let mut store = config::Store::named((*name).to_owned());
                    (store.persistence.mode, store.persistence.fsync) = (mode, fsync);
                    store
                })
                .collect();
        });
        let manifest = OpenParams::manifest(disk, Path::new(DATA_DIR))?;
        let node = &fixture.node;
        let opening = OpenParams {
            disk: Arc::new(disk.clone()),
            directory: Path::new(DATA_DIR),
            registry: &node.registry,
            settings: &settings,
            loading: &node.durability.loading,
            telemetry: &node.telemetry,
        };
        node.durability.open(opening, manifest)?;
        node.durability.loading.end();
        Ok(Self { fixture, disk: disk.clone() })
    }

    fn run(&mut self, line: &str) -> String {
        self.fixture.raw(line)
    }

    fn fill(&mut self, lines: &[&str]) {
        for line in lines {
            let reply = self.run(line);
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
    }

    fn storage(&self) -> &Arc<Storage> {
        self.fixture.node.durability.storage().unwrap()
    }

    fn dump(&self) -> Dump {
        dump(&self.fixture.node.registry, unix_millis())
    }

    /// Simulates a killed process or a power loss.
    fn end(self, tear: Tear) -> FaultyDisk {
        self.disk.crash(tear)
    }
}

fn unix_millis() -> u64 {
    hypercache_store::clock::unix_millis()
}

fn with_stores(dump: Dump, persisted: &[usize]) -> Dump {
    dump.into_iter().filter(|((store, _), _)| persisted.contains(store)).collect()
}

const DATA: [&str; 8] = [
    "SET a 1",
    "RPUSH list x y z",
    "HSET hash f 1 g 2",
    "SELECT 1",
    "SET order:1 new EX 1000",
    "ZADD ranks 1 one 2 two",
    "SELECT 2",
    "SET page 1",
];

#[test]
fn only_stores_with_a_wal_are_recovered_without_a_snapshot() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&DATA);
    world.fill(&["SELECT 3", "SET gone 1", "SELECT 0", "INCR a"]);
    world.storage().log.sync().unwrap();
    let expected = with_stores(world.dump(), &[0, 1]);
    let disk = world.end(Tear::All);
    let mut again = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(again.dump(), expected);
    assert_eq!(again.run("GET a"), "$1\r\n2\r\n");
    assert_eq!(again.storage().loaded_keys(), 5);
}

#[test]
fn records_that_span_shards_are_replayed_in_order() {
    let disk = FaultyDisk::default();
    let mut world = World::start_with(&disk, NodePersistence::default(), Fsync::Never).unwrap();
    for number in 0..6000 {
        world.fill(&[&format!("RPUSH list{} {number}", number % 7)]);
        // Most batches get a record that spans shards, and some get none.
        if number % 900 < 3 {
            world.fill(&[&format!("LMOVE list{} list{} LEFT RIGHT", number % 7, (number + 1) % 7)]);
        }
    }
    world.storage().log.sync().unwrap();
    let expected = world.dump();
    let disk = world.end(Tear::All);
    assert_eq!(World::start(&disk, NodePersistence::default()).unwrap().dump(), expected);
}

#[test]
fn a_snapshot_replaces_the_earlier_wal() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&DATA);
    let storage = Arc::clone(world.storage());
    storage.take_snapshots(&storage.persistent_stores(), Reason::Rewrite).unwrap();
    world.fill(&["SELECT 0", "INCR a", "SELECT 1", "DEL ranks", "SELECT 2", "SET page 2"]);
    storage.log.sync().unwrap();
    let mut expected = with_stores(world.dump(), &[0, 1, 2]);
    expected.get_mut(&(2, b"page".to_vec())).unwrap().1 = b"1".to_vec();
    let disk = world.end(Tear::All);
    let again = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(again.dump(), expected);
    let snapshot_statuses = again.storage().snapshot_statuses();
    assert_eq!(
        (snapshot_statuses[&0].keys, snapshot_statuses[&1].keys, snapshot_statuses[&2].keys),
        (3, 2, 1)
    );
}

#[test]
fn a_corrupt_snapshot_falls_back_to_the_previous_one() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&DATA);
    let storage = Arc::clone(world.storage());
    storage.take_snapshots(&storage.persistent_stores(), Reason::Command).unwrap();
    world.fill(&["SELECT 0", "INCR a"]);
    storage.take_snapshots(&storage.persistent_stores(), Reason::Command).unwrap();
    world.fill(&["INCR a"]);
    storage.log.sync().unwrap();
    let newest = world.manifest().stores[0].snapshots[0].file.clone();
    let expected = world.dump();
    let disk = world.end(Tear::All);
    disk.edit(&snapshot_directory(Path::new(DATA_DIR)).join(newest), |bytes| bytes[90] ^= 1);
    let mut again = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(again.dump(), expected);
    assert_eq!(again.run("GET a"), "$1\r\n3\r\n");
}

#[test]
fn a_corrupt_wal_is_refused_or_repaired() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    for number in 0..5 {
        world.fill(&[&format!("SET key{number} {number}")]);
        world.storage().log.sync().unwrap();
    }
    let directory = wal_directory(Path::new(DATA_DIR), world.manifest().log_id);
    let disk = world.end(Tear::Nothing);
    let segment = disk.list(&directory).unwrap().pop().unwrap();
    let middle = disk.read(&segment, u64::MAX).unwrap().windows(4).position(|part| part == b"key2").unwrap();
    disk.edit(&segment, |bytes| bytes[middle] ^= 1);
    let refused = World::start(&disk, NodePersistence::default()).err().unwrap().to_string();
    assert!(refused.contains("is corrupt at byte") && refused.contains("--recovery repair"), "{refused}");
    let repair = NodePersistence { recovery: Recovery::Repair, ..NodePersistence::default() };
    let mut repaired = World::start(&disk, repair).unwrap();
    let exists: Vec<bool> =
        (0..5).map(|number| repaired.run(&format!("EXISTS key{number}")) == ":1\r\n").collect();
    assert_eq!(exists, [true, true, false, true, true]);
    // The repair has persisted data without the damage.
    let disk = repaired.end(Tear::All);
    let mut again = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(again.run("DBSIZE"), ":4\r\n");
}

#[test]
fn a_node_continues_after_point_in_time_recovery() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&["SET a 1", "SET b 2"]);
    let before = world.storage().log.appended();
    world.fill(&["FLUSHALL", "SET c 3"]);
    world.storage().log.sync().unwrap();
    let disk = world.end(Tear::All);
    let back = NodePersistence { recover_to: Some(RecoverTo::Record(before)), ..NodePersistence::default() };
    let mut again = World::start(&disk, back).unwrap();
    assert_eq!(again.run("MGET a b c"), "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$-1\r\n");
    again.fill(&["SET d 4"]);
    again.storage().log.sync().unwrap();
    let disk = again.end(Tear::All);
    let mut later = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(later.run("MGET a b c d"), "*4\r\n$1\r\n1\r\n$1\r\n2\r\n$-1\r\n$1\r\n4\r\n");
    let earlier = NodePersistence { recover_to: Some(RecoverTo::Record(1)), ..NodePersistence::default() };
    drop(later);
    let refused = World::start(&disk, earlier).err().unwrap().to_string();
    assert!(refused.contains("to record:1: the oldest data on disk is more recent"), "{refused}");
}

#[test]
fn creating_altering_and_dropping_stores_is_persisted() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&[
        "STORE CREATE made PERSISTENCE aof_only TTL 1h",
        "SELECT made",
        "SET a 1",
        "STORE CREATE dropped PERSISTENCE aof_only",
        "SELECT dropped",
        "SET b 1",
        "STORE DROP dropped",
        "SELECT scratch",
        "SET c 1",
        "STORE ALTER scratch PERSISTENCE aof_only",
        "SET d 1",
    ]);
    // The store's earlier keys are in no file yet, so it needs a snapshot.
    let storage = Arc::clone(world.storage());
    storage.take_due_snapshots(unix_millis()).unwrap();
    storage.log.sync().unwrap();
    let disk = world.end(Tear::All);
    let mut again = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(again.run("SELECT dropped"), "-ERR DB index is out of range\r\n");
    again.fill(&["SELECT made"]);
    assert_eq!(again.run("GET a"), "$1\r\n1\r\n");
    assert!(again.run("TTL a").starts_with(":3"), "its settings are restored too");
    // The configuration disables its persistence again, so its data is loaded one last time.
    again.fill(&["SELECT scratch"]);
    assert_eq!(again.run("MGET c d"), "*2\r\n$1\r\n1\r\n$1\r\n1\r\n");
}

#[test]
fn a_key_that_moves_between_stores_without_a_wal_stays_in_a_snapshot() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&["STORE CREATE target PERSISTENCE snapshot_only", "SELECT pages", "SET key 1"]);
    let storage = Arc::clone(world.storage());
    let [.., source, target] = storage.persistent_stores()[..] else { unreachable!() };
    storage.take_snapshots(&[source], Reason::Command).unwrap();
    std::thread::sleep(std::time::Duration::from_millis(2));
    storage.take_snapshots(&[target], Reason::Command).unwrap();
    world.fill(&[&format!("MOVE key {target}")]);

    // Only the source's interval has passed.
    let interval = config::Persistence::default().snapshot_interval.as_millis() as u64;
    storage.take_due_snapshots(storage.snapshot_statuses()[&source].taken_at + interval).unwrap();
    let mut again = World::start(&world.end(Tear::All), NodePersistence::default()).unwrap();
    again.fill(&["SELECT target"]);
    assert_eq!(again.run("GET key"), "$1\r\n1\r\n");
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn a_crash_preserves_all_of_a_transaction_with_a_swap_or_nothing() {
    let value = |world: &mut World, store| {
        world.fill(&[&format!("SELECT {store}")]);
        world.run("GET a")
    };
    let values = |world: &mut World| ["orders", "blue"].map(|store| value(world, store));
    for last in ["FLUSHDB", "PING"] {
        let mut outcomes = std::collections::BTreeSet::new();
        for (nth, tear) in (1..30).flat_map(|nth| [(nth, Tear::Nothing), (nth, Tear::All)]) {
            let disk = FaultyDisk::default();
            let mut world = World::start(&disk, NodePersistence::default()).unwrap();
            world.fill(&["STORE CREATE blue PERSISTENCE aof_only", "SELECT orders", "SET a 1"]);
            world.fill(&["SELECT blue", "SET a 2", "MULTI", "SWAPDB orders blue", last]);
            world.storage().log.sync().unwrap();
            disk.fail(nth, Fault::Crash);
            world.run("EXEC");
            let is_acknowledged = world.storage().log.sync().is_ok() && !disk.crashed();
            let mut again = World::start(&world.end(tear), NodePersistence::default()).unwrap();
            let found = values(&mut again);
            let is_swapped = found[0] == "$1\r\n2\r\n";
            let other = match (is_swapped, last) {
                (true, "FLUSHDB") => "$-1\r\n",
                (true, _) => "$1\r\n1\r\n",
                (false, _) => "$1\r\n2\r\n",
            };
            assert!(found[1] == other && (is_swapped || !is_acknowledged), "{last}, call {nth}: {found:?}");
            outcomes.insert(is_swapped);
            // Another record takes the number of the lost one.
            again.fill(&["SET b 1"]);
            again.storage().log.sync().unwrap();
            assert_eq!(
                values(&mut World::start(&again.end(tear), NodePersistence::default()).unwrap()),
                found
            );
        }
        assert_eq!(outcomes.len(), 2, "the calls do not cover the transaction");
    }
}

#[test]
fn a_swap_survives_a_restart() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&[
        "STORE CREATE blue PERSISTENCE aof_only",
        "SELECT orders",
        "SET a green",
        "SELECT blue",
        "SET a blue",
    ]);
    assert!(world.run("SWAPDB 0 orders").contains("the same persistence mode"));
    world.fill(&["SWAPDB orders blue", "SELECT blue", "APPEND a !", "SELECT orders", "APPEND a ?"]);
    world.storage().log.sync().unwrap();
    let disk = world.end(Tear::All);
    let mut again = World::start(&disk, NodePersistence::default()).unwrap();
    again.fill(&["SELECT blue"]);
    assert_eq!(again.run("GET a"), "$6\r\ngreen!\r\n");
    again.fill(&["SELECT orders"]);
    assert_eq!(again.run("GET a"), "$5\r\nblue?\r\n");
}

#[test]
fn new_snapshots_repair_a_broken_wal() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&["SET a 1"]);
    disk.fail_only("sync", 1, Fault::Once(std::io::ErrorKind::Other));
    assert!(world.storage().log.sync().is_err());
    assert!(world.run("SET a 2").starts_with("-MISCONF"), "a write that may be lost is refused");
    assert_eq!(world.run("GET a"), "$1\r\n1\r\n");
    world.storage().take_due_snapshots(unix_millis()).unwrap();
    world.fill(&["SET a 3"]);
    world.storage().log.sync().unwrap();
    let disk = world.end(Tear::All);
    assert_eq!(World::start(&disk, NodePersistence::default()).unwrap().run("GET a"), "$1\r\n3\r\n");
}

#[test]
fn a_failed_manifest_write_counts_as_a_snapshot_failure() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&["SET a 1"]);
    let failures = |world: &World| {
        let page = world.fixture.node.telemetry.render();
        let line = page.lines().find(|line| {
            line.starts_with("hypercache_snapshot_failures_total") && line.contains(r#"store="default""#)
        });
        line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0_u64)
    };
    let before = failures(&world);
    // The first rename is the snapshot's, and the second the manifest's.
    disk.fail_only("rename", 2, Fault::From(std::io::ErrorKind::StorageFull));
    assert!(matches!(world.storage().take_snapshots(&[0], Reason::Command), Err(SnapshotError::Disk(_))));
    assert_eq!(failures(&world), before + 1);
    disk.heal();
    world.storage().take_snapshots(&[0], Reason::Command).unwrap();
    assert_eq!(failures(&world), before + 1);
}

/// The numbers in a list.
fn numbers(world: &mut World) -> Vec<u32> {
    world.run("LRANGE numbers 0 -1").lines().filter_map(|line| line.parse().ok()).collect()
}

/// Writes up to 30 numbers, with periodic fsyncs and snapshots. Returns how many were acknowledged as synced.
fn write_until_the_end(disk: &FaultyDisk, synced_each: usize) -> usize {
    let settings = NodePersistence { segment_size: 200, ..NodePersistence::default() };
    let Ok(mut world) = World::start_with(disk, settings, Fsync::Never) else { return 0 };
    let mut acknowledged = 0;
    for number in 1..=30 {
        if world.run(&format!("RPUSH numbers {number}")).starts_with('-') {
            break;
        }
        if number % synced_each == 0 {
            if world.storage().log.sync().is_err() {
                break;
            }
            acknowledged = number;
        }
        if number % 8 == 0 {
            let storage = Arc::clone(world.storage());
            drop(
                storage.take_snapshots(
                    &[0, 1],
                    if number % 16 == 0 { Reason::Rewrite } else { Reason::Command },
                ),
            );
        }
    }
    acknowledged
}

/// Crashes at every disk call, with each kind of torn write. The recovered data must be a prefix of the writes that
/// includes all acknowledged ones, and writes after the restart must persist too.
#[test]
#[ignore = "too slow for `cargo test`"]
fn no_acknowledged_write_is_lost_at_any_crash_point() {
    let tears = [Tear::All, Tear::Tails(1), Tear::Sectors(2), Tear::Tails(3), Tear::Nothing];
    let mut stops = 0;
    for (nth, tear) in (1..).zip(tears.into_iter().cycle()) {
        let disk = FaultyDisk::default();
        disk.fail(nth, Fault::Crash);
        let acknowledged = write_until_the_end(&disk, 1 + nth as usize % 3);
        let is_over = !disk.crashed();
        let disk = disk.crash(tear);
        let start = |disk: &FaultyDisk| {
            World::start(disk, NodePersistence::default())
                .unwrap_or_else(|error| panic!("stopped at call {nth}, {tear:?}: {error}"))
        };
        let mut again = start(&disk);
        let mut found = numbers(&mut again);
        let expected: Vec<u32> = (1..=found.len() as u32).collect();
        assert_eq!(found, expected, "stopped at call {nth}, {tear:?}");
        assert!(
            found.len() >= acknowledged,
            "stopped at call {nth}, {tear:?}: {acknowledged} of {}",
            found.len()
        );
        again.fill(&["RPUSH numbers 77"]);
        again.storage().log.sync().unwrap();
        found.push(77);
        let disk = again.end(Tear::All);
        assert_eq!(numbers(&mut start(&disk)), found, "after the restart that follows call {nth}, {tear:?}");
        stops += 1;
        if is_over {
            break;
        }
    }
    assert!(stops > 100, "{stops}");
}

#[test]
fn a_missing_wal_is_detected() {
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&["SET a 1"]);
    let directory = wal_directory(Path::new(DATA_DIR), world.manifest().log_id);
    let disk = world.end(Tear::Nothing);
    disk.list(&directory).unwrap().iter().for_each(|path| disk.remove(path).unwrap());
    let refused = World::start(&disk, NodePersistence::default()).err().unwrap().to_string();
    assert!(refused.contains("the WAL is missing"), "{refused}");
}

#[test]
fn saved_positions_are_valid_only_for_unchanged_data() {
    let place = Place {
        group: hypercache_config::PlacementGroup::sharded(2),
        partition: 7,
        era: u64::MAX,
        entry: 12,
    };
    let disk = FaultyDisk::default();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    world.fill(&DATA);
    let stop = |world: World| {
        world.storage().close().unwrap();
        world.storage().save_positions(vec![place]).unwrap();
        world.end(Tear::All)
    };
    let disk = stop(world);
    let world = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(world.storage().places(), [place]);
    // The positions are valid for one start only, even if nothing changes.
    let mut world = World::start(&world.end(Tear::All), NodePersistence::default()).unwrap();
    assert!(world.storage().places().is_empty());
    world.fill(&["SELECT 0", "SET b 1"]);
    let disk = stop(world);
    // Simulate a restore of an older `places.json`.
    let saved = disk.read(Path::new("/data/places.json"), 1000).unwrap();
    let mut world = World::start(&disk, NodePersistence::default()).unwrap();
    assert_eq!(world.storage().places(), [place]);
    world.fill(&["SELECT 0", "SET c 1"]);
    world.storage().close().unwrap();
    manifest::replace(&disk, Path::new(DATA_DIR), "places.json", &saved).unwrap();
    assert!(
        World::start(&world.end(Tear::All), NodePersistence::default())
            .unwrap()
            .storage()
            .places()
            .is_empty()
    );
}

#[test]
fn the_snapshot_status_does_not_wait_for_a_write_of_the_manifest() {
    let disk = FaultyDisk::default();
    let world = World::start(&disk, NodePersistence::default()).unwrap();
    let storage = world.storage();
    let forget_all = || storage.change_manifest(|manifest| manifest.stores.clear()).unwrap();
    assert_eq!(disk.while_stalled(forget_all, || storage.snapshot_statuses().len()), Some(3));
    assert!(storage.snapshot_statuses().is_empty());
}
