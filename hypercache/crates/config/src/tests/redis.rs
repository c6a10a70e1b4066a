//! Configurations in Redis's format.

use std::collections::BTreeSet;
use std::fs;

use proptest::test_runner::RngSeed;

use super::*;
use crate::redis_conf::{Arguments, Flag, table};

/// A directory in which `redis-server` would be started.
struct Directory(tempfile::TempDir);

impl Directory {
    fn with(files: &[(&str, &str)]) -> Self {
        let directory = Self(tempfile::tempdir().unwrap());
        for (name, text) in files {
            fs::create_dir_all(directory.path(name).parent().unwrap()).unwrap();
            fs::write(directory.path(name), text).unwrap();
        }
        directory
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Loads `text` as redis.conf. Paths in the errors are relative to this directory.
    fn load_with(&self, text: &[u8], flags: Overrides, variables: &[(&str, &str)]) -> Result<Loaded, String> {
        fs::write(self.path("redis.conf"), text).unwrap();
        let arguments =
            Arguments { file: Some("redis.conf".into()), ..flags.redis.clone().unwrap_or_default() };
        let root = self.path("").display().to_string();
        let start = [("HYPERCACHE_REDIS_DIR", root.as_str())];
        Config::load(&flags.with_redis(arguments), environment(variables).chain(environment(&start)))
            .map_err(|faults| faults.to_string().replace(&root, ""))
    }

    fn load(&self, text: &str) -> Result<Loaded, String> {
        self.load_with(text.as_bytes(), Overrides::default(), &[])
    }
}

fn config(text: &str) -> Config {
    Directory::with(&[]).load(text).unwrap_or_else(|faults| panic!("{text}\n{faults}")).config
}

fn errors(text: &str) -> String {
    Directory::with(&[]).load(text).err().unwrap_or_else(|| panic!("accepted: {text}"))
}

fn warnings(loaded: &Loaded) -> String {
    loaded.warnings.iter().map(|warning| format!("{warning}\n")).collect()
}

#[test]
fn the_defaults_are_those_of_redis() {
    let directory = Directory::with(&[]);
    let config = directory.load("").unwrap().config;
    assert_eq!(config.network.resp_addrs().to_string(), "0.0.0.0:6379,-[::]:6379");
    assert_eq!(config.network.http_addrs().to_string(), "127.0.0.1:9080");
    assert_eq!(config.node.data_dir, directory.path("hypercache-data"));
    let store = &config.stores[0];
    assert_eq!((store.persistence.mode, store.eviction), (PersistenceMode::SnapshotOnly, Eviction::None));
    assert_eq!(store.persistence.snapshot_interval, Duration::from_secs(3600));
    assert!(config.security.protected_mode && !config.telemetry.log.files);
}

#[test]
fn directives_set_their_keys_in_the_units_of_redis() {
    let config = config(
        "MaxMemory 1g\r\nmaxmemory 1GB\r\n\tMAXMEMORY-POLICY Allkeys-LRU\r\ntimeout 90\nlua-time-limit 250\n\
         appendfsync no\nloglevel warning\nslowlog-log-slower-than 500\nclient-query-buffer-limit 2m\n\
         client-output-buffer-limit normal 1k 1kb 3 replica 0 0 0\nrequirepass \"a b\\x21\"\nunixsocketperm 0\n\
         hash-max-listpack-value 1\nhash-max-ziplist-value 1kb\ncommandlog-reply-larger-than -1\n\
         Value-Compression YES",
    );
    assert_eq!((config.cache.max_memory, config.stores[0].eviction), (1 << 30, Eviction::Lru));
    assert_eq!(config.stores[0].value_compression, ValueCompression::Yes);
    assert_eq!(config.network.idle_timeout, Duration::from_secs(90));
    assert_eq!(config.scripts.busy_after, Duration::from_millis(250));
    assert_eq!(config.telemetry.slow_command, Duration::from_micros(500));
    assert_eq!((config.stores[0].persistence.fsync, &*config.telemetry.log.level), (Fsync::Never, "warn"));
    assert_eq!((config.network.max_query_buffer, config.network.max_bulk_bytes), (2_000_000, 2_000_000));
    let limit = OutputLimit { hard: 1000, soft: 1024, soft_time: Duration::from_secs(3) };
    assert_eq!(config.network.output_limits.normal, limit);
    assert_eq!(config.security.requirepass, Some(Secret("a b!".to_owned())));
    let parameters: Vec<_> =
        config.cache.parameters.iter().map(|(name, it)| format!("{name} {it}")).collect();
    assert_eq!(parameters, ["commandlog-reply-larger-than -1", "hash-max-listpack-value 1024"]);
}

#[test]
fn save_and_appendonly_select_the_persistence_mode() {
    use PersistenceMode::*;
    for (text, mode, save) in [
        ("save 900 1\nsave 300 10\nsave 3600 1", SnapshotOnly, "900 1 300 10 3600 1"),
        ("save \"120 5\"", SnapshotOnly, "120 5"),
        ("save 10 1\nsave \"\"\nsave 900 1", SnapshotOnly, "900 1"),
        ("save 10 1\nsave \"\"", Disabled, ""),
        ("appendonly yes", AofAndSnapshot, "3600 1 300 100 60 10000"),
        ("appendonly YES\nsave ''", AofOnly, ""),
    ] {
        let persistence = &config(text).stores[0].persistence;
        assert_eq!((persistence.mode, &*persistence.save().to_string()), (mode, save), "{text}");
    }
}

#[test]
fn bind_and_the_ports_select_the_addresses() {
    const TLS: &str = "tls-port 2\ntls-cert-file c\ntls-key-file k\ntls-ca-cert-file ca\nbind 127.0.0.1\n";
    for (text, addresses, require) in [
        ("bind 127.0.0.1 -::1\nport 7".to_owned(), "127.0.0.1:7,-[::1]:7", RequireTls::None),
        ("bind 127.0.0.2\nbind \"-::1 *\"".to_owned(), "0.0.0.0:6379,-[::1]:6379", RequireTls::None),
        ("bind -::*".to_owned(), "[::]:6379", RequireTls::None),
        (format!("{TLS}port 0"), "127.0.0.1:2", RequireTls::Resp),
        (format!("{TLS}port 0\ntls-auth-clients no"), "127.0.0.1:2", RequireTls::Resp),
        (format!("{TLS}port 1\ntls-auth-clients no"), "127.0.0.1:1,127.0.0.1:2", RequireTls::None),
    ] {
        let config = config(&text);
        assert_eq!(
            (&*config.network.resp_addrs().to_string(), config.security.tls.require),
            (addresses, require)
        );
    }
    assert_eq!(config(&format!("{TLS}port 0")).security.tls.auth_clients, AuthClients::Yes);
    assert_eq!(config(&format!("{TLS}tls-port 0")).security.tls, Tls::default());
    assert!(errors(TLS).starts_with("redis.conf:1: tls-port: requires client certificates"));
    assert!(errors(&format!("{TLS}port 2")).contains("is the same as `port`"));
    let beside = config(&format!("{TLS}port 1")).security.tls;
    assert_eq!((beside.port, beside.is_required_for_resp(), beside.is_required_for_http()), (2, false, true));
    let without_port = config(&format!("{}tls-auth-clients yes", TLS.replace("tls-port 2", ""))).security.tls;
    assert!(without_port.cert_file.is_some() && without_port.is_required_for_resp());
}

#[test]
fn errors_name_the_file_the_line_and_the_directive() {
    for (line, expected) in [
        ("maxmemroy 1gb", "maxmemroy: unknown directive; did you mean maxmemory?"),
        ("port", "port: has no value"),
        ("port 1 # why", "port: takes one value; a comment needs its own line"),
        ("port 65536", "port: \"65536\" is not valid: expected an integer from 0 to 65535"),
        ("port\u{a0}1", "port: contains a no-break space"),
        ("timeout 5m", "timeout: \"5m\" is not valid"),
        ("maxmemory lots", "cache.max_memory: \"lots\" is not"),
        ("databases 0", "cache.databases: is 0, must be 1 to 64"),
        ("rename-command KEYS", "rename-command: takes two values"),
        ("port 0", "network.resp_addr: Configured to not listen anywhere, exiting."),
        ("bind \"\"", "network.resp_addr: Configured to not listen anywhere, exiting."),
        ("save 60", "save: expected pairs"),
        ("appendonly maybe", "appendonly: \"maybe\" is not valid: expected yes or no"),
        ("dbfilename a/b", "dbfilename: \"a/b\" is not valid"),
        ("daemonize --requirepass x", "daemonize: takes one value, but has 2"),
        ("dir missing", "dir: missing is not an accessible directory"),
        ("include missing", "include: missing cannot be read"),
        ("include redis.conf", "include: redis.conf includes itself"),
        ("tls-port 1", "tls-port: requires tls-cert-file"),
        ("aclfile a\nuser b", "security.users_file: cannot be combined"),
    ] {
        let found = errors(&format!("# first\n{line}\n"));
        assert!(found.starts_with(&format!("redis.conf:2: {expected}")), "{line}: {found}");
    }
}

#[test]
fn unsupported_security_and_durability_directives_are_rejected() {
    for line in [
        "min-replicas-to-write 1",
        "cluster-enabled yes",
        "loadmodule a.so",
        "tls-protocols TLSv1.3",
        "tls-ciphers HIGH",
        "aof-load-truncated no",
        "bind-source-addr 10.0.0.1",
        "locale-collate de_DE.UTF-8",
        "search-default-dialect 2",
        "search-default-scorer TFIDF",
        "slowlog-entry-max-argc 1",
        "loadmodule redisbloom.so ERROR_RATE 0.001",
    ] {
        let name = line.split(' ').next().unwrap();
        assert!(errors(line).starts_with(&format!("redis.conf:1: {name}: not supported: ")), "{line}");
    }
    assert!(
        errors("loadmodule redisearch.so WORKERS 2 DEFAULT_DIALECT 2")
            .contains("search-default-dialect: not")
    );
    for name in ["replica-read-only", "replica-serve-stale-data", "replica-ignore-maxmemory"] {
        assert!(errors(&format!("{name} no\nreplicaof a 1")).contains(&format!("{name}: not supported")));
        assert_eq!(config(&format!("{name} no")).replicaof.address, None);
    }
    assert!(errors("user default on >a\nrequirepass b").contains("is not a password of `user default`"));
    let overridden = "replicaof a 1\nreplicaof NO ONE\ncluster-enabled no\nmin-replicas-to-write 0";
    assert!(!config(overridden).cluster.enabled);
}

#[test]
fn a_node_with_only_a_unix_socket_opens_no_tcp_port() {
    for text in ["port 0\nunixsocket s", "bind ''\nunixsocket s"] {
        let config = config(text);
        assert!(
            config.network.listeners().iter().all(|(_, Listen(addresses))| addresses.is_none()),
            "{text}"
        );
        assert_eq!(File::new(&config.to_yaml()).load().unwrap().config.network, config.network);
    }
    let flags = Overrides::default().with("--http-addr", "network.http_addr", "127.0.0.1:1");
    let network = Directory::with(&[]).load_with(b"port 0\nunixsocket s", flags, &[]).unwrap().config.network;
    assert!(network.is_resp_off && !network.is_http_off);
}

#[test]
fn renames_keep_their_order_and_print_as_disabled_commands() {
    let config =
        config("rename-command CONFIG hunter2\nrename-command KEYS \"\"\nrename-command HUNTER2 hunter3");
    let pairs = |config: &Config| {
        Vec::from_iter(config.security.renamed_commands.iter().map(|it| format!("{}>{}", it.from.0, it.to.0)))
    };
    assert_eq!(pairs(&config), ["CONFIG>hunter2", "KEYS>", "HUNTER2>hunter3"]);
    let variable = Rename::to_variable(&config.security.renamed_commands);
    let loaded =
        Config::load(&Overrides::default(), environment(&[("HYPERCACHE_RENAMED_COMMANDS", &variable)]));
    assert_eq!(pairs(&loaded.unwrap().config), pairs(&config));
    assert!(!format!("{config:?}{}", config.to_yaml()).to_lowercase().contains("hunter"));
    assert_eq!(pairs(&File::new(&config.to_yaml()).load().unwrap().config), ["CONFIG>", "KEYS>"]);
}

#[test]
fn bundled_modules_and_excessive_limits_start_with_warnings() {
    let text = "bind 127.0.0.1\nloadmodule /m/rejson.so\nloadmodule redisbloom.so\nloadmodule /m/redisearch.so A 1\n\
                loadmodule /m/libvalkey_bloom.so\nloadmodule libsearch.so\nloadmodule redistimeseries.so\n\
                tcp-backlog 65536\nclient-query-buffer-limit 4gb";
    let loaded = Directory::with(&[]).load(text).unwrap();
    assert!(errors("databases 256").contains("is 256, must be 1 to 64"));
    let found = Vec::from_iter(loaded.warnings.iter().map(|warning| warning.message.as_str()));
    let expected = [
        "redistimeseries is not loaded, so TS.* are unknown commands",
        "is 65536, but a node's limit is 65535, which applies instead",
        "is 4294967296, but a node's limit is 3221225472, which applies instead",
    ];
    assert_eq!(found, expected);
}

#[test]
fn search_directives_apply_or_are_tuning() {
    let text = "bind 127.0.0.1\nloadmodule redisearch.so\nsearch-timeout 250\nsearch-workers 4\nsearch-_numeric-compress no";
    let loaded = Directory::with(&[]).load(text).unwrap();
    assert_eq!(loaded.config.search.timeout, Duration::from_millis(250));
    assert_eq!(warnings(&loaded), "");
    let of_stack = "loadmodule redisearch.so MAXSEARCHRESULTS 10000 MAXAGGREGATERESULTS 10000 TIMEOUT 250";
    assert_eq!(config(of_stack).search, loaded.config.search);
    refused("search: {timeout: 1us}", "x.yaml:1: search.timeout: is 1us, must be 0 or 1ms to");
}

#[test]
fn directives_about_the_process_are_listed_in_one_warning() {
    let text = "bind 127.0.0.1\nPidfile a\ndaemonize yes\ndaemonize no\noom-score-adj-values 0 1 2";
    assert_eq!(
        warnings(&Directory::with(&[]).load(text).unwrap()),
        "these directives have no effect here: pidfile\n"
    );
}

#[test]
fn each_parameter_is_accepted_silently_with_the_value_that_config_reports() {
    use redis_conf::unsupported::{IGNORED, UNSUPPORTED};
    // `dbfilename` has a value only once the node runs.
    for parameter in UNSUPPORTED.iter().chain(IGNORED).filter(|it| it.name != "dbfilename") {
        let text = format!("bind 127.0.0.1\n{} \"{}\"", parameter.name, parameter.value);
        assert_eq!(Directory::with(&[]).load(&text).map(|it| warnings(&it)), Ok(String::new()), "{text}");
    }
}

#[test]
fn user_data_can_be_hidden_from_the_log() {
    assert_eq!(config("hide-user-data-from-log yes").telemetry.log.keys, KeyRedaction::Off);
    let undone = config("hide-user-data-from-log yes\nhide-user-data-from-log no");
    assert_eq!(undone.telemetry.log.keys, Config::default().telemetry.log.keys);
}

#[test]
fn every_variable_has_the_same_effect_beside_a_directive() {
    let directory = Directory::with(&[]);
    let value_of = |config: &Config, key: &str| {
        let leaves = config.printed().leaves("").into_iter();
        leaves.filter(|(it, ..)| it == key).map(|(.., value)| value.text().to_owned()).collect::<String>()
    };
    let mut compared = 0;
    for (name, key) in environment::declared() {
        for value in ["127.0.0.1:7", "7", "7s", "7MB", "yes", "no", "off", "aof_only", "lru", "always"] {
            let variables = [(name, value)];
            let Ok(alone) = Config::load(&Overrides::default(), environment(&variables)) else { continue };
            let beside = directory.load_with(b"hz 10", Overrides::default(), &variables);
            let beside = beside.unwrap_or_else(|errors| panic!("{name}={value}: {errors}"));
            assert_eq!(value_of(&beside.config, key), value_of(&alone.config, key), "{name}={value}");
            compared += 1;
        }
    }
    assert!(compared > 100, "{compared}");
}

#[test]
fn a_directive_does_not_half_override_a_variable() {
    let directory = Directory::with(&[]);
    for (text, name, value) in [
        ("port 7", "HYPERCACHE_RESP_ADDR", "127.0.0.1:8"),
        ("bind 0.0.0.0", "HYPERCACHE_RESP_ADDR", "127.0.0.1:8"),
        ("dir .", "HYPERCACHE_DATA_DIR", "elsewhere"),
        ("save 60 1", "HYPERCACHE_PERSISTENCE", "aof+snapshot"),
    ] {
        let errors =
            directory.load_with(text.as_bytes(), Overrides::default(), &[(name, value)]).unwrap_err();
        assert!(errors.starts_with(name) && errors.contains("conflicts with redis.conf:1"), "{errors}");
    }
    let logged = directory.load_with(b"", Overrides::default(), &[("HYPERCACHE_LOG_DIR", "logs")]);
    assert!(logged.unwrap().config.telemetry.log.files);
}

#[test]
fn a_variable_replaces_that_of_the_image_also_if_it_is_empty() {
    let image = ("HYPERCACHE_IMAGE_RESP_ADDR", "127.0.0.1:1");
    for (own, port) in [(None, 1), (Some("127.0.0.1:2"), 2), (Some(""), 8080)] {
        let variables = Vec::from_iter(own.map(|it| ("HYPERCACHE_RESP_ADDR", it)).into_iter().chain([image]));
        let loaded = Config::load(&Overrides::default(), environment(&variables)).unwrap();
        assert_eq!(loaded.config.network.resp_addr.port(), port);
    }
}

#[test]
fn secrets_are_never_shown() {
    let text =
        "requirepass hunter2\nmasterauth hunter2\nuser a nopass \">hunter2 b\" ~*\nuser default on >hunter2";
    let found = Directory::with(&[]).load(text).unwrap();
    let shown = format!("{found:?}{}", found.config.to_yaml());
    assert!(!shown.contains("hunter2") && shown.contains("\"a nopass resetpass ~*\""), "{shown}");
    for line in [
        "requirepass \"hunter2",
        "requirepass a hunter2",
        "requirepass=hunter2",
        "requirepass\u{a0}hunter2",
        "requirepas hunter2",
        "requirepass \"hunter2\\xff\"",
        "tls-key-file-pass hunter2",
        "rename-command CONFIG hunter2 b",
    ] {
        assert!(!errors(line).contains("hunter2"), "{line}");
    }
}

#[test]
fn includes_apply_in_place_and_paths_follow_dir() {
    let directory = Directory::with(&[
        ("first.conf", "maxclients 1\ntimeout 1"),
        ("data/conf.d/20.conf", "databases 3"),
        ("data/conf.d/10.conf", "databases 2\nmaxclients 2"),
        ("data/conf.d/.30.conf", "wrong"),
        ("data/conf.d/40.bak", "\nwrong"),
    ]);
    let text =
        "aclfile users\ninclude first.conf\ndir data\ninclude conf.d/*.conf\ninclude none/*\ntimeout 2";
    let config = directory.load(text).unwrap().config;
    assert_eq!((config.cache.databases, config.network.max_connections), (3, 2));
    assert_eq!(config.network.idle_timeout, Duration::from_secs(2));
    assert_eq!(config.security.users_file, Some(directory.path("data/users")));
    let found = directory.load("include data/*/40.bak").unwrap_err();
    assert_eq!(found, "data/conf.d/40.bak:2: wrong: unknown directive");
}

#[test]
fn the_file_to_import_is_the_one_that_redis_would_load() {
    const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";
    for (files, text, expected) in [
        (&["dump.rdb", MANIFEST][..], "", Some("dump.rdb")),
        (&["dump.rdb", "appendonly.aof", MANIFEST], "appendonly yes", Some(MANIFEST)),
        (&["dump.rdb", "appendonly.aof"], "appendonly yes", Some("appendonly.aof")),
        (&["dump.rdb", "a.rdb"], "dbfilename a.rdb\nsave \"\"", Some("a.rdb")),
        (&["a/b.manifest"], "appendonly yes\nappenddirname a\nappendfilename b", Some("a/b.manifest")),
        (&["dump.rdb"], "appendonly yes", Some("dump.rdb")),
        (&[MANIFEST], "", None),
    ] {
        let directory = Directory::with(&files.iter().map(|name| (*name, "")).collect::<Vec<_>>());
        let found = directory.load(text).unwrap();
        assert_eq!(found.config.persistence.import_from, expected.map(|name| directory.path(name)), "{text}");
        assert_eq!(warnings(&found).contains("is not imported"), expected.is_none(), "{text}");
    }
}

#[test]
fn directives_rank_between_flags_and_the_variables_of_the_image() {
    let variables = [
        ("HYPERCACHE_PROTECTED_MODE", "no"),
        ("HYPERCACHE_IMAGE_RESP_ADDR", "0.0.0.0:8080"),
        ("HYPERCACHE_IMAGE_HTTP_ADDR", "0.0.0.0:9080"),
        ("HYPERCACHE_IMAGE_DATA_DIR", "elsewhere"),
        ("HYPERCACHE_IMAGE_LOG_DIR", "logs"),
        ("HYPERCACHE_REQUIREPASS", "kept"),
        ("HYPERCACHE_PERSISTENCE", "aof_only"),
    ];
    let directory = Directory::with(&[]);
    let found = directory.load_with(b"requirepass \"\"", Overrides::default(), &variables).unwrap();
    assert!(!warnings(&found).contains("HYPERCACHE") && !found.config.telemetry.log.files);
    let Config { network, node, security, stores, .. } = found.config;
    assert_eq!((network.resp_addr.port(), network.http_addr.ip().is_loopback()), (6379, true));
    assert_eq!(node.data_dir, directory.path("hypercache-data"));
    assert!(!security.protected_mode && security.requirepass.is_some());
    assert_eq!(stores[0].persistence.mode, PersistenceMode::AofOnly);

    let flag = Flag { head: b"port".to_vec(), values: vec![b"2".to_vec()] };
    let flags = Overrides::default()
        .with("--max-connections", "network.max_connections", "9")
        .with_redis(Arguments { file: None, flags: vec![flag] });
    let text = b"# caf\xe9\nprotected-mode yes\nport 1\nmaxclients 1";
    let Config { network, security, .. } = directory.load_with(text, flags, &variables).unwrap().config;
    assert_eq!((security.protected_mode, network.resp_addr.port(), network.max_connections), (true, 2, 9));

    let with_yaml = directory.load_with(b"", Overrides::default(), &[("HYPERCACHE_CONFIG", "a.yaml")]);
    assert!(with_yaml.unwrap_err().contains("cannot be combined with a YAML file"));
}

#[test]
fn a_yaml_file_is_never_taken_for_a_redis_conf() {
    for (text, expected) in [
        ("# a\n\nPORT 1", true),
        ("bind ::1", true),
        ("prot 1", true),
        (REFERENCE, false),
        ("node : {}", false),
        ("\"node\": {}", false),
        ("{ node: {} }", false),
        ("--- {}", false),
        ("null # nothing", false),
        ("", false),
    ] {
        let directory = Directory::with(&[("a.conf", text)]);
        assert_eq!(redis_conf::is_redis_conf(&directory.path("a.conf")), expected, "{text}");
    }
}

#[test]
fn the_new_keys_are_checked_in_yaml() {
    refused("cache: {parameters: {hzz: 1}}", "x.yaml:1: cache.parameters.hzz: unknown key; did you mean hz?");
    refused("cache: {parameters: {hz: -1}}", "x.yaml:1: cache.parameters.hz: \"-1\" is not valid");
    refused("security: {users: ['a \"b']}", "x.yaml:1: security.users[0]: has unbalanced quotes");
    refused("persistence: {enabled: false, import_from: a}", "x.yaml:1: persistence.import_from: requires");
}

#[test]
fn no_directive_is_listed_twice() {
    let mut names = BTreeSet::new();
    for directive in table::all() {
        assert!(!directive.name.is_empty() && names.insert(directive.name), "{:?}", directive.name);
    }
}

/// A directive with values that are often valid. It names no file to include and no host to resolve.
fn line() -> impl Strategy<Value = String> {
    let directives = table::all().filter(|it| !matches!(it.action, table::Action::Ignored));
    let names: Vec<_> = directives.map(|it| it.name).filter(|it| !["include", "bind"].contains(it)).collect();
    let value = "yes|no|-1|[0-9]{1,2}|[0-9]{1,20}(gb|k)?|[1-9] 1|\"\"|\"a: #b\"|[ -\"$-;=?-~]{0,6}";
    (prop::sample::select(names), value).prop_map(|(name, value)| format!("{name} {value}"))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(46), ..ProptestConfig::default() })]

    #[test]
    fn a_file_is_refused_with_a_line_or_equals_its_yaml(lines in prop::collection::vec(line(), 1..4)) {
        match Directory::with(&[]).load(&lines.join("\n")) {
            Err(errors) => prop_assert!(errors.starts_with("redis.conf:"), "{errors}"),
            Ok(Loaded { mut config, .. }) => {
                let again = loaded(&config.to_yaml());
                (config.security.requirepass, config.replicaof.password) = (None, None);
                prop_assume!(!config.security.users.iter().any(User::has_passwords));
                // The YAML output also redacts new command names, so they cannot round-trip.
                prop_assume!(config.security.renamed_commands.iter().all(|rename| rename.to.0.is_empty()));
                prop_assert_eq!(again, config);
            }
        }
    }

    #[test]
    fn arbitrary_bytes_are_refused_with_the_file_name(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        let text = [b"unknown-", bytes.as_slice()].concat();
        let errors = Directory::with(&[]).load_with(&text, Overrides::default(), &[]).unwrap_err();
        prop_assert!(errors.starts_with("redis.conf"), "{errors}");
    }
}
