//! Deletes the documents of a search index, for `FT.DROPINDEX .. DD`. It runs as a bulk job.

use hypercache_command::ReplyError;
use hypercache_search::Definition;

use crate::Context;
use crate::bulk_jobs::{Documents, Request, Task};

/// Returns the job, which the caller runs with `Task::run_to_end` on a thread that may block.
///
/// # Errors
/// The user may not delete the keys, or the store does not accept writes.
pub(super) fn prepare(cx: &Context<'_>, definition: &Definition) -> Result<Task, ReplyError> {
    let documents = Documents {
        index: String::from_utf8_lossy(&definition.name).into_owned(),
        type_name: definition.key_type.type_name().to_owned(),
        prefixes: definition.prefixes.iter().map(|prefix| prefix.to_vec()).collect(),
    };
    cx.node.bulk_jobs.prepare(Request::deleting(documents), cx.session)
}
