//! Decides which search indexes of an archive a restore creates.

use hypercache_config::index::StoredIndex;
use hypercache_persistence_files::backup::inventory::Inventory;
use hypercache_search::Definition;

use crate::backup_restore::Options;
use crate::backup_restore::plan::Plan;
use crate::backup_restore::survey::Survey;

impl Plan {
    /// Adds the indexes of the restored stores. An index that the target keeps is not replaced.
    pub(super) fn with_indexes(
        mut self,
        survey: &Survey,
        target: &Inventory,
        options: &Options,
    ) -> Result<Self, String> {
        for source in &survey.contents.stores {
            let Some(&destination) = self.destinations.get(&source.index) else { continue };
            let store = target.catalog.stores.iter().find(|store| store.index == destination);
            let kept = store.filter(|_| !options.replace).map_or(&[][..], |store| &store.indexes);
            for index in &source.indexes {
                let subject = format!("search index {} of store {}", index.label(), source.name);
                match (kept.iter().find(|other| other.name() == index.name()), obstacle(index)) {
                    (Some(other), _) if other.args == index.args => {}
                    (Some(_), _) => {
                        self.warnings
                            .push(format!("the target keeps its {subject}, which differs from the file's"));
                    }
                    (None, None) => self.indexes.entry(destination).or_default().push(index.clone()),
                    (None, Some(reason)) if options.allow_partial => {
                        self.warnings.push(format!("{subject} is left out: {reason}"));
                    }
                    (None, Some(reason)) => {
                        return Err(format!(
                            "cannot create {subject}: {reason}; use --allow-partial to restore the rest"
                        ));
                    }
                }
            }
        }
        Ok(self)
    }

    /// The line of the summary about the indexes; empty if there are none to create.
    pub(super) fn index_summary(&self) -> String {
        match self.indexes.values().map(Vec::len).sum() {
            0_usize => String::new(),
            count => format!("\nsearch indexes: {count} new"),
        }
    }
}

/// Why the target cannot have an index.
fn obstacle(index: &StoredIndex) -> Option<String> {
    Definition::parse(index.arguments().view()).err().map(|error| error.to_string())
}
