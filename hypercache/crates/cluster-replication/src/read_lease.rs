//! Read leases, under which an in-sync replica serves linearizable reads.
//!
//! - A leader confirms no entry that a lease holder lacks, whether or not the holder is still in sync (`grantor`).
//! - A holder serves only keys whose last write is confirmed (`replica`).
//! - A new leader ends its predecessors' leases before it runs a command.
//!
//! A node requests leases only while its clients read (`holder`), and reports those reads to the leaders (`accesses`).

mod accesses;
mod grantor;
mod holder;
mod planted;
mod replica;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
pub use grantor::Pause;
use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{Answer, Kind, Request, Respond};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::streams::Partition;
use hypercache_telemetry::nanoseconds;
use parking_lot::Mutex;
pub use replica::ReplicaReads;
use serde::{Deserialize, Serialize};

use crate::Replication;
use crate::message::Confirmed;

/// The longest lease, measured from when its holder sent the request. A lease ends before a dead or silent replica
/// leaves the in-sync set, so it adds nothing to the time that writes wait for that replica.
const LENGTH: Duration = Duration::from_millis(400);
/// How long a leader honours a lease. The holder's clock may be 5 % slower.
const HONOURED: Duration = Duration::from_millis(420);

/// A grant is refused if acquiring a lock takes longer than this. Grants run on the thread that serves Raft, and the
/// lock may be held by a background thread that gets no CPU.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_millis(2);

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// The answer is `Grants`.
    LeaseRequest(LeaseRequest),
    /// The receiver gives up its lease on a partition, including any lease that it has requested but not yet received.
    Revoke(Partition),
}

#[derive(Debug, Serialize, Deserialize)]
struct LeaseRequest {
    /// The version of the sender's map.
    version: u64,
    /// See `Replication::layout`.
    layout: Vec<(usize, u64)>,
    /// The requested partitions, each with its generation.
    partitions: Vec<(Partition, u32)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Grants {
    /// The leader's wall clock.
    time: UnixMillis,
    /// In the order of the request. Empty if all are refused.
    leases: Vec<Option<Grant>>,
}

/// A lease on one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The last confirmed entry.
    pub confirmed: u64,
    /// The replica must have this entry to use the lease. The leader waits for the replica only from this entry on.
    pub floor: u64,
}

impl Message {
    fn request(&self) -> Request {
        Request::json(Kind::ReadLease, self, LENGTH)
    }
}

/// A node's state as the grantor and the holder of leases.
#[derive(Debug)]
pub(super) struct ReadLeases {
    began: Instant,
    granting: Mutex<grantor::Granting>,
    demand: Arc<holder::Demand>,
    reports: Arc<accesses::Reports>,
    #[cfg(debug_assertions)]
    fault: std::sync::OnceLock<planted::ReadFault>,
}

impl Default for ReadLeases {
    fn default() -> Self {
        let (granting, demand, reports) = Default::default();
        Self {
            began: Instant::now(),
            granting,
            demand,
            reports,
            #[cfg(debug_assertions)]
            fault: Default::default(),
        }
    }
}

impl ReadLeases {
    /// An instant as a number that fits in an atomic.
    #[inline]
    fn nanos(&self, at: Instant) -> u64 {
        nanoseconds(at.saturating_duration_since(self.began))
    }
}

impl Replication {
    pub(super) fn start_replica_reads(self: &Arc<Self>) {
        self.handle.spawn(holder::run(Arc::downgrade(self), Arc::clone(&self.read_leases.demand)));
        self.handle.spawn(accesses::run(Arc::downgrade(self), Arc::clone(&self.read_leases.reports)));
    }

    /// What this node has confirmed as a partition's leader, if it has granted leases.
    pub fn confirmed_for_readers(&self, partition: Partition) -> Option<Confirmed> {
        let stream = self.stream(partition)?;
        let (generation, index) = (stream.leased_generation()?, stream.confirmed());
        // The generation is checked again, because the index could belong to a later generation.
        (stream.leased_generation() == Some(generation)).then_some(Confirmed { partition, generation, index })
    }

    /// Lets this node's replica serve the writes that its leader has confirmed.
    pub fn note_confirmed(&self, Confirmed { partition, generation, index }: Confirmed) {
        self.stream(partition).inspect(|stream| stream.reads.confirm(generation, index));
    }

    /// Each store's index and ID. Nodes apply a `SWAPDB` at different times, so a lease requires the same layout on the
    /// leader and the replica.
    fn layout(&self) -> Vec<(usize, u64)> {
        self.registry().all().map(|store| (store.index(), store.shared_as())).collect()
    }

    fn answer_lease_message(&self, from: NodeId, body: &[u8]) -> serde_json::Result<Vec<u8>> {
        match serde_json::from_slice(body)? {
            Message::LeaseRequest(ask) => serde_json::to_vec(&self.grant_read_leases(from, &ask)),
            Message::Revoke(partition) => {
                self.stream(partition).inspect(|stream| stream.reads.revoke());
                Ok(Vec::new())
            }
        }
    }
}

/// Handles `Kind::ReadLease` and `Kind::Accesses`.
pub struct ReadLeaseHandler(pub Arc<Replication>);

impl Respond for ReadLeaseHandler {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        if request.kind == Kind::Accesses {
            let replication = Arc::clone(&self.0);
            let counting = self.0.handle.spawn_blocking(move || replication.count_accesses(&request.body));
            return Box::pin(async move {
                counting
                    .await
                    .ok()
                    .flatten()
                    .map(|()| Bytes::new())
                    .ok_or_else(|| "malformed report".to_owned())
            });
        }
        let answer = self.0.answer_lease_message(from, &request.body);
        Box::pin(std::future::ready(answer.map(Bytes::from).map_err(|error| error.to_string())))
    }
}
