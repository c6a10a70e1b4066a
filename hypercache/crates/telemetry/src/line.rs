//! Encodes a log line into a reused buffer: a JSON object with ECS's dotted names as top-level keys.

use std::io::Write;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{SystemTime, UNIX_EPOCH};

use hypercache_base::epoch::since_epoch;
use hypercache_base::named_enum;

use crate::{duration, message};

/// Version of the Elastic Common Schema that the names follow.
pub const ECS_VERSION: &str = "9.4.0";

named_enum! {
    /// A log stream. Each has its own file and dataset.
    #[derive(Hash)]
    pub enum Stream as label {
        /// What the node does.
        Node = "node",
        /// Commands and HTTP requests.
        Command = "command",
        /// Authentication and administrative changes.
        Audit = "audit",
    }
}

impl Stream {
    /// The target of its events, as log filters name it.
    pub const fn target(self) -> &'static str {
        match self {
            Self::Node => "hypercache::node",
            Self::Command => "hypercache::command",
            Self::Audit => "hypercache::audit",
        }
    }

    /// The value of `event.dataset`.
    pub const fn dataset(self) -> &'static str {
        match self {
            Self::Node => "hypercache.node",
            Self::Command => "hypercache.command",
            Self::Audit => "hypercache.audit",
        }
    }
}

/// Writes the fields of one line at the end of a buffer that may hold other lines.
pub(super) struct LineWriter<'a> {
    out: &'a mut Vec<u8>,
    start: usize,
}

impl<'a> LineWriter<'a> {
    /// Starts a line with its time, level and message.
    pub(super) fn begin(out: &'a mut Vec<u8>, time: SystemTime, level: &str, message: &str) -> Self {
        let mut line = Self::begin_with(out, &mut Clock::default(), time, &[]);
        line.str("log.level", level);
        line.open_message();
        line.text(message);
        line.close_message();
        line
    }

    /// Starts the message. Only `text`, `duration` and their pre-encoded output may follow until `close_message`.
    pub(super) fn open_message(&mut self) {
        self.key("message");
        self.out.push(b'"');
    }

    pub(super) fn text(&mut self, text: &str) {
        escape(self.out, text);
    }

    #[inline]
    pub(super) fn duration(&mut self, ns: u64) {
        duration::write(self.out, ns);
    }

    #[inline]
    pub(super) fn close_message(&mut self) {
        self.out.push(b'"');
    }

    /// Starts a line with its time and with pre-encoded fields, which must begin with the level and the message.
    pub(super) fn begin_with(
        out: &'a mut Vec<u8>,
        clock: &mut Clock,
        time: SystemTime,
        fields: &[u8],
    ) -> Self {
        let start = out.len();
        out.extend_from_slice(b"{\"@timestamp\":\"");
        clock.write(out, time);
        out.push(b'"');
        out.extend_from_slice(fields);
        Self { out, start }
    }

    /// Field names are constants that need no escaping.
    #[inline]
    fn key(&mut self, key: &str) {
        debug_assert!(!any_is_escaped(key.as_bytes()), "{key}");
        self.out.extend_from_slice(b",\"");
        self.out.extend_from_slice(key.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    /// Truncates a long value, which a client may have chosen.
    #[inline]
    pub(super) fn str(&mut self, key: &str, value: &str) {
        self.key(key);
        self.out.push(b'"');
        escape(self.out, message::limited(key, value));
        self.out.push(b'"');
    }

    pub(super) fn list(&mut self, key: &str, values: &[&str]) {
        self.key(key);
        self.out.push(b'[');
        for (index, value) in values.iter().enumerate() {
            if index > 0 {
                self.out.push(b',');
            }
            self.out.push(b'"');
            escape(self.out, value);
            self.out.push(b'"');
        }
        self.out.push(b']');
    }

    #[inline]
    pub(super) fn integer(&mut self, key: &str, value: impl itoa::Integer) {
        self.key(key);
        self.out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
    }

    /// Writes a number after a field name from `name!`.
    #[inline]
    pub(super) fn number(&mut self, name: &[u8], value: u64) {
        self.out.extend_from_slice(name);
        self.out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
    }

    /// Omits NaN and infinities, which JSON cannot represent.
    pub(super) fn f64(&mut self, key: &str, value: f64) {
        if value.is_finite() {
            self.key(key);
            self.out.extend_from_slice(ryu::Buffer::new().format_finite(value).as_bytes());
        }
    }

    pub(super) fn address(&mut self, key: &str, value: IpAddr) {
        self.key(key);
        let IpAddr::V4(value) = value else {
            return write!(self.out, "\"{value}\"").expect("writing to a Vec cannot fail");
        };
        for (octet, before) in value.octets().into_iter().zip(*b"\"...") {
            self.out.push(before);
            self.out.extend_from_slice(itoa::Buffer::new().format(octet).as_bytes());
        }
        self.out.push(b'"');
    }

    pub(super) fn bool(&mut self, key: &str, value: bool) {
        self.key(key);
        self.out.extend_from_slice(if value { b"true" } else { b"false" });
    }

    /// Writes an ID in hexadecimal.
    pub(super) fn hex(&mut self, key: &str, value: u128, digits: usize) {
        self.key(key);
        self.out.push(b'"');
        hex(self.out, value, digits);
        self.out.push(b'"');
    }

    /// Writes ECS's categorization fields.
    pub(super) fn classify(
        &mut self,
        stream: Stream,
        category: &[&str],
        kind: &[&str],
        action: &str,
        outcome: &str,
    ) {
        self.str("event.dataset", stream.dataset());
        self.str("event.kind", "event");
        self.list("event.category", category);
        self.list("event.type", kind);
        self.str("event.action", action);
        self.str("event.outcome", outcome);
    }

    /// Appends the output of `fields`.
    pub(super) fn raw(&mut self, fields: &[u8]) {
        self.out.extend_from_slice(fields);
    }

    /// Closes the line; returns its length with the line feed.
    pub(super) fn end(self) -> usize {
        self.out.extend_from_slice(b"}\n");
        self.out.len() - self.start
    }
}

/// The fields that all lines of a process share.
#[derive(Debug)]
pub(super) struct LineContext {
    constants: Vec<u8>,
    sequence: AtomicU64,
}

impl LineContext {
    pub(super) fn new(service: &str, version: &str, node: &str) -> Self {
        let constants = fields(|line| {
            line.str("ecs.version", ECS_VERSION);
            line.str("service.name", service);
            line.str("service.version", version);
            line.str("service.node.name", node);
            line.integer("process.pid", std::process::id());
        });
        Self { constants, sequence: AtomicU64::new(0) }
    }

    /// Adds the common fields and closes the line; returns its length with the line feed.
    pub(super) fn end(&self, mut line: LineWriter<'_>) -> usize {
        line.integer("event.sequence", self.sequence.fetch_add(1, Relaxed));
        line.raw(&self.constants);
        line.end()
    }

    /// The first line of a new file. It has a random ID near its start, so that a log shipper that fingerprints files
    /// by their first bytes can tell them apart.
    pub(super) fn opening_line(&self, stream: Stream) -> Vec<u8> {
        let mut out = Vec::with_capacity(512);
        let message =
            format!("Log file {:016x} was opened for the {} stream", rand::random::<u64>(), stream.label());
        let mut line = LineWriter::begin(&mut out, SystemTime::now(), "INFO", &message);
        line.classify(stream, &["process"], &["info"], "log-opened", "success");
        self.end(line);
        out
    }
}

/// Pre-encodes fields that many lines share.
pub(super) fn fields(write: impl FnOnce(&mut LineWriter<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut LineWriter { out: &mut out, start: 0 });
    out
}

/// Writes the lower `digits` hexadecimal digits of a number.
pub(super) fn hex(out: &mut Vec<u8>, value: u128, digits: usize) {
    let mut all = [0; 32];
    for (pair, byte) in all.as_chunks_mut::<2>().0.iter_mut().zip(value.to_be_bytes()) {
        *pair = [byte >> 4, byte & 15].map(|digit| digit + if digit < 10 { b'0' } else { b'a' - 10 });
    }
    out.extend_from_slice(&all[all.len() - digits..]);
}

/// Whether a byte is escaped in JSON strings.
fn is_escaped(byte: u8) -> bool {
    (byte < 0x20) | (byte == 0x7f) | (byte == b'"') | (byte == b'\\')
}

/// Whether any byte needs escaping. Each chunk is tested without an early exit, so that it compiles to one or two
/// vector instructions. The last chunk overlaps the previous one to cover the remainder.
fn any_is_escaped(bytes: &[u8]) -> bool {
    fn of_chunk<const N: usize>(chunk: &[u8; N]) -> bool {
        chunk.iter().fold(false, |found, byte| found | is_escaped(*byte))
    }
    fn of_all<const N: usize>(bytes: &[u8]) -> bool {
        bytes.as_chunks().0.iter().any(of_chunk::<N>) || bytes.last_chunk().is_some_and(of_chunk::<N>)
    }
    match bytes.len() {
        0..4 => bytes.iter().any(|byte| is_escaped(*byte)),
        4..8 => of_all::<4>(bytes),
        8..16 => of_all::<8>(bytes),
        _ => of_all::<16>(bytes),
    }
}

/// Writes the escaped content of a JSON string.
fn escape(out: &mut Vec<u8>, text: &str) {
    let bytes = text.as_bytes();
    if !any_is_escaped(bytes) {
        out.extend_from_slice(bytes);
        return;
    }
    let mut clean = 0;
    for (index, byte) in bytes.iter().enumerate().filter(|(_, byte)| is_escaped(**byte)) {
        let short = match byte {
            b'"' | b'\\' => *byte,
            b'\n' => b'n',
            b'\r' => b'r',
            b'\t' => b't',
            _ => 0,
        };
        out.extend_from_slice(&bytes[clean..index]);
        if short == 0 {
            out.extend_from_slice(b"\\u00");
            hex(out, u128::from(*byte), 2);
        } else {
            out.extend_from_slice(&[b'\\', short]);
        }
        clean = index + 1;
    }
    out.extend_from_slice(&bytes[clean..]);
}

/// Formats times as RFC 3339 in UTC, with microseconds. It caches the text of the last second.
#[derive(Debug, Default)]
pub(super) struct Clock {
    second: Option<u64>,
    text: String,
}

impl Clock {
    fn write(&mut self, out: &mut Vec<u8>, time: SystemTime) {
        let since = since_epoch(time);
        if self.second != Some(since.as_secs()) {
            self.second = Some(since.as_secs());
            self.text = humantime::format_rfc3339_seconds(UNIX_EPOCH + since).to_string().replace('Z', ".");
        }
        out.extend_from_slice(self.text.as_bytes());
        decimal::<6>(out, since.subsec_micros().into());
        out.push(b'Z');
    }
}

fn decimal<const DIGITS: usize>(out: &mut Vec<u8>, mut value: u64) {
    let mut digits = [b'0'; DIGITS];
    for digit in digits.iter_mut().rev() {
        *digit += (value % 10) as u8;
        value /= 10;
    }
    out.extend_from_slice(&digits);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn timestamps_follow_the_gregorian_calendar() {
        let mut clock = Clock::default();
        let mut stamp = |seconds: u64, micros: u32| {
            let mut out = Vec::new();
            clock.write(&mut out, UNIX_EPOCH + Duration::new(seconds, micros * 1000));
            String::from_utf8(out).unwrap()
        };
        assert_eq!(stamp(5, 7), "1970-01-01T00:00:05.000007Z");
        assert_eq!(stamp(5, 8), "1970-01-01T00:00:05.000008Z");
        assert_eq!(stamp(0, 0), "1970-01-01T00:00:00.000000Z");
        assert_eq!(stamp(951_782_400, 5), "2000-02-29T00:00:00.000005Z");
        assert_eq!(stamp(1_709_251_199, 999_999), "2024-02-29T23:59:59.999999Z");
        assert_eq!(stamp(4_107_542_400, 0), "2100-03-01T00:00:00.000000Z");
        for day in (0..80_000).step_by(7) {
            let expected =
                humantime::format_rfc3339_micros(UNIX_EPOCH + Duration::from_secs(day * 86_400 + 61));
            assert_eq!(stamp(day * 86_400 + 61, 0), expected.to_string());
        }
    }

    #[test]
    fn a_byte_that_needs_escaping_is_found_at_any_position() {
        for length in 0..70 {
            let mut text = vec![b'a'; length];
            assert!(!any_is_escaped(&text), "{length}");
            for at in 0..length {
                text[at] = b'"';
                assert!(any_is_escaped(&text), "{at} of {length}");
                text[at] = b'a';
            }
        }
    }

    #[test]
    fn any_text_makes_valid_json() {
        let texts =
            ["", "plain", "q\"uote\\", "\u{0}\u{1f}\u{7f}\n\r\t\u{8}", "snow ☃ \u{10ffff}", "{\"a\":1}"];
        for text in texts {
            let mut out = Vec::new();
            let mut line = LineWriter::begin(&mut out, SystemTime::now(), "INFO", text);
            line.f64("nan", f64::NAN);
            line.f64("half", 0.5);
            line.address("host", [127, 0, 0, 10].into());
            line.address("other", std::net::Ipv6Addr::LOCALHOST.into());
            line.list("list", &["a\"", "b"]);
            line.hex("id", 0xab, 4);
            line.end();
            let value: serde_json::Value = serde_json::from_slice(&out).unwrap();
            assert_eq!(value["message"], text);
            assert_eq!(value["host"], "127.0.0.10");
            assert_eq!(value["other"], "::1");
            assert_eq!(value["half"], 0.5);
            assert_eq!(value["id"], "00ab");
            assert_eq!(value["list"][0], "a\"");
            assert!(value.get("nan").is_none());
            assert_eq!(out.iter().filter(|byte| **byte == b'\n').count(), 1);
        }
    }
}
