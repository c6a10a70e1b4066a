//! The routing of the `CLIENT` subcommands that act on other connections, which may be on any node.
//!
//! Each node numbers its clients from a random offset, so a command with an unknown ID is sent to the other nodes.

use std::sync::Arc;

use hypercache_cluster::ClusterMap;
use hypercache_command::spec::{Merge, NodeCommand, Run};
use hypercache_command::{Call, Command, ReplyError};
use hypercache_data::value::number::decimal;
use hypercache_session::{Clients, Session};

use crate::Router;
use crate::plan::{Join, Plan, parts_for};

const OTHER_NODE: ReplyError =
    ReplyError::err("a transaction cannot name a client that is connected to another node");

/// Whether a command can be sent to every node for its clients.
pub fn acts_on_clients(command: &Command) -> bool {
    use NodeCommand::{ClientKill, ClientPause, ClientUnblock, ClientUnpause};
    matches!(command.spec.run, Run::Node(ClientKill | ClientPause | ClientUnblock | ClientUnpause))
}

/// The client IDs in a `CLIENT UNBLOCK` or `CLIENT KILL`.
fn named_ids(call: &Call<'_>) -> Vec<u64> {
    let id = |word: &[u8]| decimal(word).and_then(|id| u64::try_from(id).ok());
    match call.command.spec.run {
        Run::Node(NodeCommand::ClientUnblock) => call.args.get(2).and_then(id).into_iter().collect(),
        Run::Node(NodeCommand::ClientKill) => {
            let option = call.args.from(2).iter().skip_while(|word| !word.eq_ignore_ascii_case(b"ID"));
            option.skip(1).map_while(id).collect()
        }
        _ => Vec::new(),
    }
}

impl Router {
    /// Lets the router distinguish this node's clients from those of other nodes.
    pub fn set_clients(&self, clients: Arc<Clients>) {
        self.clients.get_or_init(|| clients);
    }

    /// This node's clients, if this command may also reach the clients of other nodes. Returns `None` for cluster
    /// clients, which address each node themselves.
    fn own_clients(&self, call: &Call<'_>, session: &Session) -> Option<&Arc<Clients>> {
        self.clients
            .get()
            .filter(|_| acts_on_clients(call.command) && !session.redirected() && !session.on_sentinel_port())
    }

    /// The plan for a command that concerns the clients of other nodes.
    pub(super) fn plan_for_clients(
        &self,
        map: &ClusterMap,
        call: &Call<'_>,
        session: &Session,
    ) -> Option<Plan> {
        // With an outbox, the command is held and planned again, so it does not overtake the forwarded commands.
        let clients = self.own_clients(call, session).filter(|_| session.routing.outbox.is_none())?;
        let merge = match call.command.spec.run {
            Run::Node(NodeCommand::ClientPause | NodeCommand::ClientUnpause) => {
                self.is_unsharded(session.store).then_some(Merge::Alike)?
            }
            _ => {
                let ids = named_ids(call);
                let is_remote = ids.iter().any(|id| clients.get(*id).is_none());
                // A merged reply could not close the caller's own connection.
                (is_remote && !ids.contains(&session.client.id)).then_some(Merge::Sum)?
            }
        };
        let me = self.view.me()?;
        Some(Plan::Ask(parts_for(map.live().chain([me]).collect()), Join::Merge(merge)))
    }

    /// Checks that a command in a transaction names only clients of this node.
    pub(super) fn check_queued_clients(&self, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
        let is_remote =
            |clients: &Arc<Clients>| named_ids(call).into_iter().any(|id| !clients.has_issued(id));
        if self.own_clients(call, session).is_some_and(is_remote) { Err(OTHER_NODE) } else { Ok(()) }
    }
}
