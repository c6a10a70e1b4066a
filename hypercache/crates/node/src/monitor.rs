//! The thread that updates the rates and readings behind `PREFIXES`, `CLIENT COSTS` and `DIAGNOSE`.

use std::sync::Arc;
use std::time::Duration;

use hypercache_diagnosis::Diagnoser;
use hypercache_system::allocator;

use crate::NodeError;
use crate::stoppable::StoppableThread;

pub fn start(diagnosis: Arc<Diagnoser>) -> Result<StoppableThread, NodeError> {
    StoppableThread::start("insight", move |stop| {
        allocator::disable_thread_cache();
        while stop.sleep(Duration::from_secs(1)) {
            diagnosis.tick();
        }
    })
}
