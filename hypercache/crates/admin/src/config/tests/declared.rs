//! Walks the declarations: the file and `CONFIG SET` agree on every changeable setting.

use std::time::Duration;

use hypercache_command_engine::profiler::command_log::LogKind::{LargeReply, LargeRequest, Slow};
use hypercache_config::redis_conf::values::Kind;
use hypercache_config::setting::Declared;
use hypercache_config::units::HumanDuration;
use hypercache_config::{Config, Overrides, setting};

use super::value;
use crate::fixture::Fixture;

/// Loads a file with one value. Flags keep the rules that involve a second key out of the way.
fn load(key: &str, text: &str) -> Option<Config> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let yaml = key.rsplit('.').fold(format!("'{text}'"), |inner, name| format!("{{{name}: {inner}}}"));
    std::fs::write(&file, yaml).unwrap();
    let mut flags = Overrides::from_file(file.path());
    for (other, text) in [
        ("network.max_bulk_bytes", "1KB"),
        ("network.max_query_buffer", "3GB"),
        ("telemetry.log.stdout", "false"),
        ("telemetry.log.files", "false"),
    ] {
        flags = if other == key { flags } else { flags.with("--test", other, text) };
    }
    Config::load(&flags, std::iter::empty()).ok().map(|loaded| loaded.config)
}

/// Gives a value to a file and to a running node, in the syntax of each. Returns what `CONFIG GET` shows on both, or
/// none if both refuse it.
fn agreed(running: &mut Fixture, (key, in_file): (&str, &str), (name, text): (&str, &str)) -> Option<String> {
    let reply = running.raw_parts(&["CONFIG", "SET", name, text]);
    let changed = (reply == "+OK\r\n").then(|| value(running, name));
    let started = load(key, in_file).map(|loaded| value(&mut Fixture::with(|it| *it = loaded), name));
    assert_eq!(started, changed, "{key}: {in_file}, and CONFIG SET {name} {text}: {reply}");
    changed
}

fn changeable() -> impl Iterator<Item = &'static Declared> {
    setting::all().iter().filter(|it| it.setting.is_changeable)
}

#[test]
fn numbers_and_booleans_have_one_range() {
    let mut running = Fixture::new();
    for Declared { key, setting, .. } in changeable() {
        let cases = match setting.kind() {
            Kind::YesNo => [("maybe", false), ("no", true), ("yes", true), ("2", false)]
                .map(|(word, is_valid)| (word.to_owned(), is_valid)),
            Kind::Integer(least, most) | Kind::Memory(least, most) => {
                let (least, most) = (i128::from(least), i128::from(most));
                // If the parameter accepts -1, the minimum in the configuration file is still 0.
                [(least - 1, false), (least.max(0), true), (most, true), (most + 1, false)]
                    .map(|(number, is_valid)| (number.to_string(), is_valid))
            }
            _ => continue,
        };
        let unit = setting.redis_unit.map(|unit| HumanDuration(unit).to_string()).unwrap_or_default();
        for (name, (text, is_valid)) in setting.redis_names.iter().cycle().zip(cases) {
            let in_file = format!("{text}{}", unit.trim_start_matches('1'));
            let shown = agreed(&mut running, (key, &in_file), (name, &text));
            assert_eq!(shown, is_valid.then_some(text), "{key}");
        }
        if let (Kind::Integer(-1, _), [name, ..]) = (setting.kind(), setting.redis_names) {
            let shown = agreed(&mut running, (&format!("cache.parameters.{name}"), "-1"), (name, "-1"));
            assert_eq!(shown.as_deref(), Some("-1"));
        }
    }
}

#[test]
fn other_settings_accept_and_refuse_the_same_values() {
    let mut running = Fixture::new();
    for Declared { key, setting, .. } in changeable().filter(|it| it.slot().is_none()) {
        let name = setting.redis_names[0];
        // The values that both accept, each with what `CONFIG GET` shows, and one that both refuse.
        let (valid, invalid): (&[(&str, &str)], _) = match name {
            "maxmemory-clients" => (&[("0%", "0"), ("100%", "100%")], Some("101%")),
            "maxmemory-policy" => (&[("ALLKEYS-lfu", "allkeys-lfu")], Some("fifo")),
            "value-compression" | "rdbcompression" => (&[("YES", "yes"), ("no", "no")], Some("often")),
            "no-evict-prefixes" => (&[("job:, a", "job: a"), ("", "")], Some("job:*")),
            "notify-keyspace-events" => (&[("KEA", "AKE"), ("", "")], Some("q")),
            "appendfsync" => (&[("always", "always"), ("no", "no")], Some("often")),
            "masteruser" => (&[("a b", "a b")], None),
            "masterauth" => (&[("a", "(hidden)")], None),
            "replica-announce-ip" => (&[("::1", "::1"), ("", "")], Some("a b")),
            "replica-empty-primary" => (&[("Hold", "hold")], Some("wait")),
            "loglevel" => (&[("warning", "warning"), ("off", "off")], Some("loud")),
            // A fixture has no certificates and does not authenticate. The tests of TLS and passwords change these.
            "tls-auth-clients" => (&[("no", "no")], Some("often")),
            "tls-cert-file" | "tls-key-file" | "tls-ca-cert-file" => (&[("", "")], None),
            "requirepass" => (&[], None),
            _ => panic!("add values for {name}"),
        };
        assert!(crate::config::scopes().iter().any(|(known, ..)| *known == name), "{key} has no hook");
        let valid = valid.iter().map(|(text, shown)| (*text, Some(*shown)));
        for (text, shown) in valid.chain(invalid.map(|text| (text, None))) {
            assert_eq!(agreed(&mut running, (key, text), (name, text)).as_deref(), shown, "{key}");
        }
    }
}

#[test]
fn output_limits_have_the_ranges_of_their_keys() {
    let mut running = Fixture::new();
    for (number, is_valid) in [(-1, false), (0, true), (i64::MAX.into(), true), (1_i128 << 63, false)] {
        for (key, unit, limits) in [
            ("hard", "", format!("normal {number} 0 0")),
            ("soft", "", format!("normal 0 {number} 0")),
            ("soft_time", "s", format!("normal 0 0 {number}")),
        ] {
            let (key, in_file) = (format!("network.output_limits.normal.{key}"), format!("{number}{unit}"));
            let shown = agreed(&mut running, (&key, &in_file), ("client-output-buffer-limit", &limits));
            assert_eq!(shown.map(|it| it.starts_with(&limits)), is_valid.then_some(true), "{limits}");
        }
    }
}

#[test]
fn the_hooks_pass_the_configured_values_on() {
    let mut fixture = Fixture::with(|config| {
        config.cluster.replica_reads = false;
        config.network.max_connections = 7;
        config.network.max_bulk_bytes = 2048;
        config.network.max_query_buffer = 1 << 20;
        config.network.tcp_keepalive = Duration::from_secs(9);
        config.network.idle_timeout = Duration::from_millis(100);
        config.network.output_limits.normal.soft_time = Duration::from_millis(1500);
        let logs = &mut config.telemetry.command_logs;
        (logs.slow_entries, logs.large_request_entries, logs.large_reply_entries) = (1, 2, 3);
        (logs.large_request, logs.large_reply) = (4, 5);
    });
    assert_eq!(value(&mut fixture, "timeout"), "1");
    assert!(value(&mut fixture, "client-output-buffer-limit").starts_with("normal 0 0 2 "));
    let node = &fixture.node;
    assert!(!node.settings.replica_reads());
    assert_eq!(node.settings.max_connections(), 7);
    assert_eq!(node.settings.request_limits(true).bulk_bytes, 2048);
    assert_eq!(node.settings.max_query_buffer(), 1 << 20);
    assert_eq!(node.settings.tcp_keepalive(), Some(Duration::from_secs(9)));
    assert_eq!(node.settings.idle_timeout(), Some(Duration::from_secs(1)));
    let logs = [Slow, LargeRequest, LargeReply].map(|kind| node.profiler.log.of(kind));
    assert_eq!(
        logs.map(|it| (it.entries_max(), it.threshold())),
        [(1, Some(10_000)), (2, Some(4)), (3, Some(5))]
    );
}
