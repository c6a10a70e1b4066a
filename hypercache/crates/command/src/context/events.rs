//! Reports key changes: keyspace events with Redis's names and classes, and invalidations for `WATCH` and
//! client-side caching.

mod fields;
pub(super) mod overwrite;

use hypercache_data::keyspace::seen::Seen;
use hypercache_store::events::Cause;
pub use hypercache_store::events::EventClass;

use crate::Context;
use crate::context::events::overwrite::Order;

impl Context<'_> {
    /// Reports a change to `key` in the selected store. Call it after the change, once for each event that
    /// Redis would publish, and never if nothing changed. If the change emptied a collection, the `del` event
    /// follows automatically.
    pub fn notify(&mut self, class: EventClass, event: &'static str, key: &[u8]) {
        self.notify_in(self.store.index(), class, event, key);
    }

    /// Like `notify`, for a locked key of any store.
    pub fn notify_in(&mut self, store: usize, class: EventClass, event: &'static str, key: &[u8]) {
        let emptied = std::mem::take(&mut self.emptied);
        if !self.interest.is_none() {
            self.note_change(store, key, (class, event), emptied);
        }
    }

    #[cold]
    fn note_change(&mut self, store: usize, key: &[u8], event: (EventClass, &'static str), emptied: bool) {
        self.note_overwrite(store, key, Order::BeforeEvent);
        self.note(store, key, Some(Cause::Command), Some(event));
        self.note_overwrite(store, key, Order::AfterEvent);
        if emptied {
            self.note(store, key, Some(Cause::Command), Some((EventClass::Generic, "del")));
        }
    }

    /// Publishes an event without invalidating the key for `WATCH` or client-side caching, as Redis does for
    /// consumer groups.
    pub fn announce(&mut self, class: EventClass, event: &'static str, key: &[u8]) {
        if !self.interest.is_none() {
            self.note(self.store.index(), key, None, Some((class, event)));
        }
    }

    /// Invalidates `key` for `WATCH` and client-side caching, without an event.
    pub fn signal(&mut self, key: &[u8]) {
        if !self.interest.is_none() {
            self.note(self.store.index(), key, Some(Cause::Command), None);
        }
    }

    /// Notifies tracking clients that whole stores were flushed or swapped.
    pub(super) fn note_emptied(&mut self) {
        if self.interest.tracks() {
            self.aside().notices.emptied = true;
        }
    }

    /// Like `remove`, with the `del` event.
    #[inline]
    pub fn delete(&mut self, key: &[u8]) -> bool {
        let existed = self.remove(key);
        if existed {
            self.notify(EventClass::Generic, "del", key);
        }
        existed
    }

    /// Like `read`, without the `keymiss` event.
    pub fn read_quietly(&mut self, key: &[u8]) -> Option<Seen<'_>> {
        let found = self.find(key)?;
        self.read_at(found)
    }

    /// Emits `keymiss`.
    pub(super) fn note_miss(&mut self, key: &[u8]) {
        self.announce(EventClass::KeyMiss, "keymiss", key);
    }

    /// Emits `new` for a created key. The command's own event follows.
    pub(super) fn note_new(&mut self, store: usize, key: &[u8]) {
        if !self.interest.is_none() {
            self.note(store, key, None, Some((EventClass::New, "new")));
        }
    }

    /// Emits `hexpired` for these fields of `key`. `lapsed` means that the key was removed with its last
    /// field, which also emits `del`.
    pub(super) fn note_fields_expired(
        &mut self,
        store: usize,
        key: &[u8],
        fields: impl Iterator<Item: AsRef<[u8]>>,
        lapsed: bool,
    ) {
        if self.interest.is_none() {
            return;
        }
        self.note(store, key, Some(Cause::Expiry), Some((EventClass::Hash, "hexpired")));
        if self.interest.publishes_fields() {
            self.name_fields(fields);
        }
        if lapsed {
            self.note(store, key, Some(Cause::Expiry), Some((EventClass::Generic, "del")));
        }
    }

    /// Emits `expired`.
    pub(super) fn note_expired(&mut self, store: usize, key: &[u8]) {
        if !self.interest.is_none() {
            self.note(store, key, Some(Cause::Expiry), Some((EventClass::Expired, "expired")));
        }
    }

    #[cold]
    fn note(
        &mut self,
        store: usize,
        key: &[u8],
        modified: Option<Cause>,
        event: Option<(EventClass, &'static str)>,
    ) {
        if modified.is_some() && self.interest.watches() {
            let (hashed, at) = self.locate(store, key);
            self.locks[at].data.watches().note(hashed.hash);
        }
        let interest = self.interest;
        self.aside().notices.add(interest, (store, key), modified, event);
    }
}

#[cfg(test)]
mod tests;
