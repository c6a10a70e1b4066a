//! The state of one RESP connection or HTTP request.

mod parts;
pub mod sentinel;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hypercache_base::budget::tables::{Held, Table};
use hypercache_command::context::Stamp;
use hypercache_command::context::wait::Unserved;
use hypercache_command::translate::Clock;
use hypercache_command::{Call, Execution, ReplyError};
use hypercache_config::{Fsync, PlacementGroup};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::journal::Via;
use hypercache_data::keyspace::loan::Annex;
use hypercache_data::value::split_mix;
use hypercache_persistence_files::log::Sequence;
use hypercache_resp::{Protocol, ReplyWriter};
use hypercache_store::Selected;
use hypercache_store::clock::{confirmed_millis, unix_millis};
use hypercache_telemetry::{CommandRecord, Peer, Proto, Sent, Telemetry, TraceContext};
pub use parts::{Pushes, Routing};
use parts::{Reporting, TraceState};

use crate::caller::Caller;
use crate::deferred::Deferred;
use crate::hold::Hold;
use crate::identity::Identity;
use crate::monitors::Origin;
use crate::parked::{Answer, Parked, Waiting};
use crate::pending_commit::PendingCommit;
use crate::rules::SessionRules;
use crate::timing::BatchTimer;
use crate::transaction::Transaction;
use crate::watch::WatchList;
use crate::{Client, Slot};

/// The mode of `CLIENT REPLY`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReplyMode {
    #[default]
    On,
    Off,
    /// Suppresses the replies to this command and the next.
    SkipNext,
    /// Suppresses the reply to this command.
    Skip,
}

impl ReplyMode {
    /// The mode for the next command.
    pub fn next(self) -> Self {
        match self {
            Self::On | Self::Skip => Self::On,
            Self::Off => Self::Off,
            Self::SkipNext => Self::Skip,
        }
    }
}

/// The protocol through which a session reached the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Frontend {
    Resp,
    Http,
}

/// The kind of thread that runs a session's commands.
#[derive(Debug, Clone, Copy)]
pub enum Thread {
    /// It may wait, and run long commands.
    Own,
    /// It serves other clients too. A command that would hold it up returns `Flow::Hold` or `Flow::Wait`.
    Shared,
    /// A worker, which runs a long command on a loan of its keys.
    Worker(&'static Annex),
}

/// How the node presents itself to a socket's clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// As a standalone server.
    Ordinary,
    /// As a node of a Redis Cluster.
    Cluster,
    /// As a Redis Sentinel.
    Sentinel,
}

/// Who has chosen a session's store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// Not chosen yet: it depends on the user.
    Open,
    /// The user's rules, as of this revision of the users and the stores.
    Home(u64),
    Client,
}

pub struct Session {
    /// The part that other threads can see.
    pub client: Arc<Client>,
    /// The index of the selected store.
    pub store: usize,
    /// Distinguishes the selected store from others that have had the same index.
    incarnation: u32,
    pub choice: Choice,
    /// None if the client has not authenticated.
    pub user: Option<Arc<Identity>>,
    pub reply_mode: ReplyMode,
    /// Whether a script is running commands in this session.
    pub in_script: bool,
    pub timer: BatchTimer,
    /// Whether the current command reached execution, instead of being rejected or queued.
    pub called: bool,
    /// The session runs commands for another node, which counts and logs them.
    pub for_peer: bool,
    /// The replies of this batch may wait, so its commands are reported by `Executor::settle`.
    pub defers: bool,
    /// The commands that are not reported yet.
    pub deferred: Option<Box<Deferred>>,
    pub port: Port,
    pub thread: Thread,
    frontend: Frontend,
    protocol: Protocol,
    now: UnixMillis,
    seed: u64,
    /// The commands queued since `MULTI`.
    pub transaction: Option<Transaction>,
    /// Whether `EXEC` is running. Its commands share one reply.
    pub in_transaction: bool,
    /// The keys that must not change before `EXEC`.
    pub watched: Option<WatchList>,
    /// The parked request, if any.
    waiting: Option<Waiting>,
    /// What the next request waits for before it runs again.
    pub hold: Option<Box<Hold>>,
    pub rules: SessionRules,
    /// `admin::redis_replication::Handshake`, after `REPLCONF`, `SYNC` or `PSYNC`.
    pub replica: Slot,
    /// Present if the client is a Sentinel.
    pub sentinel: Option<Box<sentinel::SentinelState>>,
    /// The number of the Redis primary link whose commands the session applies, or 0 for a client.
    pub link: u32,
    /// The buffer that holds the current commands, if it is large.
    pub arrival: Option<Arc<Vec<u8>>>,
    /// What must be acknowledged before its replies are sent.
    due: PendingCommit,
    /// The last WAL record that the session has depended on, or 0 for none.
    last_logged: Sequence,
    /// The memory of the client's name, library name and library version.
    pub labels: Held,
    pub pushes: Pushes,
    /// The IDs of the search indexes of the stores that the running transaction or script has flushed.
    pub flushed_indexes: Vec<u64>,
    pub routing: Routing,
    reporting: Reporting,
}

impl Session {
    /// `seed` initializes the session's random number generator.
    pub fn new(client: Arc<Client>, frontend: Frontend, user: Option<Arc<Identity>>, seed: u64) -> Self {
        client.set_user(name_of(user.as_ref()));
        Self::at((BatchTimer::new(Instant::now()), unix_millis()), client, frontend, user, seed)
    }

    /// The session in which a script runs commands for this client. It shares the calling command's time.
    pub fn for_script(&mut self) -> Self {
        let seed = self.stamp().seed;
        let mut session = Self::at(
            (self.timer, self.now),
            Arc::clone(&self.client),
            Frontend::Resp,
            self.user.clone(),
            seed,
        );
        (session.link, session.routing.on_replica) = (self.link, self.routing.on_replica);
        session.select(self.selected());
        session.set_trace(self.reporting.trace.clone());
        session
    }

    /// The session in which a worker runs this client's request. It takes over an open transaction.
    pub fn for_worker(&mut self) -> Self {
        let mut session = self.for_script();
        (session.frontend, session.protocol, session.port) = (self.frontend, self.protocol, self.port);
        (session.for_peer, session.routing.reads_replicas) = (self.for_peer, self.routing.reads_replicas);
        session.transaction = self.transaction.take();
        session.watched = self.watched.take_if(|_| session.transaction.is_some());
        session
    }

    fn at(
        (timer, now): (BatchTimer, UnixMillis),
        client: Arc<Client>,
        frontend: Frontend,
        user: Option<Arc<Identity>>,
        seed: u64,
    ) -> Self {
        Self {
            client,
            store: Selected::DEFAULT.index,
            incarnation: Selected::DEFAULT.incarnation,
            choice: Choice::Open,
            user,
            reply_mode: ReplyMode::On,
            in_script: false,
            timer,
            called: false,
            for_peer: false,
            defers: false,
            deferred: None,
            frontend,
            protocol: Protocol::Resp2,
            now,
            seed,
            transaction: None,
            in_transaction: false,
            watched: None,
            waiting: None,
            hold: None,
            rules: SessionRules::default(),
            replica: Slot::EMPTY,
            sentinel: None,
            link: 0,
            port: Port::Ordinary,
            thread: Thread::Own,
            labels: Held::new(Table::Sessions),
            pushes: Pushes::default(),
            flushed_indexes: Vec::new(),
            routing: Routing::default(),
            reporting: Reporting::default(),
            arrival: None,
            due: PendingCommit::default(),
            last_logged: 0,
        }
    }

    pub fn user_name(&self) -> Option<&str> {
        self.user.as_ref().map(|user| &**user.name())
    }

    pub fn set_user(&mut self, user: Option<Arc<Identity>>) {
        self.client.set_user(name_of(user.as_ref()));
        self.user = user;
        self.rules.forget();
    }

    pub fn set_name(&mut self, name: Option<Box<str>>) {
        self.client.set_name(name);
        self.rules.forget();
    }

    /// Whether the session can receive Pub/Sub messages or invalidations.
    #[inline]
    pub fn expects_pushes(&self) -> bool {
        self.has_subscribed() || self.client.tracking.receives_invalidations()
    }

    /// Whether push messages may be sent now. Push messages wait for the reply to a request that is running elsewhere,
    /// but not for a blocking command.
    pub fn can_receive_pushes(&self) -> bool {
        self.waiting.as_ref().is_none_or(|waiting| waiting.parked.unserved.is_some())
    }

    #[inline]
    pub fn has_subscribed(&self) -> bool {
        self.pushes.subscriptions.is_some() && self.client.subscriptions.any()
    }

    /// Whether the session can receive any unsolicited output, including `MONITOR` and the replication stream.
    #[inline]
    pub fn receives(&self) -> bool {
        self.expects_pushes()
            || self.pushes.monitoring.is_some()
            || self.replica.is_some() && self.client.is_replica()
    }

    /// Where its commands come from, as `MONITOR` shows it.
    pub fn origin(&self) -> Origin {
        match self.frontend {
            Frontend::Resp => Origin::Resp(self.client.address),
            Frontend::Http => Origin::Http(self.client.address),
        }
    }

    #[inline(always)]
    pub fn caller(&self) -> Caller<'_> {
        let via = match (self.in_script, self.frontend) {
            (true, _) => Via::Script,
            (false, Frontend::Resp) => Via::Resp,
            (false, Frontend::Http) => Via::Http,
        };
        Caller {
            client: &self.client,
            store: self.selected(),
            via,
            user: self.user.as_ref().map_or(0, |user| user.number()),
            trace: self.reporting.trace.as_ref().map_or(0, |trace| trace.trace_id),
            arrival: self.arrival.as_ref(),
            unrestricted: self.user.as_ref().is_some_and(|user| user.is_unrestricted()),
            reads_replicas: self.routing.reads_replicas && !self.in_transaction && !self.in_script,
            is_primary: self.link != 0,
        }
    }

    pub fn trace(&self) -> Option<&TraceContext> {
        self.reporting.trace.as_ref()
    }

    /// The server mode that `INFO` and `HELLO` report to the client.
    pub fn mode(&self) -> &'static str {
        match self.port {
            Port::Ordinary => "standalone",
            Port::Cluster => "cluster",
            Port::Sentinel => "sentinel",
        }
    }

    /// Whether the client uses the cluster port, so it gets redirects instead of having its commands forwarded.
    #[inline]
    pub fn redirected(&self) -> bool {
        self.port == Port::Cluster
    }

    /// Whether the client uses the Sentinel port, which serves no data.
    #[inline]
    pub fn on_sentinel_port(&self) -> bool {
        self.port == Port::Sentinel
    }

    /// Whether its commands may block. An HTTP request must be answered immediately.
    #[inline]
    pub fn may_wait(&self) -> bool {
        self.frontend == Frontend::Resp
    }

    /// Whether a command may be forwarded to another node. Commands inside a transaction or script may not.
    #[inline]
    pub fn may_forward(&self, call: &Call<'_>) -> bool {
        call.command.spec.answered_by_keys() && !self.in_transaction && !self.in_script
    }

    #[inline]
    pub fn park(&mut self, waiting: Waiting) {
        self.client.set_parked(Some(Arc::clone(&waiting.parked)));
        self.waiting = Some(waiting);
    }

    pub fn waiting(&self) -> Option<&Waiting> {
        self.waiting.as_ref()
    }

    #[inline]
    pub fn unpark(&mut self) -> Option<Waiting> {
        self.client.set_parked(None);
        self.waiting.take()
    }

    /// Writes the reply to a parked request whose wait is over. Returns its result and its execution time.
    pub fn take_answer(
        &mut self,
        parked: &Parked,
        reply: &mut ReplyWriter,
    ) -> (Result<Execution, ReplyError>, Duration) {
        let Some(Answer::Ran { reply: written, result, took, due }) = parked.take() else {
            parked.unserved.unwrap_or(Unserved::Null).write(reply);
            return (Ok(Execution::default()), Duration::ZERO);
        };
        self.await_commit(due);
        reply.adopt(written);
        (result, took)
    }

    /// Makes `EXEC` abort, because a command could not be queued.
    pub fn fail_transaction(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.fail();
            self.client.note_queued(0);
        }
    }

    /// Discards the transaction and unwatches all keys.
    pub fn end_transaction(&mut self) {
        self.transaction = None;
        self.watched = None;
        self.routing.remote.clear();
        self.client.note_transaction(None, 0);
        self.client.note_queued(0);
    }

    /// Begins a batch of commands. `received` must be the current time.
    #[inline]
    pub fn begin_batch(&mut self, received: Instant) {
        self.timer = BatchTimer::new(received);
        self.now = confirmed_millis();
        if self.link != 0 {
            // Keys do not expire on this link: the primary sends the deletions.
            self.now = Clock::at(self.now).frozen;
        }
    }

    /// The wall-clock time of an instant in this batch. Only the first call reads the clock, so instants must be passed
    /// in order.
    pub fn time_of(&mut self, moment: Instant) -> SystemTime {
        let (first, time) = *self.reporting.wall.get_or_insert_with(|| {
            // Read the wall clock first, so that preemption between the two reads cannot make the result too late.
            let now = SystemTime::now();
            (moment, now.checked_sub(moment.elapsed()).unwrap_or(now))
        });
        time + moment.saturating_duration_since(first)
    }

    /// The client's current identity, for command records.
    pub fn peer(&mut self) -> Arc<Peer> {
        let (proto, user) = (self.proto(), self.user_name());
        let labels = self.client.labels();
        let is_same = |peer: &&Arc<Peer>| {
            peer.proto == proto && peer.user.as_deref() == user && peer.name.as_deref() == labels.short_name()
        };
        if let Some(peer) = self.reporting.peer.as_ref().filter(is_same) {
            return Arc::clone(peer);
        }
        let (address, id) = (self.client.address, self.client.id);
        let name = labels.short_name().map(Into::into);
        let peer = Arc::new(Peer { address, id, name, user: user.map(Into::into), proto });
        self.reporting.peer = Some(Arc::clone(&peer));
        peer
    }

    /// Defers the reporting of this batch's commands from here on.
    #[inline]
    pub fn defer(&mut self) -> &mut Deferred {
        self.defers = true;
        self.deferred.get_or_insert_with(Deferred::acquire)
    }

    /// Whether the replies of this batch have waited, or are certain to.
    #[inline]
    pub fn is_delayed(&self) -> bool {
        !self.due.is_nothing() || self.deferred.as_ref().is_some_and(|deferred| deferred.is_delayed)
    }

    /// Holds a sampled command record until the batch ends.
    pub fn push_record(&mut self, record: CommandRecord) {
        self.reporting.records.push(record);
    }

    /// Makes the replies wait until the WAL meets the `fsync` policy up to `sequence`.
    #[inline]
    pub fn note_logged(&mut self, sequence: Sequence, fsync: Fsync) {
        self.last_logged = self.last_logged.max(sequence);
        self.defers = true;
        self.due.add_logged(sequence, fsync);
    }

    /// Makes the replies wait for the fsync of the writes to a store of `group` that a command may have read.
    pub fn note_unsynced_read(&mut self, sequence: Sequence, group: PlacementGroup) {
        self.note_logged(sequence, Fsync::Always);
        self.due.read_from = Some(group);
    }

    /// Makes the replies wait for these acknowledgements.
    #[inline]
    pub fn await_commit(&mut self, due: PendingCommit) {
        if due.is_nothing() {
            return;
        }
        if let Some((sequence, _)) = due.logged {
            self.last_logged = self.last_logged.max(sequence);
        }
        self.defers = true;
        self.due.add(due);
    }

    /// The last WAL record that its replies have waited for or will wait for, or 0 for none.
    pub fn last_logged(&self) -> Sequence {
        self.last_logged
    }

    /// Whether its replies wait for writes that the replicas have not acknowledged.
    #[inline]
    pub fn awaits_replicas(&self) -> bool {
        !self.due.replicated.is_empty()
    }

    #[inline]
    pub fn take_pending_commit(&mut self) -> Option<PendingCommit> {
        if self.due.is_nothing() { None } else { Some(std::mem::take(&mut self.due)) }
    }

    /// Ends a batch of `size` commands. Clears a used trace context, unless the last command is still parked or a
    /// transaction is open.
    #[inline]
    pub fn end_batch(&mut self, size: u32) {
        self.reporting.batch_size = size;
        if self.reporting.trace_state == TraceState::Used
            && self.waiting.is_none()
            && self.transaction.is_none()
        {
            self.reporting.trace = None;
            self.reporting.trace_state = TraceState::Waiting;
        }
    }

    /// The number of commands in the last batch.
    pub fn batch_size(&self) -> u32 {
        self.reporting.batch_size
    }

    /// Lets the trace context last for another batch, because the pipeline goes on.
    pub fn extend_trace(&mut self) {
        self.reporting.trace_state = TraceState::Waiting;
    }

    /// Passes the batch's sampled records to telemetry, after its replies have been sent.
    #[inline]
    pub fn emit_records(&mut self, telemetry: &Telemetry, sent: Sent) {
        if !self.reporting.records.is_empty() {
            self.reporting
                .records
                .iter_mut()
                .for_each(|record| record.batch_size = record.batch_size.max(self.reporting.batch_size));
            self.reporting.wall = None;
            telemetry.commands().offer(std::mem::take(&mut self.reporting.records), sent);
        }
    }

    /// The time and the random seed for the next request.
    #[inline]
    pub fn stamp(&mut self) -> Stamp {
        split_mix::advance(&mut self.seed);
        Stamp { now: self.now, seed: self.seed }
    }

    /// Overrides the time until the next batch.
    pub fn set_now(&mut self, now: UnixMillis) {
        self.now = now;
    }

    /// The wall clock, as it was when the batch arrived.
    pub fn now(&self) -> UnixMillis {
        self.now
    }

    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        self.client.set_protocol(protocol);
    }

    #[inline]
    pub fn select(&mut self, store: Selected) {
        (self.store, self.incarnation) = (store.index, store.incarnation);
        self.client.set_store(store.index);
        if !self.in_script {
            self.choice = Choice::Client;
        }
    }

    #[inline]
    pub fn selected(&self) -> Selected {
        Selected { index: self.store, incarnation: self.incarnation }
    }

    /// The frontend and protocol version, as a telemetry label.
    #[inline]
    pub fn proto(&self) -> Proto {
        match (self.frontend, self.protocol) {
            (Frontend::Http, _) => Proto::Http,
            (Frontend::Resp, Protocol::Resp2) => Proto::Resp2,
            (Frontend::Resp, Protocol::Resp3) => Proto::Resp3,
        }
    }

    /// Sets the trace context for the following commands, until the end of the batch.
    pub fn set_trace(&mut self, trace: Option<TraceContext>) {
        self.reporting.trace = trace;
        self.reporting.trace_state = TraceState::Waiting;
    }

    /// As `set_trace`, but the current command is not part of the trace.
    pub fn set_trace_for_next(&mut self, trace: Option<TraceContext>) {
        self.reporting.trace = trace;
        self.reporting.trace_state = TraceState::JustSet;
    }

    /// Returns the trace context of the command that has just run, and marks it as used.
    #[inline]
    pub fn use_trace(&mut self) -> Option<TraceContext> {
        if self.reporting.trace_state == TraceState::JustSet {
            self.reporting.trace_state = TraceState::Waiting;
            return None;
        }
        self.reporting.trace_state = TraceState::Used;
        self.reporting.trace.clone()
    }
}

fn name_of(user: Option<&Arc<Identity>>) -> Option<Arc<str>> {
    user.map(|user| Arc::clone(user.name()))
}
