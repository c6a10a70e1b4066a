//! Tests of the `cluster` section.

use super::*;

/// An enabled `cluster` section with these additional lines.
fn taking_part(lines: &str) -> String {
    format!("cluster:\n  enabled: true\n{lines}")
}

#[test]
fn cluster_settings_round_trip_except_for_the_secret() {
    let text = taking_part(
        "  name: shop\n  seeds: ['node-1:7946', '[::1]:7946', 'node-2.shop:1']\n  expect: 5\n  zone: rack-1\n  \
         rpc_addr: 0.0.0.0:7000\n  announce: {host: node-1, client_host: 127.0.0.1, cluster_port: 8181}\n  \
         partitions: 64\n  heartbeat: 1s\n  election_timeout: 3s\n  secret: 0123456789abcdef\n",
    );
    let config = loaded(&text);
    let cluster = &config.cluster;
    assert_eq!(cluster.seeds, ["node-1:7946", "[::1]:7946", "node-2.shop:1"]);
    assert_eq!((cluster.announce.host.as_str(), cluster.announce.cluster_port), ("node-1", 8181));
    assert_eq!(cluster.secret, Some(Secret("0123456789abcdef".to_owned())));
    let rendered = config.to_yaml();
    assert!(!rendered.contains("0123456789abcdef"));
    let mut without_secret = config.clone();
    without_secret.cluster.secret = None;
    assert_eq!(loaded(&rendered), without_secret);
}

#[test]
fn the_seeds_variable_is_a_comma_separated_list() {
    let variables = [("HYPERCACHE_CLUSTER_SEEDS", "a:1, b:2,"), ("HYPERCACHE_CLUSTER_ENABLED", "true")];
    let config = Config::load(&Overrides::default(), environment(&variables)).unwrap().config;
    assert_eq!(config.cluster.seeds, ["a:1", "b:2"]);
    assert!(config.cluster.enabled);
}

#[test]
fn invalid_cluster_settings_are_rejected() {
    for (lines, expected) in [
        ("  name: ''", "x.yaml:3: cluster.name: is \"\""),
        ("  name: a b", "x.yaml:3: cluster.name: is \"a b\", must be"),
        ("  zone: a/b", "x.yaml:3: cluster.zone: is \"a/b\""),
        ("  seeds: ['a']", "x.yaml:3: cluster.seeds: \"a\" is not valid"),
        ("  seeds: ['a:0']", "x.yaml:3: cluster.seeds: \"a:0\" is not valid"),
        ("  seeds: ['http://a:1']", "x.yaml:3: cluster.seeds: "),
        ("  seeds: 7946", "x.yaml:3: cluster.seeds: expected a list"),
        ("  expect: 0", "x.yaml:3: cluster.expect: is 0, must be 1 to 64"),
        ("  partitions: 12", "x.yaml:3: cluster.partitions: is 12, must be a power of two"),
        ("  partitions: 128", "x.yaml:3: cluster.partitions: is 128, must be a power of two, 1 to 64"),
        ("  partitions: 64\ncache: {shards: 32}", "x.yaml:3: cluster.partitions: is 64, must be at most"),
        ("  heartbeat: 1ms", "x.yaml:3: cluster.heartbeat: is 1ms, must be 20ms to 10s"),
        ("  heartbeat: 300ms", "x.yaml:1: cluster.election_timeout: is 750ms, must be at least three times"),
        (
            "  previous_secret: 0123456789abcdef",
            "x.yaml:3: cluster.previous_secret: is set, but cluster.secret is not",
        ),
        ("  secret: short", "x.yaml:3: cluster.secret: is shorter than 16 bytes"),
        ("  cluster_addr: 127.0.0.1:8080", "x.yaml:3: cluster.cluster_addr: 127.0.0.1:8080 is taken by"),
        ("  rpc_addr: 127.0.0.1:8180", "x.yaml:3: cluster.rpc_addr: 127.0.0.1:8180 is taken by"),
        ("  rpc_addr: 0.0.0.0:7966", "x.yaml:3: cluster.rpc_addr: 0.0.0.0:7966 is a wildcard address"),
        ("  announce: {host: 'a:1'}", "x.yaml:3: cluster.announce.host: \"a:1\" is not valid"),
        ("  announce: {rpc_port: 70000}", "x.yaml:3: cluster.announce.rpc_port: expected a whole number"),
    ] {
        refused(&taking_part(lines), expected);
    }
}

#[test]
fn an_exposed_cluster_port_without_a_secret_is_a_warning() {
    let open = taking_part("  sharded: true\n  replication_factor: 1\n  gossip_addr: 10.0.0.1:7946\n");
    let warnings = File::new(&open).load().unwrap().warnings;
    assert_eq!(warnings.len(), 1);
    let warning = warnings[0].to_string();
    assert!(
        warning.contains("cluster.gossip_addr: 10.0.0.1:7946") && warning.contains("cluster.secret_file"),
        "{warning}"
    );
    assert!(File::new(&format!("{open}  secret: 0123456789abcdef\n")).load().unwrap().warnings.is_empty());
    // A standalone node does not open these listeners.
    assert!(File::new(&open.replace("true", "false")).load().unwrap().warnings.is_empty());
}

#[test]
fn a_new_cluster_is_unsharded_with_up_to_three_replicas() {
    for (lines, sharded, factor) in [
        ("", false, 3),
        ("  expect: 1\n", false, 1),
        ("  expect: 2\n", false, 2),
        ("  expect: 7\n", false, 3),
        ("  sharded: true\n", true, 3),
        ("  sharded: true\n  replication_factor: 1\n", true, 1),
    ] {
        let Loaded { config, warnings, .. } = File::new(&taking_part(lines)).load().unwrap();
        assert_eq!(
            (config.stores[0].sharded, config.stores[0].replication_factor),
            (sharded, factor),
            "{lines}"
        );
        assert_eq!((warnings, loaded(&config.to_yaml())), (vec![], config));
    }
}

#[test]
fn the_listeners_of_a_member_are_checked() {
    for (network, expected) in [
        ("{resp_addr: 'off', unix_socket: s}", "network.resp_addr: is off, but a cluster member"),
        ("{http_addr: 'off'}", "network.http_addr: is off, but a cluster member"),
        (
            "{sentinel_addr: '127.0.0.1:8080'}",
            "network.sentinel_addr: 127.0.0.1:8080 is taken by network.resp_addr",
        ),
        ("{sentinel_addr: '127.0.0.1:8180'}", "is taken by network.sentinel_addr"),
    ] {
        let found = faults(&format!("network: {network}\n{}", taking_part("")));
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    }
}

#[test]
fn a_secret_in_a_higher_layer_overrides_a_secret_file() {
    let file = File::new("cluster: {secret_file: /no/such/file}\n");
    let variables = [("HYPERCACHE_CLUSTER_SECRET", "0123456789abcdef")];
    let config = Config::load(&file.flags(), environment(&variables)).unwrap().config;
    assert_eq!(config.cluster.secret, Some(Secret("0123456789abcdef".to_owned())));
    refused(
        "cluster:\n  secret: 0123456789abcdef\n  secret_file: b\n",
        "x.yaml:3: cluster.secret_file: names a secret",
    );
}
