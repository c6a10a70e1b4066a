//! The link to the primary: the handshake, the stream, and reconnecting.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_command::translate::IndexChange;
use hypercache_config::ServerAddress;
use hypercache_data::rdb::Loss;
use hypercache_resp::request::{Limits, Parser};
use hypercache_session::identity::Identity;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::events::redis_replication::{
    LinkDetailDropped, LinkHeld, LinkLost, LinkResumed, LinkStarted, LinkStopped,
};
use hypercache_telemetry::{Event, catalogue};
use parking_lot::Mutex;

use crate::follower::applier::{Applier, Source};
use crate::follower::backoff::{Attempt, LinkBackoff};
use crate::follower::guard::FollowRefusal;
use crate::follower::problem::{Problem, Remedy};
use crate::follower::state::{Route, State};
use crate::follower::wire::{Input, Start};
use crate::follower::{Follower, Phase, Status, lag, snapshot, wire};
use crate::primary::NODE_CAPABILITY;
use crate::resp_client::{Connection, Server};

/// The time limit of connecting, and of each step of the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// A primary that is silent for this long is considered down. Redis sends `PING` every 10 seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a read waits before the link checks whether it is still wanted.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const ACK_INTERVAL: Duration = Duration::from_secs(1);
/// At a cut-over, how long the link goes on while the primary keeps sending.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The most search indexes of the primary that the status names.
const INDEXES_MAX: usize = 256;
const CANCELLED: &str = "the link was cancelled";
pub(super) const STREAM_LIMITS: Limits =
    Limits { bulk_bytes: 3 << 30, arguments: i32::MAX as usize, inline_bytes: 64 << 10, authenticated: true };

/// One owner's link to one primary.
pub(super) struct Link<'a> {
    pub follower: &'a Follower,
    pub primary: String,
    pub address: ServerAddress,
    epoch: u32,
    pub route: Option<Route>,
    pub source: Arc<Mutex<Source>>,
}

/// The position in the primary's stream that the stores have reached.
pub(super) struct Position {
    id: String,
    offset: u64,
    /// The database that is selected at this position.
    pub database: usize,
}

/// The connection, with reads that end when the link is not wanted any more.
pub(super) struct Socket<'a> {
    link: &'a Link<'a>,
    pub connection: Connection,
    last_received: Instant,
}

impl<'a> Link<'a> {
    /// Runs the link that `claimed` gives to this node, until it is replaced, released or stopped. The position survives a
    /// change of the primary, because a promoted replica can continue the stream.
    pub(super) fn run(follower: &'a Follower, claimed: &State) {
        let (epoch, mut position, mut state) = (claimed.epoch, None, claimed.clone());
        *follower.status.lock() = Status { epoch, ..Status::default() };
        let source = Arc::<Mutex<Source>>::default();
        while let Some(address) = state.primary() {
            let (primary, route) = (address.to_string(), state.route.clone());
            let link = Self { follower, primary, address, epoch, route, source: Arc::clone(&source) };
            if !link.is_wanted_in(&state) {
                break;
            }
            link.keep_connected(&mut position);
            state = follower.state.lock().clone();
        }
        if state.is_ending && state.epoch == epoch {
            // After a failure, the supervisor or `REPLICAOF NO ONE` tries again.
            drop(follower.finish_release());
        }
    }

    fn keep_connected(&self, position: &mut Option<Position>) {
        let mut status = self.follower.status.lock();
        if std::mem::take(&mut status.phase) == Phase::Connected {
            status.down_since = Some(unix_millis());
        }
        (status.primary, status.error, status.lag) = (Some(self.primary.clone()), None, None);
        drop(status);
        LinkStarted { primary: &self.primary }.emit();
        let mut backoff = LinkBackoff::default();
        while self.is_wanted() {
            let mut attempt = Attempt::default();
            let Err(problem) = self.connect(position, &mut attempt) else { return };
            position.take_if(|_| problem.remedy != Remedy::Reconnect);
            let is_repeated = self.note_down(&problem);
            if matches!(problem.remedy, Remedy::Stop | Remedy::Hold) {
                return self.stop(&problem);
            }
            if !is_repeated && self.is_wanted() {
                LinkLost { primary: &self.primary, message: &problem.summary }.emit();
            }
            self.pause(backoff.after(attempt));
        }
    }

    /// Whether the link takes this database of the primary.
    pub(super) fn takes(&self, database: usize) -> bool {
        self.route.as_ref().is_none_or(|route| route.database == database)
    }

    fn pause(&self, duration: Duration) {
        let mut state = self.follower.state.lock();
        self.follower.changed.wait_while_for(&mut state, |state| self.is_wanted_in(state), duration);
    }

    /// Whether this link may write.
    fn is_current_in(&self, state: &State) -> bool {
        state.epoch == self.epoch && state.primary.is_some() && !self.follower.is_stopping.load(Relaxed)
    }

    fn has_primary_of(&self, state: &State) -> bool {
        state
            .primary
            .as_ref()
            .is_some_and(|(host, port)| *host == self.address.host && *port == self.address.port)
    }

    fn is_wanted_in(&self, state: &State) -> bool {
        self.is_current_in(state) && self.has_primary_of(state) && !state.is_ending && state.error.is_none()
    }

    fn is_wanted(&self) -> bool {
        self.is_wanted_in(&self.follower.state.lock())
    }

    /// Fails if the link is not wanted any more.
    pub(super) fn check_wanted_in(&self, state: &State) -> io::Result<()> {
        if self.is_wanted_in(state) { Ok(()) } else { Err(io::Error::other(CANCELLED)) }
    }

    /// As `check_wanted_in`, but a change of the primary does not count.
    pub(super) fn check_current(&self) -> io::Result<()> {
        let state = self.follower.state.lock();
        if self.is_current_in(&state) && !state.is_ending { Ok(()) } else { Err(io::Error::other(CANCELLED)) }
    }

    /// Records that the link is down. Returns whether the previous attempt failed in the same way.
    fn note_down(&self, problem: &Problem) -> bool {
        let mut status = self.follower.status.lock();
        if std::mem::take(&mut status.phase) == Phase::Connected {
            status.down_since = Some(unix_millis());
        }
        status.lag = None;
        status.psync_error.clone_from(&problem.psync_error);
        status.error.replace(problem.text()) == Some(problem.text())
    }

    /// Records why the link waits for an operator. The link does not reconnect meanwhile, even if the record cannot be
    /// committed.
    fn stop(&self, problem: &Problem) {
        let (primary, message, is_held) = (&self.primary, &problem.summary, problem.remedy == Remedy::Hold);
        if !self.is_current_in(&self.follower.state.lock()) {
            // The writes of a replaced link are refused, which is not a problem of the primary.
            return;
        }
        if is_held {
            LinkHeld { primary, message }.emit()
        } else {
            LinkStopped { primary, message }.emit()
        }
        let record = |state: &mut State| {
            if self.has_primary_of(state) {
                (state.error, state.is_held) = (Some(problem.text()), is_held);
            }
        };
        let mut backoff = LinkBackoff::default();
        while self.change(record).is_err() && self.is_wanted() {
            self.pause(backoff.after(Attempt::default()));
        }
    }

    /// Changes the shared state, unless another link has taken over.
    pub(super) fn change(&self, change: impl Fn(&mut State)) -> Result<(), Problem> {
        let mut is_current = false;
        self.follower.update(|state| {
            is_current = self.is_current_in(state);
            let mut new = state.clone();
            change(&mut new);
            (is_current && new != *state).then_some(new)
        })?;
        if is_current { Ok(()) } else { Err(Problem::new(Remedy::Reconnect, CANCELLED)) }
    }

    /// Records that the stores are complete, with the replication ID `id`. Clears the operator's confirmation.
    pub(super) fn note_synced(&self, id: &str) -> Result<(), Problem> {
        self.change(|state| {
            (state.is_loading, state.history) = (false, Some(id.to_owned()));
            state.is_confirmed &= !self.has_primary_of(state);
        })
    }

    /// Ends a link that needs empty stores if a client wrote data before the link began.
    fn check_empty(&self) -> Result<(), Problem> {
        if !self.follower.state.lock().needs_empty {
            return Ok(());
        }
        let has_data =
            !self.follower.node.registry.following.is_loading() && self.follower.count_items()? > 0;
        self.change(|state| {
            if std::mem::take(&mut state.needs_empty) && has_data {
                (state.primary, state.owner, state.is_ending) = (None, None, false);
            }
        })?;
        if has_data && self.follower.primary().is_none() {
            return Err(FollowRefusal::HasData
                .report("the configuration or a Sentinel", &self.address)
                .into());
        }
        Ok(())
    }

    /// Reports metadata that is dropped, once for each kind.
    pub(super) fn warn(&self, loss: Loss) {
        let (message, mut status) = (loss.to_string(), self.follower.status.lock());
        if !status.warnings.contains(&message) {
            LinkDetailDropped { primary: &self.primary, message: &message }.emit();
            status.warnings.push(message);
        }
    }

    pub(super) fn note_indexes(&self, change: IndexChange, database: usize) {
        let mut indexes = self.follower.status.lock().indexes.clone();
        change.apply(&mut indexes, database);
        self.replace_indexes(indexes);
    }

    /// Records the primary's search indexes, and logs the new indexes.
    pub(super) fn replace_indexes(&self, mut indexes: BTreeSet<String>) {
        let mut status = self.follower.status.lock();
        if let Some(surplus) = indexes.iter().nth(INDEXES_MAX).cloned() {
            indexes.retain(|index| *index < surplus);
            status.has_more_indexes = true;
        }
        for index in indexes.difference(&status.indexes) {
            let message = format!("{index}: {}", Loss::SearchIndex);
            LinkDetailDropped { primary: &self.primary, message: &message }.emit();
        }
        status.indexes = indexes;
    }

    fn server(&self) -> io::Result<Server> {
        let server = self.follower.server(self.address.clone()).map_err(io::Error::other)?;
        let settings = self.follower.settings.lock();
        let password = settings.password.clone().map(|password| password.0.into_bytes());
        Ok(Server { user: settings.user.clone().into_bytes(), password, ..server })
    }

    /// Runs one connection. Returns without an error if the link has ended normally.
    fn connect(&self, position: &mut Option<Position>, attempt: &mut Attempt) -> Result<(), Problem> {
        self.follower.status.lock().phase = Phase::Connecting;
        self.check_empty()?;
        // A sync that cannot be persisted would only cost the primary a fork.
        self.follower.node.durability.admit_to_any(&self.follower.node.registry)?;
        let server = self.server()?;
        let mut socket = self.handshake(&server, position.as_ref())?;
        let address = socket.connection.peer()?;
        let start = wire::start(&mut socket).map_err(Problem::from).map_err(|problem| {
            if server.password.is_none() { problem.without_password() } else { problem }
        })?;
        attempt.has_full_sync = matches!(start, Start::Full { .. });
        let identity = (Some(Identity::of_primary()), self.epoch);
        self.follower.local.with_client((0, address), identity, |client| {
            let mut applier = Applier::new(self, client);
            let position = match (start, position) {
                (Start::Full { id, offset }, position) => {
                    let database = snapshot::full_sync(self, &id, &mut socket, &mut applier, position)?;
                    self.follower.status.lock().written_offset = offset;
                    position.insert(Position { id, offset, database })
                }
                (Start::Continue { id }, Some(position)) => {
                    position.id = id.unwrap_or_else(|| position.id.clone());
                    self.note_synced(&position.id)?;
                    LinkResumed { primary: &self.primary }.emit();
                    position
                }
                (Start::Continue { .. }, None) => {
                    return Err(io::Error::other("unexpected reply to PSYNC: +CONTINUE").into());
                }
            };
            applier.database = position.database;
            applier.reselect()?;
            let mut status = self.follower.status.lock();
            (status.phase, status.error, status.id, status.offset) =
                (Phase::Connected, None, Some(position.id.clone()), position.offset);
            drop(status);
            let (is_up, began) = (AtomicBool::new(true), Instant::now());
            std::thread::scope(|scope| {
                let lag = scope.spawn(|| lag::measure(&server, &self.follower.status, &is_up));
                let result = self.stream(&mut socket, &mut applier, position);
                attempt.uptime = began.elapsed();
                is_up.store(false, Relaxed);
                lag.thread().unpark();
                // Commit the commands that preceded a command that cannot be applied.
                drop(applier.flush());
                result
            })
        })?
    }

    fn handshake(&self, server: &Server, position: Option<&Position>) -> io::Result<Socket<'_>> {
        let mut connection = server.connect(HANDSHAKE_TIMEOUT)?;
        // Errors are ignored, because a server that refuses these options may still serve the link. Otherwise its reply
        // to `PSYNC` gives the reason.
        let settings = self.follower.settings.lock().clone();
        let port = if settings.announce_port == 0 { self.follower.port } else { settings.announce_port };
        connection.send(["REPLCONF", "listening-port", &port.to_string()]);
        let has_address = !settings.announce_ip.is_empty();
        if has_address {
            connection.send(["REPLCONF", "ip-address", &settings.announce_ip]);
        }
        connection.send(["REPLCONF", "capa", "eof", "capa", "psync2", "capa", NODE_CAPABILITY]);
        // Valkey writes its newest RDB version, which can hold field TTLs, only if the replica announces a version that
        // supports the format.
        connection.send(["REPLCONF", "version", "9.1.0"]);
        (0..3 + u8::from(has_address)).try_for_each(|_| connection.reply().map(drop))?;
        match position {
            Some(position) => connection.send(["PSYNC", &position.id, &(position.offset + 1).to_string()]),
            None => connection.send(["PSYNC", "?", "-1"]),
        }
        connection.flush()?;
        connection.set_read_timeout(POLL_INTERVAL)?;
        Ok(Socket { link: self, connection, last_received: Instant::now() })
    }

    /// Applies the stream. `position` advances only past committed commands, and never into a transaction.
    fn stream(
        &self,
        socket: &mut Socket<'_>,
        applier: &mut Applier<'_>,
        position: &mut Position,
    ) -> Result<(), Problem> {
        let (mut parser, mut consumed) = (Parser::default(), position.offset);
        let (mut acknowledged, mut ending) = (None::<Instant>, None);
        let received = catalogue::PRIMARY_RECEIVED.of(&["stream"]);
        loop {
            let (input, mut applied) = (socket.connection.received(), position.offset);
            let invalid =
                |error| Problem::new(Remedy::Stop, format!("the primary's stream is invalid: {error}"));
            applier.begin_batch();
            while parser.advance(input, &STREAM_LIMITS).map_err(invalid)? {
                applier.apply(parser.args(input))?;
                if !applier.is_in_transaction() {
                    applied = consumed + (input.len() - parser.unread(input)) as u64;
                }
            }
            applier.flush()?;
            received.increment(applied - position.offset);
            self.follower.node.telemetry.meters().redis_replication(applied - position.offset, 0);
            (position.offset, position.database) = (applied, applier.database);
            let mut status = self.follower.status.lock();
            status.offset = applied;
            if std::mem::take(&mut applier.has_written) {
                status.written_offset = applied;
            }
            drop(status);
            let bytes = parser.take_consumed();
            socket.connection.consume(bytes);
            consumed += bytes as u64;
            if applier.take_ack_request() || acknowledged.is_none_or(|at| at.elapsed() >= ACK_INTERVAL) {
                socket.connection.send(["REPLCONF", "ACK", &applied.to_string()]);
                socket.connection.flush()?;
                acknowledged = Some(Instant::now());
            }
            let has_more = socket.poll()?;
            let state = self.follower.state.lock();
            if !self.is_current_in(&state) || !self.has_primary_of(&state) {
                return Ok(());
            }
            if state.is_ending
                && (!has_more || ending.get_or_insert_with(Instant::now).elapsed() > DRAIN_TIMEOUT)
            {
                return Ok(());
            }
        }
    }
}

impl Socket<'_> {
    /// Waits briefly for more bytes. Returns whether some have arrived.
    fn poll(&mut self) -> io::Result<bool> {
        match self.connection.receive() {
            Ok(()) => {
                self.last_received = Instant::now();
                self.link.follower.status.lock().last_io = Some(unix_millis());
                Ok(true)
            }
            Err(error)
                if error.kind() == io::ErrorKind::TimedOut
                    && self.last_received.elapsed() < SILENCE_TIMEOUT =>
            {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }
}

impl Input for Socket<'_> {
    fn received(&self) -> &[u8] {
        self.connection.received()
    }

    fn consume(&mut self, bytes: usize) {
        self.connection.consume(bytes);
    }

    fn receive(&mut self) -> io::Result<()> {
        loop {
            self.link.check_wanted_in(&self.link.follower.state.lock())?;
            if self.poll()? {
                return Ok(());
            }
        }
    }
}
