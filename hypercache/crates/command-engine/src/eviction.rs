//! Evicts keys to free memory before a write.

use std::hint::cold_path;

use hypercache_command::context::memory::refuse_write;
use hypercache_command::context::{Effects, Garbage, Place};
use hypercache_command::key_usage::sets_ttl;
use hypercache_command::spec::Flags;
use hypercache_command::{Call, Context, ReplyError};
use hypercache_config::Eviction;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_session::Session;
use hypercache_store::admission::Arrival;
use hypercache_store::eviction::Freed;
use hypercache_store::registry::{LimitKind, LimitReached};
use hypercache_store::{Selected, Store};
use hypercache_telemetry::nanoseconds;

use crate::Engine;

/// The size of a write, and how its data arrives.
#[inline(always)]
pub(super) fn demand_of(call: &Call<'_>) -> (u64, Arrival) {
    let reloads = call.command.spec.flags.has(Flags::RELOADS);
    (call.args.bytes() as u64, if reloads { Arrival::Copied } else { Arrival::Write })
}

impl Engine {
    /// As `evict_for`, and adds the effects to the command's context.
    #[inline(always)]
    pub(super) fn evict_before(
        &self,
        call: &Call<'_>,
        session: &Session,
        context: &mut Context<'_>,
    ) -> Result<(), ReplyError> {
        let (flags, store) = (call.command.spec.flags, context.store());
        if !flags.has(Flags::WRITE) {
            return Ok(());
        }
        if !flags.has(Flags::DENYOOM) {
            if self.registry.prepare_for_growth(store) {
                cold_path();
                context.add_effects(self.evict_for_growth(store, call, session).unwrap_or_default());
            }
        } else if flags.has_any(Flags::RELOADS.and(Flags::NAMES_DATABASE))
            || self.registry.streams().is_some()
            || !self.evictor.has_room(store, call.args.extent() as u64)
        {
            cold_path();
            self.evict_into(call, session, context)?;
        }
        Ok(())
    }

    #[inline(never)]
    fn evict_into(
        &self,
        call: &Call<'_>,
        session: &Session,
        context: &mut Context<'_>,
    ) -> Result<(), ReplyError> {
        if let Some(effects) = self.evict_for(call, session)? {
            context.add_effects(effects);
        }
        Ok(())
    }

    /// Evicts keys if a command needs memory. Call it before taking any lock. Returns the effects of any eviction, or
    /// an out-of-memory error if too little can be evicted.
    #[inline(always)]
    pub fn evict_for(&self, call: &Call<'_>, session: &Session) -> Result<Option<Effects>, ReplyError> {
        self.evict_in(session.selected(), call, session)
    }

    /// As `evict_for`, for a command that will run with another store selected.
    #[inline(always)]
    pub fn evict_in(
        &self,
        selected: Selected,
        call: &Call<'_>,
        session: &Session,
    ) -> Result<Option<Effects>, ReplyError> {
        let flags = call.command.spec.flags;
        if !flags.has(Flags::DENYOOM) && !flags.has(Flags::WRITE) {
            return Ok(None);
        }
        // A dropped store is reported when the command runs.
        let Some(mut store) = self.registry.selected(selected) else { return Ok(None) };
        if !flags.has(Flags::DENYOOM) {
            let must_evict = self.registry.prepare_for_growth(store);
            return Ok(if must_evict { self.evict_for_growth(store, call, session) } else { None });
        }
        if flags.has(Flags::RELOADS) {
            cold_path();
            self.registry.admit_restore(store);
        } else if flags.has(Flags::NAMES_DATABASE) {
            cold_path();
            let plan = call.command.spec.other_store.and_then(|plan| plan(call.args, &self.registry).ok()?);
            store = plan.and_then(|(destination, _)| self.registry.get(destination)).unwrap_or(store);
        }
        let (effects, reached) = self.evict(store, call, session);
        match reached {
            None => Ok(effects),
            Some(reached) => Err(refuse_write(store, reached)),
        }
    }

    /// Evicts keys for the memory that earlier writes have added under their locks. Never refuses the current write.
    #[inline(never)]
    fn evict_for_growth(&self, store: &Store, call: &Call<'_>, session: &Session) -> Option<Effects> {
        self.evict(store, call, session).0
    }

    /// Evicts keys before a script runs. Returns the effects of any eviction, and the limit of the selected store or the
    /// node if it is still reached.
    pub fn evict_for_script(
        &self,
        call: &Call<'_>,
        session: &Session,
    ) -> (Option<Effects>, Option<LimitReached>) {
        self.registry
            .selected(session.selected())
            .map_or((None, None), |store| self.evict(store, call, session))
    }

    #[inline(always)]
    fn evict(
        &self,
        store: &Store,
        call: &Call<'_>,
        session: &Session,
    ) -> (Option<Effects>, Option<LimitReached>) {
        let (mut freed, mut reached) = self.evictor.evict_for_write(store, demand_of(call), session.now());
        if self.registry.streams().is_some() && reached.is_none() {
            cold_path();
            reached = self.evict_on_replicas((store, call), session.now(), &mut freed);
        }
        if reached.is_some() {
            reached = self.reconsider(reached, (store, call), session.now(), &mut freed);
        }
        if self.registry.shared_limit(store, call.args.bytes() as u64).is_some() {
            cold_path();
            reached = self.check_shared_memory(store, call).or(reached);
        }
        if reached.is_none() {
            self.make_room_for_request(call, store, &mut freed);
        }
        (freed.map(|freed| self.note_freed(freed)), reached)
    }

    /// The limit of the shared memory, unless the write can be evicted again, and may therefore borrow unused budget.
    #[cold]
    fn check_shared_memory(&self, store: &Store, call: &Call<'_>) -> Option<LimitReached> {
        let is_eligible = store.evicts_any_key() || store.evicts() && sets_ttl(call);
        let mut keys = call.keys().peekable();
        if is_eligible
            && call.command.spec.flags.has(Flags::DENYOOM)
            && keys.peek().is_some()
            && !keys.any(|key| store.protects(key))
        {
            return None;
        }
        let (wanted, arrival) = demand_of(call);
        self.evictor.compress_shared(store, wanted).filter(|reached| {
            let over = (reached.used_bytes + wanted).saturating_sub(reached.limit_bytes);
            !self.registry.tolerates_write(arrival, over, reached.limit_bytes)
        })
    }

    /// Rechecks a reached limit, and returns it if it refuses the write. The write may still proceed if it is a reload,
    /// or if eviction failed only because this node's role was changing.
    #[cold]
    fn reconsider(
        &self,
        reached: Option<LimitReached>,
        (store, call): (&Store, &Call<'_>),
        now: UnixMillis,
        freed: &mut Option<Freed>,
    ) -> Option<LimitReached> {
        let (reached, (wanted, arrival)) = (reached?, demand_of(call));
        if reached.reason == LimitKind::Process {
            return Some(reached);
        }
        let over = (reached.used_bytes + wanted).saturating_sub(reached.limit_bytes);
        if self.registry.tolerates_write(arrival, over, reached.limit_bytes) {
            return None;
        }
        if self.registry.streams().is_none()
            || store.eviction() == Eviction::None
            || freed.as_ref().is_some_and(|it| it.keys > 0)
        {
            return Some(reached);
        }
        let key = call.command.spec.keys.positions(call.args).next().map(|at| &call.args[at]);
        if !self.registry.leads(store, key.map_or(0, |key| Place::within(store, key).shard)) {
            // The leadership check under the locks sends the command to the leader.
            return (key.is_none() && store.group().is_sharded()).then_some(reached);
        }
        // The node may have become the leader since the first attempt.
        let reached;
        (*freed, reached) = self.evictor.evict_for_write(store, (wanted, arrival), now);
        reached.or_else(|| self.evict_on_replicas((store, call), now, freed))
    }

    #[cold]
    pub(super) fn note_freed(&self, freed: Freed) -> Effects {
        if !freed.garbage.is_empty() {
            self.disposal.discard(Garbage::of_values(freed.garbage));
        }
        if freed.keys > 0 {
            self.profiler.latency.sample("eviction-cycle", nanoseconds(freed.took));
        }
        let evicted = u32::try_from(freed.keys).unwrap_or(u32::MAX);
        let eviction_ns = nanoseconds(freed.took);
        Effects { evicted, evicted_bytes: freed.bytes, eviction_ns, ..Effects::default() }
    }
}
