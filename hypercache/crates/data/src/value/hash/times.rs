//! When the fields of one hash expire.

use crate::value::relocation::{Progress, Relocation};
use crate::value::zset::tree::{Entry, Tree};

/// The deadlines of a hash that has at least one. The table encoding keeps them sorted, with their slots. The
/// packed encoding has few fields, so it keeps only the count, the earliest and the latest.
#[derive(Debug, Clone, Default)]
pub struct Times {
    pub(super) count: usize,
    pub(super) earliest: u64,
    pub(super) latest: u64,
    /// The sorted deadlines. The tree's size hardly depends on the order of insertion, which differs when a snapshot is
    /// loaded.
    ordered: Option<Box<Tree>>,
}

/// A predicate for the entries that sort before this `deadline` and `slot`.
fn before(deadline: u64, slot: u32) -> impl Fn(Entry) -> bool {
    move |other| (other.ordinal(), other.slot) < (deadline, slot)
}

impl Times {
    /// A copy without the ordered deadlines.
    pub(super) fn summary(&self) -> Self {
        Self { ordered: None, ..*self }
    }

    /// The slot with the earliest deadline. `None` in the packed encoding.
    pub(super) fn first(&self) -> Option<u32> {
        self.ordered.as_ref().filter(|tree| tree.count() > 0).map(|tree| tree.get(0).slot)
    }

    pub(super) fn insert(&mut self, deadline: Option<u64>, slot: u32) {
        if let Some(deadline) = deadline {
            let tree = self.ordered.get_or_insert_with(|| Box::new(Tree::new()));
            tree.insert(Entry::of_ordinal(deadline, slot), &before(deadline, slot));
        }
    }

    pub(super) fn remove(&mut self, deadline: Option<u64>, slot: u32) {
        if let (Some(deadline), Some(tree)) = (deadline, &mut self.ordered) {
            let rank = tree.rank(&before(deadline, slot));
            tree.remove(rank..rank + 1, |removed| debug_assert_eq!(removed.slot, slot));
        }
    }

    /// Recomputes the summary from `ordered`.
    pub(super) fn settle(&mut self) {
        let summary = self.ordered.as_ref().and_then(|tree| {
            let last = tree.count().checked_sub(1)?;
            Some((last + 1, tree.get(0).ordinal(), tree.get(last).ordinal()))
        });
        (self.count, self.earliest, self.latest) = summary.unwrap_or_default();
    }

    /// Recomputes the summary from `deadlines`.
    pub(super) fn recount(&mut self, deadlines: impl Iterator<Item = u64>) {
        *self = Self::default();
        deadlines.for_each(|deadline| self.add(deadline));
    }

    /// Adds a deadline to the summary.
    pub(super) fn add(&mut self, deadline: u64) {
        self.earliest = if self.count == 0 { deadline } else { self.earliest.min(deadline) };
        self.latest = self.latest.max(deadline);
        self.count += 1;
    }

    pub(super) fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        self.ordered.as_mut().map_or(Ok(()), |tree| tree.relocate(relocation))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.ordered.as_ref().map_or(0, |tree| size_of::<Tree>() + tree.heap_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIELDS: u32 = 20_000;

    fn bytes_per_field(slots: impl Iterator<Item = u32>, deadline: impl Fn(u32) -> u32) -> f64 {
        let mut times = Times::default();
        slots.for_each(|slot| times.insert(Some(deadline(slot).into()), slot));
        times.settle();
        assert_eq!(times.count, FIELDS as usize);
        times.heap_bytes() as f64 / f64::from(FIELDS)
    }

    /// A snapshot inserts the deadlines in the order of their slots.
    #[test]
    fn a_load_takes_about_as_much_memory_as_any_order_of_writes() {
        let scattered = |number: u32| number * 7919 % FIELDS;
        let deadlines: [&dyn Fn(u32) -> u32; 4] =
            [&|_| 1, &|slot| slot / 1000, &|slot| FIELDS - slot, &|slot| slot % 20];
        for deadline in deadlines {
            let (written, loaded) =
                (bytes_per_field((0..FIELDS).map(scattered), deadline), bytes_per_field(0..FIELDS, deadline));
            assert!(loaded < written + 1.5 && loaded < 17.0, "{loaded} instead of {written}");
        }
    }
}
