//! Changes to the numbered databases.

use hypercache_config::{STORES_MAX, database};

use crate::metadata::{ClusterMetadata, Refused};
use crate::stores::Rules;

impl ClusterMetadata {
    /// Creates a database with the default store's settings, unless its index already has a store.
    pub(super) fn create_database(&mut self, index: usize, is_unlimited: bool) -> Result<(), Refused> {
        if index >= STORES_MAX {
            return Err(Refused::StoresFull);
        }
        if self.stores.contains_key(&index) {
            return Ok(());
        }
        let name = database::free_name(index, |name| self.stores.values().any(|store| store.name == name));
        let default = self.stores.get(&0).ok_or(Refused::NoStore)?;
        let resharding = self.resharding_of(0).map(|(id, _)| id);
        if resharding.is_some() && self.stores.len() + 2 > STORES_MAX {
            return Err(Refused::NoShadowSlot);
        }
        let mut store = Rules { name, rules: default.rules.clone() };
        store.set(is_unlimited.then(|| ("max_memory".to_owned(), "0".to_owned())));
        self.stores.insert(index, store);
        self.numbers.insert(index, self.next_number());
        if let Some(resharding) = resharding {
            self.add_shadow(resharding, index);
        }
        Ok(())
    }

    /// Swaps the IDs of two databases. Each node then moves the keys to match.
    pub(super) fn swap_databases(&mut self, left: usize, right: usize) -> Result<(), Refused> {
        let layout = |index: usize| {
            let store = self.stores.get(&index).filter(|store| database::is_numbered(index, &store.name));
            let store = store.ok_or(Refused::NoStore)?;
            // The comparison must not depend on this build's parser, or nodes could decide differently.
            let rule = |key: &str| store.rules.get(key).map(String::as_str).unwrap_or_default();
            Ok((store.group(index), rule("eviction") == "session", rule("persistence")))
        };
        if layout(left)? != layout(right)? {
            return Err(Refused::DatabasesDiffer);
        }
        // The node that returns to lead such a partition could serve it before it has swapped.
        if self.map.unserved() > 0 {
            return Err(Refused::Unserved);
        }
        let numbers = (self.number_of(left), self.number_of(right));
        self.numbers.extend([(left, numbers.1), (right, numbers.0)]);
        self.has_swapped = true;
        Ok(())
    }
}
