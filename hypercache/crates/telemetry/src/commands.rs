//! Lines and spans of commands: whether one is wanted is asked when the command is over, and only then is anything
//! built.

use crate::context::TraceContext;
use crate::duration::nanoseconds;
use crate::fault::Fault;
use crate::http::HttpRecord;
use crate::line_buffers::LineBuffers;
use crate::meters::Meters;
use crate::meters::Proto;
use crate::own::OwnMeters;
use crate::own::Reason;
use crate::redaction::Redaction;
use crate::redaction::ShownKey;
use crate::sampler::Kept;
use crate::sampler::Sampler;
use crate::sampler::Special;
use crate::spans::before;
use crate::waited::Waited;
use crossbeam_channel::Sender;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::Thread;
use std::time::Duration;
use std::time::SystemTime;

/// Records that may wait for the telemetry thread.
pub(super) const QUEUE_RECORDS: usize = 8192;
/// Records for which it is woken.
const WAKING_RECORDS: usize = 512;

/// Why a command is kept, and for what.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Keep {
    /// The class it was kept in; classes are disjoint, tried in the order error, slow, parent, evicting, first,
    /// adaptive.
    pub reason: Reason,
    /// Chance that a command of this class had of a span, if it gets one; 1 / chance is the span's weight.
    pub span_ratio: Option<f64>,
    /// The same for a log line.
    pub line_ratio: Option<f64>,
}

/// The error a command was answered with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandError {
    /// The prefix, such as `WRONGTYPE`.
    pub kind: Box<str>,
    /// The text after it. What it quotes is not shown in telemetry.
    pub message: Box<str>,
    /// Which side caused it.
    pub fault: Fault,
}

/// Who sent a command, as of then.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Where it comes from.
    pub address: SocketAddr,
    /// The connection's number.
    pub id: u64,
    /// What it calls itself.
    pub name: Option<Box<str>>,
    /// As whom it is authenticated.
    pub user: Option<Box<str>>,
    /// How it speaks.
    pub proto: Proto,
}

/// What had to go to make room for a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MadeRoom {
    /// Keys that went.
    pub keys: u32,
    /// Bytes that this freed.
    pub bytes: u64,
    /// The part of the execution that it took.
    pub took_ns: u64,
}

/// A finished command that is kept. Where every command is, many of these are written and read: what few have is in a box.
#[derive(Debug, Clone)]
pub struct CommandRecord {
    /// What `keep` said.
    pub keep: Keep,
    /// Index of the command.
    pub command: u16,
    /// Index of the store.
    pub store: u16,
    /// The latency: from reading the command until its reply may be sent.
    pub service_ns: u64,
    /// The part of it before the execution.
    pub queue_ns: u64,
    /// The part of it that was execution.
    pub execution_ns: u64,
    /// When the service ended.
    pub ended: SystemTime,
    /// The error it was answered with.
    pub error: Option<Box<CommandError>>,
    /// Who sent it.
    pub peer: Arc<Peer>,
    /// Position in its batch, from 0.
    pub batch_position: u32,
    /// Commands in its batch.
    pub batch_size: u32,
    /// Bytes of the command.
    pub request_bytes: u64,
    /// Bytes of the reply.
    pub reply_bytes: u64,
    /// The first key.
    pub key: ShownKey,
    /// The caller's trace.
    pub parent: Option<Box<TraceContext>>,
    /// Whether a reading command found what it looked for.
    pub hit: Option<bool>,
    /// What had to go for it.
    pub made_room: Option<Box<MadeRoom>>,
    /// The part of the execution, behind that, in which it waited for locks.
    pub lock_wait_ns: u64,
    /// Of a key that was not there: why; of several the one that says most.
    pub miss_reason: Option<&'static str>,
    /// The waits that are part of `service_ns`.
    pub waited: Option<Box<Waited>>,
    /// The socket write after `ended`, if that belongs to this command's span. `offer` sets it.
    pub flush_ns: u64,
    /// It ran for another node, which reports it as a client command.
    pub for_peer: bool,
}

impl CommandRecord {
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

    /// The start and the end of its span.
    pub(super) fn interval(&self) -> (SystemTime, SystemTime) {
        (before(self.ended, self.service_ns), self.ended + Duration::from_nanos(self.flush_ns))
    }
}

/// How the replies to a batch went out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sent {
    /// How long it took until the system had all of them.
    pub flush_ns: u64,
}

/// Commands of one batch that are kept; what a client has sent together.
pub(super) struct Batch {
    pub(super) commands: Vec<CommandRecord>,
    pub(super) sent: Sent,
    /// When the replies were gone.
    pub(super) ended: SystemTime,
}

/// What the telemetry thread is given.
pub(super) enum Record {
    /// Commands.
    Batch(Batch),
    /// An HTTP request.
    Http(Box<HttpRecord>),
}

impl Record {
    /// How many records it counts for.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Batch(batch) => batch.commands.len(),
            Self::Http(_) => 1,
        }
    }
}

/// The door of the telemetry thread.
pub(super) struct Inbox {
    sender: Sender<Record>,
    /// Records in the queue, each command of a batch for itself.
    waiting: AtomicUsize,
    own: Arc<OwnMeters>,
    /// The telemetry thread, to be woken when the queue fills faster than it looks.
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

    /// Hands a record over; one that finds the queue full is dropped and counted. Never blocks.
    pub(super) fn offer(&self, record: Record) {
        let size = record.size();
        let before = self.waiting.fetch_add(size, Relaxed);
        // A batch of any length finds room in an empty queue.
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

    /// Notes that so many records have left the queue.
    pub(super) fn taken(&self, size: usize) {
        self.waiting.fetch_sub(size, Relaxed);
    }

    /// Wakes the telemetry thread.
    pub(super) fn wake(&self) {
        if let Some(thread) = self.thread.try_lock().as_deref().and_then(Option::as_ref) {
            thread.unpark();
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Relaxed)
    }

    /// Bytes of the queue, which is made as a whole; what the records in it point to is not counted.
    pub(super) fn held_bytes(&self) -> usize {
        self.sender.capacity().unwrap_or(0) * size_of::<Record>()
    }
}

/// Telemetry of commands: sampling and the way to the telemetry thread.
pub struct CommandTelemetry {
    sampler: Arc<Sampler>,
    meters: Arc<Meters>,
    inbox: Arc<Inbox>,
    lines: Arc<LineBuffers>,
    redaction: Redaction,
    slow_ns: AtomicU64,
}

impl CommandTelemetry {
    pub(super) fn new(
        sampler: Arc<Sampler>,
        meters: Arc<Meters>,
        (inbox, lines, redaction): (Arc<Inbox>, Arc<LineBuffers>, Redaction),
        slow: Duration,
    ) -> Self {
        let slow_ns = AtomicU64::new(nanoseconds(slow));
        Self { sampler, meters, inbox, lines, redaction, slow_ns }
    }

    /// Bytes of lines that are being written.
    pub(super) fn held_bytes(&self) -> usize {
        self.lines.held_bytes()
    }

    /// Sets the secret with which keys are hashed.
    pub fn set_key_hash_secret(&self, secret: [u64; 2]) {
        self.redaction.set_secret(secret);
    }

    /// What a record may have of a key.
    pub fn shown_key(&self, key: Option<&[u8]>) -> ShownKey {
        self.redaction.key(key)
    }

    /// The label value for a key pattern; none if patterns get no series. A name that is not `private` is never hashed.
    pub fn pattern_label(&self, pattern: &str, is_private: bool) -> Option<String> {
        self.redaction.pattern(pattern, is_private)
    }

    /// Whether anybody wants to know about this finished command; a few ns when nobody does.
    ///
    /// A command over the threshold is counted as slow here, kept or not.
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
        let (reason, kept) = match (failed, slow, traced) {
            (false, false, false) => {
                let kept = self.sampler.command(usize::from(command))?;
                (if kept.first { Reason::First } else { Reason::Adaptive }, kept)
            }
            (true, _, false) => (Reason::Error, self.sampler.special(Special::Error)?),
            (true, _, true) => (Reason::Error, self.sampler.special(Special::ErrorTraced)?),
            (false, true, false) => (Reason::Slow, self.sampler.special(Special::Slow)?),
            (false, true, true) => (Reason::Slow, self.sampler.special(Special::SlowTraced)?),
            (false, false, true) => (Reason::Parent, self.sampler.special(Special::Parent)?),
        };
        let Kept { span, line, .. } = kept;
        Some(Keep { reason, span_ratio: span, line_ratio: line })
    }

    /// As `keep`, of a command that succeeded and that something had to go for.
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
        let Kept { span, line, .. } = self.sampler.special(Special::Evicting)?;
        Some(Keep { reason: Reason::Evicting, span_ratio: span, line_ratio: line })
    }

    /// Whether a traced command that ran for another node gets a span. It never gets a log line.
    pub fn keep_for_peer(&self) -> Option<Keep> {
        let ratio = self.sampler.special(Special::Parent)?.span?;
        Some(Keep { reason: Reason::Parent, span_ratio: Some(ratio), line_ratio: None })
    }

    /// Tells what was kept of a batch whose replies have just gone out. Lines are written here, which takes less than to
    /// hand over what they are made of; what has spans goes to the telemetry thread. Never blocks; what finds a queue full is counted and lost.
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

    /// Sets the threshold; it holds from the next command on. `Duration::MAX`: none is slow.
    pub fn set_slow_threshold(&self, threshold: Duration) {
        self.slow_ns.store(nanoseconds(threshold), Relaxed);
    }
}
