//! Maps store indexes to names, and to the counts at which each store started.

use std::sync::Arc;

use hypercache_config::STORES_MAX;

use crate::meters::totals::Base;

#[derive(Debug, Clone)]
pub(super) struct Names(Vec<Slot>);

#[derive(Debug, Clone, Default)]
struct Slot {
    /// The name of the current store, or else of the last one.
    name: Arc<str>,
    present: bool,
    /// The counts when the store was created.
    base: Base,
    /// Higher for a later store.
    generation: u32,
}

impl Names {
    pub(super) fn new(names: Vec<String>) -> Self {
        let named =
            names.into_iter().map(|name| Slot { name: name.into(), present: true, ..Slot::default() });
        let mut slots: Vec<Slot> = named.take(STORES_MAX).collect();
        slots.resize_with(STORES_MAX, Slot::default);
        Self(slots)
    }

    /// Assigns an index to another store, or to none.
    pub(super) fn rename(&mut self, store: usize, name: Option<&str>, base: Base) {
        let latest = self.0.iter().map(|slot| slot.generation).max().unwrap_or(0);
        let Some(slot) = self.0.get_mut(store) else { return };
        slot.generation = latest.wrapping_add(1);
        slot.present = name.is_some();
        slot.base = base;
        if let Some(name) = name {
            slot.name = name.into();
        }
    }

    /// The names of the existing stores.
    pub(super) fn present(&self) -> impl Iterator<Item = Arc<str>> {
        self.0.iter().filter(|slot| slot.present).map(|slot| Arc::clone(&slot.name))
    }

    pub(super) fn generations(&self) -> impl Iterator<Item = (Arc<str>, u32)> {
        self.0.iter().filter(|slot| slot.present).map(|slot| (Arc::clone(&slot.name), slot.generation))
    }

    /// The name of the current or last store at an index.
    pub(super) fn last(&self, store: usize) -> Arc<str> {
        self.0.get(store).map(|slot| Arc::clone(&slot.name)).unwrap_or_default()
    }

    /// The name and starting counts of the store at an index.
    pub(super) fn get(&self, store: usize) -> Option<(&Arc<str>, &Base)> {
        self.0.get(store).filter(|slot| slot.present).map(|slot| (&slot.name, &slot.base))
    }
}
