//! Tests of the persistence settings.

use super::*;

fn store(line: &str) -> String {
    format!("stores:\n  - name: default\n    {line}\n")
}

fn warnings(text: &str) -> Vec<String> {
    File::new(text).load().unwrap().warnings.into_iter().map(|warning| warning.key).collect()
}

#[test]
fn store_persistence_is_a_mode_or_a_map() {
    let kept = |line: &str| loaded(&store(line)).stores[0].persistence.clone();
    let usual = Persistence::default();
    for (word, mode) in [
        ("disabled", PersistenceMode::Disabled),
        ("aof+snapshot", PersistenceMode::AofAndSnapshot),
        ("aof_only", PersistenceMode::AofOnly),
        ("snapshot_only", PersistenceMode::SnapshotOnly),
    ] {
        assert_eq!(kept(&format!("persistence: {word}")), Persistence { mode, ..usual.clone() });
    }
    let all = "persistence: {mode: aof_only, fsync: always, fsync_interval: 100ms, batch_size: 10, snapshot_interval: \
               1h, compression: zstd}";
    let expected = Persistence {
        mode: PersistenceMode::AofOnly,
        fsync: Fsync::Always,
        fsync_interval: Duration::from_millis(100),
        batch_size: 10,
        snapshot_interval: Duration::from_secs(3600),
        compression: Compression::Zstd,
        ..Persistence::default()
    };
    assert_eq!(kept(all), expected);
}

#[test]
fn snapshots_stay_on_unless_a_setting_turns_them_off() {
    for (section, mode) in [
        ("{}", PersistenceMode::SnapshotOnly),
        ("{aof_enabled: false}", PersistenceMode::SnapshotOnly),
        ("{aof_enabled: true}", PersistenceMode::AofOnly),
        ("{snapshot_enabled: false}", PersistenceMode::Disabled),
        ("{enabled: false}", PersistenceMode::Disabled),
        ("{mode: disabled}", PersistenceMode::Disabled),
    ] {
        let Loaded { config, warnings, .. } = File::new(&format!("persistence: {section}")).load().unwrap();
        assert_eq!((config.stores[0].persistence.mode, warnings), (mode, vec![]), "{section}");
    }
    assert_eq!(loaded("persistence: {mode: disabled}"), Config::without_persistence());
}

#[test]
fn stores_inherit_the_persistence_defaults() {
    let text = "persistence: {mode: aof+snapshot, fsync: always, snapshot_interval: 1m}\nstores:\n  - name: a\n  - name: b\n    \
                persistence: disabled\n  - name: c\n    persistence: {fsync: never}\n";
    let config = loaded(text);
    let kept: Vec<_> = config
        .stores
        .iter()
        .map(|store| (store.name.as_str(), store.persistence.mode, store.persistence.fsync))
        .collect();
    let expected = [
        ("default", PersistenceMode::AofAndSnapshot, Fsync::Always),
        ("a", PersistenceMode::AofAndSnapshot, Fsync::Always),
        ("b", PersistenceMode::Disabled, Fsync::Always),
        ("c", PersistenceMode::AofAndSnapshot, Fsync::Never),
    ];
    assert_eq!(kept, expected);
    assert!(config.stores.iter().all(|store| store.persistence.snapshot_interval == Duration::from_secs(60)));
    assert_eq!(loaded("persistence: {mode: aof_only}").stores[0].persistence.mode, PersistenceMode::AofOnly);
    assert_eq!(loaded(&config.to_yaml()), config);
}

#[test]
fn flags_and_variables_set_the_persistence_defaults() {
    let file =
        File::new("persistence: {mode: aof_only, batch_size: 7}\nstores: [{name: a, persistence: disabled}]");
    let flags = file.flags().with("--fsync", "persistence.fsync", "always").with(
        "--recover-to",
        "persistence.recover_to",
        "record:9",
    );
    let variables = [("HYPERCACHE_PERSISTENCE", "aof+snapshot"), ("HYPERCACHE_RECOVERY", "repair")];
    let config = Config::load(&flags, environment(&variables)).unwrap().config;
    let expected = Persistence {
        mode: PersistenceMode::AofAndSnapshot,
        fsync: Fsync::Always,
        batch_size: 7,
        ..Persistence::default()
    };
    assert_eq!(config.stores[0].persistence, expected);
    assert_eq!(config.stores[1].persistence.mode, PersistenceMode::Disabled);
    assert_eq!(config.persistence.recovery, Recovery::Repair);
    assert_eq!(config.persistence.recover_to, Some(RecoverTo::Record(9)));
    // A rendered `recover_to` would discard later writes at every restart.
    assert_eq!(loaded(&config.to_yaml()).persistence.recover_to, None);
}

#[test]
fn disabling_persistence_overrides_stores_with_a_warning() {
    let text = "persistence:\n  enabled: false\n  mode: aof_only\nstores:\n  - name: a\n    persistence: snapshot_only\n";
    let found = File::new(text).load().unwrap();
    assert!(found.config.stores.iter().all(|store| store.persistence.mode == PersistenceMode::Disabled));
    assert_eq!(found.config.persistence.stores.mode, PersistenceMode::Disabled, "default for new stores");
    assert_eq!(found.warnings.len(), 1);
    let warning = found.warnings[0].to_string();
    let expected = "x.yaml:2: persistence.enabled: is false, which overrides the persistence settings of these stores: default, a";
    assert!(warning.contains(expected), "{warning}");
    assert_eq!(warnings("persistence: {enabled: false}"), [""; 0]);
    assert_eq!(warnings("persistence: {fsync: always}"), ["persistence.fsync"]);
    assert_eq!(warnings("persistence: {fsync: always, mode: aof_only}"), [""; 0]);
}

#[test]
fn persistence_errors_name_the_line() {
    for (line, expected) in [
        (
            "persistence: disk",
            "persistence: \"disk\" is not valid: expected one of disabled, aof+snapshot, aof_only, snapshot_only",
        ),
        ("persistence: true", "persistence: expected one of disabled"),
        (
            "persistence: {fsync: always}",
            "persistence.mode: is missing: the other persistence settings need a mode",
        ),
        (
            "persistence: {mode: disabled, fsnyc: always}",
            "persistence.fsnyc: unknown key; did you mean fsync?",
        ),
        ("persistence: {mode: disabled, fsync: often}", "persistence.fsync: \"often\" is not valid"),
        ("persistence: {mode: aof_only, batch_size: 0}", "persistence.batch_size: is 0, must be 1 to"),
        (
            "persistence: {mode: aof_only, fsync_interval: 2h}",
            "persistence.fsync_interval: is 2h, must be 1ms to 1h",
        ),
        (
            "persistence: {mode: aof_only, snapshot_interval: 0}",
            "persistence.snapshot_interval: is 0s, must be 1s to 30d",
        ),
    ] {
        refused(&store(line), &format!("x.yaml:3: stores[0].{expected}"));
    }
    for (line, expected) in [
        ("segment_size: 1KB", "segment_size: is 1KB, must be 64KB to 64GB"),
        ("rewrite_percentage: -1", "rewrite_percentage: expected a whole number"),
        ("recovery: lenient", "recovery: \"lenient\" is not valid: expected one of strict, repair"),
        ("recover_to: record:5", "recover_to: applies to one start only: use --recover-to"),
        // The error is not repeated for a store that inherits the value.
        ("batch_size: 0", "batch_size: is 0, must be 1 to"),
    ] {
        let text = format!("persistence:\n  {line}\nstores:\n  - name: default\n");
        refused(&text, &format!("x.yaml:2: persistence.{expected}"));
    }
}
