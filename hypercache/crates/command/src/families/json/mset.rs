//! `JSON.MSET`, which plans all its writes before it applies the first.
//!
//! Every path must have a target, both before the command and after its earlier writes. RedisJSON skips a
//! write that has none and still replies OK; here the whole command fails.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_data::value::json;
use hypercache_data::value::json::{Budget, Edit, Json, Location, Node, Path, Plan, TEXT_BYTES_MAX};
use hypercache_resp::{Args, ReplyWriter};

use crate::families::json::{document, errors, set};
use crate::{Context, Outcome, ReplyError};

const EVENT: &str = "json.mset";

/// The planned writes to one key.
#[derive(Default)]
struct Pending {
    /// The locations that the plans replace. Until a write goes below one, all plans hold for the stored
    /// document.
    replaced: BTreeSet<Location>,
    plans: Vec<Plan>,
    added_text_bytes: usize,
    /// A copy-on-write view with the plans applied. It exists only if a write depends on an earlier one.
    draft: Option<Json>,
}

impl Pending {
    /// Plans one more write.
    fn plan(
        &mut self,
        stored: Option<&Json>,
        path: &Path<'_>,
        value: Node,
        budget: &mut Budget<'_>,
    ) -> Result<Plan, ReplyError> {
        let direct = plan_write(stored, path, value.clone(), budget)?;
        if self.draft.is_none() && self.is_independent(stored, &direct) {
            return Ok(direct);
        }
        let draft = self.draft.get_or_insert_with(|| {
            let mut draft = stored.map(Json::share).unwrap_or_default();
            self.plans.iter().for_each(|plan| drop(draft.apply(plan.clone())));
            draft
        });
        plan_write(Some(draft), path, value, budget)
    }

    /// Whether a plan for the stored document is still valid after the earlier plans.
    fn is_independent(&self, stored: Option<&Json>, plan: &Plan) -> bool {
        let is_replaced =
            |location: &Location| (0..=location.len()).any(|len| self.replaced.contains(&location[..len]));
        let text_bytes = stored.map_or(0, |document| document.root().text_bytes())
            + self.added_text_bytes
            + plan.text_bytes();
        self.plans.is_empty()
            || (text_bytes <= TEXT_BYTES_MAX
                && !plan.edits().iter().any(|(location, _)| is_replaced(location)))
    }

    fn push(&mut self, plan: Plan) {
        if let Some(draft) = &mut self.draft {
            draft.apply(plan.clone());
        }
        let replacing = plan.edits().iter().filter(|(_, edit)| matches!(edit, Edit::Replace(_)));
        self.replaced.extend(replacing.map(|(location, _)| location.clone()));
        self.added_text_bytes += plan.text_bytes();
        self.plans.push(plan);
    }
}

fn plan_write(
    document: Option<&Json>,
    path: &Path<'_>,
    value: Node,
    budget: &mut Budget<'_>,
) -> Result<Plan, ReplyError> {
    let plan = set::plan(document, path, value, set::Mode::Always, budget)?;
    if plan.edits().is_empty() { Err(errors::NO_PATH) } else { Ok(plan) }
}

pub fn mset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !(args.len() - 1).is_multiple_of(3) {
        return Err(ReplyError::arity(EVENT));
    }
    let memory = cx.memory();
    let _parsing = document::reserve_values(memory, args.from(3).iter().step_by(3))?;
    let mut budget = document::budget(memory, None);
    let mut keys = BTreeMap::<&[u8], Pending>::new();
    let mut reservations = Vec::new();
    for at in (1..args.len()).step_by(3) {
        let key = &args[at];
        let stored = document::for_write(cx, key)?;
        let pending = keys.entry(key).or_default();
        if let Some(document) = stored
            && pending.plans.is_empty()
        {
            budget.allow_for(document);
        }
        let path = Path::parse_one_of_many(&args[at + 1], &mut budget)?;
        let plan = pending.plan(stored, &path, json::parse(&args[at + 2], None)?, &mut budget)?;
        if pending.draft.is_some() && plan.edits().len() > 1 {
            // The size limit does not bound copies that overwrite one another.
            budget.spend(plan.text_bytes())?;
        }
        reservations.push(document::reserve_plan(memory, (key, stored), &plan)?);
        pending.push(plan);
    }
    let mut plans: BTreeMap<_, _> =
        keys.into_iter().map(|(key, pending)| (key, pending.plans.into_iter())).collect();
    for key in args.from(1).iter().step_by(3) {
        document::commit(cx, key, plans.get_mut(key).and_then(Iterator::next).unwrap_or_default(), EVENT)?;
    }
    reply.ok();
    Ok(())
}
