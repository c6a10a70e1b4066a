//! Which stores and keys a merge takes from its file. An empty list selects everything.

use hypercache_data::value::glob;
use hypercache_persistence_files::backup::StoreInfo;

use crate::backup_restore::merge::Merge;
use crate::backup_restore::survey::Survey;

impl Merge {
    pub(super) fn selects_everything(&self) -> bool {
        self.stores.is_empty() && self.patterns.is_empty()
    }

    pub(super) fn selects_key(&self, key: &[u8]) -> bool {
        self.patterns.is_empty() || self.patterns.iter().any(|pattern| glob::matches(pattern.as_bytes(), key))
    }

    /// Excludes the stores that are not selected.
    pub(super) fn select_stores(&self, survey: &mut Survey) -> Result<(), String> {
        let is_named = |store: &StoreInfo, name: &str| {
            store.name == name || name.parse() == Ok(store.index) || (name == "default" && store.index == 0)
        };
        let all = &survey.contents.stores;
        if let Some(name) = self.stores.iter().find(|name| !all.iter().any(|store| is_named(store, name))) {
            let names: Vec<_> = all.iter().map(|store| store.name.as_str()).collect();
            return Err(format!("the file has no store {name}; it has {}", names.join(", ")));
        }
        for store in all {
            if !self.stores.is_empty() && !self.stores.iter().any(|name| is_named(store, name)) {
                survey.excluded.insert(store.index);
                survey.usage.remove(&store.index);
            }
        }
        Ok(())
    }
}
