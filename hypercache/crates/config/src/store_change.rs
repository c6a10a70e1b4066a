//! Runtime changes to a store's settings, with the same keys, syntax and validation as the configuration
//! file.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::file::{StorePersistence, fold_store};
use super::notice::Place;
use super::read::{Read, Reader};
use super::units::{HumanDuration, Size};
use super::words::Word;
use super::yaml::{Node, Value};
use super::{Notice, PersistenceMode, Store, StoreChange, check_store, database, resolve, yaml};
use crate::setting::form::Form;

pub const VALUE_COMPRESSION_KEY: &str = "value_compression";
pub const NO_EVICT_PREFIXES_KEY: &str = "no_evict_prefixes";
/// The settings whose change moves data between nodes.
pub const PLACEMENT_KEYS: [&str; 2] = ["replication_factor", "sharded"];

/// The keys that [`Store::rules`] omits when they have these values, so that a definition equals
/// the one that an earlier release has stored.
pub const OMITTED_RULES: [(&str, &str); 4] =
    [("sharded", "true"), (VALUE_COMPRESSION_KEY, "auto"), (NO_EVICT_PREFIXES_KEY, ""), (OWN_KEY, "")];

/// The rule that has `Store::own`, with spaces between the keys.
const OWN_KEY: &str = "own";

impl StoreChange {
    /// Parses a JSON object with the keys of the configuration file.
    ///
    /// # Errors
    /// The first unknown key, or malformed or unsupported value.
    pub fn from_json(text: &str) -> Result<Self, String> {
        // JSON is valid YAML, so the configuration file parser applies.
        let root = yaml::parse(&Arc::from("body"), text).map_err(|fault| fault.message)?;
        Self::of(&root)
    }

    /// Parses one key with a scalar value: a size, policy, duration or number, or `true`, `false` or a rate
    /// for the filter. Nested keys use dots: `persistence.fsync`.
    ///
    /// # Errors
    /// The same as for `from_json`.
    pub fn from_word(key: &str, word: &str) -> Result<Self, String> {
        let place = Place::File(Arc::from("command"));
        let value = match (key, word.parse::<f64>()) {
            ("cuckoo_filter", Ok(rate)) => {
                Node::nested(&place, "false_positive_rate", Value::Float(rate)).value
            }
            ("cuckoo_filter", Err(_)) if word == "true" || word == "false" => Value::Bool(word == "true"),
            ("cuckoo_filter", Err(_)) => {
                return Err(format!("{key}: expected on, off, or a rate from 0.001 to 0.1"));
            }
            _ => Value::Text(word.to_owned()),
        };
        Self::of(&Node::nested(&place, key, value))
    }

    /// Reads one key with a value as `Store::rules` writes it.
    pub(crate) fn from_rule(key: &str, text: &str) -> Result<Self, String> {
        // Persistence settings are a nested map, as in the configuration file.
        if key == "persistence" {
            Self::from_json(&format!("{key}: {text}"))
        } else {
            Self::from_word(key, text)
        }
    }

    fn of(root: &Node) -> Result<Self, String> {
        let mut reader = Reader::default();
        let mut change = Self::read(root, "", &mut reader).unwrap_or_default();
        fold_store(&mut change, "", &mut reader);
        reader.faults.first().map_or(Ok(change), |it| Err(Notice { place: None, ..it.clone() }.to_string()))
    }

    /// The key that an option of `STORE` sets, in any letter case.
    pub fn key_of_option(option: &[u8]) -> Option<String> {
        let is_named = |known: &str| known.as_bytes().eq_ignore_ascii_case(option);
        let mut all = Self::print(&Store::default()).leaves("").into_iter();
        let (key, ..) = all.find(|(_, setting, _)| setting.store_option.is_some_and(is_named))?;
        // The mode alone is a value of `persistence`.
        Some(key.trim_end_matches(".mode").to_owned())
    }

    /// The options of `STORE` that make this change, with their values.
    pub fn options(&self) -> Vec<(&'static str, String)> {
        let mut store = Store::default();
        self.apply(&mut store);
        let given = store.worded().filter(|(key, ..)| self.sets(key));
        given.map(|(_, option, word)| (option, word)).collect()
    }

    /// The keys that the update sets.
    fn keys(&self) -> impl Iterator<Item = String> {
        Store::default().words().into_keys().filter(|key| self.sets(key))
    }

    fn sets(&self, key: &str) -> bool {
        let mut rest = self.clone();
        rest.remove(key);
        rest != *self
    }

    /// Merges `other` over this update.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        other.over(self)
    }

    /// Checks that the persistence changes can take effect. `before` has the store's current settings, and
    /// `enabled` is the node's `persistence.enabled`.
    ///
    /// # Errors
    /// The update enables persistence on a node that disallows it, or sets options but no mode on a
    /// non-persistent store.
    pub fn check_persistence(&self, before: &Store, enabled: bool) -> Result<(), String> {
        let Some(StorePersistence(persistence)) = &self.persistence else { return Ok(()) };
        let wanted = persistence.mode.is_some_and(|mode| mode != PersistenceMode::Disabled);
        if wanted && !enabled {
            return Err(
                "persistence: persistence is disabled on this node (persistence.enabled is false)".to_owned()
            );
        }
        if persistence.is_in_vain(&before.persistence) {
            return Err(format!("persistence.mode: {}", resolve::MODE_MISSING));
        }
        Ok(())
    }

    /// Applies the update to the store at `index` alone. A numbered database notes the keys as its own.
    pub fn alter(&self, index: usize, store: &mut Store) {
        self.apply(store);
        if index != 0 && database::is_numbered(index, &store.name) {
            store.own.extend(self.keys().filter(|key| !PLACEMENT_KEYS.contains(&key.as_str())));
        }
    }

    /// Applies the update to `store`, except for the name.
    pub fn apply(&self, store: &mut Store) {
        Self { name: None, ..self.clone() }.assign(store);
    }
}

impl Store {
    /// Reads a stored definition: the inverse of `rules`.
    ///
    /// # Errors
    /// A setting is invalid, or unknown to this build.
    pub fn from_rules(name: &str, rules: &BTreeMap<String, String>) -> Result<Self, String> {
        let mut store = Self::named(name.to_owned());
        for (key, text) in rules {
            if key == OWN_KEY {
                store.own = text.split_whitespace().map(str::to_owned).collect();
            } else {
                StoreChange::from_rule(key, text)?.apply(&mut store);
            }
        }
        check_store(&store).map(|()| store)
    }

    /// The settings other than the name, as keys and values in the configuration file syntax.
    pub fn all_rules(&self) -> Vec<(&'static str, String)> {
        vec![
            ("max_memory", Size(self.max_memory).to_string()),
            ("eviction", self.eviction.word().to_owned()),
            ("default_ttl", HumanDuration(self.default_ttl).to_string()),
            ("cuckoo_filter", self.cuckoo_filter.map_or_else(|| "false".to_owned(), |rate| rate.to_string())),
            ("miss_history", Size(self.miss_history).to_string()),
            ("key_journal", self.key_journal.to_string()),
            ("persistence", self.persistence.to_string()),
            ("replication_factor", self.replication_factor.to_string()),
            ("sharded", self.sharded.to_string()),
            (VALUE_COMPRESSION_KEY, self.value_compression.word().to_owned()),
            (NO_EVICT_PREFIXES_KEY, self.no_evict_prefixes.to_string()),
        ]
    }

    /// The settings as they are stored and sent to other nodes: all but the [`OMITTED_RULES`].
    pub fn rules(&self) -> Vec<(&'static str, String)> {
        let mut rules = self.all_rules();
        rules.push((OWN_KEY, Vec::from_iter(self.own.iter().map(String::as_str)).join(" ")));
        rules.retain(|(key, value)| !OMITTED_RULES.contains(&(*key, value.as_str())));
        rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_body_uses_the_configuration_file_syntax() {
        let text = r#"{"name": "a", "max_memory": "1GB", "eviction": "lru", "default_ttl": "1h", "cuckoo_filter": {"false_positive_rate": 0.02}, "miss_history": "2MB", "key_journal": 100, "persistence": "aof_only", "replication_factor": 3, "sharded": false, "value_compression": true}"#;
        let change = StoreChange::from_json(text).unwrap();
        assert_eq!(change.name.as_deref(), Some("a"));
        let mut store = Store::named("b".to_owned());
        change.apply(&mut store);
        let rules: Vec<_> = store.rules().into_iter().map(|(_, value)| value).collect();
        assert_eq!(
            (store.name.as_str(), rules.iter().map(String::as_str).collect::<Vec<_>>()),
            (
                "b",
                vec![
                    "1GB",
                    "lru",
                    "1h",
                    "0.02",
                    "2MB",
                    "100",
                    "{mode: aof_only, fsync: periodic, fsync_interval: 1s, batch_size: 10000, snapshot_interval: 5m, \
                     compression: none}",
                    "3",
                    "false",
                    "yes"
                ]
            )
        );
        let mut same = Store::named("b".to_owned());
        for (key, text) in store.rules() {
            StoreChange::from_rule(key, &text).unwrap().apply(&mut same);
        }
        assert_eq!(same, store);
        assert_eq!(StoreChange::from_json("{}"), Ok(StoreChange::default()));
        assert_eq!(StoreChange::from_json(r#"{"max_memory": 0}"#).unwrap().max_memory, Some(Size(0)));
    }

    #[test]
    fn json_body_errors_name_the_key() {
        for (text, beginning) in [
            ("[]", "expected a section of keys"),
            ("7", "expected a section"),
            (r#"{"nmae": "a"}"#, "nmae: unknown key; did you mean name?"),
            (r#"{"name": 7}"#, "name: expected text"),
            (r#"{"max_memory": "1x"}"#, "max_memory: \"1x\" is not a valid size"),
            (r#"{"eviction": "fifo"}"#, "eviction: \"fifo\" is not valid"),
            (r#"{"miss_history": "some"}"#, "miss_history: \"some\" is not a valid size"),
            (r#"{"key_journal": "1k"}"#, "key_journal: \"1k\" is not valid: expected"),
            (r#"{"default_ttl": 5}"#, "default_ttl: expected a duration"),
            (
                r#"{"cuckoo_filter": {"false_positive_rate": 0.5}}"#,
                "cuckoo_filter.false_positive_rate: must be",
            ),
            (r#"{"persistence": "disk"}"#, "persistence: \"disk\" is not valid: expected one of disabled"),
            (r#"{"persistence": {"fsync": 5}}"#, "persistence.fsync: expected one of always"),
            (r#"{"persistence": {"snapshot": "1h"}}"#, "persistence.snapshot: unknown key"),
            (r#"{"replication_factor": 4}"#, "replication_factor: is 4, must be 1, 2, 3 or 5"),
            (r#"{"name": "a", "name": "b"}"#, "duplicate"),
        ] {
            let message = StoreChange::from_json(text).unwrap_err();
            assert!(message.starts_with(beginning), "{text}: {message}");
        }
    }

    #[test]
    fn merged_updates_have_exactly_their_options() {
        let given = [
            ("MAXMEMORY", "100MB"),
            ("EVICTION", "volatile-lru"),
            ("NOEVICTPREFIXES", r"job: a\x20b"),
            ("TTL", "90m"),
            ("FILTER", "0.001"),
            ("HISTORY", "0"),
            ("JOURNAL", "500"),
            ("VALUECOMPRESSION", "no"),
            ("PERSISTENCE", "aof+snapshot"),
            ("FSYNC", "always"),
            ("FSYNCINTERVAL", "100ms"),
            ("BATCHSIZE", "10000"),
            ("SNAPSHOTINTERVAL", "1h"),
            ("SAVEPOINTS", "60 100"),
            ("COMPRESSION", "zstd"),
            ("REPLICAS", "3"),
            ("SHARDED", "true"),
        ]
        .map(|(option, value)| (option, value.to_owned()));
        let mut merged = StoreChange::default();
        for one in &given {
            let key = StoreChange::key_of_option(one.0.to_lowercase().as_bytes()).unwrap();
            let change = StoreChange::from_word(&key, &one.1).unwrap();
            assert_eq!(change.options(), std::slice::from_ref(one));
            merged = merged.and(change);
        }
        assert_eq!(merged.options(), given);
        let change =
            StoreChange::from_json(r#"{"name": "a", "eviction_policy": "lru", "cuckoo_filter": false}"#);
        assert_eq!(change.unwrap().options(), [("EVICTION", "lru".into()), ("FILTER", "false".into())]);
    }

    #[test]
    fn invalid_words_are_rejected() {
        for (key, word) in [
            ("persistence.fsync", "often"),
            ("persistence.mode.fsync", "always"),
            ("persistence.batch_size", "1k"),
            ("key_journal", "-1"),
            ("value_compression", "zstd"),
            ("value_compression", ""),
            ("miss_history", "much"),
            ("cuckoo_filter", "0.2"),
            ("cuckoo_filter", "nan"),
            ("cuckoo_filter", "yes please"),
            ("eviction", "LRUU"),
            ("max_memory", ""),
            ("default_ttl", "-1s"),
        ] {
            assert!(StoreChange::from_word(key, word).is_err(), "{key} {word}");
        }
    }

    #[test]
    fn ineffective_persistence_changes_are_rejected() {
        let mut store = Store::named("a".to_owned());
        let mode = StoreChange::from_word("persistence", "aof_only").unwrap();
        let fsync = StoreChange::from_word("persistence.fsync", "always").unwrap();
        assert_eq!(mode.check_persistence(&store, true), Ok(()));
        assert!(
            mode.check_persistence(&store, false)
                .unwrap_err()
                .starts_with("persistence: persistence is disabled on this node")
        );
        assert!(
            fsync.check_persistence(&store, true).unwrap_err().starts_with("persistence.mode: is missing")
        );
        mode.apply(&mut store);
        assert_eq!(fsync.check_persistence(&store, true), Ok(()));
        let disabled = StoreChange::from_word("persistence", "disabled").unwrap();
        assert_eq!(disabled.check_persistence(&store, false), Ok(()));
    }
}
