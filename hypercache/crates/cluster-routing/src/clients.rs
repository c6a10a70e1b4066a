//! The routing of the `CLIENT` subcommands that act on other connections, which may be on any node.
//!
//! Each node numbers its clients from a random offset, so a command goes to all nodes unless it names only known IDs.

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
const ALL_NODES: ReplyError = ReplyError::err(
    "CLIENT KILL without ID runs on every node of the cluster and cannot be used in a transaction",
);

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

/// Whether a command is a `CLIENT KILL` that may match clients of any node.
fn kills_by_filter(call: &Call<'_>) -> bool {
    matches!(call.command.spec.run, Run::Node(NodeCommand::ClientKill)) && named_ids(call).is_empty()
}

impl Router {
    /// Lets the router distinguish this node's clients from those of other nodes.
    pub fn set_clients(&self, clients: Arc<Clients>) {
        self.clients.get_or_init(|| clients);
    }

    /// This node's clients, if this command may also reach the clients of other nodes. Returns `None` for cluster
    /// clients and Sentinels, which address each node themselves.
    fn own_clients(&self, call: &Call<'_>, session: &Session) -> Option<&Arc<Clients>> {
        let is_direct = || session.redirected() || session.on_sentinel_port() || session.client.is_sentinel();
        self.clients.get().filter(|_| acts_on_clients(call.command) && !is_direct())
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
            Run::Node(NodeCommand::ClientPause | NodeCommand::ClientUnpause) => Merge::Alike,
            // `CLIENT KILL ip:port` fails on each node that lacks the client.
            _ if kills_by_filter(call) && call.args.len() == 3 => Merge::Success,
            _ if kills_by_filter(call) => Merge::Sum,
            _ => named_ids(call).iter().any(|id| clients.get(*id).is_none()).then_some(Merge::Sum)?,
        };
        let me = self.view.me().filter(|_| !self.planner(map).is_alone())?;
        Some(Plan::Ask(parts_for(map.live().chain([me]).collect()), Join::Merge(merge)))
    }

    /// Checks that a command in a transaction names only clients of this node.
    pub(super) fn check_queued_clients(
        &self,
        map: &ClusterMap,
        call: &Call<'_>,
        session: &Session,
    ) -> Result<(), ReplyError> {
        match self.own_clients(call, session) {
            Some(_) if kills_by_filter(call) && !self.planner(map).is_alone() => Err(ALL_NODES),
            Some(clients) if named_ids(call).into_iter().any(|id| !clients.has_issued(id)) => Err(OTHER_NODE),
            _ => Ok(()),
        }
    }
}
