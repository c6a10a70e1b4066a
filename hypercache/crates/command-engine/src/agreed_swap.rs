//! Applies a `SWAPDB` that the cluster has committed to its metadata.

use std::net::SocketAddr;
use std::sync::Arc;

use hypercache_command::context::Swap;
use hypercache_command::{Context, ReplyError, error};
use hypercache_session::session::Frontend;
use hypercache_session::{Client, Session};

use crate::Engine;

impl Engine {
    /// Exchanges the keys of two stores together with the numbers that identify them in the replication stream, so an
    /// entry reaches the same keys whether or not a replica has swapped yet. Blocked, watching and tracking clients are
    /// notified as for any `SWAPDB`.
    ///
    /// # Errors
    /// The stores cannot be exchanged, a script holds them for too long, or the manifest cannot be written.
    pub fn swap_as_agreed(&self, left: usize, right: usize) -> Result<(), ReplyError> {
        let store = self.registry.get(0).ok_or(error::NO_STORE)?;
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        let mut session = Session::new(Arc::new(Client::new(0, nowhere, nowhere)), Frontend::Resp, None, 0);
        let mut context = Context::unlocked(session.stamp(), &self.registry, store);
        context.begin();
        while !context.swap(left, right, self.registry.epoch(), Swap::Cluster)? {}
        if let Some(aside) = context.take_aside() {
            self.handle_side_effects(*aside, (&session.client, store), context.locks());
        }
        self.commit(context.locks(), &mut session);
        self.serve_blocked(context.locks(), &mut session);
        Ok(())
    }
}
