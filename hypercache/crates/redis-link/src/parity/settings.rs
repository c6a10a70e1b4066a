//! The effective settings of one server, from its replies or from a configuration.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_config::{Config, Eviction, Persistence};

use crate::parity::shell_line;
use crate::parity::users::Users;

/// The parameter in which a standalone node lists the users that a restart would change or remove.
pub const UNSAVED_USERS: &str = "hypercache.restart.unsaved-users";
/// The parameter with the highest `maxclients` that a node's limit on open files allows.
pub const CLIENTS_CEILING: &str = "hypercache.maxclients-ceiling";

/// Values by name.
pub type Fields = BTreeMap<String, String>;

/// What a running server reports. A command that it refuses leaves its field empty.
#[derive(Default)]
pub struct Replies {
    /// `INFO`, with the command statistics.
    pub info: Fields,
    /// `CONFIG GET *`.
    pub config: Fields,
    /// `ACL LIST`.
    pub acl: Vec<Vec<u8>>,
    /// `STORE LIST`.
    pub stores: Vec<Fields>,
    /// The standard commands that `COMMAND INFO` does not know.
    pub hidden_commands: Option<Vec<&'static str>>,
    /// `FT._LIST`.
    pub indexes: Option<Vec<Vec<u8>>>,
    /// The user and the password that the server has accepted.
    pub login: Option<(String, Vec<u8>)>,
    /// The `redis-cli` command line that reaches the server.
    pub client: String,
}

/// The settings of a server, as far as they are known.
#[derive(Default)]
pub struct Settings {
    /// How messages refer to the server, such as `the source`.
    pub(crate) name: &'static str,
    /// The parameters by Redis's names, in the form of `CONFIG GET`.
    pub(crate) parameters: Fields,
    pub(crate) users: Users,
    /// The stores of a running node.
    pub(crate) stores: Vec<Fields>,
    /// The name and the index of the one store that receives the data, if the others belong to other applications.
    pub only: Option<(String, String)>,
    /// The databases that have keys.
    pub(crate) used_databases: Vec<String>,
    /// The commands that the server has run.
    pub(crate) used_commands: BTreeSet<String>,
    pub(crate) hidden_commands: Option<Vec<&'static str>>,
    pub(crate) indexes: Option<Vec<Vec<u8>>>,
    /// Whether the server is running and accepts `CONFIG`.
    pub(crate) accepts_config: bool,
    /// None if the server is not running.
    pub(crate) client: Option<String>,
    /// Whether the server is started with Redis's directives, rather than a node's flags.
    pub(crate) takes_directives: bool,
}

impl Settings {
    /// The settings of a running server.
    pub fn reported(name: &'static str, replies: Replies) -> Self {
        let users = Users::reported(&replies);
        let Replies { info, config: mut parameters, stores, hidden_commands, indexes, client, .. } = replies;
        let accepts_config = !parameters.is_empty();
        let has_aof = info.get("aof_enabled").map(|flag| yes_or_no(flag == "1"));
        let in_info = [
            ("maxmemory", "maxmemory"),
            ("maxmemory-policy", "maxmemory_policy"),
            ("maxclients", "maxclients"),
        ];
        let in_info = in_info.map(|(parameter, field)| (parameter, info.get(field).cloned()));
        for (parameter, value) in in_info.into_iter().chain([("appendonly", has_aof)]) {
            if let Some(value) = value {
                parameters.entry(parameter.to_owned()).or_insert(value);
            }
        }
        // A node that is started like `redis-server` names its RDB file.
        let has_rdb_file = parameters.get("dbfilename").is_some_and(|name| !name.is_empty());
        Self {
            name,
            takes_directives: has_rdb_file,
            parameters,
            users,
            stores,
            only: None,
            used_databases: info
                .keys()
                .filter_map(|field| field.strip_prefix("db"))
                .map(str::to_owned)
                .collect(),
            used_commands: info
                .keys()
                .filter_map(|field| field.strip_prefix("cmdstat_")?.split('|').next())
                .map(str::to_owned)
                .collect(),
            hidden_commands,
            indexes,
            accepts_config,
            client: Some(client),
        }
    }

    /// The settings of a server that starts with this configuration.
    pub fn configured(name: &'static str, config: &Config, takes_directives: bool) -> Self {
        let (parameters, users) = (configured_parameters(config), Users::configured(config));
        Self { name, parameters, users, takes_directives, ..Self::default() }
    }

    /// The settings of a server of which only these parameters are known.
    pub fn partial(name: &'static str, parameters: &[(&str, &str)]) -> Self {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Self { name, parameters: parameters.iter().map(owned).collect(), ..Self::default() }
    }

    /// Adds another primary of the same Redis Cluster, which has its own memory limit and keys.
    pub fn add_shard(&mut self, max_memory: u64) {
        if let Some(total) = self.parameters.get_mut("maxmemory").filter(|total| *total != "0") {
            *total = total.parse().unwrap_or(0_u64).saturating_add(max_memory).to_string();
        }
    }

    /// Whether the server is known to start without its data.
    pub fn restarts_empty(&self) -> bool {
        self.parameters.get("appendonly").is_some_and(|it| it == "no")
            && self.parameters.get("save").is_some_and(String::is_empty)
    }

    /// Whether the server has an ACL file.
    pub fn has_acl_file(&self) -> bool {
        self.parameters.get("aclfile").is_some_and(|file| !file.is_empty())
    }

    pub(crate) fn is_clustered(&self) -> bool {
        self.parameters.get("hypercache.cluster.enabled").is_some_and(|it| it == "true")
    }

    /// What the operator starts.
    pub(crate) fn subject(&self) -> &'static str {
        if self.is_clustered() { "each node" } else { self.name }
    }

    /// The shell command that sends `words` to the server, if it is running.
    pub(crate) fn command<'a>(&self, words: impl IntoIterator<Item = &'a str>) -> Option<String> {
        self.client.as_ref().map(|client| format!("{client} {}", shell_line(words)))
    }
}

fn yes_or_no(is_on: bool) -> String {
    if is_on { "yes" } else { "no" }.to_owned()
}

/// The parameters that belong to a store.
pub(crate) fn store_parameters(persistence: &Persistence, eviction: Eviction) -> Fields {
    let parameters = [
        ("appendonly", yes_or_no(persistence.mode.logs())),
        ("appendfsync", persistence.fsync.redis_name().to_owned()),
        ("save", persistence.save().to_string()),
        ("maxmemory-policy", eviction.redis_name().to_owned()),
    ];
    parameters.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The values with which the compared parameters start.
pub fn configured_parameters(config: &Config) -> Fields {
    let Config { cache, network, security, stores, .. } = config;
    let of_default_store = stores.first().map(|store| store_parameters(&store.persistence, store.eviction));
    let addresses = network.resp_addrs();
    let bind = addresses.iter().filter(|_| !network.is_resp_off).map(|address| address.ip().to_string());
    let others = [
        ("bind", Vec::from_iter(bind).join(" ")),
        ("protected-mode", yes_or_no(security.protected_mode)),
        ("maxmemory", cache.max_memory.to_string()),
        ("notify-keyspace-events", cache.keyspace_events.clone()),
        ("databases", cache.databases.to_string()),
        ("maxclients", network.max_connections.to_string()),
        ("timeout", network.idle_timeout.as_millis().div_ceil(1000).to_string()),
        ("proto-max-bulk-len", network.max_bulk_bytes.to_string()),
        ("client-query-buffer-limit", network.max_query_buffer.to_string()),
    ];
    let others = others.into_iter().map(|(name, value)| (name.to_owned(), value));
    of_default_store.into_iter().flatten().chain(others).collect()
}
