//! Serves a read from this node's replica, with the result that the leader would give (`cluster_replication::read_lease`).

use std::num::NonZeroU64;
use std::time::Instant;

use hypercache_command::context::{Locks, Pinned, Place};
use hypercache_command::error::NOT_LED;
use hypercache_command::spec::ReadKind;
use hypercache_command::{Call, Context, Execution, ReplyError};
use hypercache_data::keyspace::compression::Damaged;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_store::streams::{EXPIRY_MARGIN, ForwardReason, Partition, Read, Streams};
use hypercache_store::{Registry, Store};
use smallvec::SmallVec;

use crate::lock_waits::impatience;
use crate::long::Trial;
use crate::unusual::signature_in;
use crate::{BlockingMode, Engine, know_keys, only_key, prepare_context};

/// The outcome of a read that has run here, or why its leader must run it.
pub type ReplicaRead = Result<Result<Execution, ReplyError>, ForwardReason>;

/// A key of the command.
struct Key<'a> {
    bytes: &'a [u8],
    place: Place,
    is_found: bool,
}

/// Checks that a locked key can be read now. Returns its leader's time, and whether it exists.
#[inline]
fn check_key(
    streams: &dyn Streams,
    (partition, shard): (Partition, Option<&Shard>),
    (bytes, place): (&[u8], Place),
    now: Instant,
) -> Result<(UnixMillis, bool), ForwardReason> {
    let time = streams.read_time(partition, place.hash, now)?;
    let shard = shard.ok_or(ForwardReason::NoLease)?;
    let Some(entry) = shard.get(HashedKey { bytes, hash: place.hash }) else {
        // Expiry and eviction reach a replica as deletions, so only the leader knows the reason for this miss.
        return shard.departure(place.hash).map_or(Ok((time, false)), |_| Err(ForwardReason::Removed));
    };
    // A leader removes expired fields without an entry.
    if entry.expired(shard.time(time).saturating_add(EXPIRY_MARGIN)) || entry.earliest_part().is_some() {
        return Err(ForwardReason::Expiry);
    }
    Ok((time, true))
}

/// Waits for the locks of a command's keys, and returns at least one key.
#[inline(never)]
fn lock_keys<'a, 'k>(
    streams: &dyn Streams,
    call: &Call<'k>,
    (registry, store): (&'a Registry, &Store),
    context: &mut Context<'a>,
) -> Result<SmallVec<Key<'k>, 2>, ForwardReason> {
    let keys: SmallVec<_, 2> =
        call.keys().map(|bytes| Key { bytes, place: Place::within(store, bytes), is_found: false }).collect();
    let first = keys.first().ok_or(ForwardReason::Command)?.place;
    // Without a lease, the shards may be locked for a long time by a full sync.
    streams.read_time(registry.section(store, first.shard).partition, first.hash, call.received)?;
    let locked = Locks::of_places(registry, keys.iter().map(|key| key.place).collect());
    *context.locks() = locked.map_err(|_| ForwardReason::Command)?;
    know_keys(context, call, [0, 1].map(|at| keys.get(at).and_then(|key| NonZeroU64::new(key.place.hash))));
    Ok(keys)
}

impl Engine {
    /// The selected store, if a replica of it can serve reads.
    #[inline(always)]
    fn readable_store(&self, session: &Session) -> Result<(&dyn Streams, &Store), ForwardReason> {
        let store = self.registry.selected(session.selected());
        let (streams, store) = self.registry.streams().zip(store).ok_or(ForwardReason::NoLease)?;
        // A read extends a session, and only the link to a Redis primary knows what has expired there.
        let needs_leader = store.keyspace().by_session() || self.registry.following.covers(store.index());
        if needs_leader { Err(ForwardReason::Command) } else { Ok((streams, store)) }
    }

    /// Like `lock` and `pin`, for a script or a transaction that reads these keys from this node's replica.
    pub fn lock_on_replica(&self, keys: &[&[u8]], session: &Session) -> Result<Locks<'_>, ReplyError> {
        let (streams, store) = self.readable_store(session).map_err(|_| NOT_LED)?;
        let first = Place::within(store, keys.first().unwrap_or(&&[][..]));
        let partition = self.registry.section(store, first.shard).partition;
        // Without a lease, the shards may be locked for a long time by a full sync.
        let time = streams.read_time(partition, first.hash, Instant::now());
        let leased = Some((partition, time.ok().filter(|_| !streams.leads(partition)).ok_or(NOT_LED)?));
        let (_impatience, named) = (impatience(session), keys.iter().map(|key| (session.store, *key)));
        let mut locks = Locks::of_keys(&self.registry, named).map_err(|_| NOT_LED)?;
        locks.lead.get_or_insert_default().pinned = Some(Pinned { lacks_replicas: false, leased });
        self.check_on_replica(keys.iter().copied(), session, &mut locks).map(|()| locks)
    }

    /// Checks that keys can be read now, and locks those that a script has not declared. They must be in the partition of
    /// `lock_on_replica`, so that the same lease proves that the keys which were read earlier are still current.
    pub fn check_on_replica<'a, 'k>(
        &'a self,
        mut keys: impl Iterator<Item = &'k [u8]>,
        session: &Session,
        locks: &mut Locks<'a>,
    ) -> Result<(), ReplyError> {
        let (streams, store) = self.readable_store(session).map_err(|_| NOT_LED)?;
        let (leased, _) = locks.pinned().and_then(|it| it.leased).ok_or(NOT_LED)?;
        let are_readable = keys.all(|key| {
            let place = Place::within(store, key);
            let may_lock = self.registry.section(store, place.shard).partition == leased
                && locks.are_current(&self.registry)
                && streams.read_time(leased, place.hash, Instant::now()).is_ok();
            may_lock && {
                locks.escalate(&self.registry, &[place]);
                let shard = locks.shard(place);
                check_key(streams, (leased, shard.as_deref()), (key, place), Instant::now()).is_ok()
            }
        });
        (are_readable && locks.are_current(&self.registry) && !store.is_frozen()).then_some(()).ok_or(NOT_LED)
    }

    /// Runs a command of the kind `Access` or `Inspection`, if all its keys can be read at one instant. This node may
    /// lead some of them.
    pub fn run_on_replica(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> ReplicaRead {
        let (registry, epoch) = (&*self.registry, self.registry.epoch());
        let (streams, store) = self.readable_store(session)?;
        if call.command.spec.uses_undeclared_keys(call.args) {
            return Err(ForwardReason::Command);
        }
        let mut context = Context::unlocked(session.stamp(), registry, store);
        let (mut only, mut several);
        let keys = if let Some(bytes) = only_key(call.command, call.args)
            && context.try_lock_only(bytes)
            && let Some(hash) = context.only_hash()
        {
            let place = Place { store: store.index(), shard: store.keyspace().shard_of(hash), hash };
            only = [Key { bytes, place, is_found: false }];
            &mut only[..]
        } else {
            let _impatience = impatience(session);
            several = lock_keys(streams, call, (registry, store), &mut context)?;
            &mut several[..]
        };
        let partition = |place: &Place| registry.section(store, place.shard).partition;
        if registry.epoch() != epoch || store.is_frozen() {
            return Err(ForwardReason::NoLease);
        }
        let (now, mut time) = (Instant::now(), UnixMillis::MAX);
        for key in &mut *keys {
            let shard = (partition(&key.place), context.locked_shard(key.place.shard));
            let (leader_time, is_found) = check_key(streams, shard, (key.bytes, key.place), now)?;
            (time, key.is_found) = (time.min(leader_time), is_found);
        }
        let lock_wait_ns = self.note_lock_wait(context.locks());
        context.begin_at(time);
        let signature = call.command.may_be_long(call.args).then(|| signature_in(&context, call)).flatten();
        if signature.is_some_and(|signature| self.track_records.forwards(signature)) {
            return Err(ForwardReason::Command);
        }
        let trial = signature.map(Trial::start);
        prepare_context(&mut context, call.command, || session.caller(), BlockingMode::Immediate);
        let mark = reply.len();
        let outcome = self.run(call, &session.client, &mut context, reply);
        if let Some(trial) = trial.filter(|_| outcome.is_ok()) {
            self.end_trial(trial);
        }
        if outcome.as_ref().is_err_and(|error| *error == ReplyError::from(Damaged)) {
            // Each node compresses on its own, so the leader's value is probably intact.
            reply.truncate(mark);
            return Err(ForwardReason::Command);
        }
        let mut effects = *context.effects();
        debug_assert_eq!(effects.changes, 0, "{} has changed a replica", call.command.name);
        if keys.len() > 1 || streams.leads(partition(&keys[0].place)) {
            // The reply may reveal unconfirmed writes to the keys that this node leads.
            self.commit(context.locks(), session);
        }
        if context.try_empty() {
            std::mem::forget(context);
        } else {
            drop(context);
        }
        let is_access = call.command.read_kind == ReadKind::Access && !session.client.no_touch();
        for &Key { bytes, place, is_found } in &*keys {
            streams.note_replica_read(partition(&place), store, bytes, Read { is_found, is_access });
        }
        effects.lock_wait_ns += lock_wait_ns;
        Ok(outcome.map(|_| Execution { effects, on_replica: true, ..Execution::default() }))
    }
}
