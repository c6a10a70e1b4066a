//! The key positions and key specifications in `COMMAND INFO`.

use hypercache_command::Command;
use hypercache_command::spec::{Keys, NodeCommand, Run, SessionCommand};
use hypercache_resp::ReplyWriter;

use crate::command::words;

/// The arguments by which a cluster client routes a command: its keys or shard channels.
fn routing_keys(command: &Command) -> Keys {
    match command.spec.run {
        Run::Node(NodeCommand::SPublish) => Keys::ONE,
        Run::Session(SessionCommand::SSubscribe | SessionCommand::SUnsubscribe) => Keys::ALL,
        _ => command.spec.keys,
    }
}

/// Writes the first key, the last key and the step.
pub fn write_positions(command: &Command, reply: &mut ReplyWriter) {
    let (first, last, step) = match routing_keys(command) {
        Keys::DestinationAndNumkeys | Keys::OneAndStored { .. } | Keys::Sorted { .. } => (1, 1, 1),
        Keys::AfterStreams | Keys::None | Keys::Numkeys { .. } | Keys::NumkeysPairs { .. } => (0, 0, 0),
        Keys::Migrated => (3, 3, 1),
        Keys::Range { first, last, step } => (first, last, step),
    };
    reply.count(first);
    reply.integer(last.into());
    reply.count(step);
}

/// Writes the set of key specifications.
pub fn write_specifications(command: &Command, reply: &mut ReplyWriter) {
    let mut flags = command.spec.key_access().declared();
    let found = match routing_keys(command) {
        Keys::AfterStreams => {
            let halved = vec![("lastkey", -1), ("keystep", 1), ("limit", 2)];
            // The shortest call ends with the keyword, one key and one ID.
            let earliest = i64::from(command.spec.arity.abs()) - 3;
            vec![(Begin::Word("STREAMS", earliest), "range", halved)]
        }
        Keys::DestinationAndNumkeys => vec![one(Begin::Index(1)), keynum(2, 1)],
        Keys::Migrated => {
            let rest = vec![("lastkey", -1), ("keystep", 1), ("limit", 0)];
            // The search runs backwards, so a key that is named KEYS can mislead it.
            flags.push(vec!["RW", "access", "delete", "incomplete"]);
            vec![one(Begin::Index(3)), (Begin::Word("KEYS", -2), "range", rest)]
        }
        Keys::None => Vec::new(),
        Keys::Range { first, last, step } => {
            // The first key gets its own specification if its flags differ from those of the other keys.
            let alone = flags.len() > 1;
            let rest = first + if alone { step } else { 0 };
            let ahead = alone.then(|| one(Begin::Index(first)));
            // `lastkey` is relative to the start of the range, unless it is negative and counts from the end.
            let from_first = i64::from(last) - i64::try_from(rest).unwrap_or(i64::MAX);
            let last = if last < 0 { last.into() } else { from_first };
            let step = i64::try_from(step).unwrap_or(i64::MAX);
            let range = vec![("lastkey", last), ("keystep", step), ("limit", 0)];
            ahead.into_iter().chain([(Begin::Index(rest), "range", range)]).collect()
        }
        Keys::Numkeys { at } => vec![keynum(at, 1)],
        Keys::NumkeysPairs { at } => vec![keynum(at, 2)],
        Keys::Sorted { stores } => {
            // The keys of BY and GET are read like the sorted key.
            flags.insert(1, flags[0].clone());
            let elsewhere = (Begin::Unknown, "unknown", Vec::new());
            let stored = stores.then(|| elsewhere.clone());
            [one(Begin::Index(1)), elsewhere].into_iter().chain(stored).collect()
        }
        Keys::OneAndStored { from } => {
            let from = i64::try_from(from).unwrap_or(i64::MAX);
            vec![one(Begin::Index(1)), one(Begin::Word("STORE", from)), one(Begin::Word("STOREDIST", from))]
        }
    };
    reply.set(found.len());
    for (index, (begin, kind, numbers)) in found.into_iter().enumerate() {
        key_specification(&flags[index.min(flags.len() - 1)], begin, kind, &numbers, reply);
    }
}

/// A key specification: `begin_search`, and the type and fields of `find_keys`.
type KeySpec = (Begin, &'static str, Vec<(&'static str, i64)>);

fn one(begin: Begin) -> KeySpec {
    (begin, "range", vec![("lastkey", 0), ("keystep", 1), ("limit", 0)])
}

/// The argument at `at` gives the number of keys. They follow it, `step` apart.
fn keynum(at: usize, step: i64) -> KeySpec {
    (Begin::Index(at), "keynum", vec![("keynumidx", 0), ("firstkey", 1), ("keystep", step)])
}

/// Where the search for keys begins.
#[derive(Clone, Copy)]
enum Begin {
    Index(usize),
    /// After this keyword, searching from this index. A negative index searches backwards from the end.
    Word(&'static str, i64),
    Unknown,
}

impl Begin {
    fn write(self, reply: &mut ReplyWriter) {
        reply.map(2);
        match self {
            Self::Index(index) => {
                reply.field("type").bulk("index");
                reply.field("spec").map(1);
                reply.field("index").count(index);
            }
            Self::Unknown => {
                reply.field("type").bulk("unknown");
                reply.field("spec").map(0);
            }
            Self::Word(word, from) => {
                reply.field("type").bulk("keyword");
                reply.field("spec").map(2);
                reply.field("keyword").bulk(word);
                reply.field("startfrom").integer(from);
            }
        }
    }
}

fn key_specification(
    flags: &[&'static str],
    begin: Begin,
    kind: &str,
    numbers: &[(&str, i64)],
    reply: &mut ReplyWriter,
) {
    reply.map(3);
    reply.bulk("flags");
    words(flags.iter(), reply);
    reply.bulk("begin_search");
    begin.write(reply);
    reply.field("find_keys").map(2);
    reply.field("type").bulk(kind);
    reply.field("spec").map(numbers.len());
    for (name, number) in numbers {
        reply.field(name).integer(*number);
    }
}
