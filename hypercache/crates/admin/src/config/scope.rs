//! Which parameters `CONFIG SET` changes on all nodes of a cluster, and which only on the node that receives it.

use std::sync::LazyLock;

use hypercache_config::{redis_conf, setting};

use crate::config::parameter::Change;
use crate::config::{PASSWORD, parameters};

/// Where the cluster-wide value of a parameter lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// In the cluster's settings, where it overrides this configuration key, if there is one.
    Setting(Option<&'static str>),
    /// In the `eviction` setting of the numbered databases.
    Eviction,
    /// In the `no_evict_prefixes` setting of the numbered databases.
    NoEvictPrefixes,
    /// In the `value_compression` setting of the numbered databases.
    ValueCompression,
    /// In the `persistence` setting of the numbered databases.
    Persistence,
}

/// A cluster-wide parameter.
#[derive(Debug)]
pub struct ClusterWide {
    /// The parameter's name in the cluster metadata.
    pub name: &'static str,
    /// Another name of the same parameter.
    pub alias: Option<&'static str>,
    pub target: Target,
}

/// The cluster-wide parameters that change a setting of the numbered databases.
const OF_DATABASES: &[(&str, Target)] = &[
    ("maxmemory-policy", Target::Eviction),
    ("no-evict-prefixes", Target::NoEvictPrefixes),
    ("value-compression", Target::ValueCompression),
    ("appendonly", Target::Persistence),
    ("appendfsync", Target::Persistence),
    ("save", Target::Persistence),
    ("rdbcompression", Target::Persistence),
];

/// The cluster-wide parameters of the link to a primary. They are not mapped to their configuration keys, because a
/// node logs the value of each overridden key, and the credentials must not be logged.
const OF_LINK: [&str; 3] = ["masterauth", "masteruser", "tls-replication"];

/// The cluster-wide parameters, except `requirepass`, which changes a user.
pub static CLUSTER_WIDE: LazyLock<Vec<ClusterWide>> = LazyLock::new(|| {
    let declared = setting::all().iter().filter(|it| it.setting.is_cluster_wide);
    let without_key = redis_conf::cluster_wide_parameters().chain(OF_LINK);
    declared
        .map(|it| (it.setting.redis_names[0], Target::Setting(Some(it.key.as_str()))))
        .chain(OF_DATABASES.iter().copied())
        .chain(without_key.map(|name| (name, Target::Setting(None))))
        .map(|(name, target)| ClusterWide { name, alias: redis_conf::alias(name), target })
        .collect()
});

/// The cluster-wide parameter with this name or alias, in any letter case.
pub fn find(name: &[u8]) -> Option<&'static ClusterWide> {
    let is_named = |known: &str| known.as_bytes().eq_ignore_ascii_case(name);
    CLUSTER_WIDE.iter().find(|parameter| is_named(parameter.name) || parameter.alias.is_some_and(is_named))
}

/// The names of the settable parameters that stay per node, in alphabetical order.
pub fn per_node() -> Vec<&'static str> {
    let settable = parameters::all().filter(|it| !matches!(it.change, Change::Fixed));
    let mut names: Vec<_> = settable.map(|parameter| parameter.name).collect();
    names.retain(|name| *name != PASSWORD && find(name.as_bytes()).is_none());
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn unset_restores_every_cluster_wide_parameter_under_each_name() {
        let mut fixture = Fixture::new();
        for parameter in CLUSTER_WIDE.iter() {
            let value = match parameter.name {
                "notify-keyspace-events" => "KEA",
                "maxmemory-policy" => "allkeys-lru",
                "appendonly" | "rdbcompression" | "tls-replication" | "replica-announced" => "yes",
                "report-roles" => "yes",
                "replica-empty-primary" => "hold",
                "value-compression" | "replica-reads" => "no",
                "appendfsync" => "always",
                "save" => "60 1",
                "prefix-roles" => "job:*=durable",
                "maxmemory" | "proto-max-bulk-len" => "100mb",
                _ => "7",
            };
            let get = format!("CONFIG GET {}", parameter.name);
            let before = fixture.raw(&get);
            for name in [parameter.name].into_iter().chain(parameter.alias) {
                assert_eq!(fixture.raw_parts(&["CONFIG", "SET", name, value]), "+OK\r\n", "{name}");
                assert_ne!(fixture.raw(&get), before, "{name}");
                assert_eq!(fixture.raw_parts(&["CONFIG", "UNSET", name]), "+OK\r\n", "{name}");
                assert_eq!(fixture.raw(&get), before, "{name}");
            }
            if let Target::Setting(Some(key)) = parameter.target {
                assert!(fixture.raw(&format!("CONFIG GET hypercache.{key}")).starts_with("*2"), "{key}");
            }
        }
        assert!(fixture.raw("CONFIG UNSET timeout").starts_with("-ERR CONFIG UNSET"));
    }
}
