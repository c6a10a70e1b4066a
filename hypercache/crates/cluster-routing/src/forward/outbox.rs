//! Collects a batch's commands for other nodes, sends them, and retries those that did not run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use hypercache_cluster::peers::{CallError, Kind, Request};
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_command::error::NotRun;
use hypercache_command::spec::{Flags, Route, Run};
use hypercache_command::{Call, error};
use hypercache_session::Session;
use hypercache_session::parked::Parked;
use hypercache_telemetry::operation::Operation;
use hypercache_telemetry::{TraceContext, nanoseconds, operation};

pub use crate::forward::command::ForwardedCommand;
use crate::forward::failure::Failure;
use crate::forward::protocol::{BatchHeader, Outcome};
use crate::forward::report::{BatchReport, CommandReport, Rounds};
use crate::forward::{memory, protocol};
use crate::plan::Join;
use crate::store_wide::needs_planned_leaders;
use crate::{RemoteSession, Router, merge};

/// The limit on the commands in an outbox. Further commands wait until the outbox is delivered.
const COMMANDS_MAX: usize = 4096;
/// The limit on the bytes in an outbox. Further commands wait until the outbox is delivered.
const BYTES_MAX: usize = 1 << 20;
/// An outbox starts with the capacity for its client's previous batch, up to this many commands.
const COMMANDS_RESERVED: usize = 16;
/// The bytes reserved in a forwarded batch for its header.
const HEADER_BYTES: usize = 192;
/// The bytes reserved in a forwarded batch for the framing of each command.
const FRAMING_BYTES: usize = 32;
/// How long a command that certainly did not run is retried, during a failover or while the map is stale.
pub const FAILOVER_WAIT: Duration = Duration::from_secs(3);
/// The pause before a retry. A newer map ends it early.
pub(crate) const PAUSE: Duration = Duration::from_millis(25);
/// A blocking command that the leader returns as not run after this long was blocked there, and not just refused.
const BLOCKED: Duration = Duration::from_millis(250);
/// The deadline of a forwarded request, which may be a long script.
const DEADLINE: Duration = Duration::from_secs(60);
/// The deadline of a blocking command, whose client sets the real timeout. This deadline never passes, because an
/// abandoned request could still pop an element.
const WAITING_DEADLINE: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// The commands of a batch that are forwarded to other nodes.
#[derive(Debug)]
pub struct Outbox {
    router: Arc<Router>,
    /// The map that the first command was planned with. Later commands use it too, so that commands on the same key
    /// keep their order.
    map: Arc<ClusterMap>,
    head: BatchHeader,
    store: usize,
    /// The store's leader, if the store is unsharded and another node leads it.
    leader: Option<NodeId>,
    trace: Option<TraceContext>,
    commands: Vec<ForwardedCommand>,
    bytes: usize,
    /// Some command is for this node's own keys, and is forwarded because their partition is changing its leader.
    has_own: bool,
    /// Kept alive until all replies have arrived.
    remote_session: Option<RemoteSession>,
    /// The request that waits for the replies, if its client is parked.
    parked: Option<Arc<Parked>>,
    deadline: Duration,
}

/// The request for one node.
struct ForwardedBatch {
    body: Vec<u8>,
    /// For each part: the index of its command, its index in that command, and its number of requests.
    parts: Vec<(usize, usize, usize)>,
}

impl Outbox {
    pub fn new(router: &Arc<Router>, map: Arc<ClusterMap>, session: &Session) -> Self {
        Self {
            router: Arc::clone(router),
            leader: router.planner(&map).remote_leader(session.store),
            map,
            head: BatchHeader::of(session, &router.registry),
            store: session.store,
            trace: session.trace().cloned(),
            commands: Vec::with_capacity((session.batch_size() as usize).clamp(1, COMMANDS_RESERVED)),
            bytes: 0,
            has_own: false,
            remote_session: None,
            parked: None,
            deadline: DEADLINE,
        }
    }

    /// The map that all commands of the batch are planned with.
    pub fn map(&self) -> &Arc<ClusterMap> {
        &self.map
    }

    /// The other node that runs all commands on the store's keys, if there is one and the outbox takes more commands.
    #[inline]
    pub fn leader(&self) -> Option<NodeId> {
        self.leader.filter(|_| !self.is_full())
    }

    /// Whether the outbox must be delivered before it takes more commands.
    pub fn is_full(&self) -> bool {
        self.commands.len() >= COMMANDS_MAX || self.bytes >= BYTES_MAX || self.head.leadership != 0
    }

    /// Whether a queued command has yet to run on this node.
    pub fn has_own(&self) -> bool {
        self.has_own
    }

    /// Whether a local command may run before the queued commands have their replies. It must never overtake a queued
    /// command on the same key.
    pub fn may_overtake(&self, call: &Call<'_>) -> bool {
        let spec = call.command.spec;
        !self.has_own
            && self.head.leadership == 0
            && matches!(spec.run, Run::Data(_))
            && !spec.flags.has(Flags::BLOCKING)
    }

    #[inline]
    pub fn push(&mut self, forwarded: ForwardedCommand) {
        let me = self.router.view.me();
        self.has_own |= forwarded.parts.iter().any(|part| part.to == me && part.reply.is_none());
        self.bytes += forwarded.args.view().bytes();
        if forwarded.is_exec() {
            self.head.together = true;
            let requests = forwarded.parts.iter().flat_map(|part| &part.requests);
            self.bytes += requests.map(|args| args.view().bytes() + FRAMING_BYTES).sum::<usize>();
        }
        if needs_planned_leaders(forwarded.command) {
            self.head.leadership = self.map.leadership();
        }
        self.commands.push(forwarded);
    }

    /// Runs the requests in a remote session. With `begins`, they open it.
    #[must_use]
    pub fn during(mut self, session_id: u64, begins: bool) -> Self {
        (self.head.session_id, self.head.begins) = (session_id, begins);
        self
    }

    /// Like `during`, but the remote session ends when the replies arrive.
    #[must_use]
    pub fn with_remote_session(mut self, session: RemoteSession, begins: bool) -> Self {
        let number = session.number;
        self.remote_session = Some(session);
        self.during(number, begins)
    }

    /// Extends the deadline for blocking commands.
    #[must_use]
    pub fn blocking(mut self) -> Self {
        self.deadline = WAITING_DEADLINE;
        self
    }

    /// Like `deliver`, for a parked request. A recalled request is not sent again, and its remote session is ended. The
    /// leader's answer then says whether the request has run.
    pub async fn deliver_for(mut self, parked: &Arc<Parked>) -> Vec<ForwardedCommand> {
        self.parked = Some(Arc::clone(parked));
        let (router, session_id) = (Arc::clone(&self.router), self.head.session_id);
        let recall = async {
            parked.recalled().await;
            // Repeated, because the request that ends the session can overtake the request that opens it.
            loop {
                if let Some(leaving) = router.end_remote_session(session_id) {
                    drop(leaving.await);
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            delivered = self.deliver() => delivered,
            never = recall => never,
        }
    }

    /// Sends the commands, with retries, and returns their results.
    pub async fn deliver(mut self) -> Vec<ForwardedCommand> {
        let (began, mut rounds, mut failing_since) = (Instant::now(), Rounds::default(), None);
        let mut unsettled = self.commands.len();
        loop {
            if self.is_recalled() {
                self.commands.iter_mut().for_each(ForwardedCommand::give_up);
                break;
            }
            if self.head.begins {
                self.head.lease = self.router.view.lease_left();
            }
            let round = Instant::now();
            let blocked_at = (self.deadline == WAITING_DEADLINE).then(|| round + BLOCKED);
            let (mut calls, mut sent) = (Vec::new(), Vec::new());
            for (node, ForwardedBatch { body, parts }) in self.write() {
                let (running, trace) = self.begin_span();
                let request =
                    Request { kind: Kind::Forward, body: body.into(), deadline: self.deadline, trace };
                calls.push(self.router.ask(node, request));
                sent.push((parts, running));
            }
            let is_one_leader = sent.len() == 1;
            for ((parts, running), answer) in sent.into_iter().zip(join_all(calls).await) {
                if let (Some(running), Ok(_)) = (running, &answer) {
                    running.succeed();
                }
                if !matches!(answer, Err(CallError::Unreachable(_)))
                    && blocked_at.is_some_and(|at| at <= Instant::now())
                {
                    failing_since = None;
                }
                let report = self.settle(&parts, answer);
                // Another leader's reply could reveal a write that this leader has executed after its answer.
                self.commands[0].remote.subscription =
                    report.filter(|_| is_one_leader).map_or(0, |it| it.subscription);
                rounds.note(report);
            }
            rounds.end(nanoseconds(round.elapsed()));
            if self.turn_pages() {
                continue;
            }
            let before =
                std::mem::replace(&mut unsettled, self.commands.iter().filter(|it| !it.is_settled()).count());
            if unsettled == 0 {
                break;
            }
            if self.head.together && unsettled < before {
                // The batch has made progress, so this is not a failure. The leader may have ended the batch only
                // because its answer was large.
                failing_since = None;
                continue;
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() >= FAILOVER_WAIT
                || self.router.view.is_stopping_without_quorum()
            {
                self.commands.iter_mut().for_each(ForwardedCommand::give_up);
                break;
            }
            let view = Arc::clone(&self.router.view);
            // A timeout means that there is no newer map, so the retry uses the old one.
            drop(tokio::time::timeout(PAUSE, view.newer_than(self.map.version)).await);
            self.plan_again(Arc::clone(&view.map()));
        }
        if let Some(first) = self.commands.first_mut() {
            first.remote.waited =
                rounds.waited(nanoseconds(began.elapsed()), self.deadline == WAITING_DEADLINE);
        }
        for forwarded in self.commands.iter_mut().filter(|it| it.command.spec.combine.is_some()) {
            Box::pin(forwarded.combine(&self.router.registry, self.store, self.head.protocol)).await;
        }
        self.commands.iter_mut().for_each(|forwarded| forwarded.finish(self.head.protocol));
        self.commands
    }

    /// Whether a parked request must not be sent again.
    fn is_recalled(&self) -> bool {
        self.parked.as_ref().is_some_and(|parked| {
            parked.is_recalled() && !(parked.runs_first() && self.commands.iter().all(|it| it.is_untried))
        })
    }

    /// Advances the scans. Returns whether one of them can request its next page immediately.
    fn turn_pages(&mut self) -> bool {
        let planner = self.router.planner(&self.map);
        let mut has_more = false;
        let has_come = |forwarded: &&mut ForwardedCommand| {
            matches!(forwarded.join, Join::Page(_)) && forwarded.parts.iter().all(|part| part.reply.is_some())
        };
        for forwarded in self.commands.iter_mut().filter(has_come) {
            forwarded.turn_page(&planner, self.store);
            has_more |= !forwarded.is_settled() && forwarded.parts.iter().all(|part| part.to.is_some());
        }
        has_more
    }

    /// Starts the span of a forwarded batch if the client's trace is sampled. Also returns the trace context to send.
    fn begin_span(&self) -> (Option<Operation>, Option<TraceContext>) {
        let sampled = self.trace.as_ref().filter(|trace| trace.sampled);
        let running = sampled.map(|trace| trace.scope(|| operation::CLUSTER_FORWARD.start()));
        let context = running.as_ref().and_then(Operation::context).or_else(|| self.trace.clone());
        (running, context)
    }

    /// Encodes one batch per node, with the parts that are still unanswered.
    fn write(&self) -> BTreeMap<NodeId, ForwardedBatch> {
        let mut batches: BTreeMap<NodeId, ForwardedBatch> = BTreeMap::new();
        for (number, forwarded) in self.commands.iter().enumerate() {
            for (at, part) in forwarded.parts.iter().enumerate().filter(|(_, part)| part.reply.is_none()) {
                let Some(to) = part.to else { continue };
                let batch = batches.entry(to).or_insert_with(|| {
                    let count = self.commands.len();
                    let mut body = Vec::with_capacity(HEADER_BYTES + count * FRAMING_BYTES + self.bytes);
                    self.head.write(&mut body);
                    ForwardedBatch { body, parts: Vec::with_capacity(count) }
                });
                let requests = forwarded.requests(part);
                requests.iter().for_each(|args| protocol::push(&mut batch.body, args.view().iter()));
                batch.parts.push((number, at, requests.len()));
            }
        }
        batches
    }

    /// Records a node's replies, or its failure.
    fn settle(
        &mut self,
        parts: &[(usize, usize, usize)],
        mut answer: Result<Bytes, CallError>,
    ) -> Option<BatchReport> {
        let take = |answer: &mut Bytes| Some((CommandReport::take(answer), Outcome::take(answer)?));
        // On an unsharded store, a read that is repeated must not see a later write of its own batch.
        let writes = |&(number, at, _): &(usize, usize, usize)| {
            let forwarded = &self.commands[number];
            (!forwarded.is_repeatable(&forwarded.parts[at])).then_some(number)
        };
        let is_ordered = answer.is_err() && self.router.is_unsharded(self.store);
        let last_write = if is_ordered { parts.iter().rev().find_map(writes) } else { None };
        let is_too_large = answer.as_ref().is_ok_and(|answer| !memory::can_deliver(answer));
        for (number, at, requests) in parts {
            let forwarded = &mut self.commands[*number];
            let failure = match &mut answer {
                Ok(answer) => match (0..*requests).fold(None, |_, _| take(answer)) {
                    Some((_, Outcome::Ran(_)))
                        if is_too_large && forwarded.is_repeatable(&forwarded.parts[*at]) =>
                    {
                        Failure::Final(error::NO_MEMORY)
                    }
                    Some((report, Outcome::Ran(reply))) => {
                        forwarded.answer(*at, reply, report);
                        continue;
                    }
                    Some((report, Outcome::Elsewhere(_))) => {
                        Failure::NotRun(report.not_run.unwrap_or(NotRun::LeaderChanging))
                    }
                    None => Failure::Final(merge::UNREADABLE),
                },
                Err(error) => match Failure::from(&*error) {
                    Failure::NoStore if self.router.registry.find_by_name(&self.head.store).is_none() => {
                        Failure::Final(error::NO_STORE)
                    }
                    Failure::Unknown(error) if Some(*number) < last_write => Failure::Final(error),
                    failure => failure,
                },
            };
            if self.head.session_id != 0
                && !self.head.begins
                && let Some(reply) = forwarded.reply_without_watch(&failure, self.head.protocol)
            {
                self.router.remote_sessions.lose(self.head.session_id);
                forwarded.parts[*at].reply = Some(reply);
            } else {
                forwarded.fail(*at, failure);
            }
        }
        let report = BatchReport::take(&mut answer.ok()?)?;
        report.confirmed.and_then(|it| self.router.replication().map(|streams| streams.note_confirmed(it)));
        if report.ends_session && self.remote_session.is_some() {
            self.router.remote_sessions.lose(self.head.session_id);
        }
        Some(report)
    }

    /// Replans the unanswered parts with a newer map.
    fn plan_again(&mut self, map: Arc<ClusterMap>) {
        let has_other_leaders = self.map.leadership() != map.leadership();
        self.map = map;
        if self.head.leadership != 0 {
            self.head.leadership = self.map.leadership();
        }
        let (planner, is_alone) = (self.router.planner(&self.map), self.commands.len() == 1);
        for forwarded in self.commands.iter_mut().filter(|forwarded| !forwarded.is_settled()) {
            if has_other_leaders
                && matches!(forwarded.command.spec.answered_by(), Route::Holders(_) | Route::Scan)
            {
                forwarded.start_over(&planner, self.store);
            }
            forwarded.plan_again(&planner, self.store, is_alone);
        }
        let target = self.commands.first().and_then(|forwarded| forwarded.parts.first()?.to);
        if let Some(node) = target.filter(|_| self.head.begins) {
            self.router.remote_sessions.follow(self.head.session_id, node);
        }
    }
}
