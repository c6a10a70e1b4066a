//! A store's settings one by one, for comparing and merging them.

use std::collections::BTreeMap;

use crate::setting::form::Form;
use crate::{Eviction, NO_EVICT_PREFIXES_KEY, NoEvictPrefixes, Store, StoreChange};

/// Values by the key or the name of their setting.
pub type Words = BTreeMap<String, String>;

impl Store {
    /// Each setting's key, its option of `STORE`, and its value as `StoreChange::from_word` reads it.
    pub(crate) fn worded(&self) -> impl Iterator<Item = (String, &'static str, String)> {
        <StoreChange as Form<Self>>::print(self).leaves("").into_iter().filter_map(|(key, setting, value)| {
            let rate = self.cuckoo_filter.filter(|_| key == "cuckoo_filter").map(|rate| rate.to_string());
            let prefixes = (key == NO_EVICT_PREFIXES_KEY).then(|| self.no_evict_prefixes.to_string());
            let word = rate.or(prefixes).unwrap_or_else(|| value.text().trim_matches('"').to_owned());
            Some((key, setting.store_option?, word))
        })
    }

    /// Every setting but the name. A nested key has a dot, as in `persistence.fsync`.
    pub fn words(&self) -> Words {
        self.worded().map(|(key, _, word)| (key, word)).collect()
    }

    /// The settings that differ from those of `other`, with their values in this store.
    pub fn words_unlike(&self, other: &Self) -> Words {
        let (mut words, others) = (self.words(), other.words());
        words.retain(|key, word| others.get(key) != Some(word));
        words
    }

    /// The options of `STORE` that set these keys to their values in this store, each followed by its value.
    pub fn options(&self, keys: &Words) -> Vec<String> {
        // Without a mode, `FSYNC always` is refused for a store that has no WAL.
        let needs_mode = keys.contains_key("persistence.fsync") && !self.persistence.mode.logs();
        let given = self
            .worded()
            .filter(|(key, ..)| keys.contains_key(key) || needs_mode && key == "persistence.mode");
        given.flat_map(|(_, option, word)| [option.to_owned(), word]).collect()
    }

    /// A copy with these settings changed.
    ///
    /// # Errors
    /// A key or a value is invalid.
    pub fn with_words(&self, words: &Words) -> Result<Self, String> {
        let mut store = self.clone();
        for (key, word) in words {
            StoreChange::from_word(key, word)?.apply(&mut store);
        }
        Ok(store)
    }

    /// Applies a change that is meant for all numbered databases. The database's own settings stay.
    pub fn change_unless_own(&mut self, change: impl FnOnce(&mut Self)) {
        if self.own.is_empty() {
            return change(self);
        }
        let before = self.clone();
        change(self);
        let mut own = before.words_unlike(self);
        own.retain(|key, _| before.own.contains(key));
        *self = self.with_words(&own).expect("a store's words are valid");
        if self.eviction == Eviction::Session && self.own.contains("eviction") {
            // A session store cannot have protected prefixes.
            self.no_evict_prefixes = before.no_evict_prefixes;
        }
    }

    /// Follows a change of the default store from `before` to `after`, in the settings that this database shared with it.
    pub fn inherit(&mut self, before: &Self, after: &Self) {
        let (mut changes, unshared) = (after.words_unlike(before), self.words_unlike(before));
        changes.retain(|key, _| !unshared.contains_key(key));
        self.change_unless_own(|store| {
            *store = store.with_words(&changes).expect("a store's words are valid")
        });
        if self.eviction == Eviction::Session {
            self.no_evict_prefixes = NoEvictPrefixes::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every setting differs from its default.
    fn unusual() -> Store {
        let json = r#"{"max_memory": "3MB", "eviction": "lfu", "no_evict_prefixes": "a\\x22b 12", "default_ttl": "90m",
            "cuckoo_filter": true, "miss_history": "2MB", "key_journal": 9, "value_compression": "no",
            "replication_factor": 3, "sharded": false, "persistence": {"mode": "aof_only", "fsync": "always",
            "fsync_interval": "2s", "batch_size": 4, "snapshot_interval": "7s", "save_points": "5 9",
            "compression": "zstd"}}"#;
        let mut store = Store::default();
        StoreChange::from_json(json).unwrap().apply(&mut store);
        store
    }

    #[test]
    fn words_hold_every_setting() {
        let (plain, unusual) = (Store::default(), unusual());
        assert_eq!(unusual.words_unlike(&plain), unusual.words());
        assert_eq!(plain.with_words(&unusual.words()), Ok(unusual.clone()));
        assert_eq!(unusual.with_words(&plain.words()), Ok(plain));
    }

    #[test]
    fn each_own_setting_stays_and_the_others_follow() {
        let (before, after) = (Store::default(), unusual());
        for key in before.words().into_keys() {
            let mut database = Store { own: [key.clone()].into(), ..before.clone() };
            database.inherit(&before, &after);
            assert_eq!(Vec::from_iter(database.words_unlike(&after).into_keys()), [key]);
            let rules = database.rules().into_iter().map(|(key, text)| (key.to_owned(), text)).collect();
            assert_eq!(Store::from_rules("default", &rules).unwrap().own, database.own);
        }
        let mut differing = Store { eviction: Eviction::Random, ..before.clone() };
        differing.inherit(&before, &after);
        assert_eq!((differing.eviction, differing.key_journal), (Eviction::Random, 9));
    }
}
