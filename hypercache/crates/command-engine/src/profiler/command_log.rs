//! Logs of recent slow commands, large requests and large replies: `SLOWLOG` and `COMMANDLOG`.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use hypercache_base::budget::BUDGET;
use hypercache_base::budget::tables::Table;
use hypercache_base::size_class::size_class;
use hypercache_command::error::Cause;
use hypercache_command::spec::Flags;
use hypercache_command::{Call, Command, Execution, ReplyError};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_resp::Args;
use hypercache_session::Session;
use hypercache_session::deferred::Observation;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Peer;
use parking_lot::Mutex;

use crate::profiler::Measured;

/// The maximum number of arguments in an entry. If there are more, the last one states how many.
const ARGUMENTS_MAX: usize = 32;
/// Longer arguments are truncated.
const ARGUMENT_BYTES_MAX: usize = 128;
/// A shorter stall does not put `EXEC` or a rejected command into the slow log. Redis logs neither.
const STALL_NS_MIN: u64 = 10_000_000;
/// The threshold of a disabled log.
const OFF: u64 = u64::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum LogKind {
    /// Commands whose execution and waits took long; measured in microseconds.
    Slow,
    /// Commands with large requests; measured in bytes.
    LargeRequest,
    /// Commands with large replies; measured in bytes.
    LargeReply,
}

#[derive(Debug, Clone)]
pub struct LogEntry {
    /// Increases from 0 within each log, for the life of the process.
    pub id: u64,
    /// When the command ended.
    pub time: UnixMillis,
    /// Microseconds or bytes, depending on the log.
    pub value: u64,
    /// Redacted and truncated.
    pub args: Vec<Box<[u8]>>,
    pub execution_ns: u64,
    /// Whether the command is in the slow log only because of its waits.
    pub has_only_waited: bool,
    pub client_id: u64,
    /// The client's address.
    pub client: String,
    pub client_name: String,
    /// The trace ID, if the client has supplied one.
    pub trace_id: Option<u128>,
}

impl LogEntry {
    fn bytes(&self) -> usize {
        let own = [
            self.args.capacity() * size_of::<Box<[u8]>>(),
            self.client.capacity(),
            self.client_name.capacity(),
        ];
        size_of::<Self>() + self.args.iter().map(|it| it.len()).chain(own).map(size_class).sum::<usize>()
    }
}

#[derive(Debug, Default)]
pub struct CommandLog {
    slow: Log,
    large_request: Log,
    large_reply: Log,
}

impl CommandLog {
    /// `slow` is the slow log's threshold. `Duration::MAX` disables it.
    pub fn new(slow: Duration) -> Self {
        let micros = u64::try_from(slow.as_micros()).unwrap_or(OFF);
        let defaults = hypercache_config::CommandLogs::default();
        Self {
            slow: Log::new(if slow == Duration::MAX { OFF } else { micros }, defaults.slow_entries),
            large_request: Log::new(defaults.large_request, defaults.large_request_entries),
            large_reply: Log::new(defaults.large_reply, defaults.large_reply_entries),
        }
    }

    pub fn of(&self, kind: LogKind) -> &Log {
        match kind {
            LogKind::Slow => &self.slow,
            LogKind::LargeRequest => &self.large_request,
            LogKind::LargeReply => &self.large_reply,
        }
    }

    /// Whether a command reaches the threshold of any log.
    #[inline]
    pub fn wants(&self, request_bytes: usize, measured: Measured) -> bool {
        self.slow.wants(measured.elapsed_ns / 1000)
            | self.large_request.wants(request_bytes as u64)
            | self.large_reply.wants(measured.reply_bytes as u64)
    }

    /// Adds a command to each log whose threshold it reaches. A forwarded command is logged by the node that received
    /// it.
    #[cold]
    pub fn note(&self, call: &Call<'_>, session: &Session, measured: Measured) {
        if call.command.spec.flags.has(Flags::SKIP_SLOWLOG) || session.for_peer && !session.in_script {
            return;
        }
        // A deferred command reaches the slow log through `note_slow`, when its waits are known.
        if (!session.defers || session.in_script) && self.is_long(measured.elapsed_ns) {
            let has_only_waited = !self.is_long(measured.execution_ns);
            if !session.in_script && !has_only_waited {
                session.client.meter.was_slow();
            }
            self.slow.push(measured.elapsed_ns / 1000, (measured.elapsed_ns, has_only_waited), call, session);
        }
        for (log, value) in [
            (&self.large_request, call.args.extent() as u64),
            (&self.large_reply, measured.reply_bytes as u64),
        ] {
            if log.wants(value) {
                log.push(value, (measured.execution_ns, false), call, session);
            }
        }
    }

    /// Adds a stalled command that the slow log otherwise omits: a command that was rejected after it had tried to free
    /// memory, or an `EXEC` that had to wait before its commands could run.
    #[cold]
    pub fn note_stalled(
        &self,
        call: &Call<'_>,
        session: &Session,
        result: &Result<Execution, ReplyError>,
        elapsed_ns: u64,
    ) {
        let stalled_ns = match result {
            Ok(done) if call.command.spec.flags.has(Flags::SKIP_SLOWLOG) => done.effects.delay_ns(),
            Err(error) if error.cause() == Cause::StoreFull && !session.called => elapsed_ns,
            _ => return,
        };
        if stalled_ns >= STALL_NS_MIN && self.is_long(stalled_ns) && !session.for_peer {
            self.slow.push(stalled_ns / 1000, (elapsed_ns, true), call, session);
        }
    }

    /// Whether the slow log wants a command whose execution and waits took `ns`.
    #[inline]
    pub fn is_slow(&self, command: &Command, ns: u64) -> bool {
        self.slow.wants(ns / 1000) && !command.spec.flags.has(Flags::SKIP_SLOWLOG)
    }

    /// Whether a wait of `ns` alone would make a command slow.
    #[inline]
    pub fn is_long(&self, ns: u64) -> bool {
        self.slow.wants(ns / 1000)
    }

    /// Adds a deferred command to the slow log. `args` is its `excerpt`.
    #[cold]
    pub fn note_slow(&self, observed: &Observation, ns: u64, args: Vec<Box<[u8]>>, peer: &Peer) {
        self.slow.insert(LogEntry {
            id: 0,
            time: unix_millis(),
            value: ns / 1000,
            args,
            execution_ns: observed.execution_ns,
            has_only_waited: !self.is_long(observed.effects.own_ns(observed.execution_ns)),
            client_id: peer.id,
            client: peer.address.to_string(),
            client_name: peer.name.as_deref().unwrap_or_default().to_owned(),
            trace_id: observed.parent.as_ref().map(|trace| trace.trace_id),
        });
    }
}

/// A log that is bounded by its number of entries, and by a share of the memory limit.
#[derive(Debug, Default)]
pub struct Log {
    threshold: AtomicU64,
    entries_max: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    /// The newest first.
    entries: VecDeque<LogEntry>,
    bytes: usize,
}

impl State {
    fn remove(&mut self, at: usize) {
        self.bytes -= self.entries.remove(at).map_or(0, |entry| entry.bytes());
    }
}

impl Log {
    fn new(threshold: u64, entries_max: usize) -> Self {
        Self { threshold: threshold.into(), entries_max: entries_max.into(), state: Mutex::default() }
    }

    #[inline]
    fn wants(&self, value: u64) -> bool {
        value >= self.threshold.load(Relaxed)
    }

    fn push(
        &self,
        value: u64,
        (execution_ns, has_only_waited): (u64, bool),
        call: &Call<'_>,
        session: &Session,
    ) {
        self.insert(LogEntry {
            id: 0,
            time: unix_millis(),
            value,
            args: excerpt(call.command, call.args),
            execution_ns,
            has_only_waited,
            client_id: session.client.id,
            client: session.client.address.to_string(),
            client_name: session.client.labels().short_name().unwrap_or_default().to_owned(),
            trace_id: session.trace().map(|trace| trace.trace_id),
        });
    }

    /// Inserts an entry. If entries with `has_only_waited` fill half of a full log, a new entry of that kind replaces
    /// the oldest one of that kind. Otherwise the commands that waited for one slow command could fill the log.
    fn insert(&self, entry: LogEntry) {
        let (mut state, entries_max) = (self.state.lock(), self.entries_max());
        let id = state.next_id;
        state.next_id += 1;
        state.bytes += entry.bytes();
        state.entries.push_front(LogEntry { id, ..entry });
        let bytes_max = BUDGET.share_bytes(Table::Log);
        let is_overfull = |state: &State| state.entries.len() > entries_max || state.bytes > bytes_max;
        if is_overfull(&state)
            && state.entries[0].has_only_waited
            && state.entries.iter().filter(|it| it.has_only_waited).count() * 2 >= state.entries.len()
            && let Some(oldest) = state.entries.iter().rposition(|it| it.has_only_waited)
        {
            state.remove(oldest);
        }
        while is_overfull(&state) {
            let oldest = state.entries.len() - 1;
            state.remove(oldest);
        }
    }

    /// None if the log is disabled.
    pub fn threshold(&self) -> Option<u64> {
        Some(self.threshold.load(Relaxed)).filter(|threshold| *threshold != OFF)
    }

    /// None disables the log.
    pub fn set_threshold(&self, threshold: Option<u64>) {
        self.threshold.store(threshold.unwrap_or(OFF), Relaxed);
    }

    pub fn entries_max(&self) -> usize {
        self.entries_max.load(Relaxed)
    }

    /// Excess entries are dropped when the next one is added.
    pub fn set_entries_max(&self, entries: usize) {
        self.entries_max.store(entries, Relaxed);
    }

    pub fn len(&self) -> usize {
        self.state.lock().entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Up to `count` entries, newest first.
    pub fn newest(&self, count: usize) -> Vec<LogEntry> {
        self.state.lock().entries.iter().take(count).cloned().collect()
    }

    /// Removes all entries. IDs are not reset.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        *state = State { next_id: state.next_id, ..State::default() };
    }
}

/// A command's arguments, redacted and truncated for a log entry.
pub fn excerpt(command: &Command, args: Args<'_>) -> Vec<Box<[u8]>> {
    truncate(command.spec.secrets.redact(args))
}

/// Truncates the number and the length of the arguments.
fn truncate<'a>(args: impl ExactSizeIterator<Item = std::borrow::Cow<'a, [u8]>>) -> Vec<Box<[u8]>> {
    let count = args.len();
    let retained = if count > ARGUMENTS_MAX { ARGUMENTS_MAX - 1 } else { count };
    let mut excerpt: Vec<Box<[u8]>> =
        args.take(retained).map(|argument| truncate_argument(&argument)).collect();
    if retained < count {
        excerpt.push(format!("... ({} more arguments)", count - retained).into_bytes().into());
    }
    excerpt
}

fn truncate_argument(argument: &[u8]) -> Box<[u8]> {
    match argument.get(..ARGUMENT_BYTES_MAX) {
        Some(start) if argument.len() > ARGUMENT_BYTES_MAX => {
            let more = format!("... ({} more bytes)", argument.len() - ARGUMENT_BYTES_MAX);
            [start, more.as_bytes()].concat().into()
        }
        _ => argument.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::*;

    #[test]
    fn entries_are_truncated_as_in_redis() {
        let many = |count: usize| truncate(vec![Cow::Borrowed(&b"x"[..]); count].into_iter());
        assert_eq!((many(32).len(), many(33).len(), many(1000).len()), (32, 32, 32));
        assert_eq!(*many(33)[31], *b"... (2 more arguments)");
        let long = |bytes: usize| truncate_argument(&vec![b'a'; bytes]);
        assert_eq!(long(128).len(), 128);
        assert!(long(129).ends_with(b"a... (1 more bytes)"));
    }

    #[test]
    fn commands_that_wait_do_not_displace_the_slow_one() {
        let log = Log::new(0, 128);
        let add = |has_only_waited| {
            let (args, client, client_name) = Default::default();
            let (id, time, value, execution_ns, client_id, trace_id) = Default::default();
            log.insert(LogEntry {
                id,
                time,
                value,
                args,
                execution_ns,
                has_only_waited,
                client_id,
                client,
                client_name,
                trace_id,
            });
        };
        let executed = || log.newest(usize::MAX).iter().filter(|it| !it.has_only_waited).count();
        add(false);
        (0..1000).for_each(|_| add(true));
        assert_eq!((log.len(), executed(), log.newest(1)[0].id), (128, 1, 1000));
        (0..1000).for_each(|_| add(false));
        (0..1000).for_each(|_| add(true));
        assert_eq!((log.len(), executed()), (128, 64));
    }

    #[test]
    fn no_threshold_logs_nothing_and_zero_logs_everything() {
        let log = CommandLog::new(Duration::MAX);
        let measured = Measured::new(u64::MAX - 1, 0);
        assert!(!log.wants(0, measured));
        assert!(log.wants(1 << 20, measured));
        log.of(LogKind::Slow).set_threshold(Some(0));
        assert!(log.wants(0, Measured::new(0, 0)));
        assert_eq!(log.of(LogKind::LargeReply).threshold(), Some(1 << 20));
    }
}
