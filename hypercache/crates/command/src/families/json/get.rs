//! `JSON.GET`, `JSON.MGET` and `JSON.RESP`.

use hypercache_data::value::json::{Budget, Layout, Matches, Node, Object, Path};
use hypercache_resp::{Args, Cursor, Protocol, ReplyWriter};
use smallvec::SmallVec;

use crate::families::json::output::Format;
use crate::families::json::{document, errors, output};
use crate::{Context, Outcome, ReplyError};

struct Request<'a> {
    layout: Layout<'a>,
    format: Format,
    paths: SmallVec<Path<'a>, 1>,
}

impl<'a> Request<'a> {
    fn parse(args: Args<'a>, protocol: Protocol, budget: &mut Budget<'_>) -> Result<Self, ReplyError> {
        let mut request = Self { layout: Layout::default(), format: Format::Text, paths: SmallVec::new() };
        let mut cursor = Cursor::at(args, 2);
        while let Some(word) = cursor.next() {
            let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
            let mut value = || cursor.next().ok_or_else(|| ReplyError::arity("json.get"));
            if is("INDENT") {
                request.layout.indent = value()?;
            } else if is("NEWLINE") {
                request.layout.newline = value()?;
            } else if is("SPACE") {
                request.layout.space = value()?;
            } else if is("FORMAT") {
                // In RESP2, RedisJSON refuses a format before the paths and ignores one after them.
                if protocol == Protocol::Resp2 && request.paths.is_empty() {
                    return Err(errors::FORMAT_IN_RESP2);
                }
                let format = Format::parse(value()?, "STRING")?;
                request.format = if protocol == Protocol::Resp2 { Format::Text } else { format };
            } else if !is("NOESCAPE") {
                request.paths.push(Path::parse_one_of_many(word, budget)?);
            }
        }
        if request.paths.is_empty() {
            request.paths.push(Path::parse(b".")?);
        }
        Ok(request)
    }
}

/// The first match for the legacy syntax, otherwise an array of all matches.
fn gather(matches: &Matches<'_>, is_legacy: bool) -> Option<Node> {
    let mut nodes = matches.iter().map(|found| found.node.clone());
    if is_legacy { nodes.next() } else { Some(nodes.collect::<Vec<_>>().into()) }
}

pub fn get(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut budget = document::budget(cx.memory(), None);
    let Request { layout, format, paths } = Request::parse(args, reply.protocol(), &mut budget)?;
    let Some(document) = document::read(cx, &args[1])? else {
        reply.null();
        return Ok(());
    };
    budget.allow_for(document);
    let is_legacy = format == Format::Text && paths.iter().all(Path::is_legacy);
    let mut results = SmallVec::<Node, 1>::new();
    for path in &paths {
        results.push(gather(&path.select(document, &mut budget)?, is_legacy).ok_or(errors::NO_PATH)?);
    }
    output::check_size(results.iter().map(Node::text_bytes).sum())?;
    if format != Format::Text {
        output::list(reply, results.iter().map(Node::as_array), |reply, matches| {
            output::list(reply, matches.iter().map(Some), |reply, node| format.write(reply, node));
        });
        return Ok(());
    }
    let result = match paths.len() {
        1 => results.remove(0),
        _ => paths.iter().map(|path| path.text().into()).zip(results).collect::<Object>().into(),
    };
    let bytes = layout.measure(&result);
    output::check_size(bytes)?;
    output::text(reply, &result, layout, bytes);
    Ok(())
}

pub fn mget(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let last = args.len() - 1;
    let path = document::path(args, last)?;
    let mut budget = document::budget(cx.memory(), None);
    let mut results = Vec::with_capacity(last - 1);
    let mut bytes = 0;
    for key in args.first(last).from(1).iter() {
        let found = match document::read(cx, key) {
            Err(reason) if reason.prefix == errors::WRONG_KEY_TYPE.prefix => None,
            found => found?,
        };
        let Some(document) = found else {
            results.push(None);
            continue;
        };
        budget.allow_for(document);
        let result = gather(&path.select(document, &mut budget)?, path.is_legacy());
        bytes += result.as_ref().map_or(0, Node::text_bytes);
        output::check_size(bytes)?;
        results.push(result);
    }
    output::list(reply, results.into_iter(), |reply, node| Format::Text.write(reply, &node));
    Ok(())
}

pub fn resp(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let path = document::path(args, 2)?;
    let Some(matches) = document::read_matches(cx, &args[1], &path)? else {
        reply.null();
        return Ok(());
    };
    if path.is_legacy() {
        write_resp(reply, matches.first().ok_or(errors::NO_PATH)?.node);
    } else {
        output::check_size(matches.iter().map(|found| found.node.text_bytes()).sum())?;
        output::list(reply, matches.iter().map(|found| Some(found.node)), write_resp);
    }
    Ok(())
}

fn write_resp(reply: &mut ReplyWriter, node: &Node) {
    match node {
        _ if !reply.admits(0) => {}
        Node::Bool(value) => reply.simple(if *value { "true" } else { "false" }),
        Node::Array(array) => {
            reply.array(1 + array.len());
            reply.simple("[");
            array.iter().for_each(|element| write_resp(reply, element));
        }
        Node::Object(object) => {
            reply.array(1 + 2 * object.len());
            reply.simple("{");
            for (name, value) in object.iter() {
                reply.bulk(name.bytes());
                write_resp(reply, value);
            }
        }
        scalar => Format::Expand.write(reply, scalar),
    }
}
