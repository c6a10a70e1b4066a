//! The `CONFIG` parameters that have no key of their own, and `cache.parameters`, which gives their initial values.

use std::collections::BTreeMap;

use crate::read::{Read, Reader, join};
use crate::redis_conf::table;
use crate::redis_conf::values::{Kind, MEMORY};
use crate::yaml::{Node, Value};

/// The declaration of a parameter without a key.
#[derive(Debug)]
pub struct Keyless {
    /// The canonical name, then any alias.
    pub names: &'static [&'static str],
    pub kind: Kind,
    /// The default of a number or a boolean, which is in `Live`. Any other parameter has a hook in the admin crate.
    pub(crate) default: Option<i64>,
    /// Whether `CONFIG SET` changes it only on the node that receives the command.
    pub is_per_node: bool,
}

const fn live(names: &'static [&'static str], kind: Kind, default: i64) -> Keyless {
    Keyless { names, kind, default: Some(default), is_per_node: false }
}

const fn by_hook(names: &'static [&'static str], kind: Kind) -> Keyless {
    Keyless { names, kind, default: None, is_per_node: false }
}

const COUNT: Kind = Kind::Integer(0, i64::MAX);
const INT_MAX: i64 = i32::MAX as i64;

pub const KEYLESS: &[Keyless] = &[
    // A zone is a part of the node's address.
    Keyless { is_per_node: true, ..by_hook(&["availability-zone"], Kind::Text) },
    by_hook(&["acl-pubsub-default"], Kind::Word(&["allchannels", "resetchannels"])),
    live(&["acllog-max-len"], COUNT, 128),
    // Data.
    live(&["maxmemory-samples"], Kind::Integer(1, 64), 5),
    live(&["maxmemory-eviction-tenacity"], Kind::Integer(0, 100), 10),
    by_hook(&["hz"], Kind::Integer(0, INT_MAX)),
    live(&["hash-max-listpack-entries", "hash-max-ziplist-entries"], COUNT, 512),
    live(&["hash-max-listpack-value", "hash-max-ziplist-value"], MEMORY, 64),
    live(&["list-max-listpack-size", "list-max-ziplist-size"], Kind::Integer(-INT_MAX - 1, INT_MAX), -2),
    live(&["set-max-intset-entries"], COUNT, 512),
    live(&["set-max-listpack-entries"], COUNT, 128),
    live(&["set-max-listpack-value"], MEMORY, 64),
    live(&["zset-max-listpack-entries", "zset-max-ziplist-entries"], COUNT, 128),
    live(&["zset-max-listpack-value", "zset-max-ziplist-value"], MEMORY, 64),
    live(&["hll-sparse-max-bytes"], MEMORY, 3000),
    live(&["stream-idmp-duration"], Kind::Integer(1, 86_400), 100),
    live(&["stream-idmp-maxsize"], Kind::Integer(1, 10_000), 100),
    live(&["stream-node-max-bytes"], MEMORY, 4096),
    live(&["stream-node-max-entries"], COUNT, 100),
    live(&["stop-writes-on-bgsave-error"], Kind::YesNo, 1),
    // Diagnostics.
    live(&["latency-monitor-threshold"], COUNT, 0),
    live(&["latency-tracking"], Kind::YesNo, 1),
    by_hook(&["latency-tracking-info-percentiles"], Kind::Percentiles),
    by_hook(&["cluster-slot-stats-enabled"], Kind::Words(&["no", "yes", "cpu", "net", "mem"])),
    by_hook(&["prefix-patterns"], Kind::Patterns),
    by_hook(&["prefix-roles"], Kind::Roles),
    live(&["prefix-max-patterns"], Kind::Integer(1, 256), 64),
    live(&["prefix-samples"], Kind::Integer(0, 1_000_000_000), 200_000),
    // Serving Redis replicas.
    live(&["redis-replica-databases"], Kind::Integer(1, INT_MAX), 16),
    live(&["redis-replica-json"], Kind::YesNo, 0),
    by_hook(&["redis-replica-server"], Kind::Words(&["auto", "redis-7.0", "redis-7.4", "valkey-9"])),
];

/// The names that `cache.parameters` accepts.
pub fn parameter_names() -> Vec<&'static str> {
    table::all().filter(|directive| directive.parameter_kind().is_some()).map(|it| it.name).collect()
}

/// Checked values by canonical name.
#[derive(Debug)]
pub struct Parameters(pub BTreeMap<String, String>);

impl Read for Parameters {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let mut values = BTreeMap::new();
        for entry in reader.entries(node, path)? {
            let found = table::find(&entry.key).and_then(|it| Some((it.canonical, it.parameter_kind()?)));
            let Some((name, kind)) = found else {
                reader.unknown(entry, path, &parameter_names());
                continue;
            };
            let checked = match &entry.node.value {
                Value::Text(text) => kind.check(text),
                Value::Integer(number) => kind.check(&number.to_string()),
                Value::Float(number) => kind.check(&number.to_string()),
                Value::Bool(is_on) => kind.check(&is_on.to_string()),
                other => Err(format!("expected a single value, found {}", other.kind())),
            };
            match checked {
                Ok(value) => drop(values.insert(name.to_owned(), value)),
                Err(message) => reader.refuse(&entry.node, &join(path, &entry.key), message),
            }
        }
        Some(Self(values))
    }
}
