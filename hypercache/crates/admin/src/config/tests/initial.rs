//! The values that a node starts with.

use hypercache_config as config;
use hypercache_config::{Config, Overrides};
use hypercache_store::events::Selection;

use crate::config::known::Known;
use crate::config::{IGNORED, UNSUPPORTED, parameters};
use crate::fixture::Fixture;

#[test]
fn config_set_accepts_every_value_that_the_configuration_accepts() {
    let (fixture, file) = (Fixture::new(), tempfile::NamedTempFile::new().unwrap());
    let values = "-2147483649 -2 -1 0 1 64 65 101 2147483648 9223372036854775807 1kb 1e3 99.9 YES \
                  allchannels auto a=cache";
    for name in config::parameter_names() {
        let mut accepted = 0;
        for value in values.split(' ') {
            std::fs::write(&file, format!("cache: {{parameters: {{{name}: '{value}'}}}}")).unwrap();
            let Ok(loaded) = Config::load(&Overrides::from_file(file.path()), std::iter::empty()) else {
                continue;
            };
            let (canonical, value) = loaded.config.cache.parameters.first_key_value().unwrap();
            assert_eq!(
                Known::declared(canonical.as_bytes()).unwrap().check(&fixture.node, value).err(),
                None,
                "{name} {value}"
            );
            accepted += 1;
        }
        assert!(accepted > 0, "{name}");
    }
}

#[test]
fn every_config_parameter_is_a_directive() {
    let names =
        parameters::all().map(|it| it.name).chain(UNSUPPORTED.iter().chain(IGNORED).map(|it| it.name));
    let missing: Vec<_> = names.filter(|name| !config::redis_conf::is_directive(name)).collect();
    assert!(missing.is_empty(), "add these to the table in crates/config/src/redis_conf: {missing:?}");
}

#[test]
fn the_defaults_are_those_of_redis() {
    let mut fixture = Fixture::new();
    for (name, value) in [
        ("maxmemory-clients", "0"),
        ("tracking-table-max-keys", "1000000"),
        ("notify-keyspace-events", ""),
        ("busy-reply-threshold", "5000"),
        ("slowlog-max-len", "128"),
    ] {
        let wanted = format!("*2\r\n${}\r\n{name}\r\n${}\r\n{value}\r\n", name.len(), value.len());
        assert_eq!(fixture.raw(&format!("CONFIG GET {name}")), wanted);
    }
}

#[test]
fn the_configuration_accepts_exactly_the_event_classes() {
    for byte in 0..128_u8 {
        let letter = char::from(byte).to_string();
        let mut config = Config::default();
        config.cache.keyspace_events.clone_from(&letter);
        let known = Selection::parse(letter.as_bytes()).is_some();
        assert_eq!(config.check().is_ok(), known, "{letter:?}");
    }
}
