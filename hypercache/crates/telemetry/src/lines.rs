//! Formats the log lines of commands and HTTP requests. There can be a million per second, so common fields are encoded
//! once and copied.

use std::sync::Arc;

use bytes::Bytes;
use hypercache_base::named_enum;

use crate::commands::{CommandError, CommandRecord, Peer};
use crate::duration;
use crate::duration::nanoseconds;
use crate::http::HttpRecord;
use crate::line::{Clock, LineContext, LineWriter, Stream, fields};
use crate::message::{MESSAGE_BYTES_MAX, SHOWN_NAME_BYTES_MAX, SHOWN_TEXT_BYTES_MAX, one_line};
use crate::meters::Meters;
use crate::own::{OwnMeters, Reason};
use crate::redaction::ShownKey;
use crate::spans::Ids;

/// A buffer is flushed at this size. Smaller writes are less efficient.
const CHUNK_BYTES: usize = 120 << 10;
/// A flush of at least this size indicates load, so the next buffer is preallocated.
const MANY_BYTES: usize = 16 << 10;
/// The preallocated capacity, which usually fits one more pipeline beyond `CHUNK_BYTES`.
const CAPACITY_BYTES: usize = 128 << 10;

/// A pre-encoded field name.
macro_rules! name {
    ($name:literal) => {
        concat!(",\"", $name, "\":").as_bytes()
    };
}

named_enum! {
    /// How a command ended, and the level of its line.
    enum Ending as level {
        Succeeded = "INFO",
        Slow = "WARN",
        Aborted = "INFO",
        Failed = "ERROR",
    }
}

impl Ending {
    fn of(record: &CommandRecord) -> Self {
        match (&record.error, record.keep.reason) {
            (Some(_), _) => Self::Failed,
            (None, Reason::Slow) => Self::Slow,
            (None, _) if record.is_aborted => Self::Aborted,
            (None, _) => Self::Succeeded,
        }
    }
}

/// The pre-encoded fields for a command name, store and outcome.
#[derive(Debug)]
struct Head {
    store: u16,
    /// `Meters::store_names_version` when the fields were encoded.
    version: u32,
    ending: Ending,
    /// The level, and the message up to the client.
    start: Vec<u8>,
    /// The part of the message that names the store.
    place: Vec<u8>,
    fields: Vec<u8>,
}

impl Head {
    fn new(record: &CommandRecord, ending: Ending, meters: &Meters) -> Self {
        let (version, command) = (meters.store_names_version(), meters.command_name(record.command));
        let (kind, action) = match ending {
            Ending::Succeeded | Ending::Aborted => ("access", "command-executed"),
            Ending::Slow => ("access", "command-slow"),
            Ending::Failed => ("error", "command-executed"),
        };
        let store = meters.store_name(record.store);
        let start = fields(|line| {
            line.str("log.level", ending.level());
            line.open_message();
            [command, " by "].into_iter().for_each(|part| line.text(part));
        });
        let place = fields(|line| [" in store ", &store].into_iter().for_each(|part| line.text(part)));
        let fields = fields(|line| {
            shape(line, ["database", kind], action, matches!(ending, Ending::Succeeded | Ending::Slow));
            line.str("db.operation.name", command);
            line.str("hypercache.store", &store);
        });
        Self { store: record.store, version, ending, start, place, fields }
    }

    /// Writes the message after `start`.
    #[inline]
    fn finish_message(&self, line: &mut LineWriter<'_>, tail: &Tail, ns: u64, error: Option<&CommandError>) {
        line.raw(&tail.client);
        match self.ending {
            Ending::Succeeded | Ending::Slow => {
                line.raw(b" took ");
                line.duration(ns);
            }
            Ending::Aborted => line.raw(b" was aborted"),
            Ending::Failed => line.raw(b" failed"),
        }
        line.raw(&self.place);
        if let Some(error) = error {
            let reply = format!("{} {}", error.kind, error.message);
            if !reply.trim().is_empty() {
                line.text(&one_line(&format!(": {}", reply.trim()), SHOWN_TEXT_BYTES_MAX));
            }
        }
        line.close_message();
    }

    fn fits(&self, record: &CommandRecord, ending: Ending, meters: &Meters) -> bool {
        self.store == record.store && self.ending == ending && self.version == meters.store_names_version()
    }
}

/// The pre-encoded fields for a client and a sampling reason.
#[derive(Debug)]
struct Tail {
    peer: Arc<Peer>,
    reason: Reason,
    ratio: Option<f64>,
    /// The part of the message that names the client.
    client: Vec<u8>,
    fields: Vec<u8>,
}

impl Tail {
    fn new(record: &CommandRecord) -> Self {
        let (peer, reason, ratio) = (&record.peer, record.keep.reason, record.keep.line_ratio);
        let client = fields(|line| match peer.name.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => line.text(&one_line(name, SHOWN_NAME_BYTES_MAX)),
            None => line.text(&peer.address.to_string()),
        });
        let fields = fields(|line| {
            line.integer("hypercache.client.id", peer.id);
            if let Some(name) = &peer.name {
                line.str("hypercache.client.name", name);
            }
            if let Some(user) = &peer.user {
                line.str("user.name", user);
            }
            line.address("client.address", peer.address.ip());
            line.integer("client.port", peer.address.port());
            line.str("network.protocol", peer.proto.label());
            sample(line, reason, ratio);
        });
        Self { peer: Arc::clone(peer), reason, ratio, client, fields }
    }

    fn fits(&self, record: &CommandRecord) -> bool {
        Arc::ptr_eq(&self.peer, &record.peer)
            && self.reason == record.keep.reason
            && self.ratio == record.keep.line_ratio
    }
}

/// One thread's unflushed lines.
#[derive(Debug)]
pub(super) struct Lines {
    context: Arc<LineContext>,
    out: Vec<u8>,
    /// The line and byte counts for each of `Ending::ALL`.
    counts: [(u64, usize); Ending::ALL.len()],
    clock: Clock,
    /// Cached from each command's last line, by command index.
    heads: Vec<Option<Head>>,
    /// Cached from the last line.
    tail: Option<Tail>,
}

impl Lines {
    pub(super) fn new(context: Arc<LineContext>) -> Self {
        let (heads, counts) = (Vec::new(), Default::default());
        Self { context, out: Vec::new(), counts, clock: Clock::default(), heads, tail: None }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.out.capacity()
    }

    /// Whether the buffer should be flushed.
    pub(super) fn is_full(&self) -> bool {
        self.out.len() >= CHUNK_BYTES
    }

    /// Takes and counts the buffered lines, if any. A buffer that stayed empty since the last call is freed.
    pub(super) fn take(&mut self, own: &OwnMeters) -> Option<(u64, Bytes)> {
        if self.out.is_empty() {
            self.out = Vec::new();
            return None;
        }
        let mut lines = 0;
        for (ending, counts) in Ending::ALL.into_iter().zip(&mut self.counts) {
            if counts.0 > 0 {
                own.lines(Stream::Command, ending.level(), counts.0, counts.1);
                lines += counts.0;
                *counts = (0, 0);
            }
        }
        let next = Vec::with_capacity(if self.out.len() < MANY_BYTES { 0 } else { CAPACITY_BYTES });
        Some((lines, std::mem::replace(&mut self.out, next).into()))
    }

    fn count(&mut self, ending: Ending, bytes: usize) {
        let counts = &mut self.counts[ending as usize];
        counts.0 += 1;
        counts.1 += bytes;
    }

    /// Adds the line of a command. `ids` identify the command's span, if the command gets a span.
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
        let mut line = LineWriter::begin_with(&mut self.out, &mut self.clock, record.ended, &head.start);
        head.finish_message(&mut line, tail, record.service_ns, record.error.as_deref());
        line.raw(&head.fields);
        line.number(name!("event.duration"), record.service_ns);
        match &record.key {
            ShownKey::Nothing => {}
            ShownKey::Hash(hash) => line.hex("hypercache.key.hash", u128::from(*hash), 16),
            ShownKey::Text(text) => line.str("hypercache.key.text", text),
            ShownKey::Prefix(prefix) => line.str("hypercache.key.prefix", prefix),
        }
        if let Some(script) = &record.script {
            line.str("hypercache.script.name", script);
        }
        line.number(name!("hypercache.queue_ns"), record.queue_ns);
        line.number(name!("hypercache.execute_ns"), record.execution_ns);
        if let Some(waited) = &record.waited {
            for (name, ns) in waited.fields() {
                line.integer(name, ns);
            }
        }
        if let Some(rule) = &record.rule {
            line.str("hypercache.rule.name", &rule.name);
            line.integer("hypercache.rule.delay_ns", rule.delay_ns);
        }
        line.number(name!("hypercache.pipeline_size"), record.batch_size.into());
        line.number(name!("hypercache.pipeline_position"), record.batch_position.into());
        line.number(name!("hypercache.request_bytes"), record.request_bytes);
        line.number(name!("hypercache.reply_bytes"), record.reply_bytes);
        if let Some(result) = record.result() {
            line.str("hypercache.result", result);
        }
        if let Some(eviction) = record.eviction_cost.as_ref().filter(|eviction| eviction.keys > 0) {
            line.integer("hypercache.evicted.keys", eviction.keys);
            line.integer("hypercache.evicted.bytes", eviction.bytes);
        }
        if let Some(reason) = record.miss_reason {
            line.str("hypercache.miss_reason", reason);
        }
        if let Some(error) = &record.error {
            line.str("error.type", &error.kind);
            line.str("hypercache.fault", error.fault.label());
            line.str("error.message", &error.message);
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
        let (ending, action) = match (failed, record.keep.reason) {
            (true, _) => (Ending::Failed, "http-request"),
            (false, Reason::Slow) => (Ending::Slow, "http-request-slow"),
            (false, _) => (Ending::Succeeded, "http-request"),
        };
        let HttpRecord { method, route, status, client, .. } = record;
        let took = duration::text(nanoseconds(record.took));
        let message =
            one_line(&format!("{method} {route} by {client} returned {status} in {took}"), MESSAGE_BYTES_MAX);
        let kind = if failed { "error" } else { "access" };
        let ended = record.started + record.took;
        let mut line = LineWriter::begin(&mut self.out, ended, ending.level(), &message);
        shape(&mut line, ["web", kind], action, record.status < 400);
        line.integer("event.duration", nanoseconds(record.took));
        line.str("http.request.method", record.method);
        line.integer("http.response.status_code", record.status);
        line.integer("http.request.body.bytes", record.request_bytes);
        line.integer("http.response.body.bytes", record.response_bytes);
        line.str("url.path", &record.route);
        line.str("network.protocol", "http");
        sample(&mut line, record.keep.reason, record.keep.line_ratio);
        line.address("client.address", client.ip());
        line.integer("client.port", client.port());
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
    let outcome = if success { "success" } else { "failure" };
    line.classify(Stream::Command, &class[..1], &class[1..], action, outcome);
}

fn sample(line: &mut LineWriter<'_>, reason: Reason, ratio: Option<f64>) {
    line.f64("sample.weight", 1.0 / ratio.unwrap_or(1.0));
    line.str("sample.reason", reason.label());
}

fn trace(line: &mut LineWriter<'_>, ids: Ids) {
    line.hex("trace.id", ids.trace_id, 32);
    line.hex("span.id", u128::from(ids.span_id), 16);
}
