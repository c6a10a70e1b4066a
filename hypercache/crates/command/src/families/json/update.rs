//! Runs a command that edits the matching values of one type, and returns a result for each.

use hypercache_data::value::json::{Edit, Node, Path, Plan};
use hypercache_resp::ReplyWriter;
use smallvec::SmallVec;

use crate::families::json::{document, errors, output};
use crate::{Context, Outcome, ReplyError};

/// The result for a value and its edit, if it needs one. `None` if the value has another type.
type Decision<T> = Result<Option<(T, Option<Edit>)>, ReplyError>;

pub struct Update<'a, 'p> {
    pub key: &'a [u8],
    pub path: &'a Path<'p>,
    pub event: &'static str,
    /// The error for a legacy path that matches no value of the right type.
    pub no_match: Option<ReplyError>,
}

impl Update<'_, '_> {
    /// Replies with all results, or with the last one for a legacy path.
    pub fn run<T>(
        self,
        cx: &mut Context<'_>,
        reply: &mut ReplyWriter,
        decide: impl FnMut(&Node) -> Decision<T>,
        write: impl Fn(&mut ReplyWriter, T),
    ) -> Outcome {
        let is_legacy = self.path.is_legacy();
        self.run_with(cx, reply, decide, |reply, results| {
            if is_legacy {
                reply.optional(results.into_iter().flatten().next_back(), write);
            } else {
                output::list(reply, results.into_iter(), write);
            }
        })
    }

    /// Lets `write` form the reply from all results. Nothing changes unless every edit and the reply succeed.
    pub fn run_with<T>(
        self,
        cx: &mut Context<'_>,
        reply: &mut ReplyWriter,
        mut decide: impl FnMut(&Node) -> Decision<T>,
        write: impl FnOnce(&mut ReplyWriter, SmallVec<Option<T>, 1>),
    ) -> Outcome {
        let memory = cx.memory();
        let document = document::for_write(cx, self.key)?.ok_or(errors::NO_KEY)?;
        let mut results = SmallVec::<_, 1>::new();
        let mut edits = SmallVec::<_, 1>::new();
        for found in document::select(memory, document, self.path)? {
            let (result, edit) = decide(found.node)?.unzip();
            results.push(result);
            edits.extend(edit.flatten().map(|edit| (found, edit)));
        }
        if let Some(error) = self.no_match
            && self.path.is_legacy()
            && results.iter().all(Option::is_none)
        {
            return Err(error);
        }
        let plan = Plan::new(document, edits)?;
        let _reserved = document::reserve_plan(memory, (self.key, Some(document)), &plan)?;
        memory.reply(reply, |reply| write(reply, results))?;
        document::commit(cx, self.key, plan, self.event)
    }
}
