//! Reads a key from a server, and compares values whatever their encoding.

use std::io;
use std::time::SystemTime;

use bytes::Bytes;

use crate::cli::migrate::source;
use crate::keyspace::digest;
use crate::keyspace::digest::Digest;
use crate::rdb::payload;
use crate::resp::frame::Frame;
use crate::resp_client::Connection;
use crate::value::limits::Limits;
use crate::value::view::ValueRef;

/// How far two expiration times may be apart if they are derived from `PTTL`, and how soon a key that only one side has
/// must expire.
const TOLERANCE_MS: u64 = 2000;
/// The header of a HyperLogLog, which caches its cardinality.
const HYPERLOGLOG_HEADER_BYTES: usize = 16;

/// A key that exists.
#[derive(Debug)]
pub(super) struct Dumped {
    pub payload: Bytes,
    /// Milliseconds since the Unix epoch.
    pub deadline: Option<u64>,
}

/// How expiration times are read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader {
    pub is_exact: bool,
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

impl Reader {
    /// Buffers the requests for a key.
    pub(super) fn ask(self, server: &mut Connection, key: &[u8]) {
        server.send([b"DUMP", key]);
        server.send([if self.is_exact { &b"PEXPIRETIME"[..] } else { b"PTTL" }, key]);
    }

    /// Reads the replies to one `ask`.
    pub(super) fn read(self, server: &mut Connection) -> io::Result<Option<Dumped>> {
        Ok(match (server.success()?, server.success()?) {
            (Frame::Null, _) | (_, Frame::Integer(-2)) => None,
            (Frame::Bulk(payload), Frame::Integer(time)) => {
                let deadline =
                    u64::try_from(time).ok().map(|time| if self.is_exact { time } else { now() + time });
                Some(Dumped { payload, deadline })
            }
            _ => return Err(source::unexpected()),
        })
    }

    /// Whether two servers have the same value and expiration time.
    pub(super) fn are_equal(self, left: Option<&Dumped>, right: Option<&Dumped>) -> bool {
        let (left, right) = match (left, right) {
            (Some(left), Some(right)) => (left, right),
            (Some(only), None) | (None, Some(only)) => {
                return only.deadline.is_some_and(|at| at < now() + TOLERANCE_MS);
            }
            (None, None) => return true,
        };
        let expire_together = match (left.deadline, right.deadline) {
            (Some(left), Some(right)) if !self.is_exact => left.abs_diff(right) <= TOLERANCE_MS,
            (left, right) => left == right,
        };
        let (contents, now) = ([left, right].map(|side| payload::opened(&side.payload)), now());
        let is_identical = contents[0].is_some() && contents[0] == contents[1];
        expire_together
            && (is_identical || digest_of(left, now).is_some_and(|it| Some(it) == digest_of(right, now)))
    }
}

/// None if the payload cannot be read.
fn digest_of(dumped: &Dumped, now: u64) -> Option<Digest> {
    let value = payload::value_of(&dumped.payload, &Limits::DEFAULT).ok()?;
    let mut all = digest::of_content(value.view(), now);
    match value.view() {
        ValueRef::Str(text) if text.len() > HYPERLOGLOG_HEADER_BYTES && text.bytes().starts_with(b"HYLL") => {
            all = Digest::default();
            all.mix(&text.bytes()[HYPERLOGLOG_HEADER_BYTES..]);
        }
        ValueRef::Hash(hash) => {
            for pair in hash.iter().filter(|pair| pair.deadline > Some(now)) {
                let mut one = Digest::default();
                one.mix(pair.field);
                one.mix(&pair.deadline.unwrap_or(0).to_le_bytes());
                all.join(one);
            }
        }
        // Redis's compact encoding has no negative zero.
        ValueRef::ZSet(zset) => {
            all = Digest::default();
            for pair in zset.iter() {
                all.mix(pair.member);
                all.mix(&(pair.score + 0.0).to_le_bytes());
            }
        }
        ValueRef::Stream(stream) => {
            all.mix(&stream.log().last_id().text());
            for (name, group) in stream.groups() {
                all.mix(name);
                all.mix(&group.last_id().text());
                for (id, pending) in group.pending() {
                    all.mix(&id.text());
                    all.mix(group.consumer(pending.consumer).name());
                }
            }
        }
        _ => {}
    }
    Some(all)
}
