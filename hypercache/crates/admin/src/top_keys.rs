//! `HOTKEYS TOP` in a cluster, or for a restricted user. Its table entry is a data command, because in a transaction
//! it must use the locks of `EXEC`.

use hypercache_cluster::survey::Survey;
use hypercache_command as command;
use hypercache_command::context::Locks;
use hypercache_command::families::top_keys::{NO_NODE_FILTER, TopKeys};
use hypercache_command::{Call, Execution, ReplyError, error};
use hypercache_diagnosis::top_keys;
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;

use crate::background::can_wait;
use crate::{Context, NodeState, survey};

/// Whether `run` or `run_locked` replaces the command's handler.
pub fn needs_node(session: &Session, node: &NodeState) -> bool {
    node.cluster.is_some() && can_wait(session) || !node.viewer(session).sees_all_keys()
}

/// Runs the command on the nodes that it covers.
#[cold]
pub fn run(
    call: &Call<'_>,
    session: &mut Session,
    node: &NodeState,
    reply: &mut ReplyWriter,
) -> Result<Execution, ReplyError> {
    session.client.note_command(call.command.id);
    let selected = node.registry.selected(session.selected()).ok_or(error::NO_STORE)?;
    let (query, _) = TopKeys::parse(call.args, &node.registry, selected)?;
    let viewer = node.viewer(session);
    let (mut cx, filter) = (Context { call, session, node }, query.node.clone());
    let flow = survey::run(
        &mut cx,
        (top_keys::candidates(&query, &viewer), &node.registry),
        filter.as_deref(),
        reply,
        move |mut found, reply| {
            top_keys::write(&query, &mut found, &viewer, reply);
            Ok(())
        },
    )?;
    Ok(Execution { flow, ..Execution::default() })
}

/// Runs the command on this node, under the locks of a transaction.
#[cold]
pub fn run_locked<'a>(
    call: &Call<'_>,
    session: &mut Session,
    node: &'a NodeState,
    locks: &mut Locks<'a>,
    reply: &mut ReplyWriter,
) -> Result<Execution, ReplyError> {
    let (registry, viewer) = (&*node.registry, node.viewer(session));
    let selected = registry.selected(session.selected()).ok_or(error::NO_STORE)?;
    let (query, store) = TopKeys::parse(call.args, registry, selected)?;
    if query.node.is_some() {
        return Err(NO_NODE_FILTER);
    }
    let context = command::Context::with_locks(session.stamp(), registry, selected, std::mem::take(locks));
    let ranking = top_keys::candidates(&query, &viewer).0.rank(
        store,
        |shard| context.leads_in(store, shard),
        context.now(),
        |shard, read| context.with_shard_of(store, shard, read),
    );
    *locks = context.into_locks();
    let mut found = Survey { replies: vec![(node.config.node.id.clone(), ranking?)], missing: Vec::new() };
    let mark = reply.len();
    reply.guard(true);
    top_keys::write(&query, &mut found, &viewer, reply);
    reply.end_guard(mark)?;
    Ok(Execution::default())
}
