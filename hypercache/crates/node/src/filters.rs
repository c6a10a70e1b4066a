//! The thread that maintains the stores' key filters.

use std::sync::Arc;

use hypercache_admin::NodeState;
use hypercache_store::filters::FilterBuilder;
use hypercache_system::allocator;

use crate::NodeError;
use crate::stoppable::StoppableThread;

/// Starts the thread. Stopping it leaves a filter that is being built incomplete.
pub fn start(state: &NodeState) -> Result<StoppableThread, NodeError> {
    let mut builder = FilterBuilder::new(Arc::clone(&state.registry));
    StoppableThread::start("filters", move |stop| {
        allocator::disable_thread_cache();
        while stop.sleep(builder.interval()) {
            builder.run_round();
        }
    })
}
