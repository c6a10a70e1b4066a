//! Reserves memory on the replicas for a write that needs much of their free memory.
//!
//! Reports arrive too late for such writes: several leaders could each accept one at the same time.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose, Reservation};
use hypercache_cluster::NodeId;
use hypercache_store::streams::Partition;
use parking_lot::Mutex;

use super::{GRANTED, Message, Peer};
use crate::Replication;

/// How long a write waits for the replicas' responses. After that, their last reports decide.
const TIMEOUT: Duration = Duration::from_millis(250);
/// How long a replica holds a reservation whose write has not arrived.
const LIFETIME: Duration = Duration::from_secs(2);
/// A reservation also covers temporary buffers, so the write itself can be this many times smaller.
const AMPLIFICATION_MAX: u64 = 8;

/// A replica's open reservations, one for each leader, with their sizes and start times.
#[derive(Debug, Default)]
pub(super) struct Reservations(Mutex<BTreeMap<NodeId, (Reservation<'static>, u64, Instant)>>);

impl Reservations {
    /// Replaces a leader's reservation. Returns false if the memory is not available.
    pub(super) fn take(&self, leader: NodeId, bytes: u64) -> bool {
        self.0.lock().remove(&leader);
        let reserved = BUDGET.reserve(Purpose::Write, usize::try_from(bytes).unwrap_or(usize::MAX));
        reserved.map(|reservation| self.0.lock().insert(leader, (reservation, bytes, Instant::now()))).is_ok()
    }

    /// Releases a leader's reservation if the `bytes` that were just applied are enough to be the reserved write.
    pub(super) fn note_applied(&self, leader: NodeId, bytes: u64) {
        let covered = bytes.saturating_mul(AMPLIFICATION_MAX);
        if covered >= BYTES_MIN as u64 {
            self.0.lock().retain(|node, (_, reserved, _)| *node != leader || covered < *reserved);
        }
    }

    /// Releases the reservations whose write has not arrived.
    pub(super) fn expire(&self) {
        self.0.lock().retain(|_, (_, _, since)| since.elapsed() < LIFETIME);
    }
}

impl Replication {
    /// See `Streams::reserve_on_replicas`. Blocks for one round trip if the write is large for a replica.
    pub(crate) fn reserve_remotely(&self, partition: Partition, bytes: u64) -> bool {
        let Some(peers) = self.memory.peers.load_full() else { return true };
        // Half of the free memory is divided among the leaders, which use it without asking.
        let must_ask = |peer: &&Peer| {
            bytes > peer.free_bytes / (2 * peer.leaders) && peer.partitions.binary_search(&partition).is_ok()
        };
        let asked: Vec<&Peer> = peers.iter().filter(must_ask).collect();
        if asked.is_empty() {
            return true;
        }
        let request = Message::Reserve(bytes).request(TIMEOUT);
        let calls: Vec<_> = asked.iter().map(|peer| self.peers().call(peer.node, request.clone())).collect();
        let (sender, receiver) = mpsc::sync_channel(1);
        self.handle.spawn(async move { drop(sender.send(join_all(calls).await)) });
        let responses = receiver.recv_timeout(TIMEOUT).unwrap_or_default();
        asked.iter().enumerate().all(|(at, peer)| match responses.get(at) {
            Some(Ok(response)) => response == GRANTED,
            _ => bytes <= peer.free_bytes / peer.leaders,
        })
    }
}
