//! Runs the commands that read an index on search threads while the client is parked, so that no other client waits for
//! them.

use std::sync::{Arc, LazyLock};
use std::time::Instant;

use hypercache_command::context::Locks;
use hypercache_command::families::search::error_of;
use hypercache_command::search::Query;
use hypercache_command::{Call, Execution, ReplyError, error};
use hypercache_session::Session;
use tokio::runtime::Runtime;

use crate::index_permit::Permit;
use crate::{Context, NodeState, background};

/// Only this runtime's blocking pool is used, which starts threads on demand and ends idle threads. With more threads
/// than cores, short searches can overtake long searches.
static THREADS: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads((2 * cores).max(16))
        .thread_name("search")
        .build()
});

pub fn run(
    call: &Call<'_>,
    session: &mut Session,
    node: &NodeState,
    permit: Permit,
) -> Result<Execution, ReplyError> {
    session.client.note_command(call.command.id);
    let (registry, selected) = (Arc::clone(&node.registry), session.selected());
    let (touches, began) = (!session.client.no_touch(), Instant::now());
    let flow = background::run_with(
        &mut Context { call, session, node },
        |job| match &*THREADS {
            Ok(threads) => {
                threads.spawn_blocking(job);
                Ok(())
            }
            Err(error) => Err(error.kind().into()),
        },
        move |parked, reply| {
            let (args, is_awaited) = (parked.args.view(), || parked.while_waiting(|| ()).is_some());
            let store = registry.selected(selected).ok_or(error::NO_STORE)?;
            let mut locks = Locks::for_whole_node(&registry);
            let query = Query::new(&registry, store, &mut locks).for_client(began, touches, &is_awaited);
            let result = query.run(args, reply).map_err(|failure| error_of(failure, args));
            permit.confirm(store, args).and(result)
        },
    )?;
    Ok(Execution { flow, ..Execution::default() })
}
