//! Log lines and spans for commands. Sampling is decided after a command ends, and nothing is built for a command that
//! is not sampled.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::thread::Thread;
use std::time::{Duration, SystemTime};

use crossbeam_channel::Sender;
use parking_lot::Mutex;

use crate::context::TraceContext;
use crate::duration::nanoseconds;
use crate::fault::Fault;
use crate::http::HttpRecord;
use crate::line_buffers::LineBuffers;
use crate::meters::{Meters, Proto};
use crate::own::{OwnMeters, Reason};
use crate::redaction::ShownKey;
use crate::sampler::{Sampled, Sampler, Special};
use crate::spans::before;
use crate::waited::Waited;

/// The capacity of the telemetry thread's queue.
pub(super) const QUEUE_RECORDS: usize = 8192;
/// The queue length at which the telemetry thread is woken.
const WAKING_RECORDS: usize = 512;

/// The sampling decision for a command.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Keep {
    /// The sampling class. Classes are disjoint, and are tried in the order error, slow, parent, evicting, first,
    /// adaptive.
    pub reason: Reason,
    /// The sampling probability of the span, if there is one. Its inverse is the span's weight.
    pub span_ratio: Option<f64>,
    /// The sampling probability of the log line, if there is one.
    pub line_ratio: Option<f64>,
}

/// A command's error reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandError {
    /// The error code, such as `WRONGTYPE`.
    pub kind: Box<str>,
    /// A fixed text for the error, without any of the client's data.
    pub message: Box<str>,
    pub fault: Fault,
}

/// The client that sent a command, as it was at that time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub address: SocketAddr,
    /// The connection ID.
    pub id: u64,
    /// The name from `CLIENT SETNAME`.
    pub name: Option<Box<str>>,
    /// The authenticated user.
    pub user: Option<Box<str>>,
    pub proto: Proto,
}

impl Peer {
    /// The address of every client of the Unix socket, also on a node to which its commands are forwarded. No TCP
    /// connection has port 0.
    pub const UNIX_SOCKET_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    /// The value of `network.transport`.
    pub(super) fn transport(&self) -> &'static str {
        if self.address == Self::UNIX_SOCKET_ADDRESS { "unix" } else { "tcp" }
    }
}

/// The eviction that a command caused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EvictionCost {
    pub keys: u32,
    pub bytes: u64,
    /// The time spent evicting, which is part of the execution time.
    pub took_ns: u64,
}

/// A client rule that has refused or delayed a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleEffect {
    pub name: Box<str>,
    /// The delay precedes the command's latency, and does not count toward the latency.
    pub delay_ns: u64,
}

/// A finished command that was sampled. Rarely used fields are boxed, because every command may be sampled.
#[derive(Debug, Clone)]
pub struct CommandRecord {
    pub keep: Keep,
    pub command: u16,
    pub store: u16,
    /// The latency: from reading the command until its reply may be sent.
    pub service_ns: u64,
    /// The part of the latency before execution.
    pub queue_ns: u64,
    /// The part of the latency spent executing.
    pub execution_ns: u64,
    /// The end of `service_ns`.
    pub ended: SystemTime,
    pub error: Option<Box<CommandError>>,
    pub peer: Arc<Peer>,
    /// The index in its batch.
    pub batch_position: u32,
    pub batch_size: u32,
    pub request_bytes: u64,
    pub reply_bytes: u64,
    /// The first key.
    pub key: ShownKey,
    /// The outline of the first key, if the command gets a span.
    pub key_outline: Option<Box<str>>,
    /// The digest of the script that the command calls, or the name of the function.
    pub script: Option<Box<str>>,
    /// The caller's trace.
    pub parent: Option<Box<TraceContext>>,
    /// Whether a read found its key.
    pub hit: Option<bool>,
    /// Whether the command is an `EXEC` that was aborted because a watched key changed.
    pub is_aborted: bool,
    /// Whether this node's replica served the command.
    pub on_replica: bool,
    /// The search index that the command names.
    pub index: Option<Box<str>>,
    pub eviction_cost: Option<Box<EvictionCost>>,
    /// The part of the execution spent waiting for locks, after any eviction.
    pub lock_wait_ns: u64,
    /// Why a key was missing. With several misses, the most informative reason.
    pub miss_reason: Option<&'static str>,
    /// The waits that are part of `service_ns`.
    pub waited: Option<Box<Waited>>,
    pub rule: Option<Box<RuleEffect>>,
    /// The socket write after `ended`, if that belongs to this command's span. `offer` sets it.
    pub flush_ns: u64,
    /// Whether the command ran for another node, which reports it as a client command.
    pub for_peer: bool,
}

impl CommandRecord {
    /// The value of `hypercache.result`.
    pub(super) fn result(&self) -> Option<&'static str> {
        self.hit.map(|hit| if hit { "hit" } else { "miss" }).or(self.is_aborted.then_some("aborted"))
    }

    /// Whether its span has a `PIPELINE` parent. An HTTP request and a forwarded batch have their own span.
    pub(super) fn is_pipelined(&self) -> bool {
        self.batch_size > 1 && !self.for_peer && self.parent.as_deref().is_none_or(|parent| parent.remote)
    }

    pub(super) fn waited(&self) -> Waited {
        self.waited.as_deref().copied().unwrap_or_default()
    }

    /// When its execution began.
    pub(super) fn executing(&self) -> SystemTime {
        let before_ns = self.waited().hold_ns.saturating_add(self.queue_ns);
        before(self.ended, self.service_ns.saturating_sub(before_ns))
    }

    pub(super) fn rule_wait_ns(&self) -> u64 {
        self.rule.as_ref().map_or(0, |rule| rule.delay_ns)
    }

    /// The start and the end of its span.
    pub(super) fn interval(&self) -> (SystemTime, SystemTime) {
        (
            before(self.ended, self.service_ns.saturating_add(self.rule_wait_ns())),
            self.ended + Duration::from_nanos(self.flush_ns),
        )
    }
}

/// The socket write of a batch's replies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sent {
    /// The time until the kernel had accepted all replies.
    pub flush_ns: u64,
}

/// The sampled commands of one batch.
pub(super) struct Batch {
    pub(super) commands: Vec<CommandRecord>,
    pub(super) sent: Sent,
    /// When the replies had been written.
    pub(super) ended: SystemTime,
}

/// A message to the telemetry thread.
pub(super) enum Record {
    Batch(Batch),
    Http(Box<HttpRecord>),
}

impl Record {
    /// The record's weight in the queue.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Batch(batch) => batch.commands.len(),
            Self::Http(_) => 1,
        }
    }
}

/// The sending side of the telemetry thread's queue.
pub(super) struct Inbox {
    sender: Sender<Record>,
    /// The queue length, in which a batch counts once per command.
    waiting: AtomicUsize,
    own: Arc<OwnMeters>,
    /// The telemetry thread, which is woken if the queue fills between two polls.
    thread: Mutex<Option<Thread>>,
    /// Whether that thread has stopped polling, so that the next record must wake it.
    is_asleep: AtomicBool,
}

impl Inbox {
    pub(super) fn new(sender: Sender<Record>, own: Arc<OwnMeters>) -> Self {
        Self {
            sender,
            waiting: AtomicUsize::new(0),
            own,
            thread: Mutex::new(None),
            is_asleep: AtomicBool::new(false),
        }
    }

    pub(super) fn attach(&self, thread: Thread) {
        *self.thread.lock() = Some(thread);
    }

    /// Queues a record without blocking. If the queue is full, the record is dropped and counted.
    pub(super) fn offer(&self, record: Record) {
        let size = record.size();
        let before = self.waiting.fetch_add(size, Relaxed);
        // An empty queue accepts a batch of any size.
        let fits = before == 0 || before + size <= QUEUE_RECORDS;
        if !fits || self.sender.try_send(record).is_err() {
            self.waiting.fetch_sub(size, Relaxed);
            self.own.records_dropped.increment(size as u64);
            return;
        }
        // While records arrive, the thread polls twenty times per second and is woken only under load.
        if before < WAKING_RECORDS && (before + size >= WAKING_RECORDS || self.is_asleep.load(SeqCst)) {
            self.wake();
        }
    }

    /// Parks the telemetry thread until the next record arrives, for at most `timeout`.
    pub(super) fn sleep(&self, timeout: std::time::Duration) {
        self.is_asleep.store(true, SeqCst);
        if self.sender.is_empty() {
            std::thread::park_timeout(timeout);
        }
        self.is_asleep.store(false, Relaxed);
    }

    /// Subtracts processed records from the queue length.
    pub(super) fn taken(&self, size: usize) {
        self.waiting.fetch_sub(size, Relaxed);
    }

    pub(super) fn wake(&self) {
        if let Some(thread) = self.thread.try_lock().as_deref().and_then(Option::as_ref) {
            thread.unpark();
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Relaxed)
    }

    /// The size of the queue, without the records' heap data.
    pub(super) fn held_bytes(&self) -> usize {
        self.sender.len() * size_of::<Record>()
    }
}

/// Samples commands, and logs them or passes them to the telemetry thread.
pub struct CommandTelemetry {
    pub(super) sampler: Arc<Sampler>,
    pub(super) meters: Arc<Meters>,
    pub(super) inbox: Arc<Inbox>,
    pub(super) lines: Arc<LineBuffers>,
    pub(super) slow_ns: AtomicU64,
}

impl CommandTelemetry {
    /// Decides whether to sample a finished command. The decision takes a few nanoseconds if the answer is no.
    ///
    /// This method also counts slow commands, whether or not they are sampled.
    #[inline(always)]
    pub fn keep(
        &self,
        command: u16,
        failed: bool,
        service_ns: u64,
        parent: Option<&TraceContext>,
    ) -> Option<Keep> {
        let slow = service_ns >= self.slow_ns.load(Relaxed);
        if slow {
            self.meters.slow(command);
        }
        let traced = parent.is_some_and(|parent| parent.sampled);
        let (reason, decision) = match (failed, slow, traced) {
            (false, false, false) => {
                let decision = self.sampler.command(usize::from(command))?;
                (if decision.first { Reason::First } else { Reason::Adaptive }, decision)
            }
            (true, _, false) => (Reason::Error, self.sampler.special(Special::Error)?),
            (true, _, true) => (Reason::Error, self.sampler.special(Special::ErrorTraced)?),
            (false, true, false) => (Reason::Slow, self.sampler.special(Special::Slow)?),
            (false, true, true) => (Reason::Slow, self.sampler.special(Special::SlowTraced)?),
            (false, false, true) => (Reason::Parent, self.sampler.special(Special::Parent)?),
        };
        let Sampled { span, line, .. } = decision;
        Some(Keep { reason, span_ratio: span, line_ratio: line })
    }

    /// As `keep`, for a successful command that caused eviction.
    #[cold]
    pub fn keep_evicting(
        &self,
        command: u16,
        service_ns: u64,
        parent: Option<&TraceContext>,
    ) -> Option<Keep> {
        let slow = service_ns >= self.slow_ns.load(Relaxed);
        if slow || parent.is_some_and(|parent| parent.sampled) {
            return self.keep(command, false, service_ns, parent);
        }
        let Sampled { span, line, .. } = self.sampler.special(Special::Evicting)?;
        Some(Keep { reason: Reason::Evicting, span_ratio: span, line_ratio: line })
    }

    /// Whether a traced command that ran for another node gets a span. It never gets a log line.
    pub fn keep_for_peer(&self) -> Option<Keep> {
        let ratio = self.sampler.special(Special::Parent)?.span?;
        Some(Keep { reason: Reason::Parent, span_ratio: Some(ratio), line_ratio: None })
    }

    /// Reports the sampled commands of a batch whose replies were just written. A batch without spans is logged on this
    /// thread, which is cheaper than passing it on. Other batches go to the telemetry thread. Never blocks: if a queue
    /// is full, records are dropped and counted.
    pub fn offer(&self, mut commands: Vec<CommandRecord>, sent: Sent) {
        if commands.iter().all(|record| record.keep.span_ratio.is_none()) {
            return self.lines.commands(&commands);
        }
        if let Some(alone) = commands.last_mut().filter(|record| !record.is_pipelined()) {
            alone.flush_ns = sent.flush_ns;
        }
        self.inbox.offer(Record::Batch(Batch { commands, sent, ended: SystemTime::now() }));
    }

    /// The threshold above which a command is slow.
    pub fn slow_threshold(&self) -> Duration {
        Duration::from_nanos(self.slow_ns.load(Relaxed))
    }

    /// Sets the threshold for later commands. `Duration::MAX` disables it.
    pub fn set_slow_threshold(&self, threshold: Duration) {
        self.slow_ns.store(nanoseconds(threshold), Relaxed);
    }
}
