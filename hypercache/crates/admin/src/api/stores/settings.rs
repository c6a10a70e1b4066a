//! The bodies that set a store's settings. The configuration parser reads them, so no type gives their schema.

use hypercache_config::{
    Compression, Eviction, Fsync, PersistenceMode, REPLICATION_FACTORS, ValueCompression, Word,
};
use hypercache_server_http::openapi::schema::{Schema, merge};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

#[derive(Deserialize)]
pub struct NewStore(pub Box<RawValue>);

#[derive(Deserialize)]
pub struct StoreRules(pub Box<RawValue>);

impl Schema for NewStore {
    fn named() -> (String, Value) {
        let name = of("string", "1 to 64 letters, digits, `-` or `_`, not all digits.");
        let index = of("integer", "1 to 63. By default the lowest free index above the numbered databases.");
        let name = json!({ "required": ["name"], "properties": { "name": name, "index": index } });
        ("NewStore".to_owned(), merge(StoreRules::named().1, &name))
    }
}

impl Schema for StoreRules {
    fn named() -> (String, Value) {
        let duration = of("string", "A duration, such as 100ms or 5m.");
        let batch_size = of("integer", "The number of pending writes that triggers an early fsync.");
        let persistence = json!({ "type": "object", "additionalProperties": false, "properties": {
            "mode": words::<PersistenceMode>(),
            "fsync": words::<Fsync>(),
            "fsync_interval": duration,
            "snapshot_interval": duration,
            "save_points": of("string", "Pairs of seconds and changes, as in Redis's `save`."),
            "batch_size": merge(batch_size, &json!({ "minimum": 1 })),
            "compression": words::<Compression>(),
        } });
        let rate = json!({ "type": "number", "minimum": 0.001, "maximum": 0.1 });
        let filter =
            json!({ "properties": { "enabled": { "type": "boolean" }, "false_positive_rate": rate } });
        let factor = of("integer", "The number of nodes that hold each key. Above 1, it needs a cluster.");
        let journal = of("integer", "The number of key events to retain, such as which client wrote a key.");
        let schema = json!({ "type": "object", "additionalProperties": false, "properties": {
            "max_memory": of(["string", "integer"], "The memory limit, such as 512MB. 0 means none."),
            "replication_factor": merge(factor, &json!({ "enum": REPLICATION_FACTORS })),
            "sharded": of("boolean", "If false, one node of a cluster leads all keys."),
            "eviction": words::<Eviction>(),
            "no_evict_prefixes": of(["string", "array"], "Up to 16 prefixes of keys that are never evicted."),
            "default_ttl": of(["string", "integer"], "The default TTL, such as 1h. 0 means none."),
            "cuckoo_filter": merge(of(["boolean", "object"], "The store's key filter."), &filter),
            "miss_history": of(["string", "integer"], "Memory for why keys were removed, such as 1MB."),
            "key_journal": merge(journal, &json!({ "minimum": 0, "maximum": 262_144 })),
            "value_compression": { "anyOf": [words::<ValueCompression>(), { "type": "boolean" }] },
            "persistence": { "anyOf": [words::<PersistenceMode>(), persistence] },
        } });
        ("StoreRules".to_owned(), schema)
    }
}

fn of(types: impl Into<Value>, description: &str) -> Value {
    json!({ "type": types.into(), "description": description })
}

fn words<W: Word>() -> Value {
    json!({ "type": "string", "enum": W::WORDS.iter().map(|(word, _)| *word).collect::<Value>() })
}
