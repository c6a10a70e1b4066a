//! Ties the permission check of `FT.SEARCH` and `FT.INFO` to the index that they use.
//!
//! An index can be dropped and created again with other prefixes at any time. An ID is never used again, so if a name has
//! the same ID before and after a command, the command has used the definition that was checked.

use crate::admin::NodeState;
use crate::client::Session;
use crate::command::Call;
use crate::command::Execution;
use crate::command::ReplyError;
use crate::command::error;
use crate::resp::ReplyWriter;
use crate::store::Store;

/// The ID of the index that the user may read, or none for an unrestricted user.
#[derive(Clone, Copy)]
pub(super) struct Permit(Option<u64>);

impl Permit {
    pub(super) fn new(call: &Call<'_>, session: &Session, node: &NodeState) -> Result<Self, ReplyError> {
        if session.user.as_ref().is_some_and(|user| user.is_unrestricted()) {
            return Ok(Self(None));
        }
        let (name, indexes) = (&call.args[1], selected(session, node)?.indexes());
        let index =
            indexes.iter().find(|index| index.name() == name).ok_or_else(|| error::no_such_index(name))?;
        node.authenticator.check_index(call, session, index)?;
        Ok(Self(Some(index.id)))
    }

    /// Fails if the index has been dropped since. The caller then discards the reply, or the error.
    pub(super) fn confirm(self, store: &Store, name: &[u8]) -> Result<(), ReplyError> {
        let exists = |id| store.indexes().iter().any(|index| index.id == id);
        if self.0.is_none_or(exists) { Ok(()) } else { Err(error::no_such_index(name)) }
    }
}

fn selected<'a>(session: &Session, node: &'a NodeState) -> Result<&'a Store, ReplyError> {
    node.registry.selected(session.selected()).ok_or(error::NO_STORE)
}

/// Calls `run`, which runs the command's handler on this thread.
#[cold]
pub fn run(
    call: &Call<'_>,
    session: &mut Session,
    node: &NodeState,
    reply: &mut ReplyWriter,
    run: impl FnOnce(&mut Session, &mut ReplyWriter) -> Result<Execution, ReplyError>,
) -> Result<Execution, ReplyError> {
    let (permit, mark) = (Permit::new(call, session, node)?, reply.len());
    let outcome = run(session, reply);
    let confirmed = selected(session, node).and_then(|store| permit.confirm(store, &call.args[1]));
    confirmed.inspect_err(|_| reply.truncate(mark)).and(outcome)
}
