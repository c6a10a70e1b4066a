//! Finds the matching keys of one slot range, at its leader.

use std::time::{Duration, Instant};

use hypercache_cluster::ClusterMap;
use hypercache_cluster::map::Partition;
use hypercache_cluster::survey::Query;
use hypercache_data::keyspace::table::Position;
use hypercache_store::Store;
use hypercache_store::clock::confirmed_millis;
use hypercache_system::background::Yielder;
use serde::{Deserialize, Serialize};

use crate::bulk_jobs::room::Room;
use crate::bulk_jobs::{BulkJobs, Request};

/// Keys that are read under one hold of a shard's lock.
const KEYS_PER_HOLD: usize = 64;
/// A page ends after this many scanned keys.
const SCANNED_MAX: u64 = 1024;
/// A page ends after this many bytes of matching keys.
const KEY_BYTES_MAX: usize = 64 << 10;
const LOCK_WAIT: Duration = Duration::from_millis(500);

const NOT_LED: &str = "the partition's leader is changing";

/// Identifies the data that a cursor refers to. Each process has its own hash order, so a cursor is useless at another
/// leader. A new leader or a restart can also bring back keys whose deletion was not persisted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Epoch {
    process: u64,
    generation: u32,
    /// Changes when the store is resharded.
    store: u64,
    layout: u32,
    swaps: u32,
}

/// A position in a slot range. The default is its start.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// Counted from the range's first shard.
    shard: usize,
    position: Position,
}

/// Requests a page.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Scan {
    pub store: String,
    pub range: usize,
    pub request: Request,
    /// Where to continue. If it is none, or if the epoch has changed, nothing is scanned.
    pub from: Option<(Epoch, Cursor)>,
    /// The page ends once this many keys have matched.
    pub matches_max: u64,
    /// Whether the leader reclaims pages before it reports its `Room`.
    pub reclaims: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Page {
    pub epoch: Epoch,
    /// The number of keys in the range.
    pub size: u64,
    pub scanned: u64,
    pub matched: u64,
    pub matched_bytes: u64,
    /// The memory that the TTLs of the matching keys add.
    pub growth: u64,
    /// Set if nothing is scanned, and the leader may be short of memory for the TTLs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<Room>,
    /// The matching keys. A dry run needs none.
    #[serde(with = "binary_keys")]
    pub keys: Vec<Vec<u8>>,
    /// None at the end of the range.
    pub next: Option<Cursor>,
}

/// The partition that holds one of a store's slot ranges. An unsharded store has one partition for all ranges.
pub(super) fn partition<'a>(map: &'a ClusterMap, store: &Store, range: usize) -> Option<&'a Partition> {
    let partitions = map.placements.get(&store.group())?;
    partitions.get(range * partitions.len() / store.keyspace().partitions())
}

impl Scan {
    /// Fails unless this node serves the range.
    fn epoch(&self, jobs: &BulkJobs, store: &Store) -> Result<Epoch, String> {
        let node = &jobs.node;
        if node.durability.loading.is_active() || node.registry.following.loads(store.index()) {
            return Err("the data is being loaded".to_owned());
        }
        let mut generation = 0;
        if let Some(cluster) = &node.cluster {
            let (view, map) = (cluster.view(), cluster.view().map());
            let serves = view.may_serve_at(Instant::now()) && !store.is_frozen();
            let led =
                partition(&map, store, self.range).filter(|it| serves && it.leader == Some(cluster.me()));
            generation = led.ok_or(NOT_LED)?.generation;
        }
        let (layout, swaps) = (store.layout(), store.swaps());
        Ok(Epoch { process: jobs.process, generation, store: store.shared_as(), layout, swaps })
    }
}

impl Query for Scan {
    const NAME: &'static str = "bulk-scan";
    type Source = BulkJobs;
    type Reply = Page;

    fn answer(&self, jobs: &BulkJobs) -> Result<Page, String> {
        let registry = &jobs.node.registry;
        let store = registry.find_by_name(&self.store).ok_or("the leader does not have the store")?;
        let (keyspace, shards) = (store.keyspace(), registry.shards_of_partition());
        let (first, epoch) = (self.range * shards, self.epoch(jobs, store)?);
        if self.range >= registry.partitions() || !registry.leads(store, first) {
            return Err(NOT_LED.to_owned());
        }
        let size = (first..first + shards).map(|shard| keyspace.census_of(shard).keys as u64).sum();
        let next = self.from.filter(|(known, _)| *known == epoch).map(|(_, cursor)| cursor);
        let (request, now) = (&self.request, confirmed_millis());
        let deadline = request.action.seconds().map(|seconds| now + seconds * 1000);
        let room = deadline
            .filter(|_| next.is_none())
            .and_then(|_| Room::if_short(&jobs.name, registry, store, self.reclaims));
        let mut page = Page { epoch, size, room, next, ..Page::default() };
        let (mut yielder, mut key_bytes) = (Yielder::begin(), 0);
        while let Some(cursor) = page.next
            && page.scanned < SCANNED_MAX
            && page.matched < self.matches_max
            && key_bytes < KEY_BYTES_MAX
        {
            let shard = first + cursor.shard;
            let locked =
                keyspace.try_lock_for(shard, LOCK_WAIT).ok_or("a script or a transaction holds the keys")?;
            if !registry.leads(store, shard) {
                return Err(NOT_LED.to_owned());
            }
            let from = cursor.position.max(keyspace.first_position(shard));
            let position = locked.scan(from, KEYS_PER_HOLD, |entry| {
                page.scanned += 1;
                if request.selects(entry) && !entry.expired(now) {
                    page.matched += 1;
                    page.matched_bytes += entry.footprint() as u64;
                    page.growth += deadline.map_or(0, |deadline| entry.deadline_growth(deadline) as u64);
                    if !request.dry_run {
                        key_bytes += entry.key().len();
                        page.keys.push(entry.key().to_vec());
                    }
                }
            });
            drop(locked);
            page.next = match position {
                Some(position) => Some(Cursor { position, ..cursor }),
                None => {
                    Some(Cursor { shard: cursor.shard + 1, position: 0 }).filter(|next| next.shard < shards)
                }
            };
            yielder.step();
        }
        if self.epoch(jobs, store)? != epoch {
            return Err(NOT_LED.to_owned());
        }
        Ok(page)
    }
}

mod binary_keys {
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(keys: &[Vec<u8>], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(keys.iter().map(|key| BASE64_STANDARD.encode(key)))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Vec<u8>>, D::Error> {
        let keys = Vec::<String>::deserialize(deserializer)?;
        keys.iter().map(|key| BASE64_STANDARD.decode(key).map_err(D::Error::custom)).collect()
    }
}
