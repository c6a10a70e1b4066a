//! Admits the growth of a command that a full store accepts, before its first change.
//!
//! The rule is the same for every such command: a call that adds bytes requests them here, and any other call always
//! works. The test `allocator::growth` checks this rule for each command of the table.

use hypercache_base::budget::{BYTES_MIN, Purpose, Refused, Reservation};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::hash::Hash;
use hypercache_data::value::stream::Stream;
use hypercache_resp::Args;
use hypercache_store::Store;
use hypercache_store::registry::LimitKind;

use crate::context::memory::{ELEMENT_BYTES, Reserved, refuse_write};
use crate::{Context, Outcome, error};

/// The most that a field's deadline takes, with its place in the index of a large hash.
const FIELD_DEADLINE_BYTES: usize = 48;
/// What a key takes in the table of its shard.
const SLOT_BYTES: usize = 16;

impl Context<'_> {
    /// Admits `bytes` that the command is about to add under `key`. The purpose is `Bookkeeping` or `Draining`.
    #[inline]
    pub fn admit_growth(&self, purpose: Purpose, key: &[u8], bytes: usize) -> Reserved {
        self.admit_growth_in(self.store, (purpose, key, bytes), || true)
    }

    /// As `admit_growth`, where `bytes` is an upper bound. `grows` returns whether the command adds any bytes. It may
    /// be slow, so it is called only if the bound does not fit.
    fn admit_growth_in(
        &self,
        store: &Store,
        (purpose, key, bytes): (Purpose, &[u8], usize),
        grows: impl FnOnce() -> bool,
    ) -> Reserved {
        if bytes == 0 || !self.budgeted {
            return Ok(Reservation::default());
        }
        // A Redis primary has accepted the command, so only the process's limit can stop it.
        let purpose = self.locks.purpose(if self.is_from_primary { Purpose::Draining } else { purpose });
        let (_, at) = self.locate(store.index(), key);
        match self.registry.admit_growth((store, self.locks[at].shard()), purpose, bytes) {
            Ok(reservation) => Ok(reservation),
            Err(_) if !grows() => Ok(Reservation::default()),
            Err(reached) if reached.reason == LimitKind::Process && bytes >= BYTES_MIN => Err(Refused.into()),
            Err(reached) => Err(refuse_write(store, reached)),
        }
    }

    /// Admits a deadline for a key that this command has looked up.
    pub fn admit_deadline(&self, key: &[u8], deadline: UnixMillis) -> Outcome {
        let Some(entry) = self.seen(key) else { return Ok(()) };
        let growth = entry.deadline_growth(deadline);
        // The entry moves to a larger size class. Its old allocation is freed, but stays resident for now.
        let bytes = if growth == 0 { 0 } else { growth + entry.copied_bytes() };
        self.admit_growth(Purpose::Bookkeeping, key, bytes).map(drop)
    }

    /// Admits a deadline for fields of a hash. `may_be_first` is false if no field can get its first deadline.
    pub fn admit_field_deadlines(&self, key: &[u8], fields: Args<'_>, may_be_first: bool) -> Reserved {
        if !may_be_first || self.seen(key).is_none() {
            return Ok(Reservation::default());
        }
        self.require_room_for_field_ttl(key)?;
        let bytes =
            fields.len() * FIELD_DEADLINE_BYTES + self.plain_hash(key).map_or(0, Hash::shared_name_bytes);
        self.admit_growth_in(self.store, (Purpose::Bookkeeping, key, bytes), || {
            let lacks_one =
                |hash: &Hash| fields.iter().filter_map(|it| hash.pair(it)).any(|it| it.deadline.is_none());
            self.seen_collection(key).is_some_and(lacks_one)
        })
    }

    /// Admits the removal of fields. A hash that shares its field names then needs its own copy of the remaining names.
    pub fn admit_field_removal(&self, key: &[u8], fields: Args<'_>) -> Outcome {
        let Some(hash) = self.plain_hash(key) else { return Ok(()) };
        let bytes = hash.shared_name_bytes();
        let grows = || {
            let removed = hash.iter().filter(|pair| fields.iter().any(|field| *field == *pair.field.bytes()));
            let (count, freed) =
                removed.fold((0, 0), |(count, freed), pair| (count + 1, freed + Hash::packed_bytes(pair)));
            (1..hash.len()).contains(&count) && freed < bytes + Hash::OWN_NAMES_BYTES
        };
        self.admit_growth_in(self.store, (Purpose::Draining, key, bytes), grows).map(drop)
    }

    pub(super) fn plain_hash(&self, key: &[u8]) -> Option<&Hash> {
        self.seen(key)?.plain()?.as_hash()
    }

    /// Admits moving the value of `from` to the key `to` in the store `there`.
    pub fn admit_move(&mut self, from: &[u8], there: usize, to: &[u8]) -> Outcome {
        if !self.budgeted || self.peek_in(there, to).is_some() {
            return Ok(());
        }
        let store = self.registry.get(there).ok_or(error::DB_OUT_OF_RANGE)?;
        let Some(entry) = self.seen(from) else { return Ok(()) };
        let is_elsewhere = there != self.store.index();
        if is_elsewhere {
            let admitted = self.registry.admit_to_store(store, entry.footprint());
            admitted.map_err(|reached| refuse_write(store, reached))?;
        }
        let mut bytes = if to.len() > from.len() { entry.copied_bytes() + to.len() } else { 0 };
        if store.keyspace().by_session() && !self.joins_session(there, to) {
            bytes += ELEMENT_BYTES;
        }
        // A search index may cover the new key name but not the old name, and then gains a document.
        if store.has_indexes() && !entry.is_string() {
            bytes += entry.footprint().min(BYTES_MIN);
        }
        // If a key moves to another store and keeps its size, only that store's table grows.
        let is_neutral = is_elsewhere && bytes == 0;
        let (purpose, bytes) =
            if is_neutral { (Purpose::Draining, SLOT_BYTES) } else { (Purpose::Bookkeeping, bytes) };
        self.admit_growth_in(store, (purpose, to, bytes), || true).map(drop)
    }

    /// Admits a change of a consumer group, which adds `bytes`. A snapshot may share the group, which is then copied.
    pub fn admit_group_change(&self, key: &[u8], group: &[u8], bytes: usize) -> Reserved {
        let copied = self.seen_collection(key).map_or(0, |stream: &Stream| stream.shared_group_bytes(group));
        if bytes == 0 {
            self.memory().scratch(copied)
        } else {
            self.admit_growth(Purpose::Draining, key, bytes + copied)
        }
    }
}
