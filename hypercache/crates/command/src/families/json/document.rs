//! Looks up, queries and changes the document of a key, within the memory budget.

use hypercache_base::budget::{BUDGET, BYTES_MIN, Reservation};
use hypercache_data::value::json;
use hypercache_data::value::json::{Budget, Json, Matches, Node, Path, Plan, Precision};
use hypercache_resp::Args;

use crate::context::EventClass;
use crate::context::memory::Memory;
use crate::families::json::errors;
use crate::{Context, Outcome, ReplyError, error};

/// The path at an argument position. The default is the legacy root.
pub fn path(args: Args<'_>, at: usize) -> Result<Path<'_>, ReplyError> {
    Ok(Path::parse(args.get(at).unwrap_or(b"."))?)
}

/// Parses a JSON argument.
pub fn value(memory: Memory<'_>, text: &[u8], precision: Option<Precision>) -> Result<Node, ReplyError> {
    let _reserved = reserve_values(memory, [text])?;
    Ok(json::parse(text, precision)?)
}

/// Reserves the memory for parsing JSON arguments.
pub fn reserve_values<'a>(
    memory: Memory<'_>,
    texts: impl IntoIterator<Item = &'a [u8]>,
) -> Result<Reservation<'static>, ReplyError> {
    memory.scratch(texts.into_iter().map(json::parse_bytes).sum())
}

/// Reserves the memory for a change to `document`. The document may grow only while its JSON text also fits in memory,
/// because a snapshot and a restart hold that text in one piece.
pub fn reserve_plan(
    memory: Memory<'_>,
    (key, document): (&[u8], Option<&Json>),
    plan: &Plan,
) -> Result<Reservation<'static>, ReplyError> {
    let text_bytes = document.map_or(0, |it| it.root().text_bytes());
    if text_bytes >= BYTES_MIN && text_bytes > BUDGET.recent_free_bytes() && plan.text_bytes() > 0 {
        drop(memory.scratch(text_bytes)?);
    }
    memory.data(key, plan.heap_bytes())
}

/// The document of a key, for a read command.
pub fn read<'c>(cx: &'c mut Context<'_>, key: &[u8]) -> Result<Option<&'c Json>, ReplyError> {
    cx.read_collection(key).map_err(reworded)
}

/// The document of a key, for a write command.
pub fn for_write<'c>(cx: &'c mut Context<'_>, key: &[u8]) -> Result<Option<&'c Json>, ReplyError> {
    cx.peek_collection(key).map_err(reworded)
}

fn reworded(reason: ReplyError) -> ReplyError {
    if reason.prefix == error::WRONG_TYPE.prefix { errors::WRONG_KEY_TYPE } else { reason }
}

/// A command's budget for evaluating paths. It is sized for `document`, if there is one.
pub fn budget<'m>(memory: Memory<'m>, document: Option<&Json>) -> Budget<'m> {
    let mut budget =
        Budget::new(move |bytes| memory.scratch(bytes).is_ok()).forecasting(memory.is_budgeted());
    if let Some(document) = document {
        budget.allow_for(document);
    }
    budget
}

/// The matches of a command's only path.
pub fn select<'d>(
    memory: Memory<'_>,
    document: &'d Json,
    path: &Path<'_>,
) -> Result<Matches<'d>, ReplyError> {
    Ok(path.select(document, &mut budget(memory, Some(document)))?)
}

/// Combines `read` and `select`.
pub fn read_matches<'c>(
    cx: &'c mut Context<'_>,
    key: &[u8],
    path: &Path<'_>,
) -> Result<Option<Matches<'c>>, ReplyError> {
    let memory = cx.memory();
    read(cx, key)?.map(|document| select(memory, document, path)).transpose()
}

/// Applies a plan and emits its event, unless the plan is empty. A missing key starts as `null`.
pub fn commit(cx: &mut Context<'_>, key: &[u8], plan: Plan, event: &'static str) -> Outcome {
    if plan.edits().is_empty() {
        return Ok(());
    }
    if let Some(garbage) = cx.change_collection(key, |document: &mut Json| document.apply(plan))? {
        cx.discard_value(garbage.into());
    }
    cx.changed(1);
    cx.notify(EventClass::Module, event, key);
    Ok(())
}
