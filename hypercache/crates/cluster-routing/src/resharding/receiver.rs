//! The target leader's side: applies batches to a shadow store as ordinary replicated writes.
//!
//! A batch either restarts its slot range or directly follows the last batch. A restart must be newer than everything
//! before it, so neither a deposed source leader nor a delayed request can overwrite later keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use hypercache_cluster::metadata::resharding::partition_of;
use hypercache_cluster::peers::{Answer, Request, Respond};
use hypercache_cluster::survey::Query as _;
use hypercache_cluster::{NodeId, View};
use hypercache_command::context::{Locks, Place};
use hypercache_command_engine::Engine;
use hypercache_config::Fsync;
use hypercache_persistence::durability::Durability;
use hypercache_persistence_files::record::Requests;
use hypercache_resp::OwnedArgs;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_store::Store;
use parking_lot::Mutex;

use crate::resharding::rpc::{Batch, Call};
use crate::resharding::{capacity, shards_of};

/// The keys that a restart removes during one hold of the locks.
const REMOVALS_PER_HOLD: usize = 1000;

/// The source generation and the sequence of the last batch, by shadow store and slot range.
type LastBatches = BTreeMap<(u64, u16), (u32, u64)>;

/// Responds to the resharding requests of all nodes, including this one.
#[derive(Clone)]
pub struct Receiver {
    engine: Arc<Engine>,
    durability: Arc<Durability>,
    view: Arc<View>,
    /// Locked while a batch is applied.
    last: Arc<Mutex<LastBatches>>,
}

impl Receiver {
    pub fn new(engine: Engine, durability: Arc<Durability>, view: Arc<View>) -> Self {
        Self { engine: Arc::new(engine), durability, view, last: Arc::default() }
    }

    async fn serve(self, body: Bytes) -> Result<Bytes, String> {
        let (batch, record) = match Call::read(&body).ok_or("malformed migration request")? {
            (Call::Write(batch), record) => (batch, record),
            (Call::Usage(stores), _) => {
                let registry = Arc::clone(&self.engine.registry);
                let answer = move || capacity::UsageOf(stores).encode_answer(&registry);
                return tokio::task::spawn_blocking(answer).await.map_err(|error| error.to_string())?;
            }
        };
        let receiver = self.clone();
        let applied = tokio::task::spawn_blocking(move || receiver.apply(batch, &record)).await;
        let due = applied.map_err(|error| error.to_string())??;
        self.durability.committed(&due).await.map_err(|error| error.to_string())?;
        Ok(Bytes::new())
    }

    fn apply(&self, batch: Batch, record: &[u8]) -> Result<PendingCommit, String> {
        let registry = &self.engine.registry;
        let mut writes = Vec::new();
        let read = Requests::default().read(record, |request| writes.push(request.args.to_owned()));
        if let Err(error) = read
            && !record.is_empty()
        {
            return Err(error.to_string());
        }
        if capacity::is_exhausted(registry) {
            return Err("the target node is near its memory limit".to_owned());
        }
        let mut last = self.last.lock();
        if batch.previous.is_none() {
            last.retain(|(shadow, _), _| registry.shared(*shadow).is_some_and(Store::is_shadow));
        }
        let (key, own) = ((batch.shadow, batch.range), (batch.generations.source, batch.sequence));
        let is_in_order = match batch.previous {
            Some(previous) => last.get(&key) == Some(&(own.0, previous)),
            None => last.get(&key).is_none_or(|last| *last < own),
        };
        if !is_in_order {
            return Err("the batch is out of order".to_owned());
        }
        last.insert(key, own);
        if batch.previous.is_none() {
            self.clear(batch)?;
        }
        let (store, locks) = self.lock(batch)?;
        let mut due =
            self.engine.write_to_shadow(store, locks, &writes).map_err(|error| error.to_string())?;
        if let Some(wal) = self.durability.log().filter(|_| store.wal_policy().is_some()) {
            due.add_logged(wal.appended(), Fsync::Always);
        }
        Ok(due)
    }

    /// Removes the keys that earlier attempts left in the slot range.
    fn clear(&self, batch: Batch) -> Result<(), String> {
        for shard in shards_of(&self.engine.registry, batch.range) {
            loop {
                let (store, mut locks) = self.lock(batch)?;
                let mut removals = Vec::new();
                if let Some(data) = locks.shard(Place { store: store.index(), shard, hash: 0 }) {
                    data.scan(store.keyspace().first_position(shard), REMOVALS_PER_HOLD, |entry| {
                        removals.push(OwnedArgs::new([&b"DEL"[..], entry.key()]));
                    });
                }
                if removals.is_empty() {
                    break;
                }
                // The batch's own commit waits for these writes too.
                self.engine.write_to_shadow(store, locks, &removals).map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    /// Locks the slot range, if it belongs to a shadow store that this node leads in the batch's generation.
    fn lock(&self, batch: Batch) -> Result<(&Store, Locks<'_>), String> {
        const NO_SHADOW: &str = "the target node does not have the shadow store";
        let registry = &*self.engine.registry;
        let store = registry.shared(batch.shadow).ok_or(NO_SHADOW)?;
        if usize::from(batch.range) >= registry.partitions() {
            return Err("there is no such slot range".to_owned());
        }
        let shards = shards_of(registry, batch.range);
        let places = shards.clone().map(|shard| Place { store: store.index(), shard, hash: 0 }).collect();
        let locks = Locks::of_places(registry, places).map_err(|error| error.to_string())?;
        if locks.is_empty() || !store.is_shadow() || !store.is_shared_as(batch.shadow) {
            return Err(NO_SHADOW.to_owned());
        }
        let (map, own) = (self.view.map(), registry.section(store, shards.start).partition);
        let is_leader = map.get(partition_of(store.group(), batch.range)).is_some_and(|partition| {
            partition.leader == self.view.me() && partition.generation == batch.generations.target
        });
        // With too few replicas in sync the commit waits. A refusal would restart the copy, and add to their lag.
        let is_writable = registry.streams().is_some_and(|streams| streams.leads(own));
        if !is_leader || !is_writable || !self.view.may_serve_at(Instant::now()) {
            return Err("the target partition does not accept writes".to_owned());
        }
        Ok((store, locks))
    }
}

impl Respond for Receiver {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        Box::pin(self.clone().serve(request.body))
    }
}
