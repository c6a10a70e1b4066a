//! Which stores the stream covers, and the changes outside the keyspace that replicas depend on.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_command::ReplyError;
use hypercache_config::PlacementGroup;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::shard::Shard;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::feed::{Batch, Feed};
use hypercache_store::indexes::StoredIndex;
use hypercache_store::streams::Partition;

use crate::primary::Primary;

/// Replicas give up on a primary that is silent for a minute.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// A shard that stays locked for longer is left to the next round.
const LOCK_TIMEOUT: Duration = Duration::from_millis(1);
/// A command reads the clock before it takes its locks, so it can touch a session with a time up to this much before
/// the start of the stream.
const CLOCK_MARGIN_MS: u64 = 10_000;

const SHARDED: ReplyError = ReplyError::err(
    "SYNC and PSYNC need all numbered databases on one node; run STORE ALTER default SHARDED NO, or use \
     `hypercache export`",
);
const FOLLOWING: ReplyError =
    ReplyError::new("NOMASTERLINK", "Can't SYNC while this server follows a primary");

/// The stores that this node can serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Coverage {
    /// The stores' placement group. None on a standalone node, which serves all stores.
    pub group: Option<PlacementGroup>,
    /// Changes whenever the group's leader does.
    generation: u32,
}

/// The search indexes of each store that has some, by the store's index.
pub(crate) type Indexes = BTreeMap<usize, Vec<StoredIndex>>;

/// What the replicas of the current stream know.
pub(super) struct Baseline {
    id: String,
    coverage: Coverage,
    /// The indexes of the stores that were outside the group. A store that joins the group has keys that were never
    /// sent.
    outside: Vec<usize>,
    /// The indexes of the stores that were inside the group.
    inside: Vec<usize>,
    /// The function libraries that the replicas have. None if the replicas may have different libraries.
    libraries: Option<Vec<Vec<u8>>>,
    /// Likewise, their search indexes in JSON.
    indexes: Option<Vec<u8>>,
    /// Every session whose deadline the replicas lack was last touched at or after this time.
    sessions_since: UnixMillis,
    last_ping: Instant,
}

impl Baseline {
    fn is_of(&self, feed: &Feed) -> bool {
        feed.position().is_some_and(|end| end.id == self.id)
    }
}

impl Coverage {
    pub(super) fn partition(&self) -> Partition {
        Partition { group: self.group.unwrap_or(PlacementGroup::sharded(1)), number: 0 }
    }

    pub(super) fn includes(&self, store: &Store) -> bool {
        self.group.is_none_or(|group| group == store.group())
    }
}

impl Primary {
    /// What this node can serve now.
    pub(super) fn coverage(&self, is_rdb_only: bool) -> Result<Coverage, ReplyError> {
        let registry = &self.node.registry;
        if registry.following.is_loading() || registry.following.link() != 0 && !is_rdb_only {
            return Err(FOLLOWING);
        }
        let Some(cluster) = &self.node.cluster else { return Ok(Coverage { group: None, generation: 0 }) };
        let group = registry.get(0).map(Store::group).filter(|group| !group.is_sharded());
        let group =
            group.filter(|group| registry.databases().all(|store| store.group() == *group)).ok_or(SHARDED)?;
        let map = cluster.view().map();
        let partition = map.partition(group, 0);
        let Some(leader) = partition.and_then(|partition| map.members.get(&partition.leader?)) else {
            return Err(ReplyError::new("CLUSTERDOWN", "Database 0 has no leader"));
        };
        if leader.id != cluster.me() {
            let (name, address) = (&leader.name, &leader.endpoints.resp);
            return Err(ReplyError::text(format!(
                "only the leader of database 0 serves SYNC and PSYNC; that is {name} at {address}"
            )));
        }
        Ok(Coverage { group: Some(group), generation: partition.map_or(0, |partition| partition.generation) })
    }

    /// Records what a full sync sends.
    pub(super) fn note_stream(&self, id: &str, coverage: &Coverage, libraries: &[Vec<u8>], indexes: &[u8]) {
        let mut baseline = self.baseline.lock();
        if let Some(baseline) = baseline.as_mut().filter(|baseline| baseline.id == id) {
            baseline.libraries.take_if(|sent| sent[..] != *libraries);
            baseline.indexes.take_if(|sent| sent[..] != *indexes);
            return;
        }
        let (outside, inside) = self.stores(coverage);
        *baseline = Some(Baseline {
            id: id.to_owned(),
            coverage: coverage.clone(),
            outside,
            inside,
            libraries: Some(libraries.to_vec()),
            indexes: Some(indexes.to_vec()),
            sessions_since: unix_millis().saturating_sub(CLOCK_MARGIN_MS),
            last_ping: Instant::now(),
        });
    }

    /// The indexes of the stores outside and inside a coverage.
    fn stores(&self, coverage: &Coverage) -> (Vec<usize>, Vec<usize>) {
        let indexes = |is_inside: bool| {
            self.node
                .registry
                .named()
                .filter(|store| coverage.includes(store) == is_inside)
                .map(Store::index)
                .collect()
        };
        (indexes(false), indexes(true))
    }

    /// The `Indexes` of a coverage, in JSON.
    pub(super) fn indexes(&self, coverage: &Coverage) -> Vec<u8> {
        let stores =
            self.node.registry.named().filter(|store| coverage.includes(store) && store.has_indexes());
        let indexes: Indexes = stores.map(|store| (store.index(), store.indexes().to_vec())).collect();
        serde_json::to_vec(&indexes).expect("definitions have only plain fields")
    }

    /// Adds changed function libraries and search indexes to the stream, so that its offset covers them.
    pub fn send_definitions(&self) {
        let (feed, mut baseline) = (&self.node.registry.feed, self.baseline.lock());
        let Some(baseline) = baseline.as_mut().filter(|it| it.is_of(feed)) else { return };
        // While a long script runs, the libraries cannot change.
        if let Some(libraries) =
            self.node.scripting.try_libraries().filter(|it| Some(it) != baseline.libraries.as_ref())
        {
            let mut batch = Batch::default();
            batch.push(None, [&b"FUNCTION"[..], b"FLUSH"]);
            libraries.iter().for_each(|code| batch.push(None, [&b"FUNCTION"[..], b"LOAD", code]));
            feed.append(&batch);
            baseline.libraries = Some(libraries);
        }
        let indexes = self.indexes(&baseline.coverage);
        if Some(&indexes) != baseline.indexes.as_ref() {
            feed.append_for_nodes([&b"SETINDEXES"[..], &indexes]);
            baseline.indexes = Some(indexes);
        }
    }

    /// Ends the stream if it no longer covers every write. Otherwise adds changed definitions, session deadlines and a
    /// periodic `PING` to the stream.
    pub(super) fn maintain_stream(&self) {
        self.send_definitions();
        let (feed, mut baseline) = (&self.node.registry.feed, self.baseline.lock());
        let Some(baseline) = baseline.as_mut().filter(|it| it.is_of(feed)) else { return };
        let (outside, inside) = self.stores(&baseline.coverage);
        let overlap = |old: &[usize], new: &[usize]| old.iter().any(|store| new.contains(store));
        if self.coverage(false).ok().as_ref() != Some(&baseline.coverage)
            || overlap(&baseline.outside, &inside)
            || overlap(&baseline.inside, &outside)
        {
            return feed.end("the leader or the placement of a store has changed");
        }
        (baseline.outside, baseline.inside) = (outside, inside);
        self.visit_session_shards(|store, shard| {
            if feed.covers(store) {
                shard.take_retimed_sessions(baseline.sessions_since, |key, deadline| match deadline {
                    Some(deadline) => {
                        feed.append_to(store, [b"PEXPIREAT", key, deadline.to_string().as_bytes()])
                    }
                    None => feed.append_to(store, [b"PERSIST", key]),
                });
            }
        });
        if baseline.last_ping.elapsed() >= PING_INTERVAL {
            baseline.last_ping = Instant::now();
            feed.append_global([&b"PING"[..]]);
        }
    }

    /// Stops tracking session deadlines. The next `maintain_stream` starts again, and finds the changes in between.
    pub(super) fn pause_session_tracking(&self) {
        self.visit_session_shards(|_, shard| shard.forget_retimed_sessions());
    }

    fn visit_session_shards(&self, mut visit: impl FnMut(&Store, &mut Shard)) {
        for store in self.node.registry.named().filter(|store| store.keyspace().by_session()) {
            let locked = (0..store.keyspace().shards())
                .filter_map(|at| store.keyspace().try_lock_for(at, LOCK_TIMEOUT));
            locked.for_each(|mut shard| visit(store, &mut shard));
        }
    }
}
