//! Checks, under a command's locks, that this node leads its partitions or may serve it from a replica.

use crate::client::Client;
use crate::client::Session;
use crate::client::caller::Caller;
use crate::client::transaction::Queued;
use crate::client::watch::WatchList;
use crate::clock::unix_millis;
use crate::command::Call;
use crate::command::Command;
use crate::command::ReplyError;
use crate::command::context::Locks;
use crate::command::context::Place;
use crate::command::error;
use crate::command::spec::Flags;
use crate::command::spec::Run;
use crate::engine::Engine;
use crate::engine::transaction;
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::Shard;
use crate::store::Store;
use crate::store::streams::Streams;
use crate::telemetry::catalogue;

/// With no more shards than this a command has locked what it touches, and hardly anything else.
const FEW: usize = 8;

/// Whether a command can be answered from a copy: it names its keys, changes nothing, waits for nothing, and nobody is to be told when they
/// change.
pub fn suits_copies(command: &Command, client: &Client) -> bool {
    let spec = command.spec;
    matches!(spec.run, Run::Data(_))
        && spec.answered_by_keys()
        && spec.flags.has(Flags::READONLY)
        && !spec.flags.has(Flags::BLOCKING)
        && !client.tracking.remembers()
}

/// Whether a command may touch a frozen store, given that the node has one.
#[cold]
fn reaches_frozen_store(call: &Call<'_>, store: &Store) -> bool {
    store.is_frozen() || call.command.spec.other_store.is_some() || call.command.name == "FLUSHALL"
}

impl Engine {
    /// Whether this node leads what a command touches, whose shards are locked, and enough others have copies of what it may change.
    /// What the map says may have changed since it was asked.
    pub(super) fn check_lead(
        &self,
        streams: &dyn Streams,
        (call, store): (&Call<'_>, &Store),
        caller: &Caller<'_>,
        locks: &Locks<'_>,
    ) -> Result<(), ReplyError> {
        // A freeze waits for the locks of a transaction or script that is pinned, so that may finish.
        if self.registry.has_frozen_store() && caller.pinned.is_empty() && reaches_frozen_store(call, store) {
            return Err(error::NOT_LED);
        }
        let writes = call.command.spec.flags.has(Flags::WRITE);
        let check = |store: &Store, shard: usize| {
            let partition = self.registry.section(store, shard).partition;
            let is_short = || {
                if caller.pinned.is_empty() { streams.is_short(partition) } else { caller.lacked_replicas }
            };
            match () {
                () if !streams.leads(partition) && !caller.pinned.contains(&partition) => Err(error::NOT_LED),
                () if writes && is_short() => Err(error::NO_REPLICAS),
                () => Ok(()),
            }
        };
        if !locks.are_whole() && locks.places().nth(FEW).is_none() {
            let mut places =
                locks.places().filter_map(|(store, shard)| Some((self.registry.get(store)?, shard)));
            return places.try_for_each(|(store, shard)| check(store, shard));
        }
        // Of all that is locked it touches its own keys.
        let keys = call.command.spec.keys.positions(call.args).map(|at| &call.args[at]);
        let mut places = keys.filter_map(|key| Place::of(&self.registry, store.index(), key));
        places.try_for_each(|place| check(store, place.shard))
    }

    /// Whether a command that was refused because another node leads its keys, whose shards are locked, can be answered from this one's copy.
    #[cold]
    pub(super) fn answers_from_copy(
        &self,
        streams: &dyn Streams,
        (call, store): (&Call<'_>, &Store),
        caller: &Caller<'_>,
        locks: &mut Locks<'_>,
    ) -> bool {
        if !caller.reads_copies || !suits_copies(call.command, caller.client) || store.is_frozen() {
            return false;
        }
        let now = unix_millis();
        let answers = call.command.spec.keys.positions(call.args).all(|at| {
            let bytes = &call.args[at];
            let Some(place) = Place::of(&self.registry, store.index(), bytes) else { return false };
            let partition = self.registry.section(store, place.shard).partition;
            let is_here = streams.leads(partition) || streams.has_copy(partition);
            // What is over is taken away by who leads it, not by who reads a copy.
            let is_settled = |shard: &mut Shard| {
                let entry = shard.get(HashedKey { bytes, hash: place.hash });
                entry.is_none_or(|entry| !shard.expired(entry, now) && !entry.part_expired(now))
            };
            is_here && locks.shard(place).is_some_and(is_settled)
        });
        if answers {
            catalogue::CLUSTER_COPY_READS.of(&[]).increment(1);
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
        if shards.peek().is_none() && session.pinned.is_empty() && is_frozen() {
            // A script without keys would be stopped at its first command.
            return Err(error::NOT_LED);
        }
        for (store, shard) in shards.filter_map(|(store, shard)| Some((self.registry.get(store)?, shard))) {
            let partition = self.registry.section(store, shard).partition;
            if session.pinned.contains(&partition) {
                continue;
            }
            // Once it is pinned, the session can select any store.
            if !streams.leads(partition) || session.pinned.is_empty() && self.registry.has_frozen_store() {
                session.pinned.clear();
                return Err(error::NOT_LED);
            }
            session.pinned.push(partition);
        }
        session.lacked_replicas = session.pinned.iter().any(|partition| streams.is_short(*partition));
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
