//! Routing for unsharded stores, whose leader runs every command that uses the store, whether or not it names keys.
//!
//! A command, transaction or script that uses an unsharded store cannot use a store of another placement group. That holds
//! even if one node leads both, so that an application does not start to fail when a leader moves.

use hypercache_cluster::NodeId;
use hypercache_command::spec::{Flags, Merge, NodeCommand, Run, ScriptCommand, SessionCommand};
use hypercache_command::{Call, Command, ReplyError};
use hypercache_config::PlacementGroup;
use hypercache_resp::{Args, OwnedArgs};

use crate::plan::{Anchor, Join, Part, Plan, Planner, is_publish};
use crate::relay::RELAY;
use crate::store_wide::is_store_wide;

/// The stores of a command, transaction or script are in several placement groups, and one of them is unsharded.
pub const CROSS_GROUP: ReplyError = ReplyError::err(
    "these stores are in different placement groups, so one command, transaction or script cannot use both",
);
const FLUSHALL_ACROSS_GROUPS: ReplyError = ReplyError::err(
    "FLUSHALL cannot be used in a transaction or a script, because some stores are in another placement group; \
     use FLUSHDB",
);

/// The first partition of a store, which is the only one of an unsharded store.
const LEADER: Anchor = Anchor::Partition(0);

/// Whether a command reads or changes the selected store. A script counts even if it declares no keys.
pub fn uses_store(command: &Command) -> bool {
    command.spec.answered_by_keys() || is_store_wide(command)
}

/// Whether a command uses only the keys that it names in the selected store, and never waits. On an unsharded store, all
/// such commands have the same plan.
#[inline]
pub fn is_plain(command: &Command) -> bool {
    let spec = command.spec;
    matches!(spec.run, Run::Data(_))
        && !spec.flags.has_any(Flags::BLOCKING.and(Flags::WRAPPED))
        && spec.other_store.is_none()
        && spec.undeclared_keys.is_none()
        && spec.answered_by_keys()
}

/// Whether a command uses no store, but is best run by an unsharded store's leader if it is part of a transaction.
pub fn prefers_leader(command: &Command) -> bool {
    use ScriptCommand::{ScriptExists, ScriptFlush, ScriptLoad, ScriptShow};
    is_publish(command)
        || matches!(
            command.spec.run,
            Run::Script(ScriptExists | ScriptFlush | ScriptLoad | ScriptShow)
                | Run::Node(
                    NodeCommand::ClientPause
                        | NodeCommand::ClientUnpause
                        | NodeCommand::Wait
                        | NodeCommand::WaitAof
                )
        )
}

/// Checks that stores of these groups can be used together, and returns the group if it is unsharded.
pub fn common_group(
    mut groups: impl Iterator<Item = PlacementGroup>,
) -> Result<Option<PlacementGroup>, ReplyError> {
    let Some(first) = groups.next() else { return Ok(None) };
    if groups.any(|group| group != first && !(group.is_sharded() && first.is_sharded())) {
        return Err(CROSS_GROUP);
    }
    Ok(Some(first).filter(|group| !group.is_sharded()))
}

impl Planner<'_> {
    /// The placement group of a store, if the store exists. A resharded store's group comes from the map, because this
    /// node may not have switched the store yet.
    #[inline]
    pub fn group(&self, store: usize) -> Option<PlacementGroup> {
        let own = self.registry.get(store)?.group();
        Some(self.map.resharded.get(&store).map_or(own, |resharded| resharded.group))
    }

    /// The placement group of a store, if the store is unsharded.
    #[inline]
    pub fn unsharded(&self, store: usize) -> Option<PlacementGroup> {
        self.group(store).filter(|group| !group.is_sharded())
    }

    /// The leader of an unsharded group.
    #[inline]
    pub fn leader(&self, group: PlacementGroup) -> Option<NodeId> {
        self.map.placements.get(&group)?.first()?.leader
    }

    /// The leader of a store, if the store is unsharded and another node leads it.
    #[inline]
    pub fn remote_leader(&self, store: usize) -> Option<NodeId> {
        self.leader(self.unsharded(store)?).filter(|leader| Some(*leader) != self.me)
    }

    /// The store that is selected after a command.
    pub fn store_after(&self, command: &Command, args: Args<'_>, store: usize) -> usize {
        if !matches!(command.spec.run, Run::Session(SessionCommand::Select)) {
            return store;
        }
        args.get(1).and_then(|name| self.registry.find(name)).map_or(store, |found| found.index())
    }

    /// Adds the store that each command of a transaction runs in, given the store of the first.
    pub fn with_stores<'r>(
        &self,
        requests: impl Iterator<Item = (&'static Command, Args<'r>)>,
        first: usize,
    ) -> impl Iterator<Item = (&'static Command, Args<'r>, usize)> {
        requests.scan(first, |store, (command, args)| {
            let after = self.store_after(command, args, *store);
            Some((command, args, std::mem::replace(store, after)))
        })
    }

    /// The placement groups of the stores that a command uses.
    pub fn groups_of(&self, command: &Command, args: Args<'_>, store: usize) -> [Option<PlacementGroup>; 2] {
        let other = command.spec.other_store.and_then(|plan| plan(args, self.registry).ok()?);
        [self.group(store).filter(|_| uses_store(command)), other.and_then(|(other, _)| self.group(other))]
    }

    /// Checks the destination of a `MOVE` or `COPY`.
    #[inline]
    pub fn check_other_store(&self, call: &Call<'_>, store: usize) -> Result<(), ReplyError> {
        if call.command.spec.other_store.is_none() {
            return Ok(());
        }
        common_group(self.groups_of(call.command, call.args, store).into_iter().flatten()).map(drop)
    }

    /// Whether a command that needs several nodes on a sharded store can be part of a transaction or script in `group`.
    ///
    /// # Errors
    /// It is a `FLUSHALL`, and not all stores are in this group.
    pub(super) fn runs_within(&self, command: &Command, group: PlacementGroup) -> Result<bool, ReplyError> {
        if command.spec.flags.has(Flags::EVERY_STORE)
            && self.registry.named().any(|store| self.group(store.index()) != Some(group))
        {
            return Err(FLUSHALL_ACROSS_GROUPS);
        }
        Ok(uses_store(command) || prefers_leader(command))
    }

    /// The plan for a command without keys, if the leader of the selected store runs it.
    pub(super) fn plan_on_leader(&self, call: &Call<'_>, store: usize) -> Option<Plan> {
        let leader = self.leader(self.unsharded(store)?)?;
        let is_here = Some(leader) == self.me;
        if matches!(
            call.command.spec.run,
            Run::Script(
                ScriptCommand::ScriptExists | ScriptCommand::ScriptShow | ScriptCommand::FunctionStats
            )
        ) {
            return Some(if is_here {
                Plan::Here
            } else {
                Plan::Ask(vec![Part::new(Some(leader), LEADER)], Join::One)
            });
        }
        if !is_publish(call.command) || self.is_alone() {
            return None;
        }
        // The leader publishes the message and relays it. The message is then ordered after the client's earlier
        // writes, and after the messages of earlier transactions, scripts and keyspace notifications.
        let anchor = if is_here { Anchor::Node } else { LEADER };
        let mut relayed = OwnedArgs::new([RELAY]);
        relayed.extend(call.args);
        let relay = Part { requests: vec![relayed], ..Part::new(Some(leader), anchor) };
        Some(Plan::Ask(vec![Part::new(Some(leader), anchor), relay], Join::Merge(Merge::Sum)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsharded_group_is_used_alone() {
        let [one, two] = [1, 2].map(PlacementGroup::sharded);
        let [databases, named] =
            [(0, "default"), (5, "jobs")].map(|(at, name)| PlacementGroup::of(at, name, 2, false));
        for (groups, expected) in [
            (&[][..], Ok(None)),
            (&[one, two, one], Ok(None)),
            (&[named, named], Ok(Some(named))),
            (&[databases, named], Err(CROSS_GROUP)),
            (&[databases, two], Err(CROSS_GROUP)),
            (&[one, two, named], Err(CROSS_GROUP)),
        ] {
            assert_eq!(common_group(groups.iter().copied()), expected, "{groups:?}");
        }
    }
}
