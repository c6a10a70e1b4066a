//! Decides whether a connection's read may be served by this node's replica, and counts the reads that are not.

use std::sync::{Arc, Weak};

use hypercache_cluster_replication::Replication;
use hypercache_command::spec::{Flags, ReadKind, Run};
use hypercache_command::{Call, Execution};
use hypercache_command_engine::Executor;
use hypercache_command_engine::replica_read::ReplicaRead;
use hypercache_config::PlacementGroup;
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_session::hold::Hold;
use hypercache_store::streams::{ForwardReason, Partition};
use hypercache_telemetry::catalogue;
use metrics::Counter;

use crate::Router;
use crate::routed::held;
use crate::transactions::can_pipeline;

#[derive(Debug)]
pub(super) struct ReplicaReads {
    replication: Weak<Replication>,
    served: Counter,
    /// In the order of `ForwardReason::ALL`.
    forwarded: [Counter; ForwardReason::ALL.len()],
}

impl Router {
    pub fn set_replication(&self, replication: &Arc<Replication>) {
        self.replica_reads.get_or_init(|| ReplicaReads {
            replication: Arc::downgrade(replication),
            served: catalogue::CLUSTER_REPLICA_READS.of(&[]),
            forwarded: ForwardReason::ALL
                .map(|reason| catalogue::CLUSTER_FORWARDED_READS.of(&[reason.word()])),
        });
    }

    /// Whether a store is unsharded, and this node does not lead it.
    #[inline]
    pub fn follows_unsharded(&self, store: usize) -> bool {
        let follows = |group: PlacementGroup| {
            !group.is_sharded()
                && self.registry.streams().is_some_and(|it| !it.leads(Partition { group, number: 0 }))
        };
        self.registry.get(store).is_some_and(|store| follows(store.group()))
    }

    /// Whether a command is a read of an unsharded store that this node does not lead, and is not redirected.
    #[inline]
    pub(super) fn reads_from_unsharded_replica(&self, call: &Call<'_>, session: &Session) -> bool {
        call.command.spec.flags.has(Flags::READONLY)
            && self.follows_unsharded(session.store)
            && (!session.redirected() || session.routing.reads_replicas)
            && call.command.read_kind != ReadKind::Other
    }

    /// Tries to serve a read whose keys another node leads.
    #[inline]
    pub(super) fn serve_read(
        &self,
        inner: &impl Executor,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> ReplicaRead {
        let kind = call.command.read_kind;
        if kind == ReadKind::Statistics
            && let Some(held) = self.await_report(session)
        {
            return Ok(Ok(held));
        }
        // The leader must see a tracked read, to invalidate it later.
        if !self.may_only_read(call, session)
            || session.client.tracking.mode().is_some()
            || self.check_leader_not_busy(call, session).is_err()
        {
            return Err(ForwardReason::Command);
        }
        // The earlier commands of the pipeline have not taken effect yet.
        if session.routing.outbox.is_some() || session.awaits_replicas() {
            return Err(ForwardReason::Order);
        }
        let outcome = inner.read_replica(call, session, reply)?;
        session.routing.has_unreported_reads = true;
        self.replica_reads.get().inspect(|reads| reads.served.increment(1));
        Ok(outcome)
    }

    /// Whether a command may be tried on this node's replica.
    #[inline]
    fn may_only_read(&self, call: &Call<'_>, session: &Session) -> bool {
        let suits = match (call.command.spec.run, &session.transaction) {
            (Run::Script(_), _) => self.scripts.is_shared(call, self.is_unsharded(session.store)),
            (Run::Session(_), Some(it)) if !it.has_failed && !it.queued.is_empty() => {
                it.queued.iter().all(|queued| queued.command.suits_lease())
            }
            (Run::Session(_), _) => false,
            _ => return !matches!(call.command.read_kind, ReadKind::LeaderOnly | ReadKind::Statistics),
        };
        suits && can_pipeline(self, session)
    }

    pub(super) fn replication(&self) -> Option<Arc<Replication>> {
        self.replica_reads.get()?.replication.upgrade()
    }

    pub(super) fn count_forwarded_read(&self, reason: ForwardReason) {
        self.replica_reads.get().inspect(|reads| reads.forwarded[reason as usize].increment(1));
    }

    /// Holds a command until the leaders have counted the connection's earlier reads.
    #[cold]
    fn await_report(&self, session: &mut Session) -> Option<Execution> {
        if !session.routing.has_unreported_reads || !session.may_wait() {
            return None;
        }
        if session.routing.outbox.is_none() {
            session.routing.has_unreported_reads = false;
            let replication = self.replication()?;
            session.hold = Some(Box::new(Hold::until(async move { replication.report_reads().await })));
        }
        Some(held())
    }
}
