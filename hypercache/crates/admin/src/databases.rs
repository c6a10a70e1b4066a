//! Work that may need the Raft group before a command is routed: creating a numbered database before the first command
//! that names it, dropping search indexes before a flush, and passing changes to users and libraries to `shared_state`.

pub mod creation;

use std::sync::Arc;

use hypercache_command::families::database::unused_databases;
use hypercache_command::spec::{Flags, Run, SessionCommand};
use hypercache_command::{Call, Flow, ReplyError};
use hypercache_command_dispatch::read_only;
use hypercache_resp::ReplyWriter;
use hypercache_session::{CloseReason, Session};
use hypercache_store::Selected;

use crate::administration::Administration;
use crate::shared_state::Editor;
use crate::{background, indexes, shared_state, store};

impl Administration {
    /// Returns none if the command can run now.
    pub(super) fn prepare_databases(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Flow>, ReplyError> {
        if call.command.spec.flags.has(Flags::FLUSHES) {
            return indexes::flush::hold(call, session, &self.node);
        }
        let previous = session.hold.take();
        for index in unused_databases(call.command, call.args, &self.node.registry) {
            let failure =
                previous.as_ref().filter(|hold| hold.database == index).and_then(|hold| hold.failure());
            match failure.map_or_else(|| self.create(index, session), Err) {
                Ok(true) => {}
                Ok(false) => return Ok(Some(Flow::Hold)),
                Err(error) => {
                    refuse(call, session, index, &error);
                    return Err(error);
                }
            }
        }
        self.swap_in_cluster(call, session, reply)
    }

    /// Returns whether the database exists now. If not, the command is to be held.
    fn create(&self, index: usize, session: &mut Session) -> Result<bool, ReplyError> {
        let editor = Editor::of(session);
        if self.node.cluster.is_none() && !self.node.durability.loading.is_active() {
            return creation::create(&self.node, index, &editor).map(|()| true);
        }
        // If forwarded commands precede this command, it waits for their replies and is then checked again.
        if session.routing.outbox.is_none() {
            session.hold = Some(Box::new(self.creations.begin(&self.node, index, editor)?));
        }
        Ok(false)
    }

    /// Commits a `SWAPDB` of two numbered databases to the cluster metadata, so that their replicas follow.
    fn swap_in_cluster(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Flow>, ReplyError> {
        let node = &*self.node;
        let is_swap = || call.command.spec.flags.has(Flags::SWAPS_STORES) && session.transaction.is_none();
        let Some(cluster) = node.cluster.as_ref().filter(|_| is_swap()) else { return Ok(None) };
        let database = |at: usize| node.registry.find(&call.args[at]).filter(|store| store.is_database());
        let (Some(left), Some(right)) = (database(1), database(2)) else { return Ok(None) };
        if node.durability.loading.is_active() || !cluster.has_metadata() {
            return Ok(None);
        }
        if session.routing.outbox.is_some() {
            return Ok(Some(Flow::Hold));
        }
        node.durability.admit_to_any(&node.registry)?;
        if let Some(router) = &node.router {
            // The swap itself waits for a missing leader.
            let admitted = router.admit_split_write(&router.view.map(), call, session.store);
            admitted.or_else(|error| if error.not_run().is_some() { Ok(()) } else { Err(error) })?;
        }
        self.admit(call, session)?;
        store::clustered::swap((left.index(), right.index()), call, session, cluster, reply).map(Some)
    }

    /// Runs a command that changes the cluster's users or libraries. Returns none for any other command, and in a
    /// transaction.
    pub(super) fn run_if_edit(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Flow>, ReplyError> {
        if session.transaction.is_some() || !shared_state::is_edit(call, &self.node) {
            return Ok(None);
        }
        if session.routing.outbox.is_some() {
            return Ok(Some(Flow::Hold));
        }
        self.admit(call, session)?;
        let (node, editor) = (Arc::clone(&self.node), Editor::of(session));
        let edit = move |call: &Call<'_>, reply: &mut ReplyWriter| {
            node.telemetry.scope(|| shared_state::execute(call, &editor, &node, reply))
        };
        background::on_thread("shared-state", call, session, reply, edit).map(Some)
    }

    /// Does the checks and the bookkeeping of `Routed` and `Dispatch` for a command that does not reach them.
    fn admit(&self, call: &Call<'_>, session: &mut Session) -> Result<(), ReplyError> {
        if let Some(overdue) = self.node.registry.script_gate.overdue()
            && !call.command.spec.flags.has(Flags::ALLOW_BUSY)
        {
            return Err(ReplyError::busy(overdue));
        }
        read_only::admit(&self.node.registry, call, session)?;
        if let Some(router) = &self.node.router {
            router.check_leader_not_busy(call, session)?;
        }
        self.engine.evict_for(call, session)?;
        session.client.note_command(call.command.id);
        session.called = true;
        let monitors = &self.node.profiler.monitors;
        if monitors.any() {
            monitors.show(call.command, call.args, session.store, session.origin());
        }
        Ok(())
    }
}

/// Protects a client whose database could not be created.
///
/// Some client libraries ignore an error from `SELECT` and continue in the previous database, where a `FLUSHDB` would
/// delete other keys. So the connection loses its selection and is closed; the client selects again when it reconnects.
fn refuse(call: &Call<'_>, session: &mut Session, index: usize, error: &ReplyError) {
    if session.transaction.is_some() {
        session.fail_transaction();
    } else if matches!(call.command.spec.run, Run::Session(SessionCommand::Select))
        && error.prefix != "ERR"
        && session.may_wait()
    {
        session.select(Selected { index, incarnation: 0 });
        session.client.disconnect(CloseReason::Killed);
    }
}
