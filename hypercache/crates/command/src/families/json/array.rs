//! Commands that search and change JSON arrays.

use std::sync::Arc;

use hypercache_data::value::json;
use hypercache_data::value::json::{Array, Edit, Match, Node, Path};
use hypercache_resp::{Args, ReplyWriter};

use crate::args::integer;
use crate::families::json::output::Format;
use crate::families::json::update::Update;
use crate::families::json::{document, errors, output};
use crate::{Context, Outcome, ReplyError};

fn update<'a, 'p>(key: &'a [u8], path: &'a Path<'p>, event: &'static str) -> Update<'a, 'p> {
    Update { key, path, event, no_match: Some(errors::NO_ARRAY) }
}

/// The index of the element that is nearest to `index`, or 0 in an empty array.
fn nearest(array: &Array, index: i64) -> usize {
    (array.absolute(index).max(0) as usize).min(array.len().saturating_sub(1))
}

pub fn append(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() < 4 {
        return Err(ReplyError::arity("json.arrappend"));
    }
    add(cx, update(&args[1], &document::path(args, 2)?, "json.arrappend"), None, args.from(3), reply)
}

pub fn insert(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let index = Some(integer(&args[3])?);
    add(cx, update(&args[1], &document::path(args, 2)?, "json.arrinsert"), index, args.from(4), reply)
}

fn add(
    cx: &mut Context<'_>,
    update: Update<'_, '_>,
    index: Option<i64>,
    texts: Args<'_>,
    reply: &mut ReplyWriter,
) -> Outcome {
    let values: Arc<[Node]> = {
        let _reserved = document::reserve_values(cx.memory(), texts.iter())?;
        texts.iter().map(|text| json::parse(text, None)).collect::<Result<_, _>>()?
    };
    let decide = |node: &Node| {
        let Node::Array(array) = node else { return Ok(None) };
        let at = index.map_or(Ok(array.len()), |index| usize::try_from(array.absolute(index)));
        let at = at.ok().filter(|at| *at <= array.len()).ok_or(errors::OUT_OF_BOUNDS)?;
        Ok(Some((array.len() + values.len(), Some(Edit::Insert(at, Arc::clone(&values))))))
    };
    update.run(cx, reply, decide, ReplyWriter::count)
}

pub fn pop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    // RESP2 accepts a format too, because WAL replay and replicas do not know the client's protocol.
    let has_format = args.len() > 3 && args[2].eq_ignore_ascii_case(b"FORMAT");
    let (format, path_at) =
        if has_format { (Format::parse(&args[3], "STRINGS")?, 4) } else { (Format::Text, 2) };
    let path = document::path(args, path_at)?;
    if path.is_legacy() && format != Format::Text {
        return Err(errors::LEGACY_FORMAT);
    }
    let index = args.get(path_at + 1).map_or(Ok(-1), integer);
    let mut bytes = 0;
    let decide = |node: &Node| {
        let Node::Array(array) = node else { return Ok(None) };
        let at = nearest(array, index.clone()?);
        let element = array.get(at);
        bytes += element.map_or(0, Node::text_bytes);
        output::check_size(bytes)?;
        Ok(Some((element.cloned(), element.map(|_| Edit::Pop(at)))))
    };
    update(&args[1], &path, "json.arrpop").run(cx, reply, decide, |reply, element| {
        reply.optional(element, |reply, element| format.write(reply, &element));
    })
}

pub fn trim(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (path, start, stop) = (document::path(args, 2)?, integer(&args[3])?, integer(&args[4])?);
    let decide = |node: &Node| {
        let Node::Array(array) = node else { return Ok(None) };
        let end = array.len().min(nearest(array, stop) + 1);
        let kept = array.absolute(start).clamp(0, end as i64) as usize..end;
        Ok(Some((kept.len(), Some(Edit::Trim(kept)))))
    };
    update(&args[1], &path, "json.arrtrim").run(cx, reply, decide, ReplyWriter::count)
}

pub fn index(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() > 6 {
        return Err(ReplyError::arity("json.arrindex"));
    }
    let (path, memory) = (document::path(args, 2)?, cx.memory());
    let wanted = document::value(memory, &args[3], None)?;
    let (start, stop) = (args.get(4).map_or(Ok(0), integer)?, args.get(5).map_or(Ok(0), integer)?);
    let document = document::read(cx, &args[1])?.ok_or(errors::NO_PATH)?;
    let mut budget = document::budget(memory, Some(document));
    let matches = path.select(document, &mut budget)?;
    let search = |found: &Match<'_>| {
        let array = found.node.as_array()?;
        let end = if stop == 0 { array.len() } else { array.absolute(stop).max(0) as usize };
        let mut candidates = array.iter().enumerate().take(end).skip(nearest(array, start));
        Some(
            candidates
                .find(|(_, element)| element.is_equivalent(&wanted, Node::eq))
                .map_or(-1, |(at, _)| at as i64),
        )
    };
    if path.is_legacy() {
        reply.integer(search(matches.first().ok_or(errors::NO_PATH)?).ok_or(errors::EXPECTED_ARRAY)?);
    } else {
        budget.spend(
            matches.iter().map(|found| found.node.as_array().map_or(0, |_| found.node.text_bytes())).sum(),
        )?;
        output::list(reply, matches.iter().map(search), ReplyWriter::integer);
    }
    Ok(())
}
