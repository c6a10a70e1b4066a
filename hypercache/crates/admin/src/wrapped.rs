//! Runs the data commands that need more than their handler gets: the user's permissions, another thread or other nodes.

use hypercache_command::context::Locks;
use hypercache_command::spec::Group;
use hypercache_command::{Call, Execution, ReplyError, error};
use hypercache_command_engine::{Engine, Executor};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;

use crate::background::can_wait;
use crate::index_permit::Permit;
use crate::{NodeState, search, top_keys};

/// Runs a command that has `Flags::WRAPPED`. `locks` are those of a transaction or a script.
#[cold]
pub fn run<'a>(
    call: &Call<'_>,
    session: &mut Session,
    (node, engine): (&'a NodeState, &'a Engine),
    locks: Option<&mut Locks<'a>>,
    reply: &mut ReplyWriter,
) -> Result<Execution, ReplyError> {
    let is_search = call.command.spec.group == Group::Search;
    if !is_search && top_keys::needs_node(session, node) {
        return match locks {
            Some(locks) => top_keys::run_locked(call, session, node, locks, reply),
            None => top_keys::run(call, session, node, reply),
        };
    }
    let permit = is_search.then(|| Permit::new(call, session, node)).transpose()?;
    if let Some(permit) = permit.filter(|_| locks.is_none() && can_wait(session)) {
        return search::run(call, session, node, permit);
    }
    let mark = reply.len();
    let outcome = match locks {
        Some(locks) => engine.run_locked(call, session, locks, reply),
        None => engine.execute(call, session, reply),
    };
    let Some(permit) = permit else { return outcome };
    let store = node.registry.selected(session.selected()).ok_or(error::NO_STORE);
    store
        .and_then(|store| permit.confirm(store, call.args))
        .inspect_err(|_| reply.truncate(mark))
        .and(outcome)
}
