//! Runs openraft's storage test suite, and tests the cases that it does not cover.

use hypercache_fixtures::faulty_disk::{Fault, FaultyDisk, Tear};
use openraft::StorageError;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::testing::log::{StoreBuilder, Suite};

use super::*;
use crate::fixture::member;
use crate::raft::format::{Entry, LogPosition, Payload};
use crate::stores::FoundingConfig;

const DIRECTORY: &str = "/data/cluster";

fn disk() -> FaultyDisk {
    let disk = FaultyDisk::default();
    disk.create_dir(DIRECTORY.as_ref()).unwrap();
    disk
}

fn stores(disk: &FaultyDisk) -> (RaftLog, StateMachine) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let published = Arc::new(watch::Sender::new(Arc::default()));
    let log = RaftLog::open(Arc::clone(&disk), DIRECTORY.as_ref()).unwrap();
    (log, StateMachine::open(disk, DIRECTORY.as_ref(), published).unwrap())
}

struct Builder;

impl StoreBuilder<Types, RaftLog, StateMachine, ()> for Builder {
    async fn build(&self) -> Result<((), RaftLog, StateMachine), StorageError<Types>> {
        let (log, machine) = stores(&disk());
        Ok(((), log, machine))
    }
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn the_openraft_storage_suite_passes() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(Suite::test_all(Builder)).unwrap();
}

fn entry(index: u64, says: Payload) -> EntryOf {
    Entry { place: LogPosition { term: 1, node: 1, index }, says }.entry().unwrap()
}

#[tokio::test]
async fn the_log_refuses_writes_after_a_failure_until_reopened() {
    let disk = disk();
    let (mut log, _) = stores(&disk);
    log.blocking_append([entry(0, Payload::Nothing)]).await.unwrap();
    disk.fail(1, Fault::Once(std::io::ErrorKind::StorageFull));
    assert!(log.blocking_append([entry(1, Payload::Nothing)]).await.is_err());
    assert!(
        log.blocking_append([entry(2, Payload::Nothing)]).await.is_err(),
        "the disk works, the file may not"
    );
    assert!(log.save_vote(&VoteOf::new(2, 1)).await.is_err());
    let (mut log, _) = stores(&disk.crash(Tear::All));
    assert_eq!(log.get_log_state().await.unwrap().last_log_id.map(|last| last.index()), Some(0));
}

#[tokio::test]
async fn metadata_is_published_once_current_and_raised_and_survives_in_a_snapshot() {
    use openraft::RaftSnapshotBuilder;
    use openraft::storage::RaftStateMachine;
    let disk = disk();
    let published = Arc::new(watch::Sender::new(Arc::default()));
    let open =
        || StateMachine::open(Arc::new(disk.clone()), DIRECTORY.as_ref(), Arc::clone(&published)).unwrap();
    let mut machine = open();
    let change = Change::Form {
        members: vec![member(1, 1)],
        placements: BTreeMap::from([(hypercache_config::PlacementGroup::sharded(1), Vec::new())]),
        common: FoundingConfig::default(),
    };
    let entries = [Ok((entry(0, Payload::Change(Proposal { token: 1, change })), None))];
    machine.apply(futures_util::stream::iter(entries)).await.unwrap();
    assert_eq!(published.borrow().version, 0);
    assert!(!open().lacks_map(), "a node that has not applied its log must not found the cluster again");
    machine.publish();
    assert_eq!((published.borrow().version, machine.withheld().map(|it| it.feature_level)), (0, Some(0)));
    let change = Change::RaiseFeatureLevel { level: crate::features::LOWEST, members: [NodeId(1)].into() };
    let entries = [Ok((entry(1, Payload::Change(Proposal { token: 2, change })), None))];
    machine.apply(futures_util::stream::iter(entries)).await.unwrap();
    assert_eq!((published.borrow().version, published.borrow().map.members.len()), (2, 1));
    assert_eq!(machine.withheld(), None);
    let snapshot = machine.build_snapshot().await.unwrap();
    assert_eq!(snapshot.meta.last_log_id.map(|last| last.index()), Some(1));
    assert_eq!(open().metadata(), machine.metadata());
    disk.edit(std::path::Path::new("/data/cluster/agreement.json"), |bytes| bytes[9] ^= 1);
    let error =
        StateMachine::open(Arc::new(disk.clone()), DIRECTORY.as_ref(), published).err().unwrap().to_string();
    assert!(error.contains("checksum mismatch; remove this file"), "{error}");
}

#[test]
fn a_snapshot_without_a_format_is_read_and_a_later_format_is_refused() {
    let disk = disk();
    let read = |format: Option<u32>| {
        let mut json = serde_json::to_value(State::default()).unwrap();
        json.as_object_mut().unwrap().extend(format.map(|format| ("format".to_owned(), format.into())));
        let text = json.to_string();
        let text = format!("{text}\n{:016x}\n", xxhash_rust::xxh3::xxh3_64(text.as_bytes()));
        hypercache_persistence_files::manifest::replace(
            &disk,
            DIRECTORY.as_ref(),
            state_machine::FILE,
            text.as_bytes(),
        )
        .unwrap();
        state_machine::read(&disk, DIRECTORY.as_ref())
    };
    for format in [None, Some(1), Some(2)] {
        assert_eq!(read(format).unwrap(), Some(State::default()));
    }
    assert!(matches!(read(Some(3)), Err(StateError::Newer(_))));
}

#[tokio::test]
async fn an_older_snapshot_never_replaces_a_newer_one() {
    let disk = disk();
    let (_, machine) = stores(&disk);
    for (index, expected) in [(5, 5), (9, 9), (7, 9)] {
        let applied = Some(LogPosition { term: 1, node: 1, index });
        machine.save(State { applied, ..State::default() }).await.unwrap();
        let saved = state_machine::read(&disk, DIRECTORY.as_ref()).unwrap().unwrap();
        assert_eq!(saved.applied.unwrap().index, expected);
    }
}
