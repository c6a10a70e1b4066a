//! Walks the tables of settings: each one is changed by a command and in the file, and is then read on every node.

use std::collections::BTreeMap;

use hypercache_admin::config::{Scope, scopes};
use hypercache_config::redis_conf::values::Kind;
use hypercache_config::units::HumanDuration;
use hypercache_config::{KEYLESS, Store};
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, TestNode, text, wait_until};
use serde_json::{Value, json};

use crate::support::databases::setting;

pub fn value(node: &TestNode, name: &str) -> String {
    match node.client().run(&format!("CONFIG GET {name}")) {
        Frame::Array(pair) => text(&pair[1]),
        other => text(&other),
    }
}

/// One parameter, with values that it shows as they are given.
pub struct Case {
    pub name: &'static str,
    pub scope: Scope,
    pub initial: String,
    /// For `CONFIG SET`. It differs from the initial value.
    pub set: String,
    /// For the file. It differs from the initial value, and from `set` if the parameter has three values.
    pub in_file: String,
    /// Its key in the file, and the unit that the value needs there.
    key: (String, String),
}

/// The values of a parameter with its own syntax. None if other tests change it, because it needs credentials.
fn texts(name: &str) -> Option<[&'static str; 2]> {
    Some(match name {
        "acl-pubsub-default" => ["allchannels"; 2],
        "appendfsync" => ["always", "no"],
        "appendonly" | "rdbcompression" => ["yes"; 2],
        "availability-zone" | "masteruser" | "no-evict-prefixes" | "prefix-patterns" => ["one", "two"],
        "client-output-buffer-limit" => [
            "normal 0 0 0 slave 268435456 67108864 60 pubsub 1000001 8388608 60",
            "normal 0 0 0 slave 268435456 67108864 60 pubsub 1000002 8388608 60",
        ],
        "cluster-slot-stats-enabled" => ["yes", "cpu"],
        "hz" => ["20", "50"],
        "latency-tracking-info-percentiles" => ["50", "90"],
        "loglevel" => ["debug", "warning"],
        "masterauth" => ["(hidden)"; 2],
        "maxmemory-clients" => ["50%", "60%"],
        "maxmemory-policy" => ["allkeys-lru", "volatile-ttl"],
        "notify-keyspace-events" => ["xE", "xK"],
        "prefix-roles" => ["a:*=cache", "b:*=cache"],
        "redis-replica-server" => ["valkey-9", "redis-7.4"],
        "replica-announce-ip" => ["one.example", "two.example"],
        "replica-empty-primary" => ["hold", "follow"],
        "save" => ["700 1", "800 1"],
        "value-compression" => ["no", "yes"],
        "requirepass" | "tls-auth-clients" | "tls-ca-cert-file" | "tls-cert-file" | "tls-key-file" => {
            return None;
        }
        _ => panic!("add values for {name}"),
    })
}

/// A case for each parameter that `CONFIG SET` changes. `node` has the initial values.
pub fn cases(node: &TestNode) -> Vec<Case> {
    let case = |(name, key, scope): (&'static str, Option<&str>, Scope)| {
        let declared = key.map(|key| hypercache_config::setting::find(key).unwrap());
        let keyless = KEYLESS.iter().find(|it| it.names.contains(&name));
        let names = declared.map(|it| it.setting.redis_names).or(keyless.map(|it| it.names));
        if names.is_some_and(|names| names[0] != name) {
            return None;
        }
        let live = declared.filter(|it| it.slot().is_some()).map(|it| it.setting.kind());
        let initial = value(node, name);
        let [set, in_file] = match live.or(keyless.filter(|it| it.slot().is_some()).map(|it| it.kind)) {
            Some(Kind::YesNo) => [if initial == "yes" { "no" } else { "yes" }; 2].map(str::to_owned),
            Some(Kind::Integer(least, most) | Kind::Memory(least, most)) => {
                // Just below the default, or else so high that a limit does no harm.
                let base =
                    Some(initial.parse().unwrap()).filter(|it| *it > least + 2).unwrap_or(most.min(1 << 30));
                [base - 1, base - 2].map(|number| number.to_string())
            }
            _ => texts(name)?.map(str::to_owned),
        };
        let unit = declared.and_then(|it| it.setting.redis_unit).map(|it| HumanDuration(it).to_string());
        let key = key.map_or_else(|| format!("cache.parameters.{name}"), str::to_owned);
        let unit = unit.unwrap_or_default().trim_start_matches('1').to_owned();
        Some(Case { name, scope, initial, set, in_file, key: (key, unit) })
    };
    scopes().into_iter().filter_map(case).collect()
}

impl Case {
    /// What `CONFIG SET` is given.
    pub fn argument(&self) -> &str {
        if self.name == "masterauth" { "a password of the primary" } else { &self.set }
    }

    /// The keys and values that give it the value `in_file`.
    fn keys(&self) -> Vec<(String, String)> {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        match self.name {
            "appendonly" => vec![pair("persistence.mode", "aof+snapshot")],
            "save" => vec![pair("persistence.snapshot_interval", "800s")],
            "client-output-buffer-limit" => vec![pair("network.output_limits.pubsub.hard", "1000002")],
            _ => vec![pair(&self.key.0, &format!("{}{}", self.in_file, self.key.1))],
        }
    }
}

/// A configuration file with these values under their dotted keys.
fn file(keys: impl IntoIterator<Item = (String, String)>) -> Value {
    let mut root = json!({});
    for (key, value) in keys {
        *key.split('.').fold(&mut root, |section, name| &mut section[name]) = value.into();
    }
    root
}

/// Restarts the nodes in turn.
fn restart_with(cluster: &mut Cluster, file: &Value) {
    cluster.configure(|options| options.yaml(&file.to_string()));
    for index in 0..cluster.size() {
        cluster.restart(index);
        cluster.wait_until_settled();
    }
}

fn crash(cluster: &mut Cluster) {
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_until_settled();
}

/// Asserts the value of each parameter on each node, given the node's index.
#[track_caller]
pub fn assert_values(
    cluster: &Cluster,
    cases: &[Case],
    when: &str,
    wanted: impl Fn(&Case, usize) -> &String,
) {
    for (index, node) in cluster.running().enumerate() {
        for case in cases {
            assert_eq!(value(node, case.name), *wanted(case, index), "{} on node {index} {when}", case.name);
        }
    }
}

/// The value that a parameter has after `CONFIG SET` on the first node.
pub fn as_set(case: &Case, index: usize) -> &String {
    if case.scope == Scope::Node && index > 0 { &case.initial } else { &case.set }
}

pub fn set_all(node: &TestNode, cases: &[Case]) {
    let mut client = node.client();
    for case in cases {
        assert_eq!(
            text(&client.command(&["CONFIG", "SET", case.name, case.argument()])),
            "OK",
            "{}",
            case.name
        );
    }
}

/// `cluster` has the server's defaults.
pub fn assert_every_parameter_follows_the_latest_change(cluster: &mut Cluster) {
    let cases = cases(&cluster[0]);
    // The settings of the databases change through the cluster, shortly after the first node has started.
    let await_databases = |cluster: &Cluster, wanted: &dyn Fn(&Case) -> &String| {
        let of_databases = || cases.iter().filter(|case| case.scope == Scope::Databases);
        wait_until("the databases follow the file", || {
            cluster.running().all(|node| of_databases().all(|case| value(node, case.name) == *wanted(case)))
        });
    };
    set_all(&cluster[0], &cases);
    assert_values(cluster, &cases, "after CONFIG SET", as_set);
    crash(cluster);
    assert_values(cluster, &cases, "after a crash", as_set);

    restart_with(cluster, &file(cases.iter().flat_map(Case::keys)));
    await_databases(cluster, &|case| &case.in_file);
    assert_values(cluster, &cases, "after a change of the file", |case, _| &case.in_file);

    set_all(&cluster[0], &cases);
    crash(cluster);
    assert_values(cluster, &cases, "after CONFIG SET overrides the file", |case, index| {
        if case.scope == Scope::Node && index > 0 { &case.in_file } else { &case.set }
    });

    restart_with(cluster, &json!({}));
    await_databases(cluster, &|case| &case.initial);
    assert_values(cluster, &cases, "after the file is emptied", |case, _| &case.initial);
}

/// For each setting of a store, a value that is not its default, and its field in `STORE INFO` with what that shows.
fn store_values() -> BTreeMap<String, (&'static str, &'static str, &'static str)> {
    let row = |key: &str| match key {
        "cuckoo_filter" => Some(("true", "filter-rate", "0.01")),
        "default_ttl" => Some(("1h", "default-ttl-ms", "3600000")),
        "eviction" => Some(("lfu", "eviction", "lfu")),
        "key_journal" => Some(("7", "key-journal", "7")),
        "max_memory" => Some(("8MB", "max-memory", "8388608")),
        "miss_history" => Some(("2MB", "miss-history-bytes", "2097152")),
        "no_evict_prefixes" => Some(("job:", "no-evict-prefixes", "job:")),
        "persistence.batch_size" => Some(("9", "batch-size", "9")),
        "persistence.compression" => Some(("zstd", "compression", "zstd")),
        "persistence.fsync" => Some(("always", "fsync", "always")),
        "persistence.fsync_interval" => Some(("2s", "fsync-interval-ms", "2000")),
        "persistence.mode" => Some(("aof_only", "persistence", "aof_only")),
        "persistence.snapshot_interval" => Some(("9m", "snapshot-interval-ms", "540000")),
        "value_compression" => Some(("no", "value-compression", "no")),
        // A change of the placement has its own test.
        "replication_factor" | "sharded" => None,
        // The parameter `save` covers it.
        "persistence.save_points" => None,
        _ => panic!("add a value for {key}"),
    };
    Store::default().words().into_keys().filter_map(|key| Some((key.clone(), row(&key)?))).collect()
}

/// `cluster` has the server's defaults.
pub fn assert_every_store_setting_follows_the_latest_change(cluster: &mut Cluster) {
    let values = store_values();
    let words = values.iter().map(|(key, (word, ..))| (key.clone(), (*word).to_owned())).collect();
    let options = Store::default().with_words(&words).unwrap().options(&words).join(" ");
    let has_all = |cluster: &Cluster, store: &str| {
        cluster
            .running()
            .all(|node| values.values().all(|(_, field, shown)| setting(node, store, field) == *shown))
    };
    let has_none = |cluster: &Cluster, store: &str| {
        cluster
            .running()
            .all(|node| values.values().all(|(_, field, shown)| setting(node, store, field) != *shown))
    };
    let exists = |cluster: &Cluster| {
        cluster.running().all(|it| !it.client().text("STORE INFO edited").starts_with("NOSTORE"))
    };
    let plain = json!({"stores": {"altered": {}, "edited": {}}});
    restart_with(cluster, &plain);
    wait_until("the new stores exist", || exists(cluster));
    let setup =
        format!("SELECT 5; SET k 5; SELECT 6; STORE ALTER altered {options}; STORE ALTER 6 {options}");
    assert_eq!(cluster[0].query(&setup).replace("OK", "").trim(), "");
    cluster[0].query("STORE CREATE volatile PERSISTENCE disabled TTL 1h");

    let unusual = file(words);
    restart_with(cluster, &json!({"stores": {"default": unusual, "edited": unusual, "altered": {}}}));
    wait_until("the stores follow the file", || {
        ["default", "5", "edited"].iter().all(|it| has_all(cluster, it))
    });
    restart_with(cluster, &plain);
    wait_until("the stores follow it back", || {
        ["default", "5", "edited"].iter().all(|it| has_none(cluster, it))
    });

    let for_all =
        "CONFIG SET maxmemory-policy allkeys-lru no-evict-prefixes a appendfsync no value-compression yes";
    assert_eq!(cluster[0].query(for_all), "OK");
    crash(cluster);
    assert!(has_all(cluster, "altered") && has_all(cluster, "6"));
    for node in cluster.running() {
        assert_eq!(
            [setting(node, "5", "eviction"), setting(node, "volatile", "default-ttl-ms")],
            ["lru", "3600000"]
        );
        assert_eq!([setting(node, "altered", "index"), setting(node, "edited", "index")], ["1", "2"]);
    }
    let mut client = cluster[0].client();
    assert_eq!([client.text_when_served("SELECT 5"), client.text_when_served("GET k")], ["OK", "5"]);
}
