//! Pages that no client uses until one transaction or script changes them all. They share a hash slot.

use std::sync::OnceLock;

use hypercache_resp::frame::Frame;

use crate::connection::{Connection, Pipeline, leaves};
use crate::ledger::{Expected, History, Outcome, Write};
use crate::run::ensure;
use crate::shape::{PAGE_BYTES, Shape};
use crate::strings::chunks;
use crate::values::Values;

const KEYS_MAX: u64 = 10_000;
const SUFFIX: &str = "#appended";
const FAR_FUTURE: &str = "9000000000000";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The value can be compressed again.
    Small,
    /// `RENAME`, or `COPY` for one key in eight.
    Move,
    /// The value stays uncompressed.
    Expand,
}

/// The commands for one key.
pub struct Edit {
    pub write: String,
    /// A read that returns `changed` only after the write has run once.
    probe: String,
    changed: &'static str,
}

impl Edit {
    pub fn is_copy(&self) -> bool {
        self.write.starts_with("COPY")
    }
}

impl Change {
    pub fn edit(self, number: u64) -> Edit {
        let [key, new] = names(number);
        let exists = || format!("EXISTS {key} {new} {new}");
        let (write, probe, changed) = match (self, is_string(number)) {
            (Self::Small, false) => (format!("HINCRBY {key} visits 1"), format!("HGET {key} visits"), "1"),
            (Self::Small, true) => {
                (format!("PEXPIREAT {key} {FAR_FUTURE}"), format!("PEXPIRETIME {key}"), FAR_FUTURE)
            }
            (Self::Move, _) if number % 16 < 2 => (format!("COPY {key} {new}"), exists(), "3"),
            (Self::Move, _) => (format!("RENAME {key} {new}"), exists(), "2"),
            (Self::Expand, false) => (
                format!("HPEXPIREAT {key} {FAR_FUTURE} FIELDS 1 page"),
                format!("HPEXPIRETIME {key} FIELDS 1 page"),
                FAR_FUTURE,
            ),
            (Self::Expand, true) => {
                (format!("APPEND {key} {SUFFIX}"), format!("GETRANGE {key} -{} -1", SUFFIX.len()), SUFFIX)
            }
        };
        Edit { write, probe, changed }
    }
}

/// A key's name, and that of its copy or its name after `RENAME`.
pub fn names(number: u64) -> [String; 2] {
    [format!("{{cold}}:{number}"), format!("{{cold}}:{number}:new")]
}

/// The other keys are hashes with the field `page`.
fn is_string(number: u64) -> bool {
    number.is_multiple_of(8)
}

/// A transaction or script that was sent.
pub struct Changed {
    pub change: Change,
    /// For each key.
    pub writes: Vec<Write>,
    /// Whether an unknown outcome means all keys or none. It does not if single commands may get `-OOM`.
    pub is_atomic: bool,
}

pub struct ColdKeys {
    pub count: u64,
    pub changed: OnceLock<Changed>,
}

impl ColdKeys {
    /// As many keys as fit in this memory with their copies, and the most that they take.
    pub fn within(bytes: u64, values: &Values, is_compressed: bool) -> (Self, u64) {
        let each = values.stored_bytes_max(PAGE_BYTES, is_compressed) * 9 / 8;
        let count = KEYS_MAX.min(bytes / each);
        (Self { count, changed: OnceLock::new() }, count * each)
    }

    pub fn writes(&self, values: &Values, shape: &Shape) -> impl Iterator<Item = Pipeline> {
        chunks(0..self.count, 16).map(move |numbers| {
            let mut pipeline = Pipeline::default();
            for number in numbers {
                let [key, _] = names(number);
                let (name, field) = if is_string(number) { ("SET", None) } else { ("HSET", Some("page")) };
                pipeline.begin(name, 2 + field.iter().len());
                [key.as_str()].into_iter().chain(field).for_each(|word| pipeline.argument(word.as_bytes()));
                pipeline.argument(&page(values, number));
                if shape.needs_ttls() {
                    pipeline.push(&format!("EXPIRE {key} 86400"));
                }
            }
            pipeline
        })
    }

    /// For a history in which the keys themselves were not erased or lost.
    pub fn verify(
        &self,
        values: &Values,
        shape: &Shape,
        history: &History,
        connection: &mut Connection,
    ) -> Result<(), String> {
        for number in (0..self.count).step_by((self.count as usize / 32) | 1) {
            verify_page(&page(values, number), number, shape, connection)?;
        }
        let Some(Changed { change, writes, is_atomic }) = self.changed.get() else { return Ok(()) };
        let mut undecided = None;
        for numbers in chunks(0..self.count, 500) {
            let edits: Vec<_> = numbers.clone().map(|number| change.edit(number)).collect();
            let mut reads = Pipeline::default();
            for (number, edit) in numbers.clone().zip(&edits) {
                reads.push(&edit.probe);
                reads.push(&format!("EXISTS {}", names(number).join(" ")));
            }
            let replies = connection.all_succeed(&reads)?;
            for ((number, edit), replies) in numbers.zip(&edits).zip(replies.chunks(2)) {
                let (exists, write) = (replies[1] != Frame::Integer(0), writes[number as usize]);
                if shape.evicts() && (!exists || edit.is_copy()) {
                    continue;
                }
                ensure(exists, || format!("{} is lost", names(number)[0]))?;
                let is_changed = leaves(&replies[0]).concat() == edit.changed;
                let expected = match history.expects(write) {
                    Expected::Either if *is_atomic || write.outcome == Outcome::Acknowledged => {
                        *undecided.get_or_insert(is_changed)
                    }
                    Expected::Either => is_changed,
                    expected => expected == Expected::Present,
                };
                ensure(is_changed == expected, || {
                    let (wanted, probe) = (if expected { "ran" } else { "did not run" }, &edit.probe);
                    format!("{} {wanted} ({write:.3?}), but {probe} returns {:?}", edit.write, replies[0])
                })?;
            }
        }
        Ok(())
    }
}

fn page(values: &Values, number: u64) -> Vec<u8> {
    values.get(u64::from(u32::MAX) - number, PAGE_BYTES)
}

fn verify_page(page: &[u8], number: u64, shape: &Shape, connection: &mut Connection) -> Result<(), String> {
    let read = |key| if is_string(number) { format!("GET {key}") } else { format!("HGET {key} page") };
    let mut exists = false;
    for reply in connection.all_succeed(&Pipeline::of(names(number).map(read)))? {
        let Frame::Bulk(found) = reply else { continue };
        let found = found.strip_suffix(SUFFIX.as_bytes()).unwrap_or(&found);
        // `APPEND` creates an evicted key again.
        ensure(found == page || found.is_empty(), || format!("{} has a wrong page", names(number)[0]))?;
        exists |= found == page;
    }
    ensure(exists || shape.evicts(), || format!("the page of {} is lost", names(number)[0]))
}
