//! Rejects commands that cannot run while a store follows a Redis primary.

use hypercache_command::error::READ_ONLY;
use hypercache_command::spec::{Flags, Run, StoreAccess};
use hypercache_command::{Call, ReplyError};
use hypercache_session::Session;
use hypercache_store::Registry;

const LOADING: ReplyError =
    ReplyError::new("LOADING", "the full sync from the primary is not complete; see INFO replication");

/// Only the current link may write to a store that follows a Redis primary. A former link may not write even after a
/// cut-over. No client may read an incomplete data set.
#[inline(always)]
pub fn admit(registry: &Registry, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
    if registry.following.link() == session.link {
        Ok(())
    } else {
        admit_other(registry, call, session, None)
    }
}

/// As `admit`, for a session that is not the current link. `selected` is the store that its transaction has selected.
#[cold]
pub fn admit_other(
    registry: &Registry,
    call: &Call<'_>,
    session: &Session,
    selected: Option<usize>,
) -> Result<(), ReplyError> {
    let spec = call.command.spec;
    let is_used = |store| uses_store(registry, call, selected.unwrap_or(session.store), store);
    if session.link == 0 && !registry.following.only().map_or(registry.following.covers_all(), is_used) {
        return Ok(());
    }
    let uses_data = match spec.run {
        Run::Data(_) => true,
        Run::Script(command) => command.is_call(),
        _ => false,
    };
    match () {
        () if spec.flags.has(Flags::WRITE) => Err(READ_ONLY),
        () if uses_data && registry.following.is_loading() => Err(LOADING),
        () => Ok(()),
    }
}

fn uses_store(registry: &Registry, call: &Call<'_>, selected: usize, store: usize) -> bool {
    let access = call.command.spec.store_access(call.args);
    let is_named = |at| registry.find(&call.args[at]).is_some_and(|it| it.index() == store);
    access.named(call.args).any(is_named)
        || match access {
            StoreAccess::All => true,
            StoreAccess::None | StoreAccess::Named(_) => false,
            _ => selected == store,
        }
}
