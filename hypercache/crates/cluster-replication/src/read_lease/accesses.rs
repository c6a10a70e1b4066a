//! Reports a replica's reads to the leader, whose eviction and miss-ratio curve depend on them.
//!
//! A report is a list of reads: the store's ID (8 bytes), a `Read` (1 byte), the key's length (4 bytes) and the key.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Buf, BufMut};
use futures_util::future::join_all;
use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{Kind, Request};
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::keyspace::table::ahead::TOGETHER;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::{Partition, Read};
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::Replication;

/// The time between two reports.
const INTERVAL: Duration = Duration::from_millis(20);
const DEADLINE: Duration = Duration::from_millis(500);
/// A node reports this many reads per interval, after a burst of `CREDIT_MAX`. Faster reads are thereby sampled.
const CREDIT_PER_INTERVAL: i64 = 1000;
const CREDIT_MAX: i64 = 64 << 10;
/// A read takes one more credit for each so many bytes of its key.
const KEY_BYTES_PER_CREDIT: usize = 64;
/// Reads of longer keys are not reported.
const KEY_BYTES_MAX: usize = 64 << 10;
/// The leader drops the rest of a report if a shard is locked for this long.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);
/// Flipping this bit of a hash gives a key that the miss-ratio curve samples alike, and has never seen.
const OTHER_KEY: u64 = 1 << 32;

const FOUND: u8 = 1;
const ACCESS: u8 = 2;

#[derive(Debug)]
pub(super) struct Reports {
    credit: AtomicI64,
    /// Notified when the credit is no longer full.
    used: Notify,
    /// Held while reports are in flight.
    sending: tokio::sync::Mutex<()>,
}

impl Default for Reports {
    fn default() -> Self {
        Self { credit: AtomicI64::new(CREDIT_MAX), used: Notify::new(), sending: tokio::sync::Mutex::new(()) }
    }
}

/// Runs until the node stops.
pub(super) async fn run(replication: Weak<Replication>, reports: Arc<Reports>) {
    let refill = |credit: i64| Some(CREDIT_MAX.min(credit + CREDIT_PER_INTERVAL));
    loop {
        tokio::time::sleep(INTERVAL).await;
        let before = reports.credit.try_update(AcqRel, Relaxed, refill).unwrap_or_default();
        let Some(replication) = replication.upgrade() else { return };
        replication.report_reads().await;
        drop(replication);
        if before + CREDIT_PER_INTERVAL >= CREDIT_MAX {
            reports.used.notified().await;
        }
    }
}

impl Replication {
    /// See `Streams::note_replica_read`.
    #[inline]
    pub(crate) fn queue_read(&self, partition: Partition, store: &Store, key: &[u8], read: Read) {
        let reports = &self.read_leases.reports;
        if reports.credit.load(Relaxed) <= 0 || key.len() > KEY_BYTES_MAX {
            return;
        }
        let Some(stream) = self.stream(partition).filter(|stream| !stream.leads()) else { return };
        let mut report = stream.reads.accesses.lock();
        report.put_u64_le(store.shared_as());
        report.put_u8(FOUND * u8::from(read.is_found) + ACCESS * u8::from(read.is_access));
        report.put_u32_le(key.len() as u32);
        report.put_slice(key);
        drop(report);
        if reports.credit.fetch_sub(1 + (key.len() / KEY_BYTES_PER_CREDIT) as i64, AcqRel) == CREDIT_MAX {
            reports.used.notify_one();
        }
    }

    /// Sends the queued reads to their leaders, and waits until those have counted them. A failed report is dropped.
    pub async fn report_reads(&self) {
        let _sending = self.read_leases.reports.sending.lock().await;
        let (map, mut bodies) = (Arc::clone(&self.view().map()), BTreeMap::<NodeId, Vec<u8>>::new());
        for stream in self.streams() {
            let mut report = std::mem::take(&mut *stream.reads.accesses.lock());
            let leader = map.get(stream.partition).and_then(|partition| partition.leader);
            if let Some(leader) =
                leader.filter(|leader| !report.is_empty() && Some(*leader) != self.view().me())
            {
                bodies.entry(leader).or_default().append(&mut report);
            }
        }
        let send = |(leader, body)| self.peers().call(leader, Request::new(Kind::Accesses, body, DEADLINE));
        let calls: Vec<_> = bodies.into_iter().map(send).collect();
        join_all(calls).await;
    }

    /// Counts the reads of a report as if this node had served them. Returns none if it is malformed.
    pub(super) fn count_accesses(&self, mut report: &[u8]) -> Option<()> {
        let (now, mut reads) = (unix_millis(), Vec::new());
        while !report.is_empty() {
            let (store, flags) = (report.try_get_u64_le().ok()?, report.try_get_u8().ok()?);
            let length = report.try_get_u32_le().ok()? as usize;
            let (key, rest) = report.split_at_checked(length)?;
            report = rest;
            reads.push((store, key, Read { is_found: flags & FOUND != 0, is_access: flags & ACCESS != 0 }));
        }
        for reads in reads.chunk_by(|one, next| one.0 == next.0).flat_map(|reads| reads.chunks(TOGETHER)) {
            let Some(keyspace) = self.registry().shared(reads[0].0).map(Store::keyspace) else { continue };
            let keys: SmallVec<&[u8], TOGETHER> = reads.iter().map(|(_, key, _)| *key).collect();
            keyspace.prefetch_keys(&keys);
            for (_, key, read) in reads {
                let key = keyspace.hashed(key);
                let Some(mut locked) = keyspace.try_lock_for(keyspace.shard_of(key.hash), LOCK_TIMEOUT)
                else {
                    return Some(());
                };
                count(&mut locked, key, *read, now);
            }
        }
        Some(())
    }
}

fn count(shard: &mut Shard, key: HashedKey<'_>, read: Read, now: u64) {
    if read.is_found {
        let is_present =
            if read.is_access { shard.read(key, now).is_some() } else { shard.get(key).is_some() };
        shard.looked_up(key, is_present, now);
        return;
    }
    // The client has usually written the key since it missed it. That must not turn the miss into a hit.
    shard.looked_up(HashedKey { hash: key.hash ^ OTHER_KEY, ..key }, false, now);
    if read.is_access {
        shard.note_access(key.hash);
    }
}
