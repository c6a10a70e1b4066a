//! Keeps a primary from replacing data unless the operator has asked for that.

use std::net::SocketAddr;
use std::time::Instant;

use hypercache_cluster_routing::local::{Failure, LocalClient};
use hypercache_command::ReplyError;
use hypercache_config::{EmptyPrimary, ServerAddress};
use hypercache_resp::frame::Frame;
use hypercache_session::identity::Identity;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::redis_replication::LinkDeclined;

use crate::follower::Follower;
use crate::follower::state::State;

/// Why a primary is not followed.
#[derive(Debug, Clone, Copy)]
pub(super) enum FollowRefusal {
    HasData,
    CutOver,
    AppliedBefore,
}

impl FollowRefusal {
    /// Logs the refusal, and returns it as an error reply. `origin` describes what named the primary.
    pub(super) fn report(self, origin: &str, primary: &ServerAddress) -> ReplyError {
        let reason = match self {
            Self::HasData => "this server has data that did not come from it",
            Self::CutOver => "this server was cut over with REPLICAOF NO ONE",
            Self::AppliedBefore => "this server has been a primary since a start with that address",
        };
        let message = format!(
            "{origin} names the primary {primary}, which is not followed because {reason}. To replace all data \
             with the primary's, send REPLICAOF {} {} GUARD",
            primary.host, primary.port
        );
        LinkDeclined { primary: &primary.to_string(), message: &message }.emit();
        ReplyError::text(message)
    }
}

/// Whether a full sync that brings `offered` items suggests that the primary has lost its data. A primary that restarts
/// empty has a new replication ID, and its clients may write some keys before the sync.
pub fn is_loss(own: u64, offered: u64, is_same_history: bool) -> bool {
    if is_same_history { offered == 0 && own > 0 } else { offered.saturating_mul(2) < own }
}

impl Follower {
    /// The number of keys and function libraries that a full sync replaces, on all nodes. Blocks.
    pub(super) fn count_items(&self) -> Result<u64, ReplyError> {
        let registry = &self.node.registry;
        let count = |client: &mut LocalClient| {
            let only = registry.following.only();
            let mut items = only.map_or(self.node.scripting.census().libraries as u64, |_| 0);
            for store in registry.named().filter(|store| only.is_none_or(|index| index == store.index())) {
                client.call(["SELECT", &store.index().to_string()])?;
                if let Frame::Integer(keys) = client.call(["DBSIZE"])? {
                    items += keys.unsigned_abs();
                }
            }
            Ok(items)
        };
        // Other nodes accept the primary's identity only with a link number other than 0. Any such number may read
        // complete data.
        let identity = (Some(Identity::of_primary()), registry.following.link().max(1));
        let counted = self.local.with_client((0, SocketAddr::from(([0; 4], 0))), identity, count)?;
        counted.map_err(|failure: Failure| failure.error)
    }

    /// Whether the link of `state` refuses a primary that has lost its data.
    pub(super) fn guards(&self, state: &State) -> bool {
        let policy = self.settings.lock().empty_primary;
        !state.is_confirmed
            && (policy == EmptyPrimary::Hold || policy == EmptyPrimary::Auto && state.is_guarded())
    }

    /// Whether `replicaof.guard` is false.
    pub(super) fn is_unguarded(&self) -> bool {
        self.settings.lock().is_unguarded
    }

    /// Applies `replicaof.address`. Returns false if the cluster is not ready.
    pub(super) fn apply_configured(&self) -> Result<bool, ReplyError> {
        let (has_guard, cluster) = (!self.is_unguarded(), self.node.cluster.as_ref());
        let address = self.settings.lock().address.clone();
        if cluster.is_some_and(|it| !it.view().may_serve_at(Instant::now())) || self.check_ready().is_err() {
            return Ok(false);
        }
        if address.is_none() && cluster.is_some_and(|it| State::of(&it.metadata()).configured_by.is_none()) {
            return Ok(true);
        }
        let (has_data, mut objection) =
            (cluster.is_some() && address.is_some() && self.count_items()? > 0, None);
        self.update(|state| {
            let new;
            (new, objection) = match cluster {
                Some(cluster) => state.after_member_start(address.as_ref(), cluster.me(), has_data),
                None => state.after_start(address.as_ref(), has_guard),
            };
            (new != *state).then_some(new)
        })?;
        if let Some((objection, primary)) = objection.zip(address) {
            drop(objection.report("the configuration", &primary));
        }
        Ok(true)
    }
}
