//! Tests of key aliases and alternative value formats.

use super::*;

fn of_variables(variables: &[(&str, &str)]) -> Result<Config, String> {
    let loaded = Config::load(&Overrides::default(), environment(variables));
    loaded.map(|loaded| loaded.config).map_err(|errors| errors.to_string())
}

#[test]
fn alternative_spellings_mean_the_same() {
    for (alternative, canonical) in [
        (
            "network: {resp_port: 1, http_port: '2'}",
            "network: {resp_addr: '127.0.0.1:1', http_addr: 'localhost:2'}",
        ),
        ("network: {resp_port: 1, resp_addr: '*:1'}", "network: {resp_addr: '0.0.0.0:1'}"),
        ("network: {gossip_port: 3}", "cluster: {gossip_addr: 'LocalHost:3'}"),
        ("cache: {cleanup_interval: 5m}", ""),
        ("cache: {cleanup_interval: 20ms}", "cache: {expiry_interval: 20ms}"),
        ("cache: {cleanup_interval: 5m, expiry_interval: 1s}", "cache: {expiry_interval: 1s}"),
        ("cache: {max_memory: 129e6}", "cache: {max_memory: 129000000}"),
        ("persistence: {aof_enabled: true, snapshot_enabled: true}", "persistence: {mode: aof+snapshot}"),
        ("persistence: {aof_enabled: Yes}", "persistence: {mode: aof_only}"),
        ("persistence: {aof_enabled: false, snapshot_enabled: true}", "persistence: {mode: snapshot_only}"),
        ("persistence: {aof_enabled: true, mode: AOF+Snapshot}", "persistence: {mode: aof+snapshot}"),
        ("persistence: {aof_enabled: false, snapshot_enabled: false}", "persistence: {mode: disabled}"),
        ("persistence: {compression: true, fsync: no}", "persistence: {compression: lz4, fsync: never}"),
        ("persistence: {compression: false, fsync: everysec, mode: off}", "persistence: {mode: disabled}"),
        (
            "security: {protected_mode: no, enable_debug_command: true}",
            "security: {protected_mode: false, enable_debug_command: 'yes'}",
        ),
        (
            "telemetry: {log: {level: WARNING, command_log: false}}",
            "telemetry: {log: {level: warn, command_log: 'off'}}",
        ),
        (
            "stores: {b: {eviction_policy: LRU}, a: , default: {}}",
            "stores: [{name: b, eviction: lru}, {name: a}]",
        ),
        ("stores: {a: {eviction: allkeys-lru, eviction_policy: lru}}", "stores: [{name: a, eviction: lru}]"),
        ("stores:", ""),
    ] {
        assert_eq!(loaded(alternative), loaded(canonical), "{alternative}");
    }
}

#[test]
fn contradicting_spellings_are_an_error_that_names_both() {
    for (text, one, other) in [
        ("network: {resp_port: 1, resp_addr: '127.0.0.1:2'}", "network.resp_port", "network.resp_addr"),
        ("network: {http_port: 1, http_addr: '127.0.0.1:2'}", "network.http_port", "network.http_addr"),
        (
            "{network: {gossip_port: 1}, cluster: {gossip_addr: ':2'}}",
            "network.gossip_port",
            "cluster.gossip_addr",
        ),
        (
            "cache: {cleanup_interval: 1s, expiry_interval: 2s}",
            "cache.cleanup_interval",
            "cache.expiry_interval",
        ),
        ("persistence: {aof_enabled: true, mode: disabled}", "persistence.aof_enabled", "persistence.mode"),
        (
            "persistence: {snapshot_enabled: true, mode: aof_only}",
            "persistence.snapshot_enabled",
            "persistence.mode",
        ),
        ("stores: {a: {eviction_policy: lru, eviction: lfu}}", "stores.a.eviction_policy", "eviction (lfu)"),
        ("stores: {a: {name: b}}", "stores.a.name", "the map key \"a\""),
    ] {
        refused(text, &format!("x.yaml:1: {one}: is "));
        assert!(faults(text)[0].contains(&format!("conflicts with {other}")), "{text}");
    }
}

#[test]
fn variables_override_alternative_keys() {
    let file = File::new("network: {resp_port: 1}\npersistence: {aof_enabled: true}");
    let variables = [("HYPERCACHE_RESP_ADDR", "localhost:2"), ("HYPERCACHE_PERSISTENCE", "Disabled")];
    let config = Config::load(&file.flags(), environment(&variables)).unwrap().config;
    assert_eq!(config, loaded("network: {resp_port: 2}\npersistence: {mode: disabled}"));
}

#[test]
fn stores_inherit_value_compression_unless_they_set_their_own() {
    use ValueCompression::{Auto, No, Yes};
    let settings = |config: &Config| config.stores.iter().map(|it| it.value_compression).collect::<Vec<_>>();
    assert_eq!(settings(&loaded("")), [Auto]);
    for (word, setting) in
        [("no", No), ("false", No), ("Off", No), ("AUTO", Auto), ("yes", Yes), ("'yes'", Yes), ("true", Yes)]
    {
        let config = loaded(&format!(
            "cache: {{value_compression: {word}}}\nstores: {{a: {{}}, b: {{value_compression: auto}}}}"
        ));
        assert_eq!(settings(&config), [setting, setting, Auto], "{word}");
        assert_eq!(loaded(&config.to_yaml()), config);
        let own = loaded(&format!("stores: {{a: {{value_compression: {word}}}}}"));
        assert_eq!(settings(&own), [Auto, setting], "{word}");
    }
    assert_eq!(settings(&of_variables(&[("HYPERCACHE_VALUE_COMPRESSION", "No")]).unwrap()), [No]);
    refused(
        "cache: {value_compression: zstd}",
        "x.yaml:1: cache.value_compression: \"zstd\" is not valid: expected one of no, auto, yes",
    );
}

#[test]
fn stores_inherit_the_eviction_policy_and_ttl_unless_they_set_their_own() {
    let config = loaded(
        "cache: {eviction_policy: lfu, default_ttl: 1h}\nstores: {a: {}, b: {eviction: none, default_ttl: 0}}",
    );
    let settings: Vec<_> =
        config.stores.iter().map(|store| (store.eviction, store.default_ttl.as_secs())).collect();
    assert_eq!(settings, [(Eviction::Lfu, 3600), (Eviction::Lfu, 3600), (Eviction::None, 0)]);
    assert_eq!(loaded(&config.to_yaml()), config);
    refused("cache: {default_ttl: 9999d}\nstores: {a: {}}", "x.yaml:1: cache.default_ttl: is 9999d, must be");
}

#[test]
fn the_replication_factor_takes_effect_only_in_a_cluster() {
    let file = File::new(
        "cluster: {replication_factor: 1}\nstores: {a: {replication_factor: 3}, b: {replication_factor: 2}}",
    );
    for (clustered, factors, warnings) in [("no", [1, 1, 1], 1), ("yes", [1, 3, 2], 0)] {
        let found = Config::load(
            &file.flags(),
            environment(&[("HYPERCACHE_CLUSTER_ENABLED", clustered), ("HYPERCACHE_CLUSTER_SHARDED", "yes")]),
        )
        .unwrap();
        assert!(found.config.stores.iter().map(|store| store.replication_factor).eq(factors));
        assert_eq!(found.warnings.len(), warnings);
    }
}

#[test]
fn variables_of_kubernetes_services_are_ignored_and_typos_are_not() {
    for service in ["HYPERCACHE", "HYPERCACHE_CLUSTER", "HYPERCACHE_ANNOUNCE_RESP", "HYPERCACHE_NODE_0"] {
        for (suffix, value) in [
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "8080"),
            ("SERVICE_PORT_HTTP_METRICS", "9080"),
            ("PORT", "tcp://10.0.0.1:8080"),
            ("PORT", "udp://[fd00::1]:7946"),
            ("PORT_8080_TCP", "tcp://10.0.0.1:8080"),
            ("PORT_8080_TCP_PROTO", "tcp"),
            ("PORT_7946_UDP_PORT", "7946"),
            ("PORT_8080_TCP_ADDR", "10.0.0.1"),
            ("PORT_8080_TCP_PORT_END", "8090"),
            ("ENV_HYPERCACHE_MAX_MEMORY", "1G"),
            ("NAME", &format!("/web/{}", service.to_lowercase().replace('_', "-"))),
        ] {
            assert_eq!(of_variables(&[(&format!("{service}_{suffix}"), value)]), Ok(Config::default()));
        }
    }
    for name in
        ["HYPERCACHE_PORT", "HYPERCACHE_ANNOUNCE_RSP_PORT", "HYPERCACHE_MAX_MEMROY", "HYPERCACHE_SERVICE"]
    {
        assert!(
            of_variables(&[(name, "8080")]).unwrap_err().starts_with(&format!("{name}: unknown variable"))
        );
    }
    let announced = of_variables(&[("HYPERCACHE_ANNOUNCE_RESP_PORT", "7")]).unwrap();
    assert_eq!(announced.cluster.announce.resp_port, 7);
}

#[test]
fn the_sampling_ratio_of_opentelemetry_reaches_the_configuration() {
    let variables = [("OTEL_TRACES_SAMPLER", "traceidratio"), ("OTEL_TRACES_SAMPLER_ARG", "0.25")];
    assert_eq!(of_variables(&variables), Ok(loaded("telemetry: {tracing: {max_ratio: 0.25}}")));
}

#[test]
fn a_listener_takes_several_addresses() {
    let config = loaded(
        "network: {resp_addr: [localhost:1, 127.0.0.1:1, 127.0.0.2:1, '-[::1]:1'], unix_socket: a.sock}",
    );
    assert_eq!(config.network.resp_addrs().to_string(), "127.0.0.1:1,127.0.0.2:1,-[::1]:1");
    assert_eq!(loaded(&config.to_yaml()), config);
    for (value, expected) in [
        ("[]", "is empty"),
        ("8080", "expected HOST:PORT"),
        ("10.0.1:80", "\"10.0.1:80\" is not a valid address"),
        ("'::1:80'", "\"::1:80\" is not a valid address"),
        ("'-127.0.0.1:1'", "the first address cannot be optional"),
        ("0.0.0.0:1, 127.0.0.1:1", "127.0.0.1:1 is taken by network.resp_addr"),
    ] {
        refused(
            &format!("network:\n  resp_addr: {value}"),
            &format!("x.yaml:2: network.resp_addr: {expected}"),
        );
    }
    let exposed = File::new("network: {resp_addr: [127.0.0.1:1, 10.0.0.1:1]}").load().unwrap().warnings;
    assert!(exposed[0].message.starts_with("10.0.0.1:1 can be reached"), "{exposed:?}");
}

#[test]
fn socket_permissions_are_octal_however_they_are_written() {
    for written in ["770", "0770", "0o770", "'770'"] {
        let config = loaded(&format!("network: {{unix_socket_permissions: {written}}}"));
        assert_eq!(config.network.unix_socket_permissions, 0o770, "{written}");
    }
    refused(
        "network: {unix_socket_permissions: 778}",
        "x.yaml:1: network.unix_socket_permissions: expected an octal",
    );
}

#[test]
fn invisible_characters_are_pointed_out() {
    let error = &faults("node:\n  id:\u{a0}a\n  data_dir: b\n")[0];
    assert!(error.contains("line 2 contains a no-break space"), "{error}");
    for (password, warnings) in [("secret \n", 1), ("secret\r\n", 0)] {
        let file = File::new(password);
        let flags = Overrides::default().with(
            "--requirepass-file",
            "security.requirepass_file",
            file.path().to_str().unwrap(),
        );
        assert_eq!(Config::load(&flags, std::iter::empty()).unwrap().warnings.len(), warnings);
    }
}

#[test]
fn files_may_come_from_any_editor() {
    let encodings = |text: &str| -> [Vec<u8>; 5] {
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        [
            text.into(),
            format!("\n{text}\n \t\n\n").replace('\t', " ").into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into(),
        ]
    };
    for bytes in encodings("node:\n  id: a\n") {
        assert_eq!(File::bytes(&bytes).load().unwrap().config.node.id, "a");
    }
    for bytes in encodings("pä ss\n") {
        let file = File::bytes(&bytes);
        let config = of_variables(&[("HYPERCACHE_REQUIREPASS_FILE", file.path().to_str().unwrap())]).unwrap();
        assert_eq!(config.security.requirepass, Some(Secret("pä ss".to_owned())));
    }
}
