//! Consumer groups: their read positions, pending entries and consumers.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::value::relocation::{Progress, Relocation};
use crate::value::stream::claim_order::ClaimOrder;
use crate::value::stream::consumer::{Consumer, ConsumerNumber, Consumers};
use crate::value::stream::id::Id;
use crate::value::stream::log::Log;
use crate::value::tree_size::tree_bytes;

/// An entry that was delivered and not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pending {
    /// The consumer that owns it.
    pub consumer: ConsumerNumber,
    /// When it was last delivered, in milliseconds since the Unix epoch.
    pub delivered: u64,
    /// The delivery count.
    pub deliveries: u64,
}

impl Pending {
    /// The highest delivery count, with which `XNACK FATAL` marks an entry.
    pub const DELIVERIES_MAX: u64 = i64::MAX.unsigned_abs();

    /// The maximum number of bytes that a pending entry takes in the trees of a large group.
    pub const BYTES_MAX: usize = 200;

    /// Whether `XNACK` has taken the entry from its consumer.
    pub fn is_released(self) -> bool {
        self.consumer == ConsumerNumber::NONE
    }

    /// Whether it is released, or was last delivered at least `idle_min` milliseconds ago.
    pub fn is_idle(self, idle_min: u64, now: u64) -> bool {
        self.is_released() || now.saturating_sub(self.delivered) >= idle_min
    }

    /// The entry after one more delivery.
    #[must_use]
    pub fn redelivered(self, consumer: ConsumerNumber, now: u64) -> Self {
        Self {
            consumer,
            delivered: now,
            deliveries: self.deliveries.saturating_add(1).min(Self::DELIVERIES_MAX),
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Group {
    last: Id,
    read: Option<i64>,
    pending: BTreeMap<Id, Pending>,
    order: ClaimOrder,
    consumers: Consumers,
}

impl Group {
    /// Creates a group with a last delivered ID and, if known, an entries-read counter.
    pub fn new(last: Id, read: Option<i64>) -> Self {
        Self { last, read, ..Self::default() }
    }

    /// The last ID that was delivered.
    pub fn last_id(&self) -> Id {
        self.last
    }

    /// The number of entries that the group has read, if known.
    pub fn entries_read(&self) -> Option<i64> {
        self.read
    }

    /// Sets how far the group has read.
    pub fn set_position(&mut self, last: Id, read: Option<i64>) {
        (self.last, self.read) = (last, read);
    }

    /// Advances the last delivered ID to `id`, if `id` is greater. Returns whether the ID has advanced.
    pub fn skip_to(&mut self, id: Id) -> bool {
        let ahead = id > self.last;
        self.last = self.last.max(id);
        ahead
    }

    /// The number of entries that the group has not read, or `None` if it cannot be determined.
    pub fn lag(&self, log: &Log) -> Option<i64> {
        if log.added == 0 || log.is_empty() {
            return Some(0);
        }
        if self.last.max(log.greatest_deleted_id) < log.first_id() {
            return i64::try_from(log.len()).ok();
        }
        let read = self.read.filter(|_| !log.is_broken_after(self.last));
        read.or_else(|| log.added_up_to(self.last)).map(|read| log.added.saturating_sub(read))
    }

    /// The number of entries after the group's position that were trimmed, or `None` if it cannot be
    /// determined. Entries that `XDEL` has removed were not lost, so they give 0.
    pub fn trimmed_unread(&self, log: &Log) -> Option<u64> {
        if log.greatest_deleted_id > self.last || (!log.is_empty() && self.last >= log.first_id()) {
            return Some(0);
        }
        let trimmed = log.added.saturating_sub_unsigned(log.len() as u64);
        self.read.map(|read| u64::try_from(trimmed.saturating_sub(read)).unwrap_or(0))
    }

    /// Records that the group has read up to `id`.
    pub fn note_read(&mut self, id: Id, log: &Log) {
        if id <= self.last {
            return;
        }
        match self.read {
            // Incrementing is correct only if no unread entry has been trimmed or deleted.
            Some(read) if self.last >= log.first_id() && !log.is_broken_after(self.last) => {
                self.read = Some(read.saturating_add(1))
            }
            _ if log.added > 0 => self.read = log.added_up_to(id),
            _ => {}
        }
        self.last = id;
    }

    /// Bytes on the heap; constant time.
    pub fn heap_bytes(&self) -> usize {
        let owned = self.pending.len() - self.released_len();
        // Each consumer with pending entries has a set of its own.
        let sets = tree_bytes::<Id>(owned).max(owned.min(self.consumers.len()) * tree_bytes::<Id>(1));
        tree_bytes::<(Id, Pending)>(self.pending.len())
            + sets
            + self.order.heap_bytes()
            + self.consumers.heap_bytes()
    }

    /// The bytes that creating a consumer of this name adds; 0 if the consumer exists.
    pub fn consumer_growth(&self, name: &[u8]) -> usize {
        if self.find_consumer(name).is_some() { 0 } else { self.consumers.growth(name) }
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(3, |relocation, part| match part {
            0 => self.consumers.relocate(relocation),
            1 => self.order.relocate(relocation),
            _ => relocation.tree(&mut self.pending),
        })
    }

    /// The pending entries, by ID.
    pub fn pending(&self) -> &BTreeMap<Id, Pending> {
        &self.pending
    }

    /// The first pending entry within the lower bound `from`.
    pub fn next_pending(&self, from: Bound<Id>) -> Option<(Id, Pending)> {
        self.pending.range((from, Bound::Unbounded)).next().map(|(id, pending)| (*id, *pending))
    }

    /// Consumers in the order of their names.
    pub fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.consumers.iter()
    }

    /// The consumer at an index of `consumers`.
    pub(crate) fn nth_consumer(&self, index: usize) -> Option<&Consumer> {
        self.consumers.nth(index)
    }

    pub fn consumers_len(&self) -> usize {
        self.consumers.len()
    }

    /// The number of the consumer of this name.
    pub fn find_consumer(&self, name: &[u8]) -> Option<ConsumerNumber> {
        self.consumers.find(name)
    }

    /// The consumer with this number, which must be in use.
    pub fn consumer(&self, number: ConsumerNumber) -> &Consumer {
        self.consumers.get(number)
    }

    /// Adds a consumer and returns its number, or `None` if the name is taken.
    pub fn create_consumer(&mut self, name: &[u8], now: u64) -> Option<ConsumerNumber> {
        self.consumers.create(name, now)
    }

    /// Removes a consumer and its pending entries. Returns the number of those entries, or `None` if there is no such
    /// consumer.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.remove(name)?;
        for id in &consumer.pending {
            if let Some(pending) = self.pending.remove(id) {
                self.order.remove(*id, pending);
            }
        }
        self.free_empty_map();
        Some(consumer.pending.len())
    }

    /// Looks a consumer up or creates it, and sets its seen time. Also returns whether it is new.
    pub fn enter(&mut self, name: &[u8], now: u64) -> (ConsumerNumber, bool) {
        let present = self.find_consumer(name);
        let consumer = present.or_else(|| self.create_consumer(name, now)).expect("the name is free");
        self.consumers.get_mut(consumer).seen = now;
        (consumer, present.is_none())
    }

    /// Sets when a consumer was last active.
    pub fn set_active(&mut self, consumer: ConsumerNumber, active: Option<u64>) {
        self.consumers.get_mut(consumer).active = active;
    }

    /// Assigns a pending entry to a consumer, replacing any previous owner. Sets the consumer's active time
    /// to `now`.
    pub fn give(&mut self, id: Id, pending: Pending, now: u64) {
        self.put(id, pending);
        let consumer = self.consumers.get_mut(pending.consumer);
        consumer.pending.insert(id);
        consumer.active = Some(now);
    }

    /// Makes an entry pending without a consumer, and immediately claimable.
    pub fn release(&mut self, id: Id, deliveries: u64) {
        self.put(id, Pending { consumer: ConsumerNumber::NONE, delivered: 0, deliveries });
    }

    /// Sets a pending entry, and removes it from its previous consumer if the consumer changes.
    fn put(&mut self, id: Id, pending: Pending) {
        if let Some(before) = self.pending.insert(id, pending) {
            if !(before.is_released() && pending.is_released()) {
                self.order.remove(id, before);
            }
            if !before.is_released() && before.consumer != pending.consumer {
                self.consumers.get_mut(before.consumer).remove(id);
            }
        }
        self.order.insert(id, pending);
    }

    /// The number of released entries.
    pub fn released_len(&self) -> usize {
        self.order.released.len()
    }

    /// The released entries, in the order of their release.
    pub fn released(&self) -> impl Iterator<Item = Id> {
        self.order.released.values().copied()
    }

    /// The first released entry whose rank is at least `rank`, with that entry's rank.
    pub(crate) fn released_from(&self, rank: u64) -> Option<(u64, Id)> {
        self.order.released.range(rank..).next().map(|(rank, id)| (*rank, *id))
    }

    /// The delivery time and ID of each pending entry: the released ones, and then the longest idle first.
    pub fn claim_order(&self) -> impl Iterator<Item = (u64, Id)> {
        self.order.iter()
    }

    /// Counts another delivery of a pending entry to the consumer that has it.
    pub fn deliver_again(&mut self, id: Id, now: u64) {
        if let Some(pending) = self.pending.get(&id) {
            self.put(id, pending.redelivered(pending.consumer, now));
        }
    }

    /// Removes a pending entry. Returns whether there was one.
    pub fn acknowledge(&mut self, id: Id) -> bool {
        let Some(pending) = self.pending.remove(&id) else { return false };
        self.order.remove(id, pending);
        if !pending.is_released() {
            self.consumers.get_mut(pending.consumer).remove(id);
        }
        self.free_empty_map();
        true
    }

    fn free_empty_map(&mut self) {
        if self.pending.is_empty() {
            self.pending.clear();
        }
    }
}

/// Compares consumers by content, not by number.
impl PartialEq for Group {
    fn eq(&self, other: &Self) -> bool {
        let state = |pending: &Pending| (pending.delivered, pending.deliveries);
        (self.last, self.read) == (other.last, other.read)
            && self.released().eq(other.released())
            && self.consumers.iter().eq(other.consumers.iter())
            && self.pending.values().map(state).eq(other.pending.values().map(state))
    }
}
