//! The leader's side: grants leases, and ends them early when it has to.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hypercache_cluster::map::MemberStatus;
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::{CLOCK_STEP_MAX, Partition};

use super::{Grants, HONOURED, LOCK_TIMEOUT, LeaseRequest, Message};
use crate::Replication;
use crate::stream::{ReadLease, Stream};

/// How long a suspension lasts. Each one that ends leases blocks a thread for a round trip, so they must be rare.
const SUSPENSION: Duration = Duration::from_secs(10);
/// The delay before a failed revocation is repeated.
const RETRY: Duration = Duration::from_millis(20);

/// What applies to all leases that this node grants. Locked before a stream's state.
#[derive(Debug, Default)]
pub(super) struct Granting {
    /// When the last lease ends, unless all are known to have ended.
    until: Option<Instant>,
    /// The lowest `clock_offset` that a holder may be using.
    clock_offset: i64,
    suspended_until: Option<Instant>,
    /// The number of live `Pause` values.
    pub(super) pauses: usize,
}

/// While it lives, this node neither grants nor holds a lease.
#[derive(Debug)]
pub struct Pause<'a>(&'a Replication);

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        // A request that is in flight may describe the stores as they were before.
        self.0.streams().for_each(|stream| stream.reads.revoke());
        self.0.read_leases.granting.lock().pauses -= 1;
    }
}

/// Whether a lease has ended because its holder's node lease has, which it never outlasts.
fn is_down(map: &ClusterMap, node: NodeId, lease: &ReadLease) -> bool {
    map.version > lease.version
        && map.members.get(&node).is_some_and(|member| member.standing == MemberStatus::Down)
}

impl Replication {
    pub(super) fn grant_read_leases(&self, to: NodeId, ask: &LeaseRequest) -> Grants {
        let Some(mut granting) = self.read_leases.granting.try_lock_for(LOCK_TIMEOUT) else {
            return Grants::default();
        };
        let (now, time, registry) = (Instant::now(), unix_millis(), self.registry());
        let is_refused = granting.pauses > 0
            || granting.suspended_until.is_some_and(|until| now < until)
            || !self.view().may_serve_at(now)
            || registry.has_frozen_store()
            || registry.following.covers_all()
            || registry.script_gate.overdue().is_some()
            || ask.layout != self.layout();
        if is_refused {
            return Grants::default();
        }
        let (map, me) = (self.view().map(), self.view().me());
        let lease = ReadLease { until: now + HONOURED, version: ask.version, is_revoking: false };
        let grant = |&(id, generation): &(Partition, u32)| {
            let partition = map.get(id).filter(|it| it.leader == me && it.generation == generation)?;
            let is_eligible = id.group.factor() > 1 && partition.is_current(to) && map.is_live(to);
            self.stream(id).filter(|_| is_eligible)?.grant_read_lease(to, generation, lease)
        };
        let leases: Vec<_> = ask.partitions.iter().map(grant).collect();
        if leases.iter().any(Option::is_some) {
            let (offset, has_others) = (self.clock_offset(now, time), granting.until > Some(now));
            granting.clock_offset = if has_others { granting.clock_offset.min(offset) } else { offset };
            granting.until = Some(lease.until);
        }
        Grants { time, leases }
    }

    /// The wall clock minus the monotonic clock, in milliseconds. It changes only when the wall clock is set.
    fn clock_offset(&self, now: Instant, time: UnixMillis) -> i64 {
        time.cast_signed() - (self.read_leases.nanos(now) / 1_000_000).cast_signed()
    }

    /// See `Streams::check_clock`.
    pub(crate) fn suspend_after_clock_step(&self) {
        let (granting, now) = (self.read_leases.granting.lock(), Instant::now());
        let has_stepped = granting.until > Some(now)
            && self.clock_offset(now, unix_millis()) - granting.clock_offset > CLOCK_STEP_MAX.cast_signed();
        drop(granting);
        if has_stepped {
            self.suspend_read_leases();
        }
    }

    /// See `Streams::suspend_replica_reads`.
    pub(crate) fn suspend_read_leases(&self) {
        let (mut granting, now) = (self.read_leases.granting.lock(), Instant::now());
        granting.suspended_until = Some(now + SUSPENSION);
        let until = granting.until;
        drop(granting);
        self.end_granted_leases(until.filter(|until| now < *until));
    }

    /// Ends the leases that this node holds or has granted, so that it can swap or drop stores. Blocks like
    /// `Streams::suspend_replica_reads`.
    pub fn pause_replica_reads(&self) -> Pause<'_> {
        let mut granting = self.read_leases.granting.lock();
        granting.pauses += 1;
        let until = granting.until;
        drop(granting);
        self.streams().for_each(|stream| stream.reads.revoke());
        self.end_granted_leases(until);
        Pause(self)
    }

    /// Blocks until the leases, which last at most `until`, have ended. No others may be granted meanwhile.
    fn end_granted_leases(&self, until: Option<Instant>) {
        let Some(until) = until else { return };
        let mut ends = Vec::new();
        for stream in self.streams() {
            let leases = stream.read_leases().into_iter();
            ends.extend(leases.map(|(node, lease)| self.until_ended(stream.partition, node, lease)));
        }
        let (sender, receiver) = mpsc::sync_channel(1);
        self.handle.spawn(async move { drop(sender.send(join_all(ends).await)) });
        if receiver.recv_timeout(until.saturating_duration_since(Instant::now())).is_err() {
            // The runtime has stopped, or the time is over already.
            std::thread::sleep(until.saturating_duration_since(Instant::now()));
        }
        self.read_leases.granting.lock().until.take_if(|last| *last == until);
    }

    /// Revokes a lease. The future completes when its holder has confirmed that or is down, or the lease has expired.
    fn until_ended(
        &self,
        partition: Partition,
        node: NodeId,
        lease: ReadLease,
    ) -> impl Future<Output = ()> + Send + use<> {
        let (peers, view) = (Arc::clone(self.peers()), Arc::clone(self.view()));
        async move {
            let revoked = async {
                while peers.call(node, Message::Revoke(partition).request()).await.is_err() {
                    tokio::time::sleep(RETRY).await;
                }
            };
            let down = async {
                loop {
                    let map = Arc::clone(&view.map());
                    if is_down(&map, node, &lease) {
                        return;
                    }
                    view.newer_than(map.version).await;
                }
            };
            tokio::select! {
                biased;
                () = down => {}
                () = revoked => {}
                () = tokio::time::sleep_until(lease.until.into()) => {}
            }
        }
    }

    /// Ends the leases of earlier leaders. Any member may hold one: the map does not show who was in sync a moment ago.
    pub(crate) async fn end_inherited_leases(&self, partition: Partition, map: &ClusterMap) {
        if partition.group.factor() == 1 {
            return;
        }
        let lease = ReadLease { until: Instant::now() + HONOURED, version: 0, is_revoking: true };
        let others = map.members.keys().filter(|node| Some(**node) != self.view().me());
        let ends: Vec<_> = others.map(|node| self.until_ended(partition, *node, lease)).collect();
        join_all(ends).await;
    }

    /// Removes a stream's expired leases, and revokes those of replicas that are no longer required.
    pub(crate) fn review_read_leases(self: &Arc<Self>, stream: &Stream) {
        for (node, lease) in stream.review_read_leases() {
            let (partition, replication) = (stream.partition, Arc::downgrade(self));
            let ended = self.until_ended(partition, node, lease);
            self.handle.spawn(async move {
                ended.await;
                let Some(replication) = replication.upgrade() else { return };
                replication.stream(partition).inspect(|stream| stream.end_read_lease(node, lease));
                replication.release_spanning_writes();
            });
        }
    }

    /// Confirms the writes that waited for their entries in other partitions.
    pub(crate) fn release_spanning_writes(&self) {
        self.streams().for_each(Stream::release_spanning);
    }
}
