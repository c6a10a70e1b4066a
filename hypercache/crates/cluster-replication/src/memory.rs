//! Exchanges memory reports with the other nodes, and accounts for replication's own memory.

mod busy;
mod compression_wait;
mod large_writes;
mod reporter;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use hypercache_base::memory_policy;
use hypercache_cluster::NodeId;
use hypercache_cluster::capacity::Report;
use hypercache_cluster::peers::{Answer, Kind, Request, Respond};
use hypercache_store::streams::Partition;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::Replication;

/// The body of a `Kind::Memory` request.
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// The sender's limits and partition sizes.
    Report(Box<Report>),
    /// Asks for this many bytes for a large write. The response is `GRANTED` or empty.
    Reserve(u64),
    /// Asks whether the node is running one of the sender's entries. The response is `GRANTED` or empty.
    IsApplying,
}

const GRANTED: &[u8] = b"granted";

impl Message {
    fn request(&self, deadline: Duration) -> Request {
        Request::json(Kind::Memory, self, deadline)
    }
}

/// What this node knows about the memory of another live node.
#[derive(Debug)]
struct Peer {
    node: NodeId,
    /// The map version in the peer's report.
    map_version: u64,
    /// The partitions that fit in the peer's memory, in ascending order.
    partitions: Vec<Partition>,
    /// False until the leaders have evicted enough keys for the peer to hold `partitions`.
    may_sync: bool,
    /// An estimate of the free memory of the peer's process.
    free_bytes: u64,
    /// The number of nodes that lead the peer's partitions.
    leaders: u64,
}

/// Replication's memory state.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// Wakes the reporter.
    pub(super) changed: Notify,
    reservations: large_writes::Reservations,
    /// None until the cluster supports reports.
    peers: ArcSwapOption<Vec<Peer>>,
    buffers: Buffers,
    /// The nodes that have an unanswered `Message::IsApplying`.
    asked: Mutex<BTreeSet<NodeId>>,
}

/// Counts the bytes of replication and full sync messages in flight.
#[derive(Debug, Default)]
pub struct Buffers(Arc<AtomicUsize>);

/// Bytes that `Buffers` counts until this is dropped.
#[derive(Debug)]
pub struct Held(Arc<AtomicUsize>, usize);

impl Buffers {
    pub fn hold(&self, bytes: usize) -> Held {
        self.0.fetch_add(bytes, Relaxed);
        Held(Arc::clone(&self.0), bytes)
    }

    /// The bytes of all buffers.
    pub fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

impl Replication {
    /// The messages in flight.
    pub fn buffers(&self) -> &Buffers {
        &self.memory.buffers
    }

    /// The bytes of all backlogs, including those of replicas.
    pub fn backlog_bytes(&self) -> usize {
        self.streams().map(|stream| stream.state().backlog.bytes()).sum()
    }

    /// Notes that about `bytes` of a leader's entries have been applied. The leader's report may have arrived before
    /// the entries, so the layout is computed again.
    pub(super) fn note_applied(&self, leader: NodeId, bytes: u64) {
        self.memory.reservations.note_applied(leader, bytes);
        if self.registry().is_report_due() {
            self.memory.changed.notify_one();
        }
    }

    /// Whether a node has the memory to catch up with a partition, according to a report no older than `map_version`.
    pub(super) fn has_memory_for(&self, node: NodeId, partition: Partition, map_version: u64) -> bool {
        // Reports leave out a group without stores, but its empty partitions still move between nodes.
        if self.view().map().unused.contains(&partition.group) {
            return true;
        }
        let Some(peers) = self.memory.peers.load_full() else { return true };
        let peer = peers.iter().find(|peer| peer.node == node && peer.map_version >= map_version);
        peer.is_some_and(|peer| peer.may_sync && peer.partitions.binary_search(&partition).is_ok())
    }

    /// Whether a node that can hold a partition can also replay writes that temporarily grew the partition to
    /// `peak_bytes`.
    pub(super) fn has_memory_for_peak(&self, node: NodeId, partition: Partition, peak_bytes: u64) -> bool {
        let (bytes, peers) = (self.registry().size_of(partition).bytes, self.memory.peers.load_full());
        let peer = peers.as_ref().and_then(|peers| peers.iter().find(|peer| peer.node == node));
        peer.is_none_or(|peer| {
            peak_bytes.saturating_sub(bytes) <= peer.free_bytes.max(memory_policy::CACHE_VARIATION.of(bytes))
        })
    }
}

/// Answers `Kind::Memory` requests.
pub struct MemoryHandler(pub Arc<Replication>);

impl Respond for MemoryHandler {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        let Self(replication) = self;
        let is_granted = match serde_json::from_slice(&request.body) {
            Ok(Message::Report(report)) => {
                replication.view().reports.insert(from, Arc::from(report));
                replication.memory.changed.notify_one();
                Ok(false)
            }
            Ok(Message::Reserve(bytes)) => Ok(replication.memory.reservations.take(from, bytes)),
            Ok(Message::IsApplying) => Ok(replication.is_applying(from)),
            Err(error) => Err(format!("malformed memory request: {error}")),
        };
        let body = |is_granted| if is_granted { Bytes::from_static(GRANTED) } else { Bytes::new() };
        Box::pin(std::future::ready(is_granted.map(body)))
    }
}
