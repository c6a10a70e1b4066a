//! `JSON.DEL` and `JSON.CLEAR`.

use hypercache_data::value::json::{Edit, Node, Object, Plan};
use hypercache_resp::{Args, ReplyWriter};

use crate::context::EventClass;
use crate::families::json::{document, errors};
use crate::{Context, Outcome, ReplyError};

pub fn del(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, path, memory) = (&args[1], document::path(args, 2)?, cx.memory());
    let Some(document) = document::for_write(cx, key)? else {
        reply.count(0);
        return Ok(());
    };
    let matches = document::select(memory, document, &path)?;
    let plan = Plan::new(document, matches.into_iter().map(|found| (found, Edit::Remove)))?;
    reply.count(plan.edits().len());
    // Deleting the last child of the root deletes the key.
    let children = plan.edits().iter().filter(|(location, _)| location.len() == 1).count();
    if path.is_root() || (children > 0 && document.root().child_count() == Some(children)) {
        cx.remove(key);
        cx.notify(EventClass::Module, "json.del", key);
        return Ok(());
    }
    document::commit(cx, key, plan, "json.del")
}

pub fn clear(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() > 3 {
        return Err(ReplyError::arity("json.clear"));
    }
    let (key, path, memory) = (&args[1], document::path(args, 2)?, cx.memory());
    let document = document::for_write(cx, key)?.ok_or(errors::NO_KEY)?;
    let edits = document::select(memory, document, &path)?.into_iter().filter_map(|found| {
        let cleared = match found.node {
            Node::Array(array) if !array.is_empty() => Vec::new().into(),
            Node::Object(object) if !object.is_empty() => Object::default().into(),
            other if other.as_float()? != 0.0 => Node::Integer(0),
            _ => return None,
        };
        Some((found, Edit::Replace(cleared)))
    });
    let plan = Plan::new(document, edits)?;
    reply.count(plan.edits().len());
    document::commit(cx, key, plan, "json.clear")
}
