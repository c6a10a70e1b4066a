//! The RESP door: accepts connections, reads commands, runs them in place and writes the replies.
//!
//! Each I/O thread has a runtime of its own; commands run on the thread that read them. A connection stays on the thread it was given to, unless
//! that rests for want of processors.

mod adaptation;
#[cfg(test)]
mod admission_tests;
pub mod connection;
pub mod databases;
pub mod dispatch;
pub mod listener;
#[cfg(test)]
mod moving_tests;
mod read_only;
mod round;
pub mod scripting;
pub mod seating;
mod transport;
pub mod unix_socket;
pub mod worker;

pub use dispatch::Dispatch;
pub use listener::Listener;

use std::sync::Arc;

use tokio::sync::watch;

use crate::admin::NodeState;
use crate::client::Clients;
use crate::client::pause::Pause;
use crate::client::settings::Settings;
use crate::durability::Durability;
use crate::engine::Executor;
use crate::security::Authenticator;
use crate::server::seating::Seating;
use crate::store::Registry;
use crate::telemetry::Telemetry;
use crate::tls::Tls;

/// What all connections share.
pub struct Shared {
    /// Runs the commands.
    pub executor: Arc<dyn Executor>,
    /// The stores whose keys they name.
    pub registry: Arc<Registry>,
    /// Who is connected.
    pub clients: Arc<Clients>,
    /// Which thread serves whom.
    pub seating: Arc<Seating>,
    /// Knows whether clients have to authenticate.
    pub authenticator: Arc<Authenticator>,
    /// Limits that may change while the node runs.
    pub settings: Arc<Settings>,
    /// Holds commands back while `CLIENT PAUSE` is in force.
    pub pause: Arc<Pause>,
    /// What changes wait for until they are acknowledged.
    pub durability: Arc<Durability>,
    /// How connections are encrypted.
    pub tls: Arc<Tls>,
    /// Measures and tells.
    pub telemetry: Telemetry,
    /// Becomes true when connections are to finish.
    pub stopping: watch::Receiver<bool>,
}

impl Shared {
    /// What those share that come to this node.
    pub fn of(state: &NodeState, executor: Arc<dyn Executor>, stopping: watch::Receiver<bool>) -> Self {
        Self {
            executor,
            registry: Arc::clone(&state.registry),
            clients: Arc::clone(&state.clients),
            seating: Arc::new(Seating::new(Arc::clone(&state.io_threads))),
            authenticator: Arc::clone(&state.authenticator),
            settings: Arc::clone(&state.settings),
            pause: Arc::clone(&state.pause),
            durability: Arc::clone(&state.durability),
            tls: Arc::clone(&state.tls),
            telemetry: state.telemetry.clone(),
            stopping,
        }
    }
}
