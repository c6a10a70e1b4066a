//! The RESP server: accepts connections, reads commands, runs them in place and writes the replies.
//!
//! Each I/O thread has its own runtime, and commands run on the thread that read them. A connection stays on its thread
//! unless `adaptation` moves it.

mod adaptation;
pub mod assignments;
pub mod connection;
pub mod executors;
pub mod listener;
#[cfg(test)]
mod moving_tests;
mod round;
mod transport;
pub mod unix_socket;
pub mod worker;

use std::sync::Arc;

use hypercache_command_dispatch::Services;
use hypercache_command_engine::Executor;
pub use listener::Listener;
use tokio::sync::watch;

use crate::assignments::Assignments;

pub struct Shared {
    pub executor: Arc<dyn Executor>,
    /// Held by value, so that a request follows one pointer fewer.
    pub node: Services,
    pub assignments: Arc<Assignments>,
    /// Becomes true when the node shuts down.
    pub stopping: watch::Receiver<bool>,
}

impl Shared {
    pub fn of(node: &Services, executor: Arc<dyn Executor>, stopping: watch::Receiver<bool>) -> Self {
        let assignments = Arc::new(Assignments::new(Arc::clone(&node.io_threads)));
        Self { executor, node: node.clone(), assignments, stopping }
    }
}
