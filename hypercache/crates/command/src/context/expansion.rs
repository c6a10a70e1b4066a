//! Bounds the memory that commands take under the same locks: the locks of a transaction, a script or a replicated
//! entry.
//!
//! A change expands a compressed value, so a small command can need much memory. No other thread can compress the value
//! again while its shard is locked.

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose};
use hypercache_data::keyspace::HeldShards;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_store::Registry;
use hypercache_store::admission::Arrival;

use crate::context::memory::{refuse_write, reserve_on_replicas};
use crate::context::{Locks, Place};
use crate::{Context, ReplyError};

/// Memory is checked after this many commands under the same locks.
const COMMANDS_PER_CHECK: u8 = 16;
/// Expanding a value by this many bytes counts as one command.
const COMMAND_BYTES: usize = 16 << 10;
/// Shared field names up to this size are copied without a check. The copy is smaller than a field TTL, which even a
/// full store accepts.
const SHORT_NAMES_BYTES: usize = 32;

/// The commands and the memory growth under a set of locks.
#[derive(Debug, Default)]
pub(super) struct Expansion {
    /// Commands since the last check.
    unchecked: u8,
    /// The bytes that expanding values has added, minus the bytes that compression has regained.
    bytes: u32,
    /// Replaces the purpose of reservations while a script that has written is running.
    pub(super) headroom: Option<Purpose>,
}

impl<'a> Locks<'a> {
    /// The locked shards, for work that frees memory between two commands.
    pub fn shards(&mut self) -> HeldShards<'_, 'a> {
        HeldShards(self.held.iter_mut().map(|lock| &mut lock.data).collect())
    }

    /// Counts a command, and checks the memory if a check is due. Call this after each command that shares its locks
    /// with other commands.
    #[inline]
    pub fn admit_next(&mut self, registry: &Registry, arrival: Arrival) {
        self.expansion.unchecked = self.expansion.unchecked.saturating_add(1);
        self.admit_if_due(registry, arrival);
    }

    #[inline]
    fn admit_if_due(&mut self, registry: &Registry, arrival: Arrival) {
        if self.expansion.unchecked >= COMMANDS_PER_CHECK {
            self.admit(registry, arrival);
        }
    }

    #[cold]
    fn admit(&mut self, registry: &Registry, arrival: Arrival) {
        let expanded = self.expansion.bytes.into();
        let left = registry.admit_under(arrival, expanded, &mut self.shards());
        (self.expansion.unchecked, self.expansion.bytes) = (0, u32::try_from(left).unwrap_or(u32::MAX));
    }
}

impl Context<'_> {
    /// Charges the memory that a change needs to expand the value of `key`, if the value is compressed. Call this
    /// before the change. Fails if this node or a replica lacks that memory.
    #[inline(always)]
    pub(super) fn charge_expansion(&mut self, key: HashedKey<'_>, at: usize) -> Result<(), ReplyError> {
        match self.locks[at].data.compressed(key) {
            Some(entry) => {
                self.make_room_to_expand(key, entry.plain_footprint().saturating_sub(entry.footprint()))
            }
            None => Ok(()),
        }
    }

    #[cold]
    fn make_room_to_expand(&mut self, key: HashedKey<'_>, bytes: usize) -> Result<(), ReplyError> {
        let arrival = if self.budgeted { Arrival::Write } else { Arrival::Replicated };
        self.locks.admit_if_due(self.registry, arrival);
        let Expansion { unchecked, bytes: before, headroom } = self.locks.expansion;
        let all = (before as usize).saturating_add(bytes);
        // A command must not fail after its first change.
        if self.budgeted && self.effects.changes == 0 {
            drop(BUDGET.charge(self.locks.purpose(Purpose::Write), bytes)?);
            if all / BYTES_MIN > before as usize / BYTES_MIN {
                reserve_on_replicas(self.registry, Place::within(self.store, key.bytes), all)?;
            }
        }
        self.locks.expansion = Expansion {
            unchecked: unchecked
                .saturating_add(u8::try_from(bytes.div_ceil(COMMAND_BYTES)).unwrap_or(u8::MAX)),
            bytes: u32::try_from(all).unwrap_or(u32::MAX),
            headroom,
        };
        Ok(())
    }

    /// Like `require_room_to_expand`, for a field TTL, which also ends the sharing of field names.
    pub(super) fn require_room_for_field_ttl(&self, key: &[u8]) -> Result<(), ReplyError> {
        if self.budgeted
            && self.plain_hash(key).is_some_and(|hash| hash.shared_name_bytes() > SHORT_NAMES_BYTES)
            && let Some(reached) = self.registry.expansion_limit(self.store)
        {
            return Err(refuse_write(self.store, reached));
        }
        self.require_room_to_expand(key)
    }

    /// Fails if the value of `key` is compressed and the data is over its limit. Call this for a command that a full
    /// store accepts, but that may leave a value uncompressed.
    pub fn require_room_to_expand(&self, key: &[u8]) -> Result<(), ReplyError> {
        let expands = self.budgeted && self.seen(key).is_some_and(|entry| entry.is_compressed());
        match expands.then(|| self.registry.expansion_limit(self.store)).flatten() {
            Some(reached) => Err(refuse_write(self.store, reached)),
            None => Ok(()),
        }
    }
}
