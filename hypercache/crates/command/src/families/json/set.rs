//! `JSON.SET` and `JSON.MERGE`.

use hypercache_data::value::json::{Budget, Edit, Json, Node, Path, Plan, Precision, Step};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::families::json::{document, errors};
use crate::{Context, Outcome, ReplyError, error};

/// What a command does with existing and missing values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Always,
    IfMissing,
    IfPresent,
    Merge,
}

pub(super) fn write(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    mut mode: Mode,
    event: &'static str,
) -> Outcome {
    let (mut options, mut precision) = (Cursor::at(args, 4), None);
    while let Some(word) = options.next() {
        let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
        let mut value = || options.next().ok_or_else(|| ReplyError::arity(event));
        if is("NX") && mode == Mode::Always {
            mode = Mode::IfMissing;
        } else if is("XX") && mode == Mode::Always {
            mode = Mode::IfPresent;
        } else if is("FPHA") && mode != Mode::Merge {
            precision = Some(Precision::named(value()?).ok_or(errors::PRECISION)?);
        } else if !is("FORMAT") {
            return Err(error::SYNTAX);
        } else if !matches!(value()?, b"JSON" | b"STRING") {
            return Err(errors::INPUT_FORMAT);
        }
    }
    let (key, path, memory) = (&args[1], document::path(args, 2)?, cx.memory());
    let document = document::for_write(cx, key)?;
    let value = document::value(memory, &args[3], precision)?;
    let plan = plan(document, &path, value, mode, &mut document::budget(memory, document))?;
    let _reserved = document::reserve_plan(memory, (key, document), &plan)?;
    if plan.edits().is_empty() {
        reply.null();
    } else {
        reply.ok();
    }
    document::commit(cx, key, plan, event)
}

/// Plans to write `value` to each match of `path`. Without a match, the last step can add a member to an
/// object.
pub fn plan(
    document: Option<&Json>,
    path: &Path<'_>,
    value: Node,
    mode: Mode,
    budget: &mut Budget<'_>,
) -> Result<Plan, ReplyError> {
    let Some(document) = document else {
        return match mode {
            Mode::IfPresent => Ok(Plan::default()),
            _ if path.is_root() => plan(Some(&Json::default()), path, value, Mode::Always, budget),
            _ => Err(errors::NOT_AT_ROOT),
        };
    };
    let matches = path.select(document, budget)?;
    if mode == Mode::IfPresent || (mode != Mode::IfMissing && !matches.is_empty()) {
        let edit = if mode == Mode::Merge { Edit::Merge(value) } else { Edit::Replace(value) };
        return Ok(Plan::new(document, matches.into_iter().map(|found| (found, edit.clone())))?);
    }
    match path.steps().ok_or(errors::NOT_SINGULAR)? {
        _ if !matches.is_empty() => Ok(Plan::default()),
        [parent @ .., Step::Name(name)] => {
            let parent = document.follow(parent).filter(|found| found.node.as_object().is_some());
            Ok(Plan::new(document, parent.map(|found| (found, Edit::Add((&**name).into(), value))))?)
        }
        _ => Err(errors::NO_ELEMENT),
    }
}
