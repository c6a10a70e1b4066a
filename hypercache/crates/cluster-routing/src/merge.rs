//! Merges the replies of several nodes into one.

use std::collections::BTreeSet;

use hypercache_command::ReplyError;
use hypercache_command::error::Cause;
use hypercache_command::spec::Merge;
use hypercache_resp::frame::{FrameLimits, Kind, skip};
use hypercache_resp::{Protocol, ReplyWriter};
use hypercache_telemetry::meters::ERROR_TYPES;
use memchr::memchr;
use rand::seq::IndexedRandom;

use crate::plan::{Join, Part};

/// No size limits, because the replies come from trusted nodes.
const LIMITS: FrameLimits =
    FrameLimits { depth: 32, elements: usize::MAX, bulk_bytes: usize::MAX, line_bytes: usize::MAX };

pub const UNREADABLE: ReplyError =
    ReplyError::err("malformed reply from another node").caused_by(Cause::Server);

/// Parses a reply as an error, if it is one.
pub fn error_of(reply: &[u8]) -> Option<ReplyError> {
    let line = reply.strip_prefix(b"-")?;
    let text = String::from_utf8_lossy(line.trim_ascii_end()).into_owned();
    let known = text.split_once(' ').and_then(|(prefix, rest)| {
        // Metrics count `NOFILTER` among the other errors.
        let prefix = ERROR_TYPES.into_iter().chain(["NOFILTER"]).find(|known| *known == prefix)?;
        Some(ReplyError::relayed(prefix, rest.to_owned()))
    });
    // Scripts can return any error code.
    Some(known.unwrap_or(ReplyError::relayed("", text)))
}

/// Merges the replies to a command's parts, which must all be answered. Fails with the error of a part, or if a reply
/// is malformed.
pub fn join(parts: &[Part], join: Join, reply: &mut ReplyWriter) -> Result<(), ReplyError> {
    let replies: Vec<&[u8]> =
        parts.iter().filter_map(|part| part.reply.as_deref()).filter(|reply| !reply.is_empty()).collect();
    if join == Join::Merge(Merge::Success)
        && let Some(success) = replies.iter().find(|reply| !reply.starts_with(b"-"))
    {
        reply.raw(success);
        return Ok(());
    }
    // For `SCRIPT KILL`, the node that runs the script has the error that matters.
    let errors = parts
        .iter()
        .filter_map(|part| part.error.as_deref().cloned().or_else(|| error_of(part.reply.as_ref()?)));
    if let Some(error) = errors.min_by_key(|error| error.prefix == "NOTBUSY") {
        return Err(error);
    }
    let merge = match join {
        Join::Merge(merge) => merge,
        Join::One => Merge::Alike,
        // `ForwardedCommand::turn_page` merges the pages of a scan.
        Join::Page(_) => return Err(UNREADABLE),
    };
    let done = match merge {
        // `ForwardedCommand::combine` leaves a single reply. If several remain, each has only part of the results.
        Merge::Combined if replies.len() > 1 => None,
        Merge::Alike | Merge::Success | Merge::Combined => replies.first().map(|first| reply.raw(first)),
        Merge::Any => any(&replies, reply),
        Merge::ByKey => by_key(parts, reply),
        Merge::Concat => concat(&replies, reply),
        Merge::Distinct => distinct(&replies, reply),
        Merge::Least => least(parts, &replies, reply),
        Merge::Sum => sum(&replies).map(|sum| reply.integer(sum)),
        Merge::Tally => tally(&replies, reply),
    };
    done.ok_or(UNREADABLE)
}

/// Splits an aggregate reply into its encoded elements.
pub(super) fn elements(reply: &[u8]) -> Option<Vec<&[u8]>> {
    if !matches!(reply.first(), Some(b'*' | b'~' | b'>')) {
        return None;
    }
    let mut rest = &reply[memchr(b'\n', reply)? + 1..];
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (end, _) = skip(rest, &LIMITS).ok()??;
        let (element, after) = rest.split_at(end);
        found.push(element);
        rest = after;
    }
    Some(found)
}

fn integer(reply: &[u8]) -> Option<i64> {
    match skip(reply, &LIMITS).ok()?? {
        (_, Kind::Integer(number)) => Some(number),
        _ => None,
    }
}

/// The text of a bulk string.
pub(super) fn text(element: &[u8]) -> Option<&[u8]> {
    let begin = memchr(b'\n', element)? + 1;
    element.strip_prefix(b"$").and(element.get(begin..element.len().checked_sub(2)?))
}

fn list<'a>(elements: impl ExactSizeIterator<Item = &'a [u8]>, reply: &mut ReplyWriter) {
    reply.array(elements.len());
    elements.for_each(|element| reply.raw(element));
}

fn sum(replies: &[&[u8]]) -> Option<i64> {
    replies.iter().try_fold(0_i64, |sum, reply| Some(sum.saturating_add(integer(reply)?)))
}

/// Picks a non-null reply at random. That is fair enough, because the nodes have similar numbers of keys.
fn any(replies: &[&[u8]], reply: &mut ReplyWriter) -> Option<()> {
    let there: Vec<&[u8]> = replies
        .iter()
        .copied()
        .filter(|reply| !matches!(skip(reply, &LIMITS), Ok(Some((_, Kind::Null)))))
        .collect();
    match there.choose(&mut rand::rng()) {
        Some(chosen) => reply.raw(chosen),
        None => reply.null(),
    }
    Some(())
}

fn by_key(parts: &[Part], reply: &mut ReplyWriter) -> Option<()> {
    let mut found: Vec<&[u8]> = vec![&[]; parts.iter().map(|part| part.positions.len()).sum()];
    for part in parts {
        let elements = elements(part.reply.as_deref()?)?;
        if elements.len() != part.positions.len() {
            return None;
        }
        for (position, element) in part.positions.iter().zip(elements) {
            *found.get_mut(*position)? = element;
        }
    }
    list(found.into_iter(), reply);
    Some(())
}

fn concat(replies: &[&[u8]], reply: &mut ReplyWriter) -> Option<()> {
    let lists = replies.iter().map(|reply| elements(reply)).collect::<Option<Vec<_>>>()?;
    list(lists.concat().into_iter(), reply);
    Some(())
}

fn distinct(replies: &[&[u8]], reply: &mut ReplyWriter) -> Option<()> {
    let lists = replies.iter().map(|reply| elements(reply)).collect::<Option<Vec<_>>>()?;
    let different: BTreeSet<&[u8]> = lists.into_iter().flatten().collect();
    list(different.into_iter(), reply);
    Some(())
}

/// Replies with the lowest number. For lists, each position gets the lowest number among the parts that fill that
/// position.
fn least(parts: &[Part], replies: &[&[u8]], reply: &mut ReplyWriter) -> Option<()> {
    let numbers = replies.iter().map(|reply| integer(reply)).collect::<Option<Vec<_>>>();
    if let Some(lowest) = numbers.and_then(|numbers| numbers.into_iter().min()) {
        reply.integer(lowest);
        return Some(());
    }
    let lists = parts.iter().map(|part| Some((&part.positions, elements(part.reply.as_deref()?)?)));
    let lists = lists.collect::<Option<Vec<_>>>()?;
    let at = |position: usize| {
        let counted =
            lists.iter().filter(|(positions, _)| positions.is_empty() || positions.contains(&position));
        let numbers = counted.map(|(_, list)| list.get(position).and_then(|element| integer(element)));
        numbers.reduce(|one, other| Some(one?.min(other?))).flatten()
    };
    let numbers = (0..lists.first()?.1.len()).map(at).collect::<Option<Vec<_>>>()?;
    reply.array(numbers.len());
    numbers.into_iter().for_each(|number| reply.integer(number));
    Some(())
}

fn tally(replies: &[&[u8]], reply: &mut ReplyWriter) -> Option<()> {
    let lists = replies.iter().map(|reply| elements(reply)).collect::<Option<Vec<_>>>()?;
    let first = lists.first()?;
    reply.array(first.len());
    for (position, element) in first.iter().enumerate() {
        if position % 2 == 0 {
            reply.raw(element);
        } else {
            let counts: Vec<&[u8]> = lists.iter().filter_map(|list| list.get(position).copied()).collect();
            reply.integer(sum(&counts)?);
        }
    }
    Some(())
}

/// Encodes an error as a reply.
pub fn written(error: &ReplyError) -> Vec<u8> {
    let mut reply = ReplyWriter::new(Protocol::Resp2);
    reply.error(error.prefix, &error.text);
    reply.take()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Anchor;

    fn joined(how: Merge, replies: &[(&str, &[usize])]) -> String {
        let part = |(reply, positions): &(&str, &[usize])| Part {
            positions: positions.to_vec(),
            reply: Some(reply.replace(' ', "\r\n").into_bytes().into()),
            ..Part::new(None, Anchor::Node)
        };
        let parts: Vec<Part> = replies.iter().map(part).collect();
        let mut reply = ReplyWriter::new(Protocol::Resp2);
        if let Err(error) = join(&parts, Join::Merge(how), &mut reply) {
            return error.to_string();
        }
        String::from_utf8(reply.take()).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn replies_are_merged() {
        for (how, replies, wanted) in [
            (Merge::Sum, &[(":1 ", &[][..]), (":41 ", &[])][..], ":42 "),
            (Merge::Sum, &[(":1 ", &[]), ("", &[])], ":1 "),
            (Merge::Alike, &[("+OK ", &[]), ("+OK ", &[])], "+OK "),
            (Merge::ByKey, &[("*2 $1 a $-1 ", &[2, 0]), ("*1 $1 b ", &[1])], "*3 $-1 $1 b $1 a "),
            (Merge::Concat, &[("*1 $1 a ", &[]), ("*0 ", &[]), ("*1 $1 a ", &[])], "*2 $1 a $1 a "),
            (Merge::Distinct, &[("*2 $1 b $1 a ", &[]), ("*1 $1 a ", &[])], "*2 $1 a $1 b "),
            (Merge::Least, &[("*2 :1 :0 ", &[]), ("*2 :0 :2 ", &[])], "*2 :0 :0 "),
            (Merge::Least, &[("*2 :0 :0 ", &[0]), ("*2 :1 :2 ", &[])], "*2 :0 :2 "),
            (Merge::Least, &[(":2 ", &[]), (":1 ", &[]), (":3 ", &[])], ":1 "),
            (
                Merge::Tally,
                &[("*4 $1 a :1 $1 b :0 ", &[]), ("*4 $1 a :2 $1 b :5 ", &[])],
                "*4 $1 a :3 $1 b :5 ",
            ),
            (Merge::Any, &[("$-1 ", &[]), ("$1 a ", &[])], "$1 a "),
            (Merge::Any, &[("$-1 ", &[]), ("$-1 ", &[])], "$-1 "),
        ] {
            assert_eq!(joined(how, replies), wanted, "{how:?}");
        }
    }

    #[test]
    fn an_error_of_one_is_the_reply_unless_one_success_is_enough() {
        let replies = [("-NOTBUSY ", &[][..]), ("+OK ", &[])];
        assert_eq!(joined(Merge::Success, &replies), "+OK ");
        let text = "-WRONGTYPE Operation\r\n".as_bytes();
        assert_eq!(error_of(text), Some(ReplyError::new("WRONGTYPE", "Operation")));
        for error in [hypercache_command::error::NO_REPLICAS, ReplyError::new("NOFILTER", "none")] {
            assert_eq!(error_of(&written(&error)), Some(error));
        }
        assert_eq!(error_of(b"-MINE\r\n"), Some(ReplyError::new("", "MINE")));
        assert_eq!(error_of(b"+OK\r\n"), None);
        assert_eq!(written(&ReplyError::new("", "MINE")), b"-MINE\r\n");
        assert_eq!(joined(Merge::Sum, &[("-MINE ", &[]), (":1 ", &[])]), " MINE");
        assert!(
            joined(Merge::Combined, &[("*1 :0 ", &[]), ("*1 :0 ", &[])]).starts_with("ERR malformed reply")
        );
        assert!(joined(Merge::Sum, &[("+OK ", &[])]).starts_with("ERR malformed reply"));
        assert!(joined(Merge::ByKey, &[("*1 $1 a ", &[7])]).starts_with("ERR malformed reply"));
    }
}
