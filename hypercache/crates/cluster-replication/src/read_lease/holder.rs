//! Requests and renews this node's leases while its clients read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::{ForwardReason, Partition};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::planted::ReadFault;
use super::replica::Lease;
use super::{Grants, LENGTH, LeaseRequest, Message};
use crate::Replication;

/// Renewals go on for this long after the last read.
const LINGER: Duration = Duration::from_secs(5);
/// The shortest time between two requests to a leader.
const SPACING: Duration = Duration::from_millis(10);

/// A flag that readers raise. Raising it again costs only one atomic load.
#[derive(Debug, Default)]
struct Flag {
    is_raised: AtomicBool,
    notify: Notify,
}

impl Flag {
    #[inline]
    fn raise(&self) {
        if !self.is_raised.load(Relaxed) && !self.is_raised.swap(true, Relaxed) {
            self.notify.notify_one();
        }
    }

    /// Clears the flag, and returns whether it was raised.
    fn lower(&self) -> bool {
        self.is_raised.swap(false, Relaxed)
    }

    async fn raised(&self) {
        while !self.is_raised.load(Relaxed) {
            self.notify.notified().await;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Demand {
    /// A client has read a key that another node leads.
    read: Flag,
    /// A key's last write was not known to be confirmed. A leader sends confirmations only with later entries and with
    /// grants.
    unconfirmed: Flag,
    /// When a client last counted keys, as `ReadLeases::nanos`.
    counted: AtomicU64,
    /// The leaders that have a request in flight.
    asked: Mutex<BTreeSet<NodeId>>,
}

/// A partition in a request, with its generation and its `ReplicaReads::revocations` before the request.
type Wanted = (Partition, u32, u64);

/// Runs until the node stops.
pub(super) async fn run(replication: Weak<Replication>, demand: Arc<Demand>) {
    let mut read_at = None::<Instant>;
    loop {
        if read_at.is_none_or(|at| at.elapsed() >= LINGER) {
            demand.read.raised().await;
        }
        if demand.read.lower() {
            read_at = Some(Instant::now());
        }
        demand.unconfirmed.lower();
        let Some(length) = replication.upgrade().map(|it| it.request_read_leases()) else { return };
        let next = tokio::time::Instant::now() + if length.is_zero() { LENGTH } else { length } / 4;
        let earliest = tokio::time::Instant::now() + SPACING;
        drop(tokio::time::timeout_at(next, demand.unconfirmed.raised()).await);
        tokio::time::sleep_until(earliest).await;
    }
}

impl Replication {
    /// See `Streams::read_time`.
    #[inline]
    pub(crate) fn time_of_read(
        &self,
        partition: Partition,
        hash: u64,
        now: Instant,
    ) -> Result<UnixMillis, ForwardReason> {
        let (leases, view) = (&self.read_leases, self.view());
        let stream = self.stream(partition).ok_or(ForwardReason::NoLease)?;
        if stream.leads() {
            let leads =
                view.may_serve_at(now) && view.map().get(partition).is_some_and(|it| it.leader == view.me());
            return leads.then(unix_millis).ok_or(ForwardReason::NoLease);
        }
        leases.demand.read.raise();
        let nanos = leases.nanos(now);
        let has_lease = stream.reads.is_leased_at(nanos) && view.may_serve_at(now);
        if !has_lease && (!self.has_read_fault(ReadFault::NoLease) || !stream.reads.was_leased()) {
            return Err(ForwardReason::NoLease);
        }
        // After a jump of the clock, a lease may still carry the leader's time from before the jump.
        if view.clock.has_jumped_within(2 * LENGTH, now) {
            return Err(ForwardReason::NoLease);
        }
        if !stream.reads.is_confirmed(hash) && !self.has_read_fault(ReadFault::Uncommitted) {
            leases.demand.unconfirmed.raise();
            return Err(ForwardReason::Uncommitted);
        }
        Ok(stream.reads.leader_time(nanos))
    }

    /// See `Streams::has_confirmed_writes`.
    pub(crate) fn leads_or_has_lease(&self, partition: Partition, now: Instant) -> bool {
        let (leases, view, nanos) = (&self.read_leases, self.view(), self.read_leases.nanos(now));
        let Some(stream) = self.stream(partition).filter(|_| view.may_serve_at(now)) else { return false };
        if stream.leads() {
            return view.map().get(partition).is_some_and(|it| it.leader == view.me());
        }
        // Counts that are rarer than renewals, such as an exporter's, cost less without a lease.
        let pause = Duration::from_nanos(nanos.saturating_sub(leases.demand.counted.swap(nanos, Relaxed)));
        if !pause.is_zero() && pause < LENGTH / 4 {
            leases.demand.read.raise();
        }
        stream.reads.is_leased_at(nanos)
    }

    /// Requests leases from the leaders of the partitions for which this node is in sync. Returns the lease duration.
    fn request_read_leases(self: &Arc<Self>) -> Duration {
        // The map is read after the node lease, so a later map that marks this node down proves that the node lease and
        // the read leases have ended.
        let (sent, length) = (Instant::now(), LENGTH.min(self.view().lease_left()));
        let (map, me) = (self.view().map(), self.view().me());
        if length.is_zero() {
            return length;
        }
        let mut wanted = BTreeMap::<NodeId, Vec<Wanted>>::new();
        for (id, partition) in map.used() {
            if let Some(leader) = partition.leader.filter(|leader| Some(*leader) != me)
                && me.is_some_and(|me| partition.is_current(me))
                && let Some(stream) = self.stream(id)
            {
                wanted.entry(leader).or_default().push((
                    id,
                    partition.generation,
                    stream.reads.revocations(),
                ));
            }
        }
        let layout = self.layout();
        wanted.retain(|leader, _| self.read_leases.demand.asked.lock().insert(*leader));
        for (leader, wanted) in wanted {
            let partitions = wanted.iter().map(|(id, generation, _)| (*id, *generation)).collect();
            let ask = Message::LeaseRequest(LeaseRequest {
                version: map.version,
                layout: layout.clone(),
                partitions,
            });
            let (call, replication) = (self.peers().call(leader, ask.request()), Arc::downgrade(self));
            self.handle.spawn(async move {
                let grants = call.await.ok().and_then(|answer| serde_json::from_slice(&answer).ok());
                let Some(replication) = replication.upgrade() else { return };
                replication.accept_read_leases(&wanted, &grants.unwrap_or_default(), (sent, length));
                replication.read_leases.demand.asked.lock().remove(&leader);
            });
        }
        length
    }

    fn accept_read_leases(&self, wanted: &[Wanted], grants: &Grants, (sent, length): (Instant, Duration)) {
        let leases = &self.read_leases;
        if leases.granting.lock().pauses > 0 {
            return;
        }
        let (sent, until) = (leases.nanos(sent), leases.nanos(sent + length));
        for (&(id, generation, revocations), grant) in wanted.iter().zip(&grants.leases) {
            let Some((stream, grant)) = self.stream(id).zip(*grant) else { continue };
            let state = stream.state();
            let has_all = state.generation == generation
                && state.copy.is_none()
                && state.backlog.last().index >= grant.floor;
            drop(state);
            if has_all {
                let lease = Lease { generation, sent, until, time: grants.time, confirmed: grant.confirmed };
                stream.reads.accept(lease, revocations);
            }
        }
    }
}
