//! The thread that looks after the filters of stores.

use std::sync::Arc;

use crate::admin::NodeState;
use crate::node::NodeError;
use crate::node::stoppable::StoppableThread;
use crate::store::filters::FilterKeeper;

/// Starts the thread. A filter that is being built when it stops stays as it is.
pub fn start(state: &NodeState) -> Result<StoppableThread, NodeError> {
    let mut keeper = FilterKeeper::new(Arc::clone(&state.registry));
    StoppableThread::start("filters", move |stop| {
        while stop.sleep(keeper.interval()) {
            keeper.keep();
        }
    })
}
