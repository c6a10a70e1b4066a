//! Tests snapshots of live keyspaces, on a disk with injected faults.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use hypercache_config::Compression;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::entry::{Access, NewValue};
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::setup::Setup;
use hypercache_data::value::Value;
use hypercache_data::value::element::Element;
use hypercache_data::value::hash::{Hash, Pair};
use hypercache_data::value::limits::Limits;
use hypercache_data::value::list::{End, List};
use hypercache_data::value::set::Set;
use hypercache_data::value::string::Str;
use hypercache_data::value::zset::ZSet;

use crate::disk::Disk;
use crate::disk::faulty::FaultyDisk;
use crate::snapshot::load::Loaded;
use crate::snapshot::read::ReadError;
use crate::snapshot::take::{Pace, Summary, TakeError};
use crate::snapshot::{Head, Progress, Snapshot, SnapshotTask, load};

mod crash;
mod damage;
mod golden;
mod large;
mod live;
mod round;

const PATH: &str = "/snapshots/store-1.hcs";
const SEED: HashSeed = HashSeed(42);
/// The time of writes and snapshots.
const NOW: u64 = 1_700_000_000_000;

fn setup() -> Setup {
    Setup::plain(SEED)
}

fn head(keyspace: &Keyspace, id: u64) -> Head {
    Head {
        id,
        store: 1,
        sequence: 77,
        time: NOW,
        seed: keyspace.seed().0,
        shards: u32::try_from(keyspace.shards()).unwrap(),
        by_session: keyspace.by_session(),
    }
}

fn set(keyspace: &Keyspace, key: &[u8], value: impl Into<Value>, deadline: Option<u64>, now: u64) {
    let key = keyspace.hashed(key);
    let value = NewValue::Value(value.into());
    keyspace.lock(keyspace.shard_of(key.hash)).set(key, value, deadline, now);
}

/// Adds lists, sets, hashes, sorted sets and strings, some with a TTL.
fn fill(keyspace: &Keyspace, keys: u32) {
    let limits = Limits::DEFAULT;
    for number in 0..keys {
        let text = format!("{number:04}").repeat(1 + number as usize % 9);
        let value: Value = match number % 7 {
            0 => {
                let mut list = List::new();
                (0..number % 90).for_each(|at| list.push(End::Right, at.to_string().as_bytes(), &limits));
                list.push(End::Left, text.as_bytes(), &limits);
                list.into()
            }
            1 => {
                let mut set = Set::new();
                for member in 0..number % 140 {
                    set.insert(Element::Int(member.into()), &limits);
                }
                set.insert(Element::Bytes(text.as_bytes()), &limits);
                set.into()
            }
            2 => {
                let mut hash = Hash::new();
                let deadline = Some(NOW + u64::from(number));
                hash.set(Pair::new(b"field", text.as_bytes(), None), &limits);
                hash.set(Pair::new(b"other", b"v", deadline), &limits);
                hash.into()
            }
            3 => {
                let mut zset = ZSet::new();
                zset.set(text.as_bytes(), f64::from(number) / 3.0, &limits);
                zset.into()
            }
            4 => Str::new(number.to_string().as_bytes()).into(),
            _ => Str::new(text.as_bytes()).into(),
        };
        let deadline = (number % 5 == 0).then_some(NOW + 1000 * u64::from(number));
        set(keyspace, format!("s{}:{number}", number % 50).as_bytes(), value, deadline, NOW - 9000);
    }
}

#[derive(Debug, Clone, PartialEq)]
struct Held {
    value: Value,
    deadline: Option<u64>,
    access: Access,
}

fn contents(keyspace: &Keyspace) -> BTreeMap<Vec<u8>, Held> {
    let mut found = BTreeMap::new();
    keyspace.scan(0, usize::MAX, |seen| {
        let held = Held {
            value: seen.value().unwrap().to_value(),
            deadline: seen.deadline(),
            access: seen.access(),
        };
        assert!(found.insert(seen.key().to_vec(), held).is_none());
    });
    found
}

/// Starts a snapshot of the keyspace's current state.
fn begin(disk: &FaultyDisk, keyspace: &Keyspace, id: u64, compression: Compression) -> SnapshotTask {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut taking = SnapshotTask::new(disk, PATH.into(), head(keyspace, id), compression);
    let mut held: Vec<_> = (0..keyspace.shards()).map(|shard| keyspace.lock(shard)).collect();
    for (number, shard) in (0..).zip(&mut held) {
        taking.begin(number, shard).unwrap();
    }
    taking
}

fn take(disk: &FaultyDisk, keyspace: &Keyspace, id: u64) -> Result<Summary, TakeError> {
    begin(disk, keyspace, id, Compression::None).run(|| vec![keyspace], Pace::default())
}

fn load_into(disk: &FaultyDisk, keyspace: &Keyspace, repair: bool) -> Result<Loaded, ReadError> {
    let snapshot = Snapshot::open(disk, Path::new(PATH), repair)?;
    load(&snapshot, keyspace, 2, Limits::DEFAULT, &Progress::default(), None)
}
