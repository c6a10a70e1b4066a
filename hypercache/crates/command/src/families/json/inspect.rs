//! Commands that return the type, length, member names or memory usage of JSON values.

use hypercache_data::value::json::{Array, Node, Object, Path};
use hypercache_resp::{Args, Protocol, ReplyWriter};
use smallvec::SmallVec;

use crate::families::json::{document, errors, output};
use crate::{Context, Outcome, ReplyError};

/// The errors of a command that reads values of one type.
struct Failures {
    /// For a missing key. With a legacy path, the reply is null instead.
    no_key: ReplyError,
    /// For a legacy path without a match. Without an error, the reply is null.
    no_match: Option<ReplyError>,
    /// For a legacy path whose first match has another type.
    wrong_type: ReplyError,
}

/// Returns `view` of each match, or of the first one for a legacy path.
fn results<'c, T>(
    cx: &'c mut Context<'_>,
    key: &[u8],
    path: &Path<'_>,
    failures: Failures,
    view: fn(&'c Node) -> Option<T>,
) -> Result<SmallVec<Option<T>, 1>, ReplyError> {
    let Some(matches) = document::read_matches(cx, key, path)? else {
        return if path.is_legacy() { Ok([None].into()) } else { Err(failures.no_key) };
    };
    match matches.first() {
        _ if !path.is_legacy() => Ok(matches.iter().map(|found| view(found.node)).collect()),
        Some(first) => Ok([Some(view(first.node).ok_or(failures.wrong_type)?)].into()),
        None => failures.no_match.map_or(Ok([None].into()), Err),
    }
}

/// Writes all results, or the first one for a legacy path.
fn write_results<T>(
    reply: &mut ReplyWriter,
    path: &Path<'_>,
    mut results: impl ExactSizeIterator<Item = Option<T>>,
    write: fn(&mut ReplyWriter, T),
) {
    if path.is_legacy() {
        reply.optional(results.next().flatten(), write);
    } else {
        output::list(reply, results, write);
    }
}

fn lengths(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    failures: Failures,
    length: fn(&Node) -> Option<usize>,
) -> Outcome {
    let path = document::path(args, 2)?;
    write_results(
        reply,
        &path,
        results(cx, &args[1], &path, failures, length)?.into_iter(),
        ReplyWriter::count,
    );
    Ok(())
}

pub fn strlen(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let failures = Failures {
        no_key: errors::NO_KEY,
        no_match: Some(errors::NO_PATH),
        wrong_type: errors::EXPECTED_STRING,
    };
    lengths(cx, args, reply, failures, |node| node.as_text().map(|text| text.bytes().len()))
}

pub fn arrlen(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let failures =
        Failures { no_key: errors::NO_KEY, no_match: Some(errors::NO_PATH), wrong_type: errors::NO_ARRAY };
    lengths(cx, args, reply, failures, |node| node.as_array().map(Array::len))
}

pub fn objlen(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let failures =
        Failures { no_key: errors::NO_OBJECT, no_match: None, wrong_type: errors::EXPECTED_OBJECT };
    lengths(cx, args, reply, failures, |node| node.as_object().map(Object::len))
}

pub fn objkeys(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let failures = Failures { no_key: errors::NO_KEY, no_match: None, wrong_type: errors::NO_OBJECT };
    let path = document::path(args, 2)?;
    let objects = results(cx, &args[1], &path, failures, Node::as_object)?;
    let mut bytes = 0;
    for (name, _) in objects.iter().flatten().flat_map(|object| object.iter()) {
        bytes += name.bytes().len() + r#""","#.len();
        output::check_size(bytes)?;
    }
    write_results(reply, &path, objects.into_iter(), |reply, object| {
        reply.array(object.len());
        object.iter().for_each(|(name, _)| reply.bulk(name.bytes()));
    });
    Ok(())
}

pub fn type_of(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let path = document::path(args, 2)?;
    let matches = document::read_matches(cx, &args[1], &path)?;
    if reply.protocol() == Protocol::Resp3 {
        reply.array(1);
    }
    reply.optional(matches, |reply, matches| {
        write_results(
            reply,
            &path,
            matches.iter().map(|found| Some(found.node.type_name())),
            ReplyWriter::bulk,
        );
    });
    Ok(())
}

pub fn memory(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let path = document::path(args, 3)?;
    match document::read_matches(cx, &args[2], &path)? {
        None if path.is_legacy() => reply.count(0),
        None => reply.array(0),
        Some(matches) if matches.is_empty() && path.is_legacy() => return Err(errors::NO_PATH),
        Some(matches) => {
            let sizes = matches.iter().map(|found| Some(size_of::<Node>() + found.node.heap_bytes()));
            write_results(reply, &path, sizes, ReplyWriter::count);
        }
    }
    Ok(())
}

pub fn help(_: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.array(2);
    reply.bulk("MEMORY <key> [path] - reports memory usage");
    reply.bulk("HELP                - this message");
    Ok(())
}
