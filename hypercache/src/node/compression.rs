//! The thread that compresses cold values, and logs the events of compression.

use std::sync::Arc;
use std::time::Duration;

use crate::admin::NodeState;
use crate::clock::unix_millis;
use crate::config::environment::FORCE_COMPRESSION_VARIABLE;
use crate::node::NodeError;
use crate::node::stoppable::StoppableThread;
use crate::store::compression::Compressor;
use crate::store::compression::report;

pub fn start(state: &NodeState) -> Result<StoppableThread, NodeError> {
    if std::env::var_os(FORCE_COMPRESSION_VARIABLE).is_some_and(|value| !value.is_empty()) {
        state.registry.force_compression();
    }
    let compressor = Compressor::new(Arc::clone(&state.registry));
    let (registry, telemetry) = (Arc::clone(&state.registry), state.telemetry.clone());
    StoppableThread::start_in_background("compression", move |stop| {
        let mut pause = Duration::ZERO;
        while stop.sleep(pause) {
            pause = compressor.run_round(unix_millis);
            report(&registry, &telemetry);
        }
    })
}
