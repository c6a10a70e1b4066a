//! Schemas of what is below `/api/stores`, and of `/api/command`.

use serde_json::Value;
use serde_json::json;

use crate::config::Compression;
use crate::config::Eviction;
use crate::config::Fsync;
use crate::config::PersistenceMode;
use crate::config::REPLICATION_FACTORS;
use crate::config::Word;
use crate::http::batch::ITEMS_MAX;
use crate::http::openapi::items;
use crate::http::openapi::nodes;
use crate::http::openapi::object;
use crate::http::openapi::ttl_forms;

/// Schemas of requests and answers by name.
pub fn about_stores() -> Value {
    let (text, count, truth) =
        (json!({ "type": "string" }), json!({ "type": "integer" }), json!({ "type": "boolean" }));
    let number = json!({ "type": ["number", "integer", "string"], "description": "A number, or one of the strings inf, -inf and nan" });
    let cursor = json!({ "type": ["string", "null"], "description": "Cursor for the next page; null on the last page" });
    let ttl = json!({ "type": ["number", "null"], "description": "Remaining TTL in seconds; null if the key does not expire" });
    let side = json!({ "type": "string", "enum": ["left", "right"] });
    let member = || json!({ "member": text, "member_base64": text });
    let scored = || json!({ "member": text, "member_base64": text, "score": number });
    let field =
        || object(&[], json!({ "field": text, "field_base64": text, "value": {}, "value_base64": text }));
    let value = || object(&[], json!({ "value": {}, "value_base64": text }));
    let list_of = |item: Value| object(&["items"], json!({ "items": items(item) }));
    json!({
        "NewStore": new_store(),
        "Store": { "type": "object", "required": ["name"] },
        "StoreRules": store_rules(),
        "Added": about(json!({ "added": count })),
        "BareValue": object(&["value"], json!({ "value": {} })),
        "CommandAnswer": {
            "oneOf": [
                { "type": "object", "required": ["result"], "properties": { "result": {} } },
                { "type": "object", "required": ["results"], "properties": { "results": { "type": "array" } } },
            ],
        },
        "Counter": about(json!({ "value": number })),
        "FieldAdded": about(json!({ "field": text, "field_base64": text, "bytes": count, "added": truth })),
        "Fields": list_of(field()),
        "FieldValue": object(
            &["store"],
            json!({
                "key": text, "key_base64": text, "store": text,
                "field": text, "field_base64": text, "value": {}, "value_base64": text,
            }),
        ),
        "Hash": about(json!({ "length": count, "items": { "type": "array", "items": field() }, "cursor": cursor })),
        "Increment": object(&[], json!({ "by": number })),
        "Key": about(json!({ "type": text, "ttl_seconds": ttl })),
        "KeyPage": object(
            &["store", "items", "cursor"],
            json!({
                "store": text,
                "items": { "type": "array", "items": object(&[], json!({ "key": text, "key_base64": text })) },
                "cursor": cursor,
            }),
        ),
        "KeyTtl": about(json!({ "ttl_seconds": ttl })),
        "Life": life(),
        "List": about(json!({ "length": count, "items": items(value()) })),
        "Member": about(member()),
        "HotKeys": hot_keys(),
        "MissRatios": miss_ratios(),
        "MemberAdded": about(json!({ "member": text, "member_base64": text, "added": truth })),
        "Members": list_of(object(&[], member())),
        "Pop": object(&["side"], json!({ "side": side, "count": { "type": "integer", "minimum": 1, "maximum": ITEMS_MAX } })),
        "Popped": about(json!({ "items": items(value()) })),
        "Push": object(&["side", "items"], json!({ "side": side, "items": items(value()) })),
        "Pushed": about(json!({ "length": count })),
        "Ranked": about(json!({ "member": text, "member_base64": text, "score": number, "rank": count })),
        "Score": object(&["score"], json!({ "score": number })),
        "Scored": about(scored()),
        "ScoredMembers": list_of(object(&["score"], scored())),
        "ScoreIncrement": object(&["by"], json!({ "by": number })),
        "Set": about(json!({ "length": count, "items": { "type": "array", "items": object(&[], member()) }, "cursor": cursor })),
        "SortedSet": about(json!({ "length": count, "items": items(object(&["score"], scored())) })),
        "Ttl": object(&[], ttl_forms()),
    })
}

fn new_store() -> Value {
    let mut rules = store_rules();
    rules["properties"]["name"] =
        json!({ "type": "string", "description": "1 to 64 letters, digits, `-` or `_`, not all digits" });
    rules["required"] = json!(["name"]);
    rules
}

/// What may be said of a store, in the words of the configuration file.
fn store_rules() -> Value {
    let policies: Vec<&str> = Eviction::WORDS.iter().map(|(word, _)| *word).collect();
    let properties = json!({
        "max_memory": { "type": ["string", "integer"], "description": "Memory limit, such as 512MB or a number of bytes; 0 means no per-store limit" },
        "replication_factor": {
            "type": "integer",
            "enum": REPLICATION_FACTORS,
            "description": "Number of nodes that hold each key; values above 1 apply only to a cluster",
        },
        "sharded": { "type": "boolean", "description": "If false, one node of a cluster leads all keys" },
        "eviction": { "type": "string", "enum": policies },
        "default_ttl": { "type": ["string", "integer"], "description": "Default TTL, such as 1h or 300s; 0 means none" },
        "cuckoo_filter": {
            "description": "The store's key filter: true, false or an object",
            "type": ["boolean", "object"],
            "properties": {
                "enabled": { "type": "boolean" },
                "false_positive_rate": { "type": "number", "minimum": 0.001, "maximum": 0.1 },
            },
        },
        "miss_history": { "type": ["string", "integer"], "description": "Memory for recording why keys were removed, such as 1MB or a number of bytes; 0 disables it" },
        "key_journal": { "type": "integer", "minimum": 0, "maximum": 262_144, "description": "Number of key events to retain, such as which client wrote a key" },
        "persistence": persistence(),
    });
    object(&[], properties)
}

fn persistence() -> Value {
    fn words<W: Word>() -> Value {
        let words: Vec<&str> = W::WORDS.iter().map(|(word, _)| *word).collect();
        json!({ "type": "string", "enum": words })
    }
    let modes = words::<PersistenceMode>();
    let properties = json!({
        "mode": modes,
        "fsync": words::<Fsync>(),
        "fsync_interval": { "type": "string", "description": "Such as 1s or 100ms" },
        "batch_size": { "type": "integer", "minimum": 1, "description": "Number of pending writes that triggers an fsync before the interval ends" },
        "snapshot_interval": { "type": "string", "description": "Such as 5m" },
        "compression": words::<Compression>(),
    });
    json!({ "description": "Persistence settings: a mode, or an object", "anyOf": [modes, object(&[], properties)] })
}

/// Members of answers that stand for each other, or are left out.
const OPTIONAL: [&str; 8] =
    ["field", "field_base64", "item", "item_base64", "member", "member_base64", "value_base64", "key_base64"];

/// An answer about a key, with these members more.
pub(super) fn about(more: Value) -> Value {
    let text = json!({ "type": "string" });
    let mut properties = json!({ "key": text, "key_base64": text, "store": text });
    for (name, schema) in more.as_object().into_iter().flatten() {
        properties[name] = schema.clone();
    }
    let required: Vec<&str> = more
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, _)| name.as_str())
        .filter(|name| !OPTIONAL.contains(name))
        .chain(["store"])
        .collect();
    object(&required, properties)
}

/// What `WHY` answers; what is not known is null.
fn life() -> Value {
    let (text, count) = (json!({ "type": ["string", "null"] }), json!({ "type": ["integer", "null"] }));
    let mut author = object(
        &["via", "trace_id"],
        json!({
            "via": { "type": "string", "enum": ["resp", "http", "script"] },
            "trace_id": text, "client": count, "name": text, "address": text, "user": text,
        }),
    );
    author["type"] = json!(["object", "null"]);
    let events = ["created", "overwritten", "changed", "ttl_changed", "deleted", "expired", "evicted"];
    let event = object(
        &["event", "at", "by", "size_bytes", "ttl_ms"],
        json!({
            "event": { "type": "string", "enum": events },
            "at": count, "by": author, "size_bytes": count, "ttl_ms": count,
            "age_seconds": count, "idle_seconds": count, "hits": count,
        }),
    );
    let mut flushed = object(&["at", "by"], json!({ "at": count, "by": author }));
    flushed["type"] = json!(["object", "null"]);
    let states = ["present", "deleted", "expired", "evicted", "never_seen"];
    about(json!({
        "state": { "type": "string", "enum": states },
        "type": text, "encoding": text, "size_bytes": count, "ttl_ms": count, "age_seconds": count,
        "idle_seconds": count, "hits": count, "written_at": count, "written_by": author, "left_at": count,
        "policy": text, "limit_bytes": count, "flushed": flushed,
        "events": { "type": "array", "items": event },
    }))
}

fn miss_ratios() -> Value {
    let (text, count, number) =
        (json!({ "type": "string" }), json!({ "type": "integer" }), json!({ "type": ["number", "integer"] }));
    let names = [
        "store",
        "basis",
        "bytes",
        "lookups",
        "sampled_keys",
        "sampling_ratio",
        "seconds",
        "half_life_seconds",
        "hit_ratios",
        "curve",
    ];
    let ratio =
        json!({ "type": ["number", "integer", "null"], "description": "Null if there have been no lookups" });
    let point = object(&["bytes", "miss_ratio"], json!({ "bytes": count, "miss_ratio": number }));
    object(
        &names,
        json!({
            "store": text,
            "basis": { "type": "string", "enum": ["store_limit", "node_limit", "used_bytes"], "description": "What `bytes` is based on" },
            "bytes": { "type": "integer", "description": "Current size of the entries, in bytes" },
            "lookups": count,
            "sampled_keys": count,
            "sampling_ratio": number,
            "seconds": { "type": "integer", "description": "Time since the store was created" },
            "half_life_seconds": count,
            "hit_ratios": object(&["0.5", "1", "2", "4"], json!({ "0.5": ratio, "1": ratio, "2": ratio, "4": ratio })),
            "curve": { "type": "array", "items": point },
        }),
    )
}

fn hot_keys() -> Value {
    let (text, count) = (json!({ "type": "string" }), json!({ "type": "integer" }));
    let key = json!({ "type": ["string", "object"], "description": "A string, or `{\"base64\": …}` if the key is not UTF-8" });
    let told = json!({ "key": key, "count": count, "bytes": count, "share": { "type": ["number", "integer"] }, "type": text, "size": count });
    object(
        &["store", "by", "keys"],
        json!({
            "store": text,
            "by": { "type": "string", "enum": ["count", "bytes", "size"] },
            "total": { "type": "integer", "description": "Total over all keys" },
            "estimated": { "type": "boolean", "description": "True if the figures come from a sample" },
            "nodes": nodes::covered(),
            "missing_nodes": nodes::missing(),
            "half_life_seconds": count,
            "keys": { "type": "array", "items": object(&["key"], told) },
        }),
    )
}
