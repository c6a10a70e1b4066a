//! The link to the primary: the handshake, the stream, and reconnecting.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::time::Instant;

use crate::client::identity::Identity;
use crate::clock::unix_millis;
use crate::config::ServerAddress;
use crate::rdb::Loss;
use crate::redis_replication::follower::Follower;
use crate::redis_replication::follower::Phase;
use crate::redis_replication::follower::Status;
use crate::redis_replication::follower::applier::Applier;
use crate::redis_replication::follower::lag;
use crate::redis_replication::follower::problem::Problem;
use crate::redis_replication::follower::problem::Remedy;
use crate::redis_replication::follower::snapshot;
use crate::redis_replication::follower::state::State;
use crate::redis_replication::follower::wire;
use crate::redis_replication::follower::wire::Input;
use crate::redis_replication::follower::wire::Start;
use crate::resp::request::Limits;
use crate::resp::request::Parser;
use crate::resp_client::Connection;
use crate::resp_client::Server;
use crate::telemetry::Event;
use crate::telemetry::catalogue;
use crate::telemetry::events::redis_replication::LinkDetailDropped;
use crate::telemetry::events::redis_replication::LinkLost;
use crate::telemetry::events::redis_replication::LinkResumed;
use crate::telemetry::events::redis_replication::LinkStarted;
use crate::telemetry::events::redis_replication::LinkStopped;

/// The time limit of connecting, and of each step of the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// A primary that is silent for this long is gone. Redis sends `PING` every 10 seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a read waits before the link checks whether it is still wanted.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const ACK_INTERVAL: Duration = Duration::from_secs(1);
/// At a cut-over, how long the link goes on while the primary keeps sending.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before another attempt doubles from the first of these to the second, or to the third after a full sync has
/// failed, because each one costs the primary a fork.
const PAUSES: [Duration; 3] = [Duration::from_millis(100), Duration::from_secs(1), Duration::from_secs(30)];
const STREAM_LIMITS: Limits =
    Limits { bulk_bytes: 3 << 30, arguments: i32::MAX as usize, inline_bytes: 64 << 10, authenticated: true };

/// One owner's link to one primary.
pub(super) struct Link<'a> {
    pub follower: &'a Follower,
    pub primary: String,
    address: ServerAddress,
    epoch: u32,
}

/// What the stores reflect of the primary's stream.
pub(super) struct Position {
    id: String,
    offset: u64,
    /// The database that is selected there.
    pub database: usize,
}

/// The connection, with reads that end when the link is not wanted any more.
pub(super) struct Socket<'a> {
    link: &'a Link<'a>,
    pub connection: Connection,
    last_received: Instant,
}

impl<'a> Link<'a> {
    /// Runs the link that `state` gives to this node, until it is replaced, released or stopped.
    pub(super) fn run(follower: &'a Follower, state: &State) {
        let Some(address) = state.primary() else { return };
        let link = Self { follower, primary: address.to_string(), address, epoch: state.epoch };
        *follower.status.lock() = Status { epoch: state.epoch, ..Status::default() };
        LinkStarted { primary: &link.primary }.emit();
        let (mut position, mut pause) = (None, PAUSES[0]);
        while link.is_wanted() {
            let Err(problem) = link.connect(&mut position) else { break };
            let (phase, is_repeated) = link.note_down(&problem);
            if problem.remedy == Remedy::Stop {
                link.stop(&problem);
                break;
            }
            if !is_repeated && link.is_wanted() {
                LinkLost { primary: &link.primary, message: &problem.summary }.emit();
            }
            pause = match phase {
                Phase::Connected if problem.remedy == Remedy::Reconnect => PAUSES[0],
                Phase::Connecting => PAUSES[1].min(2 * pause),
                _ => PAUSES[2].min(2 * pause),
            };
            position = position.filter(|_| problem.remedy == Remedy::Reconnect);
            follower.changed.wait_while_for(
                &mut follower.state.lock(),
                |state| link.is_wanted_in(state),
                pause,
            );
        }
        let state = follower.state.lock().clone();
        if state.is_ending && state.epoch == link.epoch {
            // After a failure, the supervisor or the command tries again.
            drop(follower.finish_release());
        }
    }

    fn is_current_in(&self, state: &State) -> bool {
        state.epoch == self.epoch && state.primary.is_some() && !self.follower.is_stopping.load(Relaxed)
    }

    fn is_wanted_in(&self, state: &State) -> bool {
        self.is_current_in(state) && !state.is_ending
    }

    fn is_wanted(&self) -> bool {
        self.is_wanted_in(&self.follower.state.lock())
    }

    /// Fails if the link is not wanted any more.
    pub(super) fn check_wanted(&self) -> io::Result<()> {
        if self.is_wanted() { Ok(()) } else { Err(io::Error::other("the link was cancelled")) }
    }

    /// Returns the phase that has failed, and whether the last attempt failed in the same way.
    fn note_down(&self, problem: &Problem) -> (Phase, bool) {
        let mut status = self.follower.status.lock();
        let phase = std::mem::take(&mut status.phase);
        if phase == Phase::Connected {
            status.down_since = Some(unix_millis());
        }
        status.lag = None;
        (phase, status.error.replace(problem.text()) == Some(problem.text()))
    }

    fn stop(&self, problem: &Problem) {
        LinkStopped { primary: &self.primary, message: &problem.summary }.emit();
        // If this cannot be committed, the next link meets the same problem.
        drop(self.change(|state| state.error = Some(problem.text())));
    }

    /// Changes the shared state, unless another link has taken over.
    pub(super) fn change(&self, change: impl Fn(&mut State)) -> Result<(), Problem> {
        let mut is_current = false;
        let updated = self.follower.update(|state| {
            is_current = self.is_current_in(state);
            let mut new = state.clone();
            change(&mut new);
            (is_current && new != *state).then_some(new)
        });
        updated.map_err(|error| Problem::new(Remedy::Resync, error.to_string()))?;
        if is_current { Ok(()) } else { Err(Problem::new(Remedy::Resync, "the link was cancelled")) }
    }

    /// Reports metadata that is dropped, once for each kind.
    pub(super) fn warn(&self, loss: Loss) {
        let (message, mut status) = (loss.to_string(), self.follower.status.lock());
        if !status.warnings.contains(&message) {
            LinkDetailDropped { primary: &self.primary, message: &message }.emit();
            status.warnings.push(message);
        }
    }

    fn server(&self) -> io::Result<Server> {
        let server = self.follower.server(self.address.clone()).map_err(io::Error::other)?;
        let settings = self.follower.settings.lock();
        let password = settings.password.clone().map(|password| password.0.into_bytes());
        Ok(Server { user: settings.user.clone().into_bytes(), password, ..server })
    }

    /// Runs one connection. Returns without an error if the link has ended in order.
    fn connect(&self, position: &mut Option<Position>) -> Result<(), Problem> {
        self.follower.status.lock().phase = Phase::Connecting;
        let server = self.server()?;
        let mut socket = self.handshake(&server, position.as_ref())?;
        let start = wire::start(&mut socket)?;
        let address = (
            0,
            self.address
                .host
                .parse()
                .map_or(SocketAddr::from(([0; 4], 0)), |ip| SocketAddr::new(ip, self.address.port)),
        );
        let identity = (Some(Identity::of_primary()), self.epoch);
        let result = self.follower.local.with_client(address, identity, |client| {
            let mut applier = Applier::new(self, client);
            let position = match (start, position) {
                (Start::Full { id, offset }, position) => {
                    *position = None;
                    let database = snapshot::full_sync(self, &mut socket, &mut applier)?;
                    position.insert(Position { id, offset, database })
                }
                (Start::Continue { id }, Some(position)) => {
                    position.id = id.unwrap_or_else(|| position.id.clone());
                    LinkResumed { primary: &self.primary }.emit();
                    position
                }
                (Start::Continue { .. }, None) => {
                    return Err(io::Error::other("unexpected reply to PSYNC: +CONTINUE").into());
                }
            };
            applier.select(position.database)?;
            let mut status = self.follower.status.lock();
            (status.phase, status.error, status.id, status.offset) =
                (Phase::Connected, None, Some(position.id.clone()), position.offset);
            drop(status);
            let is_up = AtomicBool::new(true);
            std::thread::scope(|scope| {
                let lag = scope.spawn(|| lag::measure(&server, &self.follower.status, &is_up));
                let result = self.stream(&mut socket, &mut applier, position);
                is_up.store(false, Relaxed);
                lag.thread().unpark();
                // What came before a command that cannot be applied still counts.
                drop(applier.flush());
                result
            })
        });
        result.map_err(|error| Problem::new(Remedy::Reconnect, error.text))?
    }

    fn handshake(&self, server: &Server, position: Option<&Position>) -> io::Result<Socket<'_>> {
        let mut connection = server.connect(HANDSHAKE_TIMEOUT)?;
        // A server that refuses these can still serve the link. If it cannot, its reply to `PSYNC` says why.
        connection.send(["REPLCONF", "listening-port", &self.follower.port.to_string()]);
        connection.send(["REPLCONF", "capa", "eof", "capa", "psync2"]);
        // Valkey writes its newest RDB version, which can hold field TTLs, only for a replica that knows it.
        connection.send(["REPLCONF", "version", "9.1.0"]);
        (0..3).try_for_each(|_| connection.reply().map(drop))?;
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
            (position.offset, position.database) = (applied, applier.database());
            self.follower.status.lock().offset = applied;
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
            if !self.is_current_in(&state) {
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
            self.link.check_wanted()?;
            if self.poll()? {
                return Ok(());
            }
        }
    }
}
