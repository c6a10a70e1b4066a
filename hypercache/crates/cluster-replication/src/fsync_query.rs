//! Lets a leader find out whether a replica has fsynced its writes, for `WAITAOF`.
//!
//! An acknowledgement does not show that: unless the policy is `fsync: always`, a replica acknowledges before its
//! fsync. `cluster_routing::replica_fsyncs` sends the queries.

use hypercache_store::Store;
use hypercache_store::streams::Partition;
use serde::{Deserialize, Serialize};

use crate::Replication;
use crate::backlog::Position;
use crate::stream::Stream;

/// The writes to a store's partition up to one position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes {
    /// The store's cluster-wide ID.
    pub store: u64,
    /// The partition's number in the store's placement group.
    pub partition: u16,
    era: u64,
    index: u64,
}

impl Writes {
    /// Whether these writes include others of the same store and partition.
    pub fn include(&self, others: &Self) -> bool {
        self.era == others.era && self.index >= others.index
    }

    fn are_applied_in(&self, stream: &Stream) -> bool {
        let (position, state) = (Position { era: self.era, index: self.index }, stream.state());
        let last = state.backlog.last();
        // After a full sync, the backlog knows no earlier position. An era has only one leader, so it still proves the
        // history.
        let is_same_history = last.era == self.era || state.backlog.at(self.index) == position;
        state.copy.is_none() && last.index >= self.index && is_same_history
    }
}

impl Replication {
    /// The writes so far to each partition of a store that this node leads. Empty if one of them is not replicated.
    pub fn writes_so_far(&self, store: &Store) -> Vec<Writes> {
        let led = self.streams().filter(|stream| stream.partition.group == store.group() && stream.leads());
        let writes = led.map(|stream| {
            let Position { era, index } = stream.state().backlog.last();
            let writes = Writes { store: store.shared_as(), partition: stream.partition.number, era, index };
            stream.is_open().then_some(writes)
        });
        writes.collect::<Option<_>>().unwrap_or_default()
    }

    /// Handles a leader's query: fsyncs the WAL, and returns those of the writes that it contains.
    pub async fn fsync_writes(&self, mut asked: Vec<Writes>) -> Result<Vec<Writes>, String> {
        let Some(wal) = self.deps.durability.wal() else { return Ok(Vec::new()) };
        // A replica appends an entry to the WAL before it advances its position.
        asked.retain(|writes| {
            let store = self.registry().shared(writes.store).filter(|store| store.wal_policy().is_some());
            let partition = store.map(|store| Partition { group: store.group(), number: writes.partition });
            partition.and_then(|it| self.stream(it)).is_some_and(|stream| writes.are_applied_in(stream))
        });
        if !asked.is_empty() {
            let synced = wal.until_synced(wal.appended()).await.and_then(|()| wal.check());
            synced.map_err(|failure| format!("cannot sync the WAL: {failure}"))?;
        }
        Ok(asked)
    }
}
