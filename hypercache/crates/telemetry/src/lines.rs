//! The log lines of commands and HTTP requests. There may be a million in a second: what many have in common is written once and copied.

use crate::commands::CommandRecord;
use crate::commands::Peer;
use crate::duration::nanoseconds;
use crate::http::HttpRecord;
use crate::line::Clock;
use crate::line::LineContext;
use crate::line::LineWriter;
use crate::line::Stream;
use crate::line::fields;
use crate::meters::Meters;
use crate::own::OwnMeters;
use crate::own::Reason;
use crate::redaction;
use crate::redaction::ShownKey;
use crate::spans::Ids;
use bytes::Bytes;
use std::sync::Arc;

/// Lines are handed on when they are this many bytes: in smaller pieces it takes the system longer to write them.
const CHUNK_BYTES: usize = 120 << 10;
/// Where there are as many when they are looked for, there will be more.
const MANY_BYTES: usize = 16 << 10;
/// What a buffer has room for: the lines of one more pipeline fit in most cases.
const ROOM_BYTES: usize = 128 << 10;

/// A name as it stands in a line, ready to be copied.
macro_rules! name {
    ($name:literal) => {
        concat!(",\"", $name, "\":").as_bytes()
    };
}

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Well,
    Slow,
    Failed,
}

impl Ending {
    const ALL: [Self; 3] = [Self::Well, Self::Slow, Self::Failed];

    fn of(record: &CommandRecord) -> Self {
        match (&record.error, record.keep.reason) {
            (Some(_), _) => Self::Failed,
            (None, Reason::Slow) => Self::Slow,
            (None, _) => Self::Well,
        }
    }

    fn level(self) -> &'static str {
        match self {
            Self::Well => "INFO",
            Self::Slow => "WARN",
            Self::Failed => "ERROR",
        }
    }
}

/// The fields of a command's name, its store and its ending.
#[derive(Debug)]
struct Head {
    store: u16,
    /// Of the stores' names.
    version: u32,
    ending: Ending,
    fields: Vec<u8>,
}

impl Head {
    fn new(record: &CommandRecord, ending: Ending, meters: &Meters) -> Self {
        let (version, command) = (meters.store_names_version(), meters.command_name(record.command));
        let (end, kind, action) = match ending {
            Ending::Well => (" executed", "access", "command-executed"),
            Ending::Slow => (" slow", "access", "command-slow"),
            Ending::Failed => (" failed", "error", "command-executed"),
        };
        let fields = fields(|line| {
            line.str("log.level", ending.level());
            line.str("message", &[command, end].concat());
            shape(line, ["database", kind], action, ending != Ending::Failed);
            line.str("db.operation.name", command);
            line.str("hypercache.store", &meters.store_name(record.store));
        });
        Self { store: record.store, version, ending, fields }
    }

    fn fits(&self, record: &CommandRecord, ending: Ending, meters: &Meters) -> bool {
        self.store == record.store && self.ending == ending && self.version == meters.store_names_version()
    }
}

/// The fields of who sent a command and why it is told.
#[derive(Debug)]
struct Tail {
    peer: Arc<Peer>,
    reason: Reason,
    ratio: Option<f64>,
    fields: Vec<u8>,
}

impl Tail {
    fn new(record: &CommandRecord) -> Self {
        let (peer, reason, ratio) = (&record.peer, record.keep.reason, record.keep.line_ratio);
        let fields = fields(|line| {
            line.u64("hypercache.client.id", peer.id);
            if let Some(name) = &peer.name {
                line.str("hypercache.client.name", name);
            }
            if let Some(user) = &peer.user {
                line.str("user.name", user);
            }
            line.address("client.address", peer.address.ip());
            line.u64("client.port", u64::from(peer.address.port()));
            line.str("network.protocol", peer.proto.label());
            sample(line, reason, ratio);
        });
        Self { peer: Arc::clone(peer), reason, ratio, fields }
    }

    fn fits(&self, record: &CommandRecord) -> bool {
        Arc::ptr_eq(&self.peer, &record.peer)
            && self.reason == record.keep.reason
            && self.ratio == record.keep.line_ratio
    }
}

/// Lines of one thread that are about to be handed on.
#[derive(Debug)]
pub(super) struct Lines {
    context: Arc<LineContext>,
    out: Vec<u8>,
    /// Of each level in `Ending::ALL`: lines and their bytes.
    made: [(u64, usize); 3],
    clock: Clock,
    /// By the command's index: that of its last line.
    heads: Vec<Option<Head>>,
    /// That of the last line.
    tail: Option<Tail>,
}

impl Lines {
    /// None yet.
    pub(super) fn new(context: Arc<LineContext>) -> Self {
        let (heads, made) = (Vec::new(), Default::default());
        Self { context, out: Vec::new(), made, clock: Clock::default(), heads, tail: None }
    }

    /// Bytes of the buffer.
    pub(super) fn held_bytes(&self) -> usize {
        self.out.capacity()
    }

    /// Whether they are enough to be handed on.
    pub(super) fn are_many(&self) -> bool {
        self.out.len() >= CHUNK_BYTES
    }

    /// Takes all of them, if there are any, and counts them. A buffer that stays empty between two calls is given back.
    pub(super) fn take(&mut self, own: &OwnMeters) -> Option<(u64, Bytes)> {
        if self.out.is_empty() {
            self.out = Vec::new();
            return None;
        }
        let mut lines = 0;
        for (ending, made) in Ending::ALL.into_iter().zip(&mut self.made) {
            if made.0 > 0 {
                own.lines(Stream::Command, ending.level(), made.0, made.1);
                lines += made.0;
                *made = (0, 0);
            }
        }
        let next = Vec::with_capacity(if self.out.len() < MANY_BYTES { 0 } else { ROOM_BYTES });
        Some((lines, std::mem::replace(&mut self.out, next).into()))
    }

    fn count(&mut self, ending: Ending, bytes: usize) {
        let made = &mut self.made[ending as usize];
        made.0 += 1;
        made.1 += bytes;
    }

    /// Adds the line of a command. `ids` are those of its span, if it gets one.
    pub(super) fn command(&mut self, record: &CommandRecord, meters: &Meters, ids: Option<Ids>) {
        let (ending, index) = (Ending::of(record), usize::from(record.command));
        if self.heads.len() <= index {
            self.heads.resize_with(index + 1, || None);
        }
        let head = match &mut self.heads[index] {
            Some(head) if head.fits(record, ending, meters) => head,
            other => other.insert(Head::new(record, ending, meters)),
        };
        let tail = match &mut self.tail {
            Some(tail) if tail.fits(record) => tail,
            other => other.insert(Tail::new(record)),
        };
        let mut line = LineWriter::begin_with(&mut self.out, &mut self.clock, record.ended, &head.fields);
        line.number(name!("event.duration"), record.service_ns);
        match &record.key {
            ShownKey::Nothing => {}
            ShownKey::Hash(hash) => line.hex("hypercache.key.hash", u128::from(*hash), 16),
            ShownKey::Text(text) => line.str("hypercache.key.text", text),
            ShownKey::Prefix(prefix) => line.str("hypercache.key.prefix", prefix),
        }
        line.number(name!("hypercache.queue_ns"), record.queue_ns);
        line.number(name!("hypercache.execute_ns"), record.execution_ns);
        if let Some(waited) = &record.waited {
            for (name, ns) in waited.fields() {
                line.u64(name, ns);
            }
        }
        line.number(name!("hypercache.pipeline_size"), record.batch_size.into());
        line.number(name!("hypercache.pipeline_position"), record.batch_position.into());
        line.number(name!("hypercache.request_bytes"), record.request_bytes);
        line.number(name!("hypercache.reply_bytes"), record.reply_bytes);
        if let Some(hit) = record.hit {
            line.str("hypercache.result", if hit { "hit" } else { "miss" });
        }
        if let Some(room) = record.made_room.as_ref().filter(|room| room.keys > 0) {
            line.u64("hypercache.evicted.keys", room.keys.into());
            line.u64("hypercache.evicted.bytes", room.bytes);
        }
        if let Some(reason) = record.miss_reason {
            line.str("hypercache.miss_reason", reason);
        }
        if let Some(error) = &record.error {
            line.str("error.type", &error.kind);
            line.str("hypercache.fault", error.fault.label());
            line.str("error.message", &redaction::error_text(&error.message));
        }
        match (ids, &record.parent) {
            (Some(ids), _) => trace(&mut line, ids),
            (None, Some(parent)) => line.hex("trace.id", parent.trace_id, 32),
            (None, None) => {}
        }
        line.raw(&tail.fields);
        let bytes = self.context.end(line);
        self.count(ending, bytes);
    }

    /// Adds the line of an HTTP request.
    pub(super) fn http(&mut self, record: &HttpRecord, spanned: bool) {
        let failed = record.status >= 500;
        let (ending, end, action) = match (failed, record.reason) {
            (true, _) => (Ending::Failed, " failed", "http-request"),
            (false, Reason::Slow) => (Ending::Slow, " slow", "http-request-slow"),
            (false, _) => (Ending::Well, " answered", "http-request"),
        };
        let message = [record.method, " ", &record.route, end];
        let kind = if failed { "error" } else { "access" };
        let ended = record.started + record.took;
        let mut line = LineWriter::begin(&mut self.out, ended, ending.level(), &message);
        shape(&mut line, ["web", kind], action, record.status < 400);
        line.u64("event.duration", nanoseconds(record.took));
        line.str("http.request.method", record.method);
        line.u64("http.response.status_code", u64::from(record.status));
        line.u64("http.request.body.bytes", record.request_bytes);
        line.u64("http.response.body.bytes", record.response_bytes);
        line.str("url.path", &record.route);
        line.str("network.protocol", "http");
        sample(&mut line, record.reason, record.line_ratio);
        if let Some(client) = record.client {
            line.address("client.address", client.ip());
            line.u64("client.port", u64::from(client.port()));
        }
        if failed {
            line.str("error.type", itoa::Buffer::new().format(record.status));
        }
        let ids = Ids { trace_id: record.context.trace_id, span_id: record.context.span_id };
        if spanned {
            trace(&mut line, ids);
        } else {
            line.hex("trace.id", ids.trace_id, 32);
        }
        let bytes = self.context.end(line);
        self.count(ending, bytes);
    }
}

fn shape(line: &mut LineWriter<'_>, class: [&str; 2], action: &str, success: bool) {
    line.str("event.dataset", Stream::Command.dataset());
    line.str("event.kind", "event");
    line.list("event.category", &class[..1]);
    line.list("event.type", &class[1..]);
    line.str("event.action", action);
    line.str("event.outcome", if success { "success" } else { "failure" });
}

fn sample(line: &mut LineWriter<'_>, reason: Reason, ratio: Option<f64>) {
    line.f64("sample.weight", 1.0 / ratio.unwrap_or(1.0));
    line.str("sample.reason", reason.label());
}

fn trace(line: &mut LineWriter<'_>, ids: Ids) {
    line.hex("trace.id", ids.trace_id, 32);
    line.hex("span.id", u128::from(ids.span_id), 16);
}
