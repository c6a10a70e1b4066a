//! The thread that compresses cold values.

use std::sync::Arc;

use crate::admin::NodeState;
use crate::allocator;
use crate::clock::unix_millis;
use crate::config::environment::FORCE_COMPRESSION_VARIABLE;
use crate::node::NodeError;
use crate::node::stoppable::StoppableThread;
use crate::store::compression::Compressor;

pub fn start(state: &NodeState) -> Result<StoppableThread, NodeError> {
    if std::env::var_os(FORCE_COMPRESSION_VARIABLE).is_some_and(|value| !value.is_empty()) {
        state.registry.force_compression();
    }
    let compressor = Compressor::new(Arc::clone(&state.registry));
    StoppableThread::start("compression", move |stop| {
        allocator::disable_thread_cache();
        while stop.sleep(compressor.run_round(unix_millis)) {}
    })
}
