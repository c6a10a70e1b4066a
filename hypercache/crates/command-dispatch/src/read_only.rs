//! Rejects commands that a node cannot run while it follows a Redis primary.

use hypercache_command::error::READ_ONLY;
use hypercache_command::spec::{Flags, Run};
use hypercache_command::{Call, ReplyError};
use hypercache_session::Session;
use hypercache_store::Registry;

const LOADING: ReplyError =
    ReplyError::new("LOADING", "the full sync from the primary is not complete; see INFO replication");

/// While the node follows a Redis primary, only the current link may write. A former link may not write even after a
/// cut-over. No client may read an incomplete data set.
#[inline(always)]
pub fn admit(registry: &Registry, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
    if registry.following.link() == session.link { Ok(()) } else { admit_other(registry, call) }
}

#[cold]
fn admit_other(registry: &Registry, call: &Call<'_>) -> Result<(), ReplyError> {
    let spec = call.command.spec;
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
