//! Drops the index definitions of the stores that a client flushes.
//!
//! The flush handlers know nothing of this, so a flush that is replayed or replicated drops no index. A plain flush is
//! held until the definitions are gone. A transaction or a script drops them after it has released its locks, before it
//! replies.

use std::sync::Arc;

use hypercache_command::families::database::is_valid_flush;
use hypercache_command::spec::StoreAccess;
use hypercache_command::{Call, Flow, ReplyError};
use hypercache_session::Session;
use hypercache_session::hold::Hold;

use crate::background::block_in_place;
use crate::indexes::definitions;
use crate::indexes::definitions::Definitions;
use crate::shared_state::Editor;
use crate::store::audit;
use crate::{NodeState, background};

/// The IDs of the indexes that a flush drops. A flush from a Redis primary drops none, because each full sync begins
/// with a flush.
fn flushed_by(call: &Call<'_>, session: &Session, node: &NodeState) -> Vec<u64> {
    let mut ids = Vec::new();
    let (is_all, following) =
        (matches!(call.command.spec.stores, Some(StoreAccess::All)), &node.registry.following);
    let is_read_only = if is_all { following.link() != 0 } else { following.covers(session.store) };
    if session.link == 0 && !is_read_only {
        for store in node.registry.all().filter(|store| is_all || store.selected() == session.selected()) {
            definitions::read(node.cluster.as_deref(), store, |all| ids.extend(all.iter().map(|it| it.id)));
        }
    }
    ids
}

/// Blocks the thread.
fn drop_indexes(node: &NodeState, ids: &[u64], editor: &Editor) -> Result<(), ReplyError> {
    for definitions in node.registry.all().map(|store| Definitions::of(node, store)) {
        let mut indexes = definitions.all();
        indexes.retain(|index| ids.contains(&index.id));
        if !indexes.is_empty() {
            definitions.remove(&indexes, "flush", editor)?;
        }
    }
    Ok(())
}

/// Holds a flush while its indexes are dropped. Returns none if the flush can proceed.
pub fn hold(
    call: &Call<'_>,
    session: &mut Session,
    node: &Arc<NodeState>,
) -> Result<Option<Flow>, ReplyError> {
    let previous = session.hold.take().filter(|hold| hold.database == Hold::NO_DATABASE);
    if let Some(error) = previous.and_then(|hold| hold.failure()) {
        return Err(error);
    }
    let ids = flushed_by(call, session, node);
    let will_run_now = || {
        session.transaction.is_none()
            && is_valid_flush(call.args)
            && !node.durability.loading.is_active()
            && node.registry.script_gate.overdue().is_none()
            && node.durability.admit_to_any(&node.registry).is_ok()
            && node.router.as_ref().is_none_or(|router| {
                router.check_leader_not_busy(call, session).is_ok()
                    && router.admit_split_write(&router.view.map(), call, session.store).is_ok()
            })
    };
    if ids.is_empty() || !will_run_now() {
        return Ok(None);
    }
    // If forwarded commands precede the flush, the flush waits for their replies and is then checked again.
    if session.routing.outbox.is_none() {
        let editor = Editor::of(session);
        let work = move |node: &NodeState| drop_indexes(node, &ids, &editor);
        session.hold = Some(Box::new(background::hold("flush", Hold::NO_DATABASE, node, work)?));
    }
    Ok(Some(Flow::Hold))
}

/// Remembers the indexes of a flush that has run in a transaction or a script, for `finish`.
pub fn note(call: &Call<'_>, session: &mut Session, node: &NodeState) {
    let mut ids = flushed_by(call, session, node);
    ids.retain(|id| !session.flushed_indexes.contains(id));
    session.flushed_indexes.append(&mut ids);
}

/// Drops the indexes that `note` has remembered. The keys are gone already, so a failure is only logged.
pub fn finish(session: &mut Session, node: &NodeState) {
    let (ids, editor) = (std::mem::take(&mut session.flushed_indexes), Editor::of(session));
    if let Err(error) = block_in_place(|| node.telemetry.scope(|| drop_indexes(node, &ids, &editor))) {
        let message = &format!("a flush has left search indexes in place: {}", error.text);
        audit::refused(&session.store.to_string(), message, &editor);
    }
}
