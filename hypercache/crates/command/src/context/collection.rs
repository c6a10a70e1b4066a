//! Access to the values that are not strings. A collection that becomes empty is removed with its key.

use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::view::ValueRef;
use hypercache_data::value::{Collection, DataType, Value};

use crate::{Context, ReplyError, error};

impl Context<'_> {
    /// The size limits of the compact encodings.
    pub fn limits(&self) -> Limits {
        self.registry.limits()
    }

    /// Like `read`, for a collection. Fails if the key holds another type.
    pub fn read_collection<C: Collection>(&mut self, key: &[u8]) -> Result<Option<&C>, ReplyError> {
        self.read(key).map(|entry| C::of(entry.value()?).ok_or(error::WRONG_TYPE)).transpose()
    }

    /// Like `peek`, for a collection. Fails if the key holds another type.
    pub fn peek_collection<C: Collection>(&mut self, key: &[u8]) -> Result<Option<&C>, ReplyError> {
        self.peek(key).map(|entry| C::of(entry.value()?).ok_or(error::WRONG_TYPE)).transpose()
    }

    /// The collection at a key that this command has already looked up. Several can be borrowed at the same
    /// time.
    pub fn seen_collection<C: Collection>(&self, key: &[u8]) -> Option<&C> {
        self.seen(key)?.value().ok().and_then(C::of)
    }

    /// The entry of a key that this command has already looked up.
    pub fn seen(&self, key: &[u8]) -> Option<Seen<'_>> {
        let (hashed, at) = self.locate(self.store.index(), key);
        self.locks[at].data.see(hashed).filter(|entry| !entry.expired(self.stamp.now))
    }

    /// Changes the collection at `key` in place, creating it if the key does not exist. Fails if the key
    /// holds another type, or if some node cannot load the type yet. The handler must count the changes.
    pub fn change_collection<C: Collection + DataType + Default, R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut C) -> R,
    ) -> Result<R, ReplyError> {
        let now = self.stamp.now;
        let (hashed, at) = self.locate(self.store.index(), key);
        if !self.is_live(hashed, at) {
            let deadline = self.default_deadline(key);
            let empty: Value = C::default().into();
            self.locks[at].data.set(hashed, empty.into(), deadline, now);
            self.note_new(self.store.index(), key);
        }
        self.change_found(hashed, at, change)
    }

    /// Like `change_collection`, but returns `None` if the key does not exist.
    pub fn change_present_collection<C: Collection, R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut C) -> R,
    ) -> Result<Option<R>, ReplyError> {
        let (hashed, at) = self.locate(self.store.index(), key);
        if self.is_live(hashed, at) { self.change_found(hashed, at, change).map(Some) } else { Ok(None) }
    }

    /// Changes the collection at an existing key, and removes the key if the collection becomes empty.
    fn change_found<C: Collection, R>(
        &mut self,
        key: HashedKey<'_>,
        at: usize,
        change: impl FnOnce(&mut C) -> R,
    ) -> Result<R, ReplyError> {
        self.charge_expansion(key, at)?;
        let fits = |value: ValueRef<'_>| C::of(value).is_some();
        let (result, emptied) = self.locks[at]
            .data
            .update(key, self.stamp.now, fits, |value| {
                let result = C::of_mut(value).map(change);
                (result, value.is_empty_collection())
            })
            .ok_or_else(|| self.refusal(key, at))?;
        self.emptied = emptied;
        self.sign(key, at);
        if emptied {
            // An empty collection may still have a large capacity.
            let entry = self.remove_at(key, at, Departure::Deleted);
            entry.into_iter().for_each(|entry| self.discard_entry(entry));
        }
        result.ok_or(error::WRONG_TYPE)
    }
}
