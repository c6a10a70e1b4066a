//! Decides which settings of an archive a restore applies, and reports the others.

use hypercache_config::units::Size;
use hypercache_config::{Fsync, Persistence, PersistenceMode, Store, VALUE_COMPRESSION_KEY, database};
use hypercache_persistence_files::backup::StoreInfo;
use hypercache_persistence_files::backup::catalog::Settings;
use hypercache_persistence_files::backup::inventory::Inventory;

use crate::backup_restore::plan::{Plan, is_session_store};
use crate::backup_restore::room::present_stores;
use crate::backup_restore::survey::Survey;

const MAX_MEMORY: &str = "maxmemory";
/// These belong with the users, certificates and primary of a node, which an archive does not have.
const OF_ACCESS: [&str; 4] = ["protected-mode", "tls-auth-clients", "tls-replication", "masteruser"];

impl Plan {
    /// Gives each destination the settings of its source. The destinations must be empty or replaced.
    pub(super) fn with_settings(mut self, survey: &Survey) -> Result<Self, String> {
        // A database of Redis has no settings.
        for source in survey.contents.stores.iter().filter(|store| !store.settings.is_empty()) {
            let Some(&index) = self.destinations.get(&source.index) else { continue };
            let mut store = restored(&source.parse()?, self.store(index))
                .map_err(|reason| format!("store {}: {reason}", source.name))?;
            if self.only.is_some() {
                // A new budget would take memory from the other stores.
                store.max_memory = self.store(index).max_memory;
            }
            let info = StoreInfo::of(0, index, &store);
            // A database would otherwise follow the change of the default store.
            let is_affected = database::is_numbered(index, &store.name)
                && self.altered_stores.first().is_some_and(|altered| altered.index == 0);
            if let Some(new) = self.new_stores.iter_mut().find(|new| new.index == index) {
                *new = info;
            } else if is_affected || store != *self.store(index) {
                self.altered_stores.push(info);
            }
            self.stores.insert(index, store);
        }
        Ok(self)
    }

    /// Warns of the settings that the stores with keys had in the archive, and will not have.
    pub(super) fn compare_settings(mut self, survey: &Survey) -> Result<Self, String> {
        let has_keys =
            |store: &&StoreInfo| !store.settings.is_empty() && survey.usage.contains_key(&store.index);
        for source in survey.contents.stores.iter().filter(has_keys) {
            let Some(index) = self.destinations.get(&source.index) else { continue };
            let (name, original, store) = (&source.name, source.parse()?, &self.stores[index]);
            let mut warn = |text: String| self.warnings.push(format!("store {name} {text}"));
            if is_persistent(&original) && !is_persistent(store) {
                warn("was persistent, but has persistence disabled on the target".to_owned());
            }
            let prefixes = &original.no_evict_prefixes;
            if !prefixes.all().iter().all(|prefix| store.no_evict_prefixes.covers(prefix)) {
                warn(format!("had no-evict-prefixes {prefixes}, but the target may evict such keys"));
            }
            for ((key, before), (_, after)) in original.all_rules().into_iter().zip(store.all_rules()) {
                if before != after
                    && ["max_memory", "eviction", "default_ttl", VALUE_COMPRESSION_KEY].contains(&key)
                {
                    warn(format!("has {key} {after} on the target instead of {before}"));
                }
            }
        }
        Ok(self)
    }

    /// The lines of the summary about the settings that change.
    pub(super) fn settings_summary(&self, settings: &Settings) -> String {
        let stores = self.altered_stores.iter().map(|store| format!("store {}", store.name));
        let names =
            Vec::from_iter(stores.chain(settings.parameters.keys().chain(settings.lists.keys()).cloned()));
        if names.is_empty() {
            String::new()
        } else {
            format!("\nsettings from the archive: {}", names.join(", "))
        }
    }
}

fn is_persistent(store: &Store) -> bool {
    store.persistence.mode != PersistenceMode::Disabled
}

/// The value of a setting that is not the default. If both stores have one, `both` gets the source's and the target's.
fn chosen<T: PartialEq>([source, target]: [&Store; 2], of: fn(&Store) -> T, both: fn(T, T) -> T) -> T {
    let (source, target, default) = (of(source), of(target), of(&Store::default()));
    match (source == default, target == default) {
        (true, _) => target,
        (false, true) => source,
        (false, false) => both(source, target),
    }
}

fn first<T>(first: T, _: T) -> T {
    first
}

/// The settings of `target` after a restore of `source`. The target keeps its placement, its own memory limit, its
/// protected prefixes and the durability that its operator has chosen.
fn restored(source: &Store, target: &Store) -> Result<Store, String> {
    if is_session_store(source) != is_session_store(target) {
        // The plan is refused if the source has keys.
        return Ok(target.clone());
    }
    let stores = [source, target];
    let mut store = Store {
        max_memory: chosen(stores, |it| it.max_memory, |_, own| own),
        eviction: source.eviction,
        default_ttl: source.default_ttl,
        no_evict_prefixes: format!("{} {}", target.no_evict_prefixes, source.no_evict_prefixes).parse()?,
        cuckoo_filter: chosen(stores, |it| it.cuckoo_filter, first),
        miss_history: chosen(stores, |it| it.miss_history, first),
        key_journal: chosen(stores, |it| it.key_journal, first),
        value_compression: chosen(stores, |it| it.value_compression, first),
        own: source.own.union(&target.own).cloned().collect(),
        ..target.clone()
    };
    // A target without files has been told to write none, and may have no disk for them.
    if is_persistent(source) && is_persistent(target) {
        let (old, new) = (source.persistence.mode, target.persistence.mode);
        store.persistence = Persistence {
            mode: match (old.logs(), new.logs()) {
                (false, _) => new,
                (true, false) => old,
                (true, true) => PersistenceMode::of(true, old.snapshots() || new.snapshots()),
            },
            fsync: chosen(stores, |it| it.persistence.fsync, Fsync::stronger),
            fsync_interval: chosen(stores, |it| it.persistence.fsync_interval, Ord::min),
            batch_size: chosen(stores, |it| it.persistence.batch_size, Ord::min),
            snapshot_interval: chosen(stores, |it| it.persistence.snapshot_interval, Ord::min),
            save_points: chosen(stores, |it| it.persistence.save_points.clone(), first),
            compression: chosen(stores, |it| it.persistence.compression, first),
        };
    }
    Ok(store)
}

/// Runs the checks of a restore, and returns their result with the parameters, rules and mutes to apply. The archive's
/// `maxmemory` applies only if the target has none, and the checks pass under it.
pub(super) fn checked<T>(
    survey: &Survey,
    target: &Inventory,
    mut check: impl FnMut(&Inventory) -> Result<T, String>,
) -> Result<(T, Settings), String> {
    let mut settings = survey.contents.settings.clone();
    let present = &target.catalog.settings.parameters;
    settings
        .parameters
        .retain(|name, value| !OF_ACCESS.contains(&name.as_str()) && present.get(name) != Some(&*value));
    let Some(text) = settings.parameters.get(MAX_MEMORY) else { return Ok((check(target)?, settings)) };
    let limit @ Size(bytes) = text.parse()?;
    let budgets: u64 = present_stores(target).values().map(|it| it.max_memory).sum();
    if !(1..budgets).contains(&bytes)
        && target.nodes.values().all(|node| [0, bytes].contains(&node.max_memory))
    {
        let mut limited = target.clone();
        limited.nodes.values_mut().for_each(|node| node.max_memory = bytes);
        if let Ok(checked) = check(&limited) {
            return Ok((checked, settings));
        }
    }
    let checked = check(target)?;
    eprintln!("warning: the target keeps its {MAX_MEMORY}; that of the archive's source was {limit}");
    settings.parameters.remove(MAX_MEMORY);
    Ok((checked, settings))
}

#[cfg(test)]
mod tests {
    use hypercache_config::StoreChange;

    use super::*;

    fn store(yaml: &str) -> Store {
        let mut store = Store::default();
        StoreChange::from_json(&format!("{{{yaml}}}")).unwrap().apply(&mut store);
        store
    }

    #[test]
    fn a_restore_takes_every_setting_except_the_placement() {
        let source = store(
            "max_memory: 1GB, eviction: lfu, default_ttl: 1h, no_evict_prefixes: 'job:', cuckoo_filter: true, \
             miss_history: 0, key_journal: 7, value_compression: 'no', replication_factor: 3, sharded: false, persistence: \
             {mode: aof+snapshot, fsync: always, fsync_interval: 5ms, batch_size: 5, snapshot_interval: 5s, compression: zstd}",
        );
        let target = store("persistence: snapshot_only, sharded: true");
        let result = restored(&source, &target).unwrap();
        for (((key, old), (_, wanted)), (_, found)) in
            target.all_rules().into_iter().zip(source.all_rules()).zip(result.all_rules())
        {
            assert_ne!(old, wanted, "the source must change {key}");
            assert_eq!(
                found,
                if ["replication_factor", "sharded"].contains(&key) { old } else { wanted },
                "{key}"
            );
        }
    }

    #[test]
    fn a_restore_weakens_nothing_that_the_target_has() {
        for (source, target, expected) in [
            ("max_memory: 1MB", "max_memory: 2MB", "max_memory: 2MB"),
            ("max_memory: 2MB", "max_memory: 1MB", "max_memory: 1MB"),
            ("no_evict_prefixes: 'a b'", "no_evict_prefixes: 'b c'", "no_evict_prefixes: 'b c a'"),
            ("persistence: disabled", "persistence: aof_only", "persistence: aof_only"),
            ("persistence: aof_only", "persistence: disabled", "persistence: disabled"),
            ("persistence: snapshot_only", "persistence: aof_only", "persistence: aof_only"),
            (
                "persistence: {mode: aof_only, fsync: never}",
                "persistence: {mode: aof+snapshot, fsync: always}",
                "persistence: {mode: aof+snapshot, fsync: always}",
            ),
            ("", "value_compression: 'no', eviction: lru, default_ttl: 1h", "value_compression: 'no'"),
            ("eviction: session", "", ""),
        ] {
            assert_eq!(
                restored(&store(source), &store(target)),
                Ok(store(expected)),
                "{source} into {target}"
            );
        }
    }
}
