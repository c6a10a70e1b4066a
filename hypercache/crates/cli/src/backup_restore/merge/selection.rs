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
        let all = &survey.contents.stores;
        let selected = self.stores.iter().map(|name| StoreInfo::find(all, name).map(|store| store.index));
        let selected = selected.collect::<Result<Vec<_>, _>>()?;
        for store in all {
            if !selected.is_empty() && !selected.contains(&store.index) {
                survey.excluded.insert(store.index);
                survey.usage.remove(&store.index);
            }
        }
        Ok(())
    }
}
