//! What a command tells of how it can be done again.

use crate::command::Context;
use crate::command::context::Stamp;
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::Shard;
use crate::rdb::payload;
use crate::resp::OwnedArgs;
use crate::store::Store;

/// How a command that has changed something can be done again: by the same request, unless it says otherwise.
#[derive(Debug, Default)]
pub struct Recorded {
    /// The requests to make in its place, each with the index of its store.
    pub instead: Option<Vec<(usize, OwnedArgs)>>,
    /// The time to live that its store gave to what it wrote, in milliseconds; 0: it gave none.
    pub default_ttl_ms: u64,
}

impl Context<'_> {
    /// Whether each change to a store is kept on disk, or other nodes may have to be told.
    pub fn is_kept(&self, store: usize) -> bool {
        self.registry.streams().is_some()
            || self.registry.feed().is_active()
            || self.registry.recorder().is_some()
                && self.registry.get(store).is_some_and(|store| store.promise().is_some())
    }

    /// Tells other nodes that a key's time was over, if they have copies.
    pub(super) fn pass_on_departure(&self, key: &[u8], at: usize) {
        let (store, shard) = (self.locks[at].store(), self.locks[at].shard());
        if (self.registry.streams().is_some() || self.registry.feed().is_active())
            && let Some(store) = self.registry.get(store)
        {
            self.registry.pass_on_departure(store, shard, key, self.stamp.now);
        }
    }

    /// Whether the command is done again, as it was done before or elsewhere.
    pub fn replays(&self) -> bool {
        self.replayed_ttl_ms.is_some()
    }

    /// Has `request` kept in place of the command's own, which would not do the same again: where the outcome depends on more
    /// than its arguments, its stamp and the values of its keys, or where other stores are changed. Several are done in order.
    pub fn keep_instead<B: AsRef<[u8]>>(&mut self, store: usize, request: impl IntoIterator<Item = B>) {
        let is_kept = self.is_kept(store);
        let instead = self.recorded.instead.get_or_insert_default();
        if is_kept {
            instead.push((store, OwnedArgs::new(request)));
        }
    }

    /// Whether something else than the command's own request is to be kept.
    pub fn keeps_instead(&self) -> bool {
        self.recorded.instead.is_some()
    }

    /// Has nothing kept of the command.
    pub(super) fn keep_nothing(&mut self) {
        self.recorded.instead.get_or_insert_default();
    }

    /// Has what `key` holds now kept in place of the request, or that there is no such key.
    pub fn keep_value(&mut self, store: usize, key: &[u8]) {
        if !self.is_kept(store) {
            return self.keep_nothing();
        }
        let (hashed, at) = self.locate(store, key);
        let request = remake(&self.locks[at].data, hashed);
        self.recorded.instead.get_or_insert_default().push((store, request));
    }

    /// How the command can be done again.
    pub fn take_recorded(&mut self) -> Recorded {
        std::mem::take(&mut self.recorded)
    }

    /// The stamp as it is now: the time that its keys' shards have, and what is left of its chance.
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Has the command do again what it did when its store gave keys this time to live, in milliseconds; 0: none.
    pub fn replay_with(&mut self, default_ttl_ms: u64) {
        self.replayed_ttl_ms = Some(default_ttl_ms);
    }

    /// The time to live that the store gives, in milliseconds; 0: none.
    pub(super) fn given_ttl_ms(&self) -> u64 {
        let of_store = |store: &Store| {
            store
                .default_ttl()
                .filter(|_| !self.is_from_primary)
                .map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))
        };
        self.replayed_ttl_ms.unwrap_or_else(|| of_store(self.store))
    }
}

/// A request that makes a key what it is now.
pub(super) fn remake(data: &Shard, key: HashedKey<'_>) -> OwnedArgs {
    match data.get(key) {
        Some(entry) => {
            let (value, deadline) = (payload::of_value(entry.value()), data.deadline(entry).unwrap_or(0));
            let deadline = deadline.to_string();
            OwnedArgs::new([b"RESTORE", key.bytes, deadline.as_bytes(), &value, b"REPLACE", b"ABSTTL"])
        }
        None => OwnedArgs::new([b"DEL", key.bytes]),
    }
}
