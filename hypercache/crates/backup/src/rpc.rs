//! Fetches partition images and memory limits from other nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_base::memory_policy::PAGE_OVERHEAD;
use hypercache_cluster::peers::{Answer, CallError, Kind, Request, RespondShared};
use hypercache_cluster::refusal::{Reason, Refusal};
use hypercache_cluster::survey::Query;
use hypercache_cluster::{NodeId, Peers, survey};
use hypercache_command::search;
use hypercache_command_engine::disposal;
use hypercache_config::PlacementGroup;
use hypercache_persistence_files::backup::catalog::StoreMemory;
use hypercache_persistence_files::backup::inventory::{NodeReport, ProcessReport, StoreReport};
use hypercache_store::pressure::Reserved;
use hypercache_store::streams::Partition;
use hypercache_store::{Registry, Store};
use hypercache_system::{allocator, os};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::outbox::STALL_TIMEOUT;
use crate::{ImageError, Pages, Priority, Source};

/// How long a node may take to respond.
pub const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Serialize, Deserialize)]
enum Call {
    /// Begins a capture under an ID that the caller has chosen, and returns its first page.
    Open {
        id: u64,
        #[serde(rename = "factor")]
        group: PlacementGroup,
        number: u16,
        #[serde(default)]
        only: Option<String>,
        priority: Priority,
    },
    /// Returns the next page.
    Next { id: u64 },
    /// Ends a capture early.
    Close { id: u64 },
    /// Returns a `NodeReport`.
    Report,
}

async fn call(peers: &dyn Peers, node: NodeId, call: Call) -> Result<Bytes, ImageError> {
    let request = Request::json(Kind::Backup, &call, TIMEOUT);
    peers.call(node, request).await.map_err(|error| match error {
        CallError::Refused(Refusal { reason: Reason::Busy, .. }) => ImageError::Busy,
        other => ImageError::failed(other),
    })
}

/// Streams the image of a partition from its leader.
pub fn fetch(
    peers: Arc<dyn Peers>,
    leader: NodeId,
    partition: Partition,
    only: Option<String>,
    priority: Priority,
) -> Pages {
    let (sender, pages) = mpsc::channel(1);
    tokio::spawn(async move {
        let id = rand::random();
        let mut next = Call::Open { id, group: partition.group, number: partition.number, only, priority };
        loop {
            let page = call(&*peers, leader, next).await;
            let is_last = !page.as_ref().is_ok_and(|page| !page.is_empty());
            if sender.send(page).await.is_err() || is_last {
                break;
            }
            next = Call::Next { id };
        }
        // If this fails too, the capture times out.
        drop(call(&*peers, leader, Call::Close { id }).await);
    });
    pages
}

/// Asks a node for its memory limits and usage.
#[derive(Clone, Serialize, Deserialize)]
pub struct Report;

impl Query for Report {
    const NAME: &'static str = "memory-limits";
    const KIND: Kind = Kind::Backup;
    const BLOCKS: bool = false;
    type Source = Registry;
    type Reply = NodeReport;

    fn answer(&self, registry: &Registry) -> Result<NodeReport, String> {
        // Every backup begins and ends with this query.
        registry.note_backup();
        let stores = registry.all().map(|store| (store.index(), measure_store(store)));
        Ok(NodeReport {
            max_memory: registry.limit_bytes(),
            memory_limit: registry.pressure.limit().bytes,
            evicted_keys: registry.evicted_keys(),
            stores: stores.collect(),
            process: measure_process(registry),
        })
    }

    fn body(&self) -> Result<Bytes, String> {
        survey::encode(&Call::Report)
    }
}

fn measure_store(store: &Store) -> StoreReport {
    let (census, compression) = (store.census(), store.keyspace().compression_figures());
    StoreReport {
        used_bytes: census.total_bytes() as u64,
        fixed_bytes: if census.keys == 0 || store.is_shadow() { 0 } else { store.fixed_bytes() },
        max_memory: if store.is_shadow() { 0 } else { store.rules().max_memory },
        evicted_keys: store.evictions.evicted_keys_ever(),
        memory: search::are_built(store).then(|| StoreMemory {
            keys: census.keys as u64,
            entry_bytes: census.bytes as u64,
            saved_bytes: compression.plain_bytes.saturating_sub(compression.bytes),
            table_bytes: (census.table_bytes as u64).saturating_sub(compression.dictionary_bytes),
        }),
    }
}

fn measure_process(registry: &Registry) -> Option<ProcessReport> {
    let was_freeing = disposal::is_freeing();
    let (states, data_bytes) = (allocator::States::read(), registry.used_bytes());
    let of = |state| states.of(state).unwrap_or(0);
    // The allocator keeps its metadata when the keys are deleted.
    let kept = of("metadata").saturating_sub(PAGE_OVERHEAD.of(data_bytes));
    let reclaimable = of("resident").saturating_sub(of("allocated") + kept);
    Some(ProcessReport {
        overhead_bytes: os::footprint_bytes()?.saturating_sub(reclaimable + data_bytes),
        code_bytes: os::code_bytes(),
        held_bytes: registry.note_held(),
        is_freeing: was_freeing || disposal::is_freeing(),
    })
}

/// Notifies a node that a restore is writing keys, and how much it has yet to write.
#[derive(Clone, Serialize, Deserialize)]
pub struct Restoring(pub Reserved);

impl Query for Restoring {
    const NAME: &'static str = "restoring";
    const BLOCKS: bool = false;
    type Source = Registry;
    type Reply = ();

    fn answer(&self, registry: &Registry) -> Result<(), String> {
        registry.note_restore(self.0.clone());
        Ok(())
    }
}

/// Notifies a node that a restore is writing the keys of the store with this name, and of no other.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoringStore(pub String);

impl Query for RestoringStore {
    const NAME: &'static str = "restoring-store";
    const BLOCKS: bool = false;
    type Source = Registry;
    type Reply = ();

    fn answer(&self, registry: &Registry) -> Result<(), String> {
        registry.find_by_name(&self.0).inspect(|store| store.note_announcement());
        Ok(())
    }
}

/// Responds to other nodes.
#[derive(Clone)]
pub struct Responder {
    source: Source,
    /// The open captures by ID, each with the time of its last request.
    captures: Arc<Mutex<HashMap<u64, (Pages, Instant)>>>,
}

impl Responder {
    pub fn new(source: Source) -> Self {
        Self { source, captures: Arc::default() }
    }

    async fn serve(self, body: Bytes) -> Result<Bytes, ImageError> {
        self.captures.lock().retain(|_, (_, used)| used.elapsed() < 2 * STALL_TIMEOUT);
        let (id, mut pages) = match serde_json::from_slice(&body).map_err(ImageError::failed)? {
            Call::Open { id, group, number, only, priority } => {
                (id, self.source.capture(Partition { group, number }, only, priority))
            }
            Call::Next { id } => {
                let open = self.captures.lock().remove(&id);
                (id, open.ok_or_else(|| ImageError::failed("the capture has timed out"))?.0)
            }
            Call::Close { id } => {
                self.captures.lock().remove(&id);
                return Ok(Bytes::new());
            }
            Call::Report => return Report.encode_answer(&self.source.registry).map_err(ImageError::Failed),
        };
        let page = pages.recv().await.ok_or_else(|| ImageError::failed("the capture has ended early"))??;
        if !page.is_empty() {
            self.captures.lock().insert(id, (pages, Instant::now()));
        }
        Ok(page)
    }
}

impl RespondShared for Responder {
    fn respond(self: Arc<Self>, _: NodeId, request: Request) -> Answer<Refusal> {
        let serving = Self::clone(&self).serve(request.body);
        let refusal = |error: ImageError| {
            Refusal::new(
                if error == ImageError::Busy { Reason::Busy } else { Reason::Other },
                error.to_string(),
            )
        };
        Box::pin(async move { serving.await.map_err(refusal) })
    }
}
