//! Decides where a session's command runs, and which commands a transaction or a script may contain.

use hypercache_cluster::ClusterMap;
use hypercache_command::error::NOT_LED;
use hypercache_command::spec::{Flags, Keys, Route};
use hypercache_command::{Call, ReplyError};
use hypercache_command_engine::leadership::suits_replicas;
use hypercache_session::Session;

use crate::Router;
use crate::plan::{Anchor, DOWN, Join, Owners, Part, Plan, with_advice};
use crate::unsharded::common_group;

impl Router {
    /// Plans a session's command with this map.
    pub(super) fn plan(
        &self,
        map: &ClusterMap,
        call: &Call<'_>,
        session: &Session,
    ) -> Result<Plan, ReplyError> {
        // A replica read must not overtake commands forwarded in the same batch, because clients must read their own
        // writes.
        if session.routing.reads_replicas
            && session.may_forward(call)
            && session.routing.outbox.is_none()
            && suits_replicas(call.command, &session.client)
            && self.view.may_serve_at(call.received)
            && self.planner(map).is_in_sync_for(call.command, call.args, session.store)
        {
            return Ok(Plan::Here);
        }
        self.planner(map).check_other_store(call, session.store)?;
        if session.redirected()
            && let Some(answered) = self.redirect(map, call, session.store)
        {
            return answered.map(|()| Plan::Here);
        }
        let plan = self.planner(map).plan(call, session.store)?;
        let spec = call.command.spec;
        if spec.answered_by() == Route::Here {
            if spec.flags.has(Flags::WRITE) && spec.keys != Keys::None {
                self.admit_split_write(map, call, session.store)?;
            }
            return Ok(self.plan_for_clients(map, call, session).unwrap_or(plan));
        }
        if matches!(plan, Plan::Ask(_, Join::Merge(_))) && spec.flags.has(Flags::WRITE) {
            self.admit_split_write(map, call, session.store)?;
        }
        if !matches!(plan, Plan::Here) || self.view.may_serve_at(call.received) {
            return Ok(plan);
        }
        if session.may_forward(call) && self.expects_lease() {
            // Forward the command to this node itself, so that the outbox retries until there is a lease or a new
            // leader.
            return Ok(Plan::Ask(vec![Part::new(self.view.me(), Anchor::Keys)], Join::One));
        }
        Err(DOWN)
    }

    /// Checks that a command may be queued for `EXEC`.
    pub(super) fn admit_queued(
        &self,
        map: &ClusterMap,
        call: &Call<'_>,
        session: &Session,
    ) -> Result<(), ReplyError> {
        if session.redirected()
            && let Some(answered) = self.redirect(map, call, session.store)
        {
            return answered;
        }
        self.check_queued_clients(map, call, session)?;
        let planner = self.planner(map);
        planner.check_inner(call.command, call.args, session.store).or_else(|_| {
            // `EXEC` checks each command again, in the store that it really runs in.
            let queued = session.transaction.iter().flat_map(|transaction| &transaction.queued);
            let store = queued
                .fold(session.store, |store, it| planner.store_after(it.command, it.args.view(), store));
            planner.check_inner(call.command, call.args, store)
        })
    }

    /// Whether a script that runs here may call a command in `store`. The script began in the store `home`.
    ///
    /// # Errors
    /// It concerns keys of other nodes, or of another placement group.
    pub fn admit_from_script(&self, call: &Call<'_>, store: usize, home: usize) -> Result<(), ReplyError> {
        const NOT_LOCAL: ReplyError =
            ReplyError::err("Script attempted to access a non local key in a cluster node");
        let map = self.view.map();
        let planner = self.planner(&map);
        planner.check_inner(call.command, call.args, store)?;
        let groups = planner.groups_of(call.command, call.args, store).into_iter().flatten();
        if common_group(planner.group(home).into_iter().chain(groups))?.is_some() {
            // The script has pinned the partition.
            return Ok(());
        }
        match planner.owners(call.command, call.args, store) {
            Owners::NoKeys => Ok(()),
            Owners::One(owner) if owner.is_some() && owner == planner.me => Ok(()),
            Owners::One(None) => Err(NOT_LED),
            Owners::One(_) | Owners::Several => {
                Err(self.registry.get(store).map_or(NOT_LOCAL, |store| with_advice(&NOT_LOCAL, store)))
            }
        }
    }
}
