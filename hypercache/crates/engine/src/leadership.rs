//! Checks, under a command's locks, that this node leads its partitions or may serve it from a replica.

use hypercache_client::caller::Caller;
use hypercache_client::transaction::Queued;
use hypercache_client::watch::WatchList;
use hypercache_client::{Client, Session};
use hypercache_command::context::{Locks, Place};
use hypercache_command::spec::{Flags, Keys, ReadKind};
use hypercache_command::{Call, Command, ReplyError, error};
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::{Read, Section, Streams};
use hypercache_telemetry::catalogue;

use crate::{Engine, transaction};

/// If at most this many shards are locked, they approximate the shards that the command touches.
const FEW_SHARDS: usize = 8;

/// Whether a replica can serve a command: it names its keys, is read-only, does not block, and is not tracked for
/// client-side caching.
pub fn suits_replicas(command: &Command, client: &Client) -> bool {
    command.read_kind != ReadKind::Other
        && !command.spec.flags.has(Flags::BLOCKING)
        && !client.tracking.remembers()
}

/// Whether a command may touch a frozen store, given that the node has one.
#[cold]
fn reaches_frozen_store(call: &Call<'_>, store: &Store) -> bool {
    store.is_frozen()
        || call.command.spec.other_store.is_some()
        || call.command.spec.flags.has(Flags::EVERY_STORE)
}

/// Whether a shard has a change that too few replicas are in sync to confirm. A reply that revealed it would wait until
/// one returns, so the command is retried as during a failover, and then fails.
fn is_stuck(streams: &dyn Streams, section: Section) -> bool {
    streams.is_short(section.partition) && streams.unconfirmed(section).is_some()
}

/// Like `is_stuck`, for a command that locks one shard after another.
fn is_any_stuck(streams: &dyn Streams) -> bool {
    streams.all_unconfirmed().iter().any(|awaited| streams.is_short(awaited.partition))
}

impl Engine {
    /// The common case of `check_lead`: the command has one key, whose partition this node leads with enough replicas.
    #[inline(never)]
    pub(super) fn leads_only_key(
        &self,
        streams: &dyn Streams,
        (call, store): (&Call<'_>, &Store),
        locks: &Locks<'_>,
    ) -> bool {
        let Some(shard) = locks.only_shard_of(store) else { return false };
        let partition = self.registry.section(store, shard).partition;
        call.command.has_one_key(call.args)
            && !self.registry.has_frozen_store()
            && streams.leads(partition)
            && !streams.is_short(partition)
    }

    /// Checks that this node leads a command's locked shards, and that a write has enough in-sync replicas. The cluster
    /// map may have changed since the command was routed.
    pub(super) fn check_lead(
        &self,
        streams: &dyn Streams,
        (call, store): (&Call<'_>, &Store),
        caller: &Caller<'_>,
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        // A freeze waits for the locks of a transaction or script that is pinned, so that may finish.
        if self.registry.has_frozen_store() && caller.pinned.is_empty() && reaches_frozen_store(call, store) {
            return Err(error::NOT_LED);
        }
        if call.command.spec.keys == Keys::None {
            streams.check_clock();
            locks.pinned = (!caller.pinned.is_empty()).then(|| caller.pinned.into());
        }
        let writes = call.command.spec.flags.has(Flags::WRITE);
        if locks.is_empty() && !writes && caller.pinned.is_empty() && is_any_stuck(streams) {
            return Err(error::NOT_LED);
        }
        let check = |store: &Store, shard: usize| {
            let section = self.registry.section(store, shard);
            let partition = section.partition;
            let is_short = || {
                if caller.pinned.is_empty() { streams.is_short(partition) } else { caller.lacked_replicas }
            };
            match () {
                () if !streams.leads(partition) && !caller.pinned.contains(&partition) => Err(error::NOT_LED),
                () if writes && is_short() => Err(error::NO_REPLICAS),
                () if !writes && caller.pinned.is_empty() && is_stuck(streams, section) => {
                    Err(error::NOT_LED)
                }
                () => Ok(()),
            }
        };
        if !locks.are_whole() && locks.places().nth(FEW_SHARDS).is_none() {
            let mut places =
                locks.places().filter_map(|(store, shard)| Some((self.registry.get(store)?, shard)));
            return places.try_for_each(|(store, shard)| check(store, shard));
        }
        // More is locked than the command touches, so check only its own keys.
        let keys = call.command.spec.keys.positions(call.args).map(|at| &call.args[at]);
        let mut places = keys.filter_map(|key| Place::of(&self.registry, store.index(), key));
        places.try_for_each(|place| check(store, place.shard))
    }

    /// Whether this node's replica can serve a command whose keys another node leads. Their shards must be locked.
    #[cold]
    pub(super) fn can_serve_from_replica(
        &self,
        streams: &dyn Streams,
        (call, store): (&Call<'_>, &Store),
        caller: &Caller<'_>,
        locks: &mut Locks<'_>,
    ) -> bool {
        if !caller.reads_replicas || !suits_replicas(call.command, caller.client) || store.is_frozen() {
            return false;
        }
        let now = unix_millis();
        let answers = call.command.spec.keys.positions(call.args).all(|at| {
            let bytes = &call.args[at];
            let Some(place) = Place::of(&self.registry, store.index(), bytes) else { return false };
            let section = self.registry.section(store, place.shard);
            let is_here = (streams.leads(section.partition) || streams.has_local_replica(section.partition))
                && !is_stuck(streams, section);
            // Only the leader may remove an expired key or field.
            let is_settled = |shard: &mut Shard| {
                let entry = shard.get(HashedKey { bytes, hash: place.hash });
                entry.is_none_or(|entry| !shard.expired(entry, now) && !entry.part_expired(now))
            };
            is_here && locks.shard(place).is_some_and(is_settled)
        });
        if answers {
            catalogue::CLUSTER_REPLICA_READS.of(&[]).increment(1);
            let is_access = call.command.read_kind == ReadKind::Access && !caller.client.no_touch();
            for bytes in call.keys() {
                let place = Place::within(store, bytes);
                let key = HashedKey { bytes, hash: place.hash };
                let is_found = locks.shard(place).is_some_and(|shard| shard.get(key).is_some());
                let partition = self.registry.section(store, place.shard).partition;
                streams.note_replica_read(partition, store, bytes, Read { is_found, is_access });
            }
        }
        answers
    }

    /// Checks that this node leads these locked shards, each given by store and index, and lets the session use their
    /// partitions until `finish`. A leadership transfer waits for the locks, so it cannot stop a transaction or a script
    /// halfway.
    ///
    /// # Errors
    /// The node does not lead one of them.
    pub fn pin(
        &self,
        shards: impl Iterator<Item = (usize, usize)>,
        session: &mut Session,
    ) -> Result<(), ReplyError> {
        let Some(streams) = self.registry.streams() else { return Ok(()) };
        let mut shards = shards.peekable();
        let is_frozen = || self.registry.get(session.store).is_some_and(Store::is_frozen);
        if shards.peek().is_none() && session.atomic.pinned.is_empty() && is_frozen() {
            // A script without keys would be stopped at its first command.
            return Err(error::NOT_LED);
        }
        let (is_first, mut has_short) = (session.atomic.pinned.is_empty(), false);
        for (store, shard) in shards.filter_map(|(store, shard)| Some((self.registry.get(store)?, shard))) {
            let section = self.registry.section(store, shard);
            let mut is_refused = false;
            if !session.atomic.pinned.contains(&section.partition) {
                // Once it is pinned, the session can select any store.
                is_refused = !streams.leads(section.partition)
                    || session.atomic.pinned.is_empty() && self.registry.has_frozen_store();
                has_short |= streams.is_short(section.partition);
                session.atomic.pinned.push(section.partition);
            }
            if is_refused || is_first && has_short && is_stuck(streams, section) {
                session.atomic.pinned.clear();
                return Err(error::NOT_LED);
            }
        }
        session.atomic.lacked_replicas =
            session.atomic.pinned.iter().any(|partition| streams.is_short(*partition));
        Ok(())
    }

    /// Pins the partitions of a transaction, which holds these locks. Returns false if the node does not lead them all.
    pub fn pin_transaction(
        &self,
        (queued, watched): (&[Queued], Option<&WatchList>),
        locks: &Locks<'_>,
        session: &mut Session,
    ) -> bool {
        if locks.is_empty() {
            return true;
        }
        if self.registry.streams().is_none() || !locks.are_whole() {
            return self.pin(locks.places(), session).is_ok();
        }
        let named = transaction::named_places(&self.registry, session.store, queued, watched);
        self.pin(named.iter().map(|place| (place.store, place.shard)), session).is_ok()
    }
}
