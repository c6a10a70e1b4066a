//! The consumers of a group. Pending entries refer to them by number.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::value::relocation::{Progress, Relocation};
use crate::value::stream::id::Id;

/// Identifies a consumer. The number is reused after the consumer is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerNumber(u32);

impl ConsumerNumber {
    /// The owner of a released entry. It resolves to a consumer with an empty name, which is in no group.
    pub(super) const NONE: Self = Self(u32::MAX);
}

static NO_CONSUMER: LazyLock<Consumer> = LazyLock::new(Consumer::default);

#[derive(Debug, Clone, Default)]
pub struct Consumer {
    name: Box<[u8]>,
    /// The time of the consumer's last attempted interaction, in milliseconds since the Unix epoch.
    pub seen: u64,
    /// The time of the consumer's last successful read or claim, if any, in the same unit.
    pub active: Option<u64>,
    pub(super) pending: BTreeSet<Id>,
}

impl Consumer {
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// The IDs of the entries that the consumer has received and not acknowledged.
    pub fn pending(&self) -> &BTreeSet<Id> {
        &self.pending
    }

    /// Removes a pending ID, and frees the set when the last ID is removed.
    pub(super) fn remove(&mut self, id: Id) {
        self.pending.remove(&id);
        if self.pending.is_empty() {
            self.pending.clear();
        }
    }
}

/// Ignores the seen time, which read commands also update.
impl PartialEq for Consumer {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.active == other.active && self.pending == other.pending
    }
}

/// The consumers of a group.
#[derive(Debug, Clone, Default)]
pub(super) struct Consumers {
    by_number: Vec<Option<Consumer>>,
    /// In the order of their names.
    by_name: Vec<ConsumerNumber>,
    name_bytes: usize,
}

impl Consumers {
    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// In the order of their names.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Consumer> {
        self.by_name.iter().map(|number| self.get(*number))
    }

    pub(super) fn nth(&self, index: usize) -> Option<&Consumer> {
        self.by_name.get(index).map(|number| self.get(*number))
    }

    /// Heap bytes, excluding pending entries, in constant time.
    pub(super) fn heap_bytes(&self) -> usize {
        self.by_number.capacity() * size_of::<Option<Consumer>>()
            + self.by_name.capacity() * size_of::<ConsumerNumber>()
            + self.name_bytes
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation.each(self.by_number.len(), |relocation, at| {
            let Some(consumer) = &mut self.by_number[at] else { return Ok(()) };
            relocation.tree(&mut consumer.pending)?;
            relocation.slice(&mut consumer.name);
            Ok(())
        })?;
        relocation.vec(&mut self.by_number);
        relocation.vec(&mut self.by_name);
        Ok(())
    }

    /// The bytes that `create` allocates. Full tables double.
    pub(super) fn growth(&self, name: &[u8]) -> usize {
        let doubled =
            if self.by_name.len() == self.by_number.capacity() { 2 * self.by_name.len() } else { 0 };
        (1 + doubled) * (size_of::<Option<Consumer>>() + size_of::<ConsumerNumber>()) + name.len()
    }

    pub(super) fn get(&self, number: ConsumerNumber) -> &Consumer {
        if number == ConsumerNumber::NONE {
            return &NO_CONSUMER;
        }
        self.by_number[number.0 as usize].as_ref().expect("a number that is in use has a consumer")
    }

    pub(super) fn get_mut(&mut self, number: ConsumerNumber) -> &mut Consumer {
        self.by_number[number.0 as usize].as_mut().expect("a number that is in use has a consumer")
    }

    pub(super) fn find(&self, name: &[u8]) -> Option<ConsumerNumber> {
        self.place(name).ok().map(|at| self.by_name[at])
    }

    /// Adds a consumer and returns its number, or `None` if the name is taken.
    pub(super) fn create(&mut self, name: &[u8], now: u64) -> Option<ConsumerNumber> {
        let at = self.place(name).err()?;
        let free = if self.by_name.len() == self.by_number.len() {
            None
        } else {
            self.by_number.iter().position(Option::is_none)
        };
        let place = free.unwrap_or_else(|| {
            self.by_number.push(None);
            self.by_number.len() - 1
        });
        let number =
            ConsumerNumber(u32::try_from(place).expect("each consumer takes more than a byte of memory"));
        self.by_number[place] = Some(Consumer { name: name.into(), seen: now, ..Consumer::default() });
        self.by_name.insert(at, number);
        self.name_bytes += name.len();
        Some(number)
    }

    pub(super) fn remove(&mut self, name: &[u8]) -> Option<Consumer> {
        let at = self.place(name).ok()?;
        let number = self.by_name.remove(at);
        self.name_bytes -= name.len();
        let removed = self.by_number[number.0 as usize].take();
        if self.by_name.is_empty() {
            (self.by_number, self.by_name) = (Vec::new(), Vec::new());
        }
        removed
    }

    /// A name's index in `by_name`, or its insertion point.
    fn place(&self, name: &[u8]) -> Result<usize, usize> {
        self.by_name.binary_search_by(|number| self.get(*number).name().cmp(name))
    }
}
