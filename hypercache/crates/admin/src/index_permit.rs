//! Ties the permission check of a search to the index that it uses.
//!
//! An index can be dropped and created again with other prefixes at any time. An ID is never used again, so if a name has
//! the same ID before and after a command, the command has used the definition that was checked.

use hypercache_command::families::search::{index_name, no_such_index};
use hypercache_command::{Call, ReplyError, error};
use hypercache_resp::Args;
use hypercache_session::Session;
use hypercache_store::Store;

use crate::NodeState;

/// The ID of the index that the user may read, or none for an unrestricted user.
#[derive(Clone, Copy)]
pub struct Permit(Option<u64>);

impl Permit {
    pub(super) fn new(call: &Call<'_>, session: &Session, node: &NodeState) -> Result<Self, ReplyError> {
        if session.user.as_ref().is_some_and(|user| user.is_unrestricted()) {
            return Ok(Self(None));
        }
        let indexes = node.registry.selected(session.selected()).ok_or(error::NO_STORE)?.indexes();
        let index = indexes.iter().find(|index| Some(index.name()) == index_name(call.args));
        let index = index.ok_or_else(|| no_such_index(call.args))?;
        node.authenticator.check_index(call, session, index)?;
        Ok(Self(Some(index.id)))
    }

    /// Fails if the index has been dropped since. The caller then discards the reply, or the error.
    pub(super) fn confirm(self, store: &Store, args: Args<'_>) -> Result<(), ReplyError> {
        let exists = |id| store.indexes().iter().any(|index| index.id == id);
        if self.0.is_none_or(exists) { Ok(()) } else { Err(no_such_index(args)) }
    }
}
