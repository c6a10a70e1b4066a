//! Redirects cluster-aware clients on the cluster port with `MOVED`, instead of forwarding their commands.

use hypercache_cluster::ClusterMap;
use hypercache_command::{Call, ReplyError};
use hypercache_config::PlacementGroup;
use hypercache_telemetry::catalogue;

use crate::Router;
use crate::plan::{CROSS_SLOT, DOWN, NOT_SERVED, is_publish};

impl Router {
    /// Whether the cluster port redirects commands on this store. Otherwise it forwards them, like the ordinary port.
    pub fn redirects(&self, store: usize) -> bool {
        let stores = self.registry.get(store).zip(self.registry.get(0));
        stores.is_some_and(|(store, default)| {
            !store.keyspace().by_session() && store.group() == default.group()
        })
    }

    /// Checks that this node can serve a command on the cluster port. Fails if the keys span several slots of a sharded
    /// store, or belong to another node.
    ///
    /// Returns none if the command is forwarded as on the plain port. That applies to Pub/Sub messages, to combined replies, to session
    /// stores, whose slots clients cannot compute, and to stores outside the default store's placement group, the only
    /// one that clients learn about.
    pub(super) fn redirect(
        &self,
        map: &ClusterMap,
        call: &Call<'_>,
        store: usize,
    ) -> Option<Result<(), ReplyError>> {
        let spec = call.command.spec;
        let found = self.registry.get(store)?;
        let group = found.group();
        if is_publish(call.command) || spec.combine.is_some() || !self.redirects(store) {
            return None;
        }
        if !spec.answered_by_keys() {
            return Some(Ok(()));
        }
        let mut slots = spec.keys.positions(call.args).map(|at| found.keyspace().slot_of(&call.args[at]));
        let slot = slots.next()?;
        let result = if group.is_sharded() && slots.any(|other| other != slot) {
            Err(CROSS_SLOT)
        } else {
            self.served(map, call, (group, slot))
        };
        if let Err(error) = &result {
            catalogue::CLUSTER_REDIRECTIONS.of(&[error.prefix]).increment(1);
        }
        Some(result)
    }

    fn served(
        &self,
        map: &ClusterMap,
        call: &Call<'_>,
        (group, slot): (PlacementGroup, u16),
    ) -> Result<(), ReplyError> {
        let leader = map.leader(group, slot).ok_or(NOT_SERVED)?;
        if Some(leader.id) == self.view.me() {
            return if self.view.may_serve_at(call.received) { Ok(()) } else { Err(DOWN) };
        }
        let text = format!("{slot} {}:{}", leader.endpoints.cluster.host, leader.endpoints.cluster.port);
        Err(ReplyError::with_prefix("MOVED", text))
    }
}
