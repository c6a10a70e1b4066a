//! Commands that update JSON numbers, booleans and strings.

use hypercache_data::value::json::{Edit, Node, Operation};
use hypercache_resp::{Args, Protocol, ReplyWriter};

use crate::families::json::output::Format;
use crate::families::json::update::Update;
use crate::families::json::{document, errors};
use crate::{Context, Outcome};

pub(super) fn calculate(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    operation: Operation,
    event: &'static str,
) -> Outcome {
    let path = document::path(args, 2)?;
    let operand = document::value(cx.memory(), &args[3], None)?;
    let decide = |old: &Node| {
        let new = old.as_float().map(|_| operation.apply(old, &operand)).transpose()?;
        Ok(new.map(|new| (new.clone(), Some(Edit::Replace(new)))))
    };
    // RESP3 returns an array of numbers for both path syntaxes.
    let is_text = reply.protocol() == Protocol::Resp2;
    let format = if is_text { Format::Text } else { Format::Expand };
    let update = Update { key: &args[1], path: &path, event, no_match: is_text.then_some(errors::NO_NUMBER) };
    if is_text && path.is_legacy() {
        return update.run(cx, reply, decide, |reply, number| format.write(reply, &number));
    }
    update.run_with(cx, reply, decide, |reply, results| {
        let numbers: Vec<Node> = results.into_iter().map(Option::unwrap_or_default).collect();
        format.write(reply, &numbers.into());
    })
}

pub fn toggle(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let path = document::path(args, 2)?;
    let decide = |node: &Node| match *node {
        Node::Bool(old) => Ok(Some((!old, Some(Edit::Replace(Node::Bool(!old)))))),
        _ => Ok(None),
    };
    let update = Update { key: &args[1], path: &path, event: "json.toggle", no_match: Some(errors::NO_BOOL) };
    update.run(cx, reply, decide, |reply, new| {
        if path.is_legacy() {
            Format::Text.write(reply, &Node::Bool(new));
        } else {
            reply.integer(new.into());
        }
    })
}

pub fn strappend(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let value_at = if args.len() == 3 { 2 } else { 3 };
    let path = document::path(args.first(value_at), 2)?;
    let suffix = document::value(cx.memory(), &args[value_at], None)?;
    let decide = |node: &Node| {
        let Node::String(old) = node else { return Ok(None) };
        let suffix = suffix.as_text().ok_or(errors::EXPECTED_STRING)?;
        Ok(Some((old.bytes().len() + suffix.bytes().len(), Some(Edit::Append(suffix.clone())))))
    };
    let update =
        Update { key: &args[1], path: &path, event: "json.strappend", no_match: Some(errors::NO_STRING) };
    update.run(cx, reply, decide, ReplyWriter::count)
}
