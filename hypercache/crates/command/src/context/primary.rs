//! Special handling of commands from a Redis primary, and of those that Redis replicas receive.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashedKey;

use crate::Context;
use crate::propagate::Propagation;

impl<'a> Context<'a> {
    /// The number of requests that are recorded instead of the command's own.
    pub(crate) fn replacement_count(&self) -> usize {
        self.recorded.instead.as_ref().map_or(0, Vec::len)
    }

    /// Runs `work` as if it were `now`.
    pub fn at_time<T>(&mut self, now: UnixMillis, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = std::mem::replace(&mut self.stamp.now, now);
        let result = work(self);
        self.stamp.now = before;
        result
    }

    /// Whether expired keys must stay, because a command that extends their TTL may be on its way from the
    /// primary.
    pub(super) fn leaves_expiry_to_primary(&self, store: usize) -> bool {
        self.registry.following.covers(store) && !self.replays()
    }

    /// Starts propagating commands to Redis replicas. Returns `None` if none follows the store with this
    /// index.
    pub fn propagation(&mut self, store: usize) -> Option<Propagation<'_, 'a>> {
        Propagation::begin(self.registry, self.registry.get(store)?, &mut self.locks)
    }

    /// Removes the expired fields of a hash, here and on Redis replicas, and emits the event. Returns their
    /// number.
    pub(super) fn remove_due_fields(&mut self, key: HashedKey<'_>, at: usize) -> usize {
        let (feed, index) = (&self.registry.feed, self.locks[at].store());
        let feeds = feed.is_active();
        let mut names = (feeds || self.interest.publishes_fields()).then(Vec::new);
        let removed = self.locks[at].data.remove_due_fields(key, self.stamp.now, names.as_mut());
        let names = names.unwrap_or_default();
        if feeds && let Some(store) = self.registry.get(index) {
            feed.append_expired_fields(store, key.bytes, &names);
        }
        self.note_fields_expired(index, key.bytes, names.iter().map(Vec::as_slice), false);
        removed
    }
}
