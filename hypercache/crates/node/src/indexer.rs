//! The thread that builds and updates search indexes.

use std::sync::Arc;
use std::time::Duration;

use hypercache_admin::{NodeState, indexes};
use hypercache_command::search;
use hypercache_command::search::Indexer;

use crate::NodeError;
use crate::stoppable::StoppableThread;

const WHILE_LOADING: Duration = Duration::from_millis(100);

pub fn start(state: Arc<NodeState>) -> Result<StoppableThread, NodeError> {
    search::export_metrics(&state.telemetry, &state.registry);
    StoppableThread::start("indexer", move |stop| {
        let mut indexer = Indexer::default();
        let mut round = || {
            if state.durability.loading.is_active() {
                WHILE_LOADING
            } else {
                indexes::drop_idle(&state);
                indexer.run_round(&state.registry, &state.telemetry)
            }
        };
        state.telemetry.scope(|| while stop.sleep(round()) {});
    })
}
