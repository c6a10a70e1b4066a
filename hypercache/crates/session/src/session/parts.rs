//! The parts of a `Session`, grouped by owner.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use hypercache_store::Selected;
use hypercache_telemetry::{CommandRecord, Peer, TraceContext};

use crate::Slot;
use crate::monitors::Monitoring;
use crate::pubsub::broker::Subscriptions;
use crate::pubsub::tracking::Tracked;

/// The session's registrations for push messages. Dropping a registration ends it.
#[derive(Default)]
pub struct Pushes {
    /// Present while client-side caching is on.
    pub tracked: Option<Box<Tracked>>,
    /// Present after the first subscription.
    pub subscriptions: Option<Box<Subscriptions>>,
    /// Present after `MONITOR`.
    pub monitoring: Option<Box<Monitoring>>,
}

/// The state that `cluster-routing` owns.
#[derive(Default)]
pub struct Routing {
    /// The running request is this node's part of a split command, which can be neither held nor parked.
    pub runs_part: bool,
    /// The client has sent `READONLY`, so this node may serve its reads from a replica.
    pub reads_replicas: bool,
    /// The current script or transaction is being tried on this node's replica.
    pub on_replica: bool,
    /// The client has read from a replica, and the leader may not have counted that access yet.
    pub has_unreported_reads: bool,
    /// The last time that a batch found this node to be the leader of an unsharded store, and that store.
    pub led: Option<(Instant, Selected)>,
    /// `cluster_routing::Outbox`, while the current batch has commands to forward.
    pub outbox: Slot,
    /// `cluster_routing::RemoteSession`, while the client watches keys on another node.
    pub remote: Slot,
}

/// What telemetry needs to report the session's commands.
#[derive(Default)]
pub(super) struct Reporting {
    /// The number of commands in the last batch.
    pub batch_size: u32,
    pub trace: Option<TraceContext>,
    pub trace_state: TraceState,
    /// The sampled command records of this batch. They are held until the batch ends, when its size is known.
    pub records: Vec<CommandRecord>,
    /// The first reported instant of this batch, and its wall-clock time.
    pub wall: Option<(Instant, SystemTime)>,
    /// The cached client identity for command records.
    pub peer: Option<Arc<Peer>>,
}

/// The lifecycle of a trace context.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum TraceState {
    /// The command that set the context is still running.
    JustSet,
    /// The context applies to the next command.
    #[default]
    Waiting,
    /// A command has used the context, so the context ends with the batch.
    Used,
}
