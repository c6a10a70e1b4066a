//! Cuckoo filters: sets of fingerprints, with false positives but no false negatives. Unlike Bloom filters,
//! they support deletion (Bin Fan, Dave G. Andersen, Michael Kaminsky, Michael D. Mitzenmacher: Cuckoo
//! Filter: Practically Better Than Bloom, CoNEXT 2014).
//!
//! A full filter adds a table that is at least as large as the previous one, with fingerprints at least as
//! wide. Two items that collide in one table therefore collide in every earlier table. This makes two
//! operations safe:
//!
//! - Moving a fingerprint to an earlier table without knowing its item.
//! - Deleting an item from the last table that matches it. This may remove another item's fingerprint, but
//!   that item then matches the deleted item's fingerprint in the earlier table.

pub mod fingerprint;
pub mod form;
pub mod rate;
pub mod table;

use crate::value::cuckoo::fingerprint::Print;
use crate::value::cuckoo::table::{Shape, Table};
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::{DataType, string};

/// Maximum number of tables; RedisBloom's `cf-max-expansions`.
pub const TABLES_MAX: usize = 32;
/// Maximum total size of the tables, the same as for a string.
pub const BYTES_MAX: u64 = string::BYTES_MAX as u64;
/// Slots of the last table that each deletion tries to move to earlier tables.
const COMPACTED_SLOTS: usize = 16;

/// Filter parameters.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settings {
    /// Slots in a bucket, 1 to 255.
    pub bucket_size: u16,
    /// Maximum number of fingerprints displaced per insertion, 1 to 65,535.
    pub max_iterations: u16,
    /// The size of a new table as a multiple of the previous one, rounded up to a power of two. 0 disables
    /// growth.
    pub expansion: u32,
    /// The maximum false positive rate; greater than 0.
    pub rate: f64,
}

impl Settings {
    /// RedisBloom's defaults.
    pub fn usual() -> Self {
        Self { bucket_size: 2, max_iterations: 20, expansion: 1, rate: rate::usual(2) }
    }
}

/// The default `CAPACITY`; RedisBloom's `cf-initial-size`.
pub const USUAL_CAPACITY: u64 = 1024;

/// Why an item cannot be inserted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Full {
    /// Growth is disabled, or another table would exceed the error rate.
    Size,
    /// The table limit has been reached.
    Tables,
    /// Another table would exceed the size or memory limit.
    Bytes,
}

/// A cuckoo filter.
#[derive(Debug, Clone, PartialEq)]
pub struct Cuckoo {
    settings: Settings,
    tables: Vec<Table>,
    deleted: u64,
    /// The slot of the last table at which compaction resumes.
    compacted_to: usize,
}

impl Cuckoo {
    /// Creates an empty filter. Returns `None` if it would be too large or no fingerprint width meets the
    /// error rate.
    pub fn new(capacity: u64, settings: Settings) -> Option<Self> {
        let settings = Settings { expansion: rounded(settings.expansion), ..settings };
        let tables = vec![Table::new(Self::first_shape(capacity, settings)?)];
        Some(Self { settings, tables, deleted: 0, compacted_to: 0 })
    }

    /// The bytes that `new` allocates.
    pub fn bytes_for(capacity: u64, settings: Settings) -> usize {
        Self::first_shape(capacity, settings).and_then(|shape| shape.bytes()).unwrap_or(0) as usize
    }

    fn first_shape(capacity: u64, settings: Settings) -> Option<Shape> {
        let buckets = (capacity / u64::from(settings.bucket_size)).max(1).checked_next_power_of_two()?;
        let width = rate::next_width(settings.bucket_size, settings.rate, std::iter::empty())?;
        let shape = Shape { buckets, bucket_size: settings.bucket_size, width };
        shape.bytes().filter(|bytes| *bytes <= BYTES_MAX)?;
        Some(shape)
    }

    /// The filter's parameters.
    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// The filter's tables, the oldest first.
    pub fn tables(&self) -> &[Table] {
        &self.tables
    }

    pub fn items(&self) -> u64 {
        self.tables.iter().map(Table::used).sum()
    }

    /// The number of items deleted.
    pub fn deleted(&self) -> u64 {
        self.deleted
    }

    /// Whether the item may be present.
    pub fn contains(&self, item: &[u8]) -> bool {
        let print = Print::of(item);
        self.tables.iter().any(|table| table.contains(print))
    }

    /// Estimates an item's number of occurrences. Never underestimates.
    pub fn count(&self, item: &[u8]) -> u64 {
        let print = Print::of(item);
        self.tables.iter().map(|table| table.count(print)).sum()
    }

    /// Inserts one occurrence of an item, and adds a table only if `reserve` grants its bytes. An error leaves the
    /// filter unchanged.
    pub fn insert_with<R>(
        &mut self,
        item: &[u8],
        reserve: impl FnOnce(usize) -> Option<R>,
    ) -> Result<(), Full> {
        let print = Print::of(item);
        if self.tables.iter_mut().any(|table| table.place(print)) {
            return Ok(());
        }
        let moves_max = self.settings.max_iterations;
        if self.tables.last_mut().is_some_and(|last| last.place_by_moving(print, moves_max)) {
            return Ok(());
        }
        let shape = self.next_shape()?;
        let _reserved = shape.bytes().and_then(|bytes| reserve(bytes as usize)).ok_or(Full::Bytes)?;
        let mut table = Table::new(shape);
        table.place(print);
        self.tables.push(table);
        self.compacted_to = 0;
        Ok(())
    }

    fn next_shape(&self) -> Result<Shape, Full> {
        let settings = self.settings;
        if settings.expansion == 0 {
            return Err(Full::Size);
        }
        if self.tables.len() >= TABLES_MAX {
            return Err(Full::Tables);
        }
        let widths = self.tables.iter().map(|table| table.shape().width);
        let width = rate::next_width(settings.bucket_size, settings.rate, widths).ok_or(Full::Size)?;
        let last = self.tables.last().map_or(1, |table| table.shape().buckets);
        let buckets = last.checked_mul(settings.expansion.into()).ok_or(Full::Bytes)?;
        let shape = Shape { buckets, bucket_size: settings.bucket_size, width };
        let present: u64 = self.tables.iter().map(|table| table.data().len() as u64).sum();
        let bytes = shape.bytes().and_then(|bytes| bytes.checked_add(present));
        bytes.filter(|bytes| *bytes <= BYTES_MAX).map(|_| shape).ok_or(Full::Bytes)
    }

    /// Removes one occurrence of an item and runs a compaction step. Returns whether a match was found.
    pub fn remove(&mut self, item: &[u8]) -> bool {
        let print = Print::of(item);
        let removed = self.tables.iter_mut().rev().any(|table| table.remove(print));
        if removed {
            self.deleted += 1;
            self.compact_a_little();
        }
        removed
    }

    /// Moves a few fingerprints from the last table to earlier ones, and drops empty tables.
    fn compact_a_little(&mut self) {
        let last = self.tables.len() - 1;
        if last == 0 {
            return;
        }
        let slots = self.tables[last].slots();
        for _ in 0..COMPACTED_SLOTS.min(slots) {
            self.move_down(last, self.compacted_to);
            self.compacted_to = (self.compacted_to + 1) % slots;
        }
        self.drop_empty();
    }

    /// Moves every fingerprint that fits to an earlier table, and drops empty tables. Linear in the slot
    /// count.
    pub fn compact(&mut self) {
        for from in (1..self.tables.len()).rev() {
            (0..self.tables[from].slots()).for_each(|slot| self.move_down(from, slot));
        }
        self.drop_empty();
    }

    /// Moves a slot's fingerprint to the first earlier table that has space for it.
    fn move_down(&mut self, from: usize, slot: usize) {
        let (earlier, rest) = self.tables.split_at_mut(from);
        let table = &mut rest[0];
        let print = Print { bucket: table.bucket_of(slot), fingerprint: table.get(slot) };
        if print.fingerprint != 0 && earlier.iter_mut().any(|earlier| earlier.place(print)) {
            table.set(slot, 0);
        }
    }

    fn drop_empty(&mut self) {
        let before = self.tables.len();
        let mut is_first = true;
        self.tables.retain(|table| std::mem::take(&mut is_first) || table.used() > 0);
        if self.tables.len() < before {
            self.compacted_to = 0;
        }
    }
}

impl DataType for Cuckoo {
    const NAMES: &[&str] = &["MBbloomCF"];

    /// A filter has at most `TABLES_MAX` tables, so summing them is cheap.
    fn heap_bytes(&self) -> usize {
        self.tables.capacity() * size_of::<Table>()
            + self.tables.iter().map(|table| table.data().len()).sum::<usize>()
    }

    fn share(&mut self) -> Self {
        Self { tables: self.tables.iter_mut().map(Table::share).collect(), ..*self }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        relocation
            .each_leaf(self.tables.len(), |relocation, at| relocation.byte_array(&mut self.tables[at].data))
    }

    fn merge(&mut self, budget: usize) -> Merge {
        self.tables.iter_mut().map(|table| table.data.merge(budget)).fold(Merge::Done, Merge::max)
    }
}

/// Rounds up to a power of two, except that 0 stays 0.
fn rounded(expansion: u32) -> u32 {
    if expansion == 0 { 0 } else { expansion.next_power_of_two() }
}

#[cfg(test)]
mod tests;
