//! Schemas of the bodies that have no Rust type to derive them from: converted command replies, reports that nodes
//! exchange as JSON, and store settings, which the configuration parser reads. Tests compare them with real responses.

use hypercache_config::{
    Compression, Eviction, Fsync, PersistenceMode, REPLICATION_FACTORS, ValueCompression, Word,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::schema::{Schema, merge};

/// Declares wrappers that give a body its schema.
macro_rules! bodies {
    ($($name:ident = $schema:expr;)+) => {$(
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name<T = Value>(pub T);

        impl<T> Schema for $name<T> {
            fn named() -> (String, Value) {
                (stringify!($name).to_owned(), $schema)
            }
        }
    )+};
}

bodies! {
    AnyJson = json!({ "description": "Any JSON value." });
    BareValue = object(&[("value", json!({}))]);
    Clients = report(&[("clients", array(client()))]);
    CommandAnswer = command_answer();
    Commands = json!({ "type": "array", "minItems": 1 });
    Comparison = comparison();
    Diagnosis = diagnosis();
    Filter = filter();
    History = history();
    HotKeys = hot_keys();
    Life = key_history();
    MissRatios = miss_ratios();
    NewStore = new_store();
    PersistenceStatistics = persistence_statistics();
    Prefixes = report(&[("age_seconds", of("number")), ("prefixes", array(prefix())), ("compression", compression())]);
    Rules = report(&[("rules", array(client_rule()))]);
    SlowCommands = slow_commands();
    Store = json!({ "type": "object", "required": ["name"] });
    StoreFilter = store_filter();
    StoreRules = store_rules();
}

/// An object. Each group has member names, separated by spaces, and their schema. A `?` marks an optional member.
pub fn object(groups: &[(&str, Value)]) -> Value {
    let (mut required, mut properties) = (Vec::new(), Map::new());
    for (names, schema) in groups {
        required.extend(names.split(' ').filter(|name| !name.ends_with('?')));
        properties.extend(names.split(' ').map(|name| (name.replace('?', ""), schema.clone())));
    }
    json!({ "type": "object", "required": required, "additionalProperties": false, "properties": properties })
}

/// A value of a type, or of one of several types that are separated by `|`.
fn of(types: &str) -> Value {
    json!({ "type": if types.contains('|') { types.split('|').collect() } else { Value::from(types) } })
}

fn described(types: &str, description: &str) -> Value {
    describe(of(types), description)
}

fn describe(mut schema: Value, description: &str) -> Value {
    schema["description"] = description.into();
    schema
}

fn array(items: Value) -> Value {
    json!({ "type": "array", "items": items })
}

fn one_of(words: &str) -> Value {
    json!({ "type": "string", "enum": words.split(' ').collect::<Value>() })
}

fn words<W: Word>() -> Value {
    json!({ "type": "string", "enum": W::WORDS.iter().map(|(word, _)| *word).collect::<Value>() })
}

fn nullable(groups: &[(&str, Value)]) -> Value {
    merge(object(groups), &of("object|null"))
}

/// An object that lists, in a cluster, the nodes that it covers.
fn report(groups: &[(&str, Value)]) -> Value {
    let missing = array(object(&[("node reason", of("string"))]));
    let coverage = object(&[
        ("nodes?", describe(array(of("string")), "In a cluster, the nodes that replied.")),
        ("missing_nodes?", describe(missing, "In a cluster, the nodes that did not reply.")),
    ]);
    merge(object(groups), &coverage)
}

fn command_answer() -> Value {
    json!({ "oneOf": [
        { "type": "object", "required": ["result"], "properties": { "result": {} } },
        { "type": "object", "required": ["results"], "properties": { "results": { "type": "array" } } },
    ] })
}

fn new_store() -> Value {
    let name = described("string", "1 to 64 letters, digits, `-` or `_`, not all digits.");
    merge(store_rules(), &object(&[("name", name)]))
}

fn store_rules() -> Value {
    let batch_size = described("integer", "The number of pending writes that triggers an early fsync.");
    let persistence = object(&[
        ("mode?", words::<PersistenceMode>()),
        ("fsync?", words::<Fsync>()),
        ("fsync_interval? snapshot_interval?", described("string", "A duration, such as 100ms or 5m.")),
        ("batch_size?", merge(batch_size, &json!({ "minimum": 1 }))),
        ("compression?", words::<Compression>()),
    ]);
    let rate = json!({ "type": "number", "minimum": 0.001, "maximum": 0.1 });
    let filter = json!({ "properties": { "enabled": of("boolean"), "false_positive_rate": rate } });
    let factor = described("integer", "The number of nodes that hold each key. Above 1, it needs a cluster.");
    let journal =
        described("integer", "The number of key events to retain, such as which client wrote a key.");
    object(&[
        ("max_memory?", described("string|integer", "The memory limit, such as 512MB. 0 means none.")),
        ("replication_factor?", merge(factor, &json!({ "enum": REPLICATION_FACTORS }))),
        ("sharded?", described("boolean", "If false, one node of a cluster leads all keys.")),
        ("eviction?", words::<Eviction>()),
        (
            "no_evict_prefixes?",
            described("string|array", "Up to 16 prefixes of keys that are never evicted."),
        ),
        ("default_ttl?", described("string|integer", "The default TTL, such as 1h. 0 means none.")),
        ("cuckoo_filter?", merge(described("boolean|object", "The store's key filter."), &filter)),
        ("miss_history?", described("string|integer", "Memory for why keys were removed, such as 1MB.")),
        ("key_journal?", merge(journal, &json!({ "minimum": 0, "maximum": 262_144 }))),
        ("value_compression?", json!({ "anyOf": [words::<ValueCompression>(), of("boolean")] })),
        ("persistence?", json!({ "anyOf": [words::<PersistenceMode>(), persistence] })),
    ])
}

fn store_filter() -> Value {
    object(&[
        ("store", of("string")),
        ("items slots bytes fingerprint_bits negatives true_positives false_positives", of("integer")),
        ("moves splits joins segments_built segments_unbuilt segments_overflown", of("integer")),
        ("built wanted_rate expected_rate", of("number")),
        ("measured_rate", described("number|null", "Null until the first lookup of a missing key.")),
    ])
}

fn filter() -> Value {
    object(&[
        ("kind", one_of("bloom cuckoo")),
        ("bytes tables items capacity? items_deleted? buckets? bucket_size? iterations_max?", of("integer")),
        ("expansion", described("integer|null", "Null if the filter does not grow.")),
    ])
}

/// The reply to `WHY`.
fn key_history() -> Value {
    let author = nullable(&[
        ("via", one_of("resp http script bulk")),
        ("job?", described("string", "The id of the bulk job.")),
        ("trace_id name? address? user?", of("string|null")),
        ("client?", of("integer|null")),
    ]);
    let event = object(&[
        ("event", one_of("created overwritten changed ttl_changed deleted expired evicted")),
        ("at size_bytes ttl_ms age_seconds? idle_seconds? hits?", of("integer|null")),
        ("by", author.clone()),
    ]);
    object(&[
        ("state", one_of("present deleted expired evicted never_seen")),
        ("type encoding policy", of("string|null")),
        (
            "size_bytes ttl_ms age_seconds idle_seconds hits written_at left_at limit_bytes",
            of("integer|null"),
        ),
        (
            "uncompressed_bytes?",
            described("integer|null", "The size without compression, if the value is compressed."),
        ),
        ("written_by", author.clone()),
        ("flushed", nullable(&[("at", of("integer|null")), ("by", author)])),
        ("events", array(event)),
    ])
}

fn miss_ratios() -> Value {
    let ratio = described("number|integer|null", "Null if there have been no lookups.");
    object(&[
        ("store", of("string")),
        ("basis", describe(one_of("store_limit node_limit used_bytes"), "What `bytes` is based on.")),
        ("bytes", described("integer", "The current size of the entries.")),
        ("lookups sampled_keys half_life_seconds", of("integer")),
        ("sampling_ratio", of("number|integer")),
        ("seconds", described("integer", "The time since the store was created.")),
        ("hit_ratios", object(&[("0.5 1 2 4", ratio)])),
        ("curve", array(object(&[("bytes", of("integer")), ("miss_ratio", of("number|integer"))]))),
    ])
}

fn hot_keys() -> Value {
    let key = object(&[
        ("key", described("string|object", "A string, or `{\"base64\": …}` if the key is not UTF-8.")),
        ("count? bytes? size?", of("integer")),
        ("share?", of("number|integer")),
        ("type?", of("string")),
    ]);
    report(&[
        ("store", of("string")),
        ("by", one_of("count bytes size")),
        ("total?", described("integer", "The total over all keys.")),
        ("estimated?", described("boolean", "True if the figures come from a sample.")),
        ("half_life_seconds?", of("integer")),
        ("keys", array(key)),
    ])
}

fn slow_commands() -> Value {
    let command = object(&[
        ("id", described("integer", "Increases until the node restarts.")),
        ("at", described("integer", "When the command finished, in Unix milliseconds.")),
        ("seconds", of("number")),
        ("command", describe(array(of("string")), "The arguments, truncated, with secrets redacted.")),
        ("node?", described("string", "In a cluster, the node that received the command.")),
        ("client client_name", of("string")),
        ("trace_id", described("string|null", "The trace ID of the command's span, or the client's.")),
    ]);
    let threshold = described("number|null", "Null if the slow log is disabled.");
    report(&[("threshold_seconds", threshold), ("commands", array(command))])
}

fn persistence_statistics() -> Value {
    let (text, count, number) = (|| of("string"), || of("integer"), || of("number"));
    let snapshot = nullable(&[("running", of("boolean")), ("taken_at changes keys bytes", count())]);
    let log = nullable(&[
        ("state", text()),
        ("reason", of("string|null")),
        ("last_record last_synced_record? segments? size_bytes? pending_bytes? records?", count()),
        ("record_bytes? written_bytes? writes? syncs? delayed_syncs? failures?", count()),
        ("last_success_at?", of("integer|null")),
    ]);
    let progress = array(object(&[("name", of("string|null")), ("keys bytes", count())]));
    let round =
        [("reason", text()), ("ended_at", count()), ("seconds", number()), ("error", of("string|null"))];
    let snapshots = nullable(&[
        ("succeeded", count()),
        ("last_success_at?", of("integer|null")),
        ("running", nullable(&[("reason", text()), ("seconds", number()), ("stores", progress)])),
        ("last last_rewrite?", nullable(&round)),
    ]);
    object(&[
        ("kept", described("boolean", "Whether persistence is enabled. If not, only `stores` has data.")),
        ("loading", nullable(&[("percent", number()), ("bytes total_bytes", count())])),
        ("stores", array(object(&[("name mode", text()), ("snapshot", snapshot)]))),
        ("log", log),
        ("snapshots", snapshots),
        ("disk", nullable(&[("folder", text()), ("free_bytes? size_bytes?", of("integer|null"))])),
    ])
}

fn prefix() -> Value {
    let counts = "keys memory_bytes reads writes hits misses evictions transferred_bytes";
    let rates = "reads_per_second writes_per_second evictions_per_second bytes_per_second cpu_ratio";
    let errors = object(&[(counts, of("number")), ("cpu_seconds", of("number"))]);
    object(&[
        ("store prefix", of("string")),
        (counts, of("integer")),
        ("saved_bytes estimated_saved_bytes", of("integer")),
        ("no_ttl_ratio hit_ratio", of("number|null")),
        ("misses_by_reason", object(&[("never_seen deleted expired evicted", of("integer"))])),
        ("cpu_seconds", of("number")),
        ("recent", object(&[(rates, of("number")), ("hit_ratio", of("number|null"))])),
        ("errors", describe(errors, "Relative errors at 95% confidence; 0 for an exact figure.")),
        ("pinned role_pinned", of("boolean")),
        ("label", of("string|null")),
        ("role", one_of(&hypercache_config::Role::ALL.map(hypercache_config::Role::word).join(" "))),
        ("writers", array(object(&[("client host", of("string")), ("share", of("number"))]))),
    ])
}

fn compression() -> Value {
    let sizes = ("saved_bytes estimated_saved_bytes", of("integer"));
    let store = object(&[("store", of("string")), sizes, ("cpu_seconds", of("number"))]);
    describe(array(store), "The value compression of each store, with its replicas.")
}

fn client() -> Value {
    let rates = "commands_per_second cpu_ratio bytes_per_second connections_per_second";
    object(&[
        ("name user library host script address", of("string|null")),
        ("commands received_bytes sent_bytes errors slow_commands connections", of("integer")),
        ("cpu_seconds", of("number")),
        ("recent", object(&[(rates, of("number"))])),
    ])
}

fn client_rule() -> Value {
    object(&[
        ("name", of("string")),
        ("user client_name host prefix", of("string|null")),
        ("commands", array(of("string"))),
        ("action", one_of("deny rate cpu")),
        ("limit", described("number|null", "Commands per second, or percent of one core, on each node.")),
        ("dry_run", of("boolean")),
        ("since until seconds_left connections matched refused delayed", of("integer")),
        ("delay_seconds", of("number")),
        (
            "over_limit",
            described("integer", "Commands that ran above the limit, because a delay is bounded."),
        ),
    ])
}

const ACTOR: &str = "client user host command store pattern";

fn diagnosis() -> Value {
    let symptom = object(&[
        ("kind culprit evidence", of("string")),
        ("severity", one_of("warning critical")),
        ("store", of("string|null")),
    ]);
    let cause = merge(change(), &of("object|null"));
    let mute = object(&[("kind culprit", of("string")), ("until", of("integer"))]);
    let headline = || ("headline", described("string", "Who does what, to whom, and since when."));
    let common = object(&[
        ("cause", describe(cause, "The change that explains the finding.")),
        ("kind culprit evidence action", of("string")),
        ("severity", one_of("warning critical")),
        ("store", of("string|null")),
    ]);
    let series = object(&[
        ("role", one_of("cause harm")),
        ("name", of("string")),
        ("store subject", of("string|null")),
    ]);
    let notice = object(&[
        ("kind culprit headline evidence", of("string")),
        ("store", of("string|null")),
        ("since", of("integer|null")),
    ]);
    let recorded = object(&[
        ("headline", described("string|null", "Null if an older version has recorded the finding.")),
        ("symptoms", array(symptom.clone())),
        (
            "remedies",
            describe(array(applied_remedy()), "The remedies that were in force during the finding."),
        ),
    ]);
    let finding = object(&[
        headline(),
        ("actor", describe(nullable(&[(ACTOR, of("string|null"))]), "Who causes the problem.")),
        ("series", describe(array(series), "The series of `/api/history` that show the cause and the harm.")),
        ("symptoms", array(merge(object(&[headline()]), &symptom))),
        ("trace_id", of("string|null")),
        ("since", described("integer|null", "When the problem began, in Unix milliseconds.")),
        ("remedy", described("string|null", "A command that can end the problem, quoted for redis-cli.")),
        ("remedy_details", remedy_details()),
        ("held_by", described("string|null", "The client rule that applies to the culprit.")),
    ]);
    let forecast = object(&[
        ("resource", one_of("memory disk")),
        ("node culprit evidence", of("string")),
        ("store", of("string|null")),
        ("bytes_per_second", of("number")),
        ("free_bytes full_at", of("integer")),
    ]);
    let present = report(&[
        ("status", one_of("healthy warning critical")),
        ("summary", of("string")),
        ("findings", array(merge(finding, &common))),
        ("forecasts", array(forecast)),
        ("hidden_findings muted_findings", of("integer")),
        ("mutes", array(mute)),
        (
            "rules",
            array(merge(
                client_rule(),
                &object(&[("headline", of("string")), ("is_holding", of("boolean"))]),
            )),
        ),
        ("notices", describe(array(notice), "What is unusual but does no harm.")),
        ("shifts", array(object(&[("measure summary headline", of("string")), ("since", of("integer"))]))),
    ]);
    json!({ "oneOf": [present, describe(timeline(&merge(recorded, &common)), "With `since`.")] })
}

/// A remedy as the bodies of the requests that apply and undo it.
fn remedy_details() -> Value {
    let rule = nullable(&[
        ("name", of("string")),
        ("user client_name host prefix", of("string|null")),
        ("commands", array(of("string"))),
        ("action", one_of("deny rate cpu")),
        ("limit", of("number|null")),
        ("seconds", of("integer")),
    ]);
    let protection = nullable(&[("store", of("string")), ("prefixes previous", array(of("string")))]);
    nullable(&[("summary", of("string")), ("rule", rule), ("protection", protection)])
}

fn applied_remedy() -> Value {
    object(&[
        ("kind name summary", of("string")),
        ("applied", of("integer")),
        ("removed", of("integer|null")),
        ("outcome", one_of("ended ongoing persisted")),
    ])
}

fn comparison() -> Value {
    let part =
        object(&[("store", of("string|null")), ("before before_max after after_max share", of("number"))]);
    let subject = object(&[
        ("dimension", one_of("host client user command pattern store node slot")),
        ("name", of("string")),
    ]);
    let flow = object(&[("host", of("string")), ("command pattern", of("string|null"))]);
    let row = object(&[
        ("label", of("string")),
        (ACTOR, of("string|null")),
        ("node", of("string|null")),
        ("before after share", of("number")),
    ]);
    let shift = object(&[
        ("measure summary", of("string")),
        ("harmful", of("boolean")),
        ("unit", one_of("per_second cores seconds_per_second bytes_per_second bytes")),
        ("before after noise", of("number")),
        ("split", merge(object(&[("volume mix within", of("number"))]), &of("object|null"))),
        ("subjects", array(merge(subject, &part))),
        ("flows", array(merge(flow, &part))),
        ("hidden_subjects", of("integer")),
        ("rows", describe(array(row), "Parts of the difference that do not overlap.")),
        ("repeats", described("string|null", "The measure of an earlier shift that shows the same change.")),
    ]);
    report(&[
        ("status", one_of("changed unchanged unrecorded")),
        ("summary conclusion", of("string")),
        ("before_incident", described("boolean", "Whether the baseline was moved before an open finding.")),
        ("period baseline", object(&[("from to recorded_seconds resolution_seconds", of("integer"))])),
        ("shifts", array(shift)),
        ("changes", array(change())),
    ])
}

fn change() -> Value {
    object(&[("time", of("integer")), ("kind detail", of("string")), ("store client", of("string|null"))])
}

fn timeline(finding: &Value) -> Value {
    let times = object(&[("started", of("integer")), ("ended", of("integer|null"))]);

    report(&[
        ("from to hidden_findings", of("integer")),
        ("summary", of("string")),
        ("findings", array(merge(times, finding))),
        ("changes", array(change())),
        ("gaps", describe(array(object(&[("from to", of("integer"))])), "The parts without a history.")),
        (
            "dropped_until",
            described("integer|null", "The history was full, and lacks entries up to this time."),
        ),
    ])
}

fn history() -> Value {
    let series = object(&[
        ("name", of("string")),
        ("unit", one_of("per_second seconds bytes count cores")),
        ("store subject", of("string|null")),
        ("values", array(of("number|null"))),
    ]);
    report(&[
        ("from to step_seconds", of("integer")),
        ("times", array(of("integer"))),
        ("series", array(series)),
    ])
}
