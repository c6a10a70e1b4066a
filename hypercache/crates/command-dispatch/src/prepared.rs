//! The executor for commands that may need the Raft group before they are routed.

use std::hint::cold_path;
use std::sync::Arc;

use hypercache_command::spec::{Flags, Run};
use hypercache_command::{Call, Execution, ReplyError};
use hypercache_command_engine::Executor;
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;

use crate::{Admin, Dispatch, Handler, Services};

/// Lets [`Admin`] create databases, drop indexes and change the cluster's users or libraries. Passes the
/// command to `inner` unless `Admin` has answered or held the command.
pub struct Prepared<E> {
    inner: E,
    node: Arc<Services>,
    admin: Arc<dyn Admin>,
}

impl<E> Prepared<E> {
    /// Wraps `inner`, whose commands end in `dispatch`.
    pub fn new(inner: E, dispatch: &Dispatch) -> Self {
        Self { inner, node: Arc::clone(dispatch.services()), admin: Arc::clone(&dispatch.admin) }
    }

    #[inline(always)]
    fn may_edit_shared_state(&self, call: &Call<'_>) -> bool {
        match call.command.spec.run {
            Run::Script(command) => command.changes_libraries(),
            Run::Node(_) => self.node.cluster.is_some() && Handler::of(call.command.spec).is_none(),
            _ => false,
        }
    }
}

impl<E: Executor> Executor for Prepared<E> {
    #[inline(always)]
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if call.command.spec.flags.has_any(Flags::NAMES_DATABASE.and(Flags::FLUSHES)) {
            cold_path();
            if let Some(flow) = self.admin.prepare(call, session, reply)? {
                return Ok(Execution { flow, ..Execution::default() });
            }
        }
        if self.may_edit_shared_state(call)
            && let Some(flow) = self.admin.edit_shared_state(call, session, reply)?
        {
            return Ok(Execution { flow, ..Execution::default() });
        }
        self.inner.execute(call, session, reply)
    }
}
