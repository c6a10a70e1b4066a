//! Persistence parameters, under Redis's names. `CONFIG SET` changes them for all numbered databases, and `CONFIG GET`
//! reports the values of database 0. `STORE ALTER` changes a single store.

use std::time::Duration;

use hypercache_config::{Compression, Fsync, Persistence, PersistenceMode, SavePoints};

use crate::NodeState;
use crate::config::parameter::{Change, Parameter, text};
use crate::config::values::{DatabaseChange, choice, format_bool, yes_or_no};

/// The store whose settings `CONFIG GET` reports.
const DEFAULT_STORE: usize = 0;

/// The longest fsync interval that `everysec` allows.
const EVERY_SECOND: Duration = Duration::from_secs(1);

pub const PARAMETERS: &[Parameter] = &[
    text("appendonly", |node| format_bool(rules(node).mode.logs()), Change::Databases(set_logging)),
    text("save", |node| rules(node).save().to_string(), Change::Databases(set_save)),
    text("persistence.compression", compresses, Change::Databases(set_compression)),
    text("persistence.fsync", |node| rules(node).fsync.redis_name().to_owned(), Change::Databases(set_fsync)),
];

fn of_persistence(change: impl Fn(&mut Persistence) + 'static) -> DatabaseChange {
    Box::new(move |store| change(&mut store.persistence))
}

fn set_logging(_: &NodeState, value: &str) -> Result<DatabaseChange, String> {
    let logs = yes_or_no(value)? == "yes";
    Ok(of_persistence(move |rules| rules.mode = PersistenceMode::of(logs, rules.mode.snapshots())))
}

fn set_save(_: &NodeState, value: &str) -> Result<DatabaseChange, String> {
    let points: SavePoints = value.parse().map_err(|_| "Invalid save parameters")?;
    Ok(of_persistence(move |rules| rules.set_save(&points)))
}

fn compresses(node: &NodeState) -> String {
    format_bool(rules(node).compression != Compression::None)
}

fn set_compression(_: &NodeState, value: &str) -> Result<DatabaseChange, String> {
    let compresses = yes_or_no(value)? == "yes";
    Ok(of_persistence(move |rules| {
        rules.compression = match rules.compression {
            _ if !compresses => Compression::None,
            Compression::None => Compression::Lz4,
            present => present,
        };
    }))
}

fn set_fsync(_: &NodeState, value: &str) -> Result<DatabaseChange, String> {
    let fsync = choice(value, &Fsync::ALL.map(|fsync| (fsync.redis_name(), fsync)))?;
    Ok(of_persistence(move |rules| {
        rules.fsync = fsync;
        if fsync == Fsync::Periodic {
            rules.fsync_interval = rules.fsync_interval.min(EVERY_SECOND);
        }
    }))
}

fn rules(node: &NodeState) -> Persistence {
    node.registry
        .get(DEFAULT_STORE)
        .map_or_else(Persistence::default, |store| store.rules().persistence.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    fn value(fixture: &mut Fixture, name: &str) -> String {
        let found: Vec<(String, String)> =
            redis::from_redis_value(fixture.value(&format!("CONFIG GET {name}"))).unwrap();
        found[0].1.clone()
    }

    fn set(fixture: &mut Fixture, parts: &[&str]) -> String {
        fixture.raw_parts(&[&["CONFIG", "SET"], parts].concat())
    }

    #[test]
    fn appendonly_and_save_set_the_persistence_mode() {
        use PersistenceMode::{AofAndSnapshot, AofOnly, Disabled, SnapshotOnly};
        let mut fixture = Fixture::new();
        for (parts, mode, appendonly, save) in [
            (&["save", ""][..], Disabled, "no", ""),
            (&["appendonly", "yes"], AofOnly, "yes", ""),
            (&["save", "900 1 300 10"], AofAndSnapshot, "yes", "900 1 300 10"),
            (&["save", "300 10"], AofAndSnapshot, "yes", "300 10"),
            (&["save", "60 1"], AofAndSnapshot, "yes", "60 1"),
            (&["appendonly", "no"], SnapshotOnly, "no", "60 1"),
            (&["appendonly", "yes", "save", ""], AofOnly, "yes", ""),
            (&["appendonly", "no"], Disabled, "no", ""),
        ] {
            assert_eq!(set(&mut fixture, parts), "+OK\r\n", "{parts:?}");
            assert_eq!(rules(&fixture.node).mode, mode, "{parts:?}");
            assert_eq!(value(&mut fixture, "appendonly"), appendonly);
            assert_eq!(value(&mut fixture, "save"), save);
        }
        assert_eq!(rules(&fixture.node).snapshot_interval, Duration::from_secs(60));
        let other = fixture.node.registry.get(1).unwrap().persistence_mode();
        assert_eq!(other, Disabled, "named stores are unchanged");
    }

    #[test]
    fn writes_reach_the_wal_after_appendonly_is_enabled() {
        let mut fixture = Fixture::new();
        fixture.raw("SET before 1");
        assert_eq!(set(&mut fixture, &["appendonly", "yes"]), "+OK\r\n");
        let storage = std::sync::Arc::clone(fixture.node.durability.storage().unwrap());
        let logged = storage.log.appended();
        fixture.raw("SET after 1");
        assert_eq!(storage.log.appended(), logged + 1);
        assert!(fixture.text("INFO persistence").contains("aof_enabled:1\r\n"));
    }

    #[test]
    fn the_wal_uses_a_changed_fsync_interval() {
        let mut fixture = Fixture::with(|config| {
            config.stores[0].persistence.mode = PersistenceMode::AofOnly;
            config.stores[0].persistence.fsync_interval = Duration::from_secs(3600);
        });
        fixture.node.open_storage(None).unwrap();
        assert_eq!(set(&mut fixture, &["appendfsync", "everysec"]), "+OK\r\n");
        assert_eq!(rules(&fixture.node).fsync_interval, EVERY_SECOND);
        fixture.raw("SET a 1");
        let log = fixture.node.durability.log().unwrap();
        let until = std::time::Instant::now() + Duration::from_secs(60);
        while log.synced() < log.appended() {
            assert!(std::time::Instant::now() < until, "the WAL still uses the old interval");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn rewrite_thresholds_apply_to_a_later_wal() {
        let mut fixture = Fixture::new();
        assert_eq!(value(&mut fixture, "auto-aof-rewrite-percentage"), "100");
        let both = ["auto-aof-rewrite-percentage", "50", "auto-aof-rewrite-min-size", "1mb"];
        assert_eq!(set(&mut fixture, &both), "+OK\r\n");
        set(&mut fixture, &["appendonly", "yes"]);
        let storage = fixture.node.durability.storage().unwrap();
        assert_eq!(
            [0, 10_000_000].map(|bytes| storage.rewrite_size(bytes)),
            [Some(1 << 20), Some(5_000_000)]
        );
        assert_eq!(value(&mut fixture, "auto-aof-rewrite-min-size"), "1048576");
    }

    #[test]
    fn a_rewrite_shrinks_the_wal() {
        let mut fixture = Fixture::new();
        set(&mut fixture, &["appendonly", "yes"]);
        set(&mut fixture, &["auto-aof-rewrite-min-size", "1kb"]);
        let storage = std::sync::Arc::clone(fixture.node.durability.storage().unwrap());
        for number in 0..40 {
            fixture.raw(&format!("SET key {number:050}"));
        }
        storage.log.sync().unwrap();
        for rounds in [1, 1] {
            storage.take_due_snapshots(hypercache_store::clock::unix_millis()).unwrap();
            assert_eq!(storage.rounds(), rounds, "the WAL is rewritten only once");
            assert!(storage.log.size_bytes() < 100);
        }
    }

    #[test]
    fn a_rejected_persistence_change_changes_nothing() {
        let mut fixture = Fixture::with(|config| config.persistence.enabled = false);
        let refused = set(&mut fixture, &["timeout", "30", "appendonly", "yes"]);
        assert_eq!(
            refused,
            "-ERR CONFIG SET failed (possibly related to argument 'appendonly') - persistence is disabled on \
             this node (persistence.enabled is false)\r\n"
        );
        assert_eq!(value(&mut fixture, "timeout"), "0");
        for (name, wrong, reason) in [
            ("save", "3600 1 300", "Invalid save parameters"),
            ("save", "0 1", "Invalid save parameters"),
            ("save", "soon 1", "Invalid save parameters"),
            ("appendonly", "maybe", "argument must be 'yes' or 'no'"),
            ("appendfsync", "often", "argument(s) must be one of the following: always, everysec, no"),
        ] {
            let refused = set(&mut fixture, &[name, wrong]);
            assert!(refused.contains(reason), "{name} {wrong}: {refused}");
        }
    }

    #[test]
    fn rdbcompression_yes_selects_lz4_but_preserves_zstd() {
        let mut fixture = Fixture::new();
        set(&mut fixture, &["rdbcompression", "yes"]);
        assert_eq!(rules(&fixture.node).compression, Compression::Lz4);
        fixture.raw("STORE ALTER default PERSISTENCE aof_only COMPRESSION zstd");
        set(&mut fixture, &["rdbcompression", "yes"]);
        assert_eq!(rules(&fixture.node).compression, Compression::Zstd);
        set(&mut fixture, &["rdbcompression", "no"]);
        assert_eq!(rules(&fixture.node).compression, Compression::None);
    }
}
