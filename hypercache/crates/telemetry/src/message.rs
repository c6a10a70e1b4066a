//! Builds the `message` of a log line from its event's fields, and limits the length of all text in lines and spans.
//!
//! A message is a format string that names fields, such as `"Store {store} evicted {keys:#}"`.
//!
//! - The ECS name of a field decides its unit: a duration reads `23 ms`, a size `1.5 MB`, and a share `12.0 %`.
//! - `{keys:#}` adds the field's name as a noun: `1 key`, `2 keys`. For text, `#` replaces underscores with spaces.
//! - A part in brackets, such as `[" in store {store}"]`, is left out if one of its fields is `None`, empty or `false`.
//!   `true` reads as nothing. Outside brackets, `None` reads `none`.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::fmt::Write as _;
use std::net::SocketAddr;

use hypercache_base::human;

use crate::duration;
use crate::event::Event;

/// The limit of a field that holds a name, such as that of a client, a user or a script.
pub(super) const NAME_BYTES_MAX: usize = 1024;
/// The limit of the fields in `LONG_FIELDS`.
const TEXT_BYTES_MAX: usize = 4096;
/// The fields that hold prose, paths or lists, by the start of their names.
const LONG_FIELDS: &[&str] = &[
    "error.message",
    "event.reason",
    "file.path",
    "hypercache.changed",
    "hypercache.cluster.address",
    "hypercache.config.",
    "hypercache.finding.",
];

pub(super) const MESSAGE_BYTES_MAX: usize = 512;
/// The limit of a name in a message. A longer name would displace the rest of the sentence.
pub(super) const SHOWN_NAME_BYTES_MAX: usize = 80;
/// The same for the fields in `LONG_FIELDS`, and for a script's text.
pub(super) const SHOWN_TEXT_BYTES_MAX: usize = 256;

fn is_long(field: &str) -> bool {
    LONG_FIELDS.iter().any(|start| field.starts_with(start))
}

/// The part of a value that a log field or a span attribute may hold.
#[inline]
pub(super) fn limited<'a>(field: &str, value: &'a str) -> &'a str {
    if value.len() <= NAME_BYTES_MAX {
        return value;
    }
    &value[..value.floor_char_boundary(if is_long(field) { TEXT_BYTES_MAX } else { NAME_BYTES_MAX })]
}

/// Text on one line of at most `bytes_max` bytes. An ellipsis marks a cut.
pub(super) fn one_line(text: &str, bytes_max: usize) -> String {
    let (kept, mark) = if text.len() <= bytes_max {
        (text, "")
    } else {
        (&text[..text.floor_char_boundary(bytes_max - "…".len())], "…")
    };
    kept.replace(hypercache_base::quoting::is_unprintable, " ") + mark
}

/// An event's message, which is built only when it is formatted. `{:#?}` leaves out the user, and what may have
/// key text.
pub(super) struct Lazy<'a, E>(pub(super) &'a E);

impl<E: Event> fmt::Debug for Lazy<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = Message { hides_private: f.alternate(), ..Message::default() };
        self.0.describe(&message);
        f.write_str(&one_line(&message.text.borrow(), MESSAGE_BYTES_MAX))
    }
}

/// A message under construction.
#[derive(Debug, Default)]
pub struct Message {
    text: RefCell<String>,
    /// Whether a field of the current part has no value.
    has_gap: Cell<bool>,
    hides_private: bool,
}

impl Message {
    pub(super) fn push(&self, part: fmt::Arguments<'_>) {
        self.text.borrow_mut().write_fmt(part).expect("writing to a String cannot fail");
    }

    /// Adds a part only if each of its fields has a value.
    pub(super) fn push_optional(&self, part: fmt::Arguments<'_>) {
        let length = self.text.borrow().len();
        self.has_gap.set(false);
        self.push(part);
        if self.has_gap.get() {
            self.text.borrow_mut().truncate(length);
        }
    }

    /// `name` is the field's name in the struct, and `field` its ECS name.
    pub(super) fn argument<'a>(&'a self, name: &'a str, field: &'a str, value: Shown<'a>) -> Argument<'a> {
        let is_hidden = self.hides_private
            && (matches!(field, "error.message" | "user.name") || field.starts_with("hypercache.key."));
        Argument {
            name,
            field,
            value: if is_hidden { Shown::Nothing } else { value },
            has_gap: &self.has_gap,
        }
    }
}

/// The value of a field, for a message.
#[derive(Debug, Clone, Copy)]
pub enum Shown<'a> {
    Nothing,
    Text(&'a str),
    Integer(i128),
    Float(f64),
    Flag(bool),
    Address(SocketAddr),
}

/// A field in a message's format string.
pub(super) struct Argument<'a> {
    name: &'a str,
    field: &'a str,
    value: Shown<'a>,
    has_gap: &'a Cell<bool>,
}

impl fmt::Display for Argument<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, field, value, has_gap } = *self;
        if matches!(value, Shown::Nothing | Shown::Text("") | Shown::Flag(false)) {
            has_gap.set(true);
        }
        match value {
            Shown::Nothing => f.write_str("none"),
            Shown::Flag(_) => Ok(()),
            Shown::Text("") => f.write_str("\"\""),
            Shown::Text(text) => {
                let is_prose = is_long(field) || field == "hypercache.script.text";
                let text = one_line(text, if is_prose { SHOWN_TEXT_BYTES_MAX } else { SHOWN_NAME_BYTES_MAX });
                f.write_str(&if f.alternate() { text.replace('_', " ") } else { text })
            }
            Shown::Integer(ns) if field == "event.duration" || field.ends_with("_ns") => {
                f.write_str(&duration::text(u64::try_from(ns).unwrap_or_default()))
            }
            Shown::Integer(0) if field.ends_with("limit_bytes") => f.write_str("unlimited"),
            Shown::Integer(bytes) if field.ends_with("bytes") => f.write_str(&human::bytes(bytes as f64)),
            Shown::Integer(1) if f.alternate() => write!(f, "1 {}", name.trim_end_matches('s')),
            Shown::Integer(count) if f.alternate() => write!(f, "{count} {name}"),
            Shown::Integer(number) => write!(f, "{number}"),
            Shown::Float(share) if field.ends_with("share") => f.write_str(&human::percent(share)),
            Shown::Float(number) => f.write_str(&human::count(number)),
            Shown::Address(address) => write!(f, "{address}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::{cluster, compression, memory, persistence, script, security, store};

    fn text(event: &impl Event) -> String {
        format!("{:?}", Lazy(event))
    }

    fn client() -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 7], 51422))
    }

    #[test]
    fn figures_have_their_units() {
        let written = |keys| {
            let (bytes, duration_ns) = (1536, 23_000_000);
            text(&persistence::SnapshotWritten { store: "pages", reason: "save", keys, bytes, duration_ns })
        };
        assert_eq!(written(1), "Snapshot of store pages was written in 23 ms: 1 key, 1.5 KB");
        assert_eq!(written(0), "Snapshot of store pages was written in 23 ms: 0 keys, 1.5 KB");
        let limit = memory::MemoryLimitFound { limit_bytes: 0, source: "none", data_limit_bytes: 0 };
        assert_eq!(text(&limit), "The process memory limit is unlimited (none)");
        let down = cluster::NodeDown { node: "node_2", reason: "planned_stop" };
        assert_eq!(text(&down), "node_2 is down after a planned stop");
    }

    #[test]
    fn an_optional_part_needs_its_fields() {
        let (user, client) = ("ada", client());
        let flushed = |client_name, database| {
            text(&security::KeysFlushed { command: "FLUSHDB", database, keys: 2, user, client, client_name })
        };
        assert_eq!(flushed(Some("deploy"), None), "FLUSHDB by user ada (deploy) deleted 2 keys");
        assert_eq!(flushed(Some(""), Some("3")), "FLUSHDB by user ada deleted 2 keys in store 3");
        let changed = |created| text(&security::UserChanged { target: "app", created, user, client });
        assert_eq!(changed(true), "User ada set the ACL of new user app");
        assert_eq!(changed(false), "User ada set the ACL of user app");
    }

    #[test]
    fn a_message_is_one_short_line_whatever_its_fields_hold() {
        let long = "é\n\u{2028}".repeat(20_000);
        let deleted = text(&security::UserDeleted { target: "app", user: &long, client: client() });
        assert!(deleted.ends_with("… deleted user app") && deleted.len() < 120, "{deleted}");
        let refused = store::StoreChangeRefused {
            store: &long,
            message: &long,
            user: &long,
            client: client(),
            client_id: 1,
        };
        for message in [text(&refused), text(&script::ScriptLogged { text: &long })] {
            assert!(message.len() <= MESSAGE_BYTES_MAX && !message.contains(['\n', '\u{2028}']), "{message}");
        }
    }

    #[test]
    fn the_message_for_findings_has_no_key_and_no_error() {
        let damaged = compression::ValueDamaged {
            store: "a",
            key_text: Some("user:ada"),
            key_hash: None,
            key_prefix: None,
        };
        assert_eq!(text(&damaged), "A compressed value in store a is damaged: key user:ada");
        assert_eq!(format!("{:#?}", Lazy(&damaged)), "A compressed value in store a is damaged");
        let failed =
            persistence::SnapshotFailed { store: "a", reason: "save", message: "full", duration_ns: 1 };
        assert_eq!(text(&failed), "Snapshot of store a failed: full");
        assert_eq!(format!("{:#?}", Lazy(&failed)), "Snapshot of store a failed");
    }

    #[test]
    fn every_field_has_a_limit() {
        let long = format!("x{}", "é".repeat(20_000));
        assert_eq!(limited("user.name", &long).len(), NAME_BYTES_MAX - 1);
        assert_eq!(limited("a.future.field", &long).len(), NAME_BYTES_MAX - 1);
        assert_eq!(limited("error.message", &long).len(), TEXT_BYTES_MAX - 1);
    }
}
