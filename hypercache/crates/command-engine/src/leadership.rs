//! Checks, under a command's locks, that this node leads the command's partitions or may serve it from a replica.

use hypercache_command::context::{Lead, Locks, Pinned, Place};
use hypercache_command::spec::{Flags, Keys, ReadKind};
use hypercache_command::{Call, Command, ReplyError, error};
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_session::Client;
use hypercache_session::caller::Caller;
use hypercache_session::transaction::Queued;
use hypercache_session::watch::WatchList;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::{Read, Section, Streams};
use hypercache_telemetry::catalogue;

use crate::{Engine, transaction};

/// If at most this many shards are locked, `check_lead` checks all of them instead of locating the command's keys.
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

/// Whether a shard has a change that cannot be confirmed, because too few replicas are in sync. A reply that revealed
/// the change would wait until a replica returns, so the command is retried as during a failover, and then fails.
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
            && locks.lead.is_none()
            && !self.registry.has_frozen_store()
            && streams.leads(partition)
            && !streams.is_short(partition)
    }

    /// Checks that this node leads a command's locked shards, and that a write has enough in-sync replicas. The cluster
    /// map may have changed since the command was routed. In a transaction or a script, the verdict of `pin` holds.
    pub(super) fn check_lead(
        &self,
        streams: &dyn Streams,
        (call, store): (&Call<'_>, &Store),
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        let pinned = locks.pinned();
        // A freeze waits for the locks of a pinned transaction or script, so that transaction or script may finish.
        if self.registry.has_frozen_store() && pinned.is_none() && reaches_frozen_store(call, store) {
            return Err(error::NOT_LED);
        }
        if call.command.spec.keys == Keys::None {
            streams.check_clock();
        }
        let writes = call.command.spec.flags.has(Flags::WRITE);
        // This includes a write that names no key, such as `FLUSHDB`.
        if writes
            && (locks.lacks_replicas() || pinned.is_none() && self.flushes_short(streams, (call, store)))
        {
            return Err(error::NO_REPLICAS);
        }
        if locks.is_empty() && !writes && pinned.is_none() && is_any_stuck(streams) {
            return Err(error::NOT_LED);
        }
        let mut lead = locks.lead.take();
        let mut check = |store: &Store, shard: usize| {
            let section = self.registry.section(store, shard);
            let partition = section.partition;
            let is_led = match &mut lead {
                Some(lead) => lead.partitions.decide(&self.registry, partition),
                None => streams.leads(partition),
            };
            match () {
                () if !is_led => Err(error::NOT_LED),
                () if pinned.is_some() => Ok(()),
                () if writes && streams.is_short(partition) => Err(error::NO_REPLICAS),
                () if !writes && is_stuck(streams, section) => Err(error::NOT_LED),
                () => Ok(()),
            }
        };
        let checked = if !locks.are_whole() && locks.places().nth(FEW_SHARDS).is_none() {
            let mut places =
                locks.places().filter_map(|(store, shard)| Some((self.registry.get(store)?, shard)));
            places.try_for_each(|(store, shard)| check(store, shard))
        } else {
            // More shards are locked than the command touches, so check only the command's own keys.
            let keys = call.command.spec.keys.positions(call.args).map(|at| &call.args[at]);
            let mut places = keys.filter_map(|key| Place::of(&self.registry, store.index(), key));
            places.try_for_each(|place| check(store, place.shard))
        };
        locks.lead = lead;
        checked
    }

    /// Whether a command is a flush of a partition that this node leads with too few in-sync replicas.
    fn flushes_short(&self, streams: &dyn Streams, (call, selected): (&Call<'_>, &Store)) -> bool {
        let flags = call.command.spec.flags;
        let is_flushed = |store: &&Store| flags.has(Flags::EVERY_STORE) || store.index() == selected.index();
        let is_short = |store: &Store| {
            (0..store.keyspace().shards())
                .any(|at| streams.is_short(self.registry.section(store, at).partition))
        };
        flags.has(Flags::FLUSHES) && self.registry.all().filter(is_flushed).any(is_short)
    }

    /// Whether this node's replica can serve a command whose keys another node leads. The keys' shards must be locked.
    #[cold]
    pub(super) fn can_serve_from_replica(
        &self,
        streams: &dyn Streams,
        (call, store): (&Call<'_>, &Store),
        caller: &Caller<'_>,
        locks: &mut Locks<'_>,
    ) -> bool {
        // The keys of a leased script or transaction have passed `check_on_replica`.
        let (is_leased, now) = (locks.pinned().is_some_and(|it| it.leased.is_some()), unix_millis());
        if !is_leased && (!caller.reads_replicas || !suits_replicas(call.command, caller.client)) {
            return false;
        }
        let is_readable = |bytes: &[u8]| {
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
        };
        let answers = is_leased || !store.is_frozen() && call.keys().all(is_readable);
        if answers {
            (!is_leased).then(|| catalogue::CLUSTER_REPLICA_READS.of(&[]).increment(1));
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

    /// Admits a transaction or a script that has selected `store` and holds these locks, once for all its commands. A
    /// handover waits for the locks, so it cannot stop a transaction or a script halfway.
    ///
    /// # Errors
    /// The node does not lead a locked shard.
    #[inline]
    pub fn pin(&self, store: usize, locks: &mut Locks<'_>) -> Result<(), ReplyError> {
        let Some(streams) = self.registry.streams().filter(|_| locks.pinned().is_none()) else {
            return Ok(());
        };
        // A script without keys would be stopped at its first command.
        if locks.is_empty() && self.registry.get(store).is_some_and(Store::is_frozen) {
            return Err(error::NOT_LED);
        }
        let mut lead = locks.lead.take().unwrap_or_default();
        let pinned = self.pin_shards(streams, locks.places(), &mut lead);
        locks.lead = Some(lead);
        pinned
    }

    /// Like `pin`, for a transaction, which may have locked more shards than its keys need.
    ///
    /// # Errors
    /// The node does not lead a queued or watched key, or a queued write has too few in-sync replicas.
    pub fn pin_transaction(
        &self,
        store: usize,
        (queued, watched): (&[Queued], Option<&WatchList>),
        locks: &mut Locks<'_>,
    ) -> Result<(), ReplyError> {
        let Some(streams) = self.registry.streams().filter(|_| !locks.is_empty()) else { return Ok(()) };
        if locks.are_whole() {
            let named = transaction::named_places(&self.registry, store, queued, watched);
            if named.is_empty() && self.registry.get(store).is_some_and(Store::is_frozen) {
                return Err(error::NOT_LED);
            }
            let shards = named.iter().map(|place| (place.store, place.shard));
            self.pin_shards(streams, shards, locks.lead.get_or_insert_default())?;
        } else {
            self.pin(store, locks)?;
        }
        // As in Redis, the other commands do not run either. A `PUBLISH` would announce a write that was refused.
        if locks.lacks_replicas() && queued.iter().any(|it| it.command.spec.flags.has(Flags::WRITE)) {
            return Err(error::NO_REPLICAS);
        }
        Ok(())
    }

    /// Pins these locked shards, each given by store index and shard index. If there are none, a later call can still
    /// pin.
    fn pin_shards(
        &self,
        streams: &dyn Streams,
        shards: impl Iterator<Item = (usize, usize)>,
        lead: &mut Lead,
    ) -> Result<(), ReplyError> {
        let mut lacks_replicas = None;
        for (store, shard) in shards.filter_map(|(store, shard)| Some((self.registry.get(store)?, shard))) {
            let section = self.registry.section(store, shard);
            // A pinned session can select any store, so any frozen store prevents the pin.
            if !lead.partitions.decide(&self.registry, section.partition) || self.registry.has_frozen_store()
            {
                return Err(error::NOT_LED);
            }
            let is_short = streams.is_short(section.partition);
            if is_short && is_stuck(streams, section) {
                return Err(error::NOT_LED);
            }
            *lacks_replicas.get_or_insert(false) |= is_short;
        }
        lead.pinned = lacks_replicas.map(|lacks_replicas| Pinned { lacks_replicas, leased: None });
        Ok(())
    }
}
