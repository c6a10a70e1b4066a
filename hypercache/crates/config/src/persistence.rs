//! Persistence and recovery settings.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use super::units::HumanDuration;
use crate::notice::in_quotes;
use crate::setting::form::Form;
use crate::{Persistence, PersistenceChange, words};

words! {
    /// How a store is persisted.
    #[derive(Default)]
    pub enum PersistenceMode {
        #[default]
        Disabled = "disabled" | "false" | "none",
        /// Every write is appended to the WAL, and periodic snapshots keep the WAL short.
        AofAndSnapshot = "aof+snapshot" | "aof+rdb",
        /// Every write is appended to the WAL. A snapshot is taken only to compact a large WAL.
        AofOnly = "aof_only" | "aof",
        /// Periodic snapshots only. A crash loses the writes since the last snapshot.
        SnapshotOnly = "snapshot_only" | "snapshot" | "rdb",
    }

    /// When the WAL is fsynced.
    #[derive(Default)]
    pub enum Fsync {
        /// Before a write is acknowledged.
        Always = "always",
        /// At an interval or after a number of records. A machine failure loses the writes that the OS has not
        /// flushed yet.
        #[default]
        Periodic = "periodic" | "everysec",
        /// The OS decides when to flush.
        Never = "never" | "false",
    }

    /// The compression algorithm for snapshot and WAL blocks.
    #[derive(Default)]
    pub enum Compression {
        #[default]
        None = "none" | "false",
        /// LZ4: fast.
        Lz4 = "lz4" | "true",
        /// Zstandard: smaller.
        Zstd = "zstd",
    }

    /// How recovery handles corrupt files.
    #[derive(Default)]
    pub enum Recovery {
        /// Report the corruption and refuse to start. A partial record at the end of the WAL is not corruption,
        /// because it was never acknowledged.
        #[default]
        Strict = "strict",
        /// Recover the intact data before and after the corruption, and report what was skipped.
        Repair = "repair",
    }
}

impl PersistenceMode {
    /// The mode with or without the WAL and periodic snapshots.
    pub fn of(logs: bool, snapshots: bool) -> Self {
        match (logs, snapshots) {
            (true, true) => Self::AofAndSnapshot,
            (true, false) => Self::AofOnly,
            (false, true) => Self::SnapshotOnly,
            (false, false) => Self::Disabled,
        }
    }

    /// Whether every write is appended to the WAL.
    pub fn logs(self) -> bool {
        matches!(self, Self::AofAndSnapshot | Self::AofOnly)
    }

    /// Whether snapshots are written at an interval.
    pub fn snapshots(self) -> bool {
        matches!(self, Self::AofAndSnapshot | Self::SnapshotOnly)
    }
}

impl Fsync {
    /// The value of Redis's `appendfsync`.
    pub fn redis_name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::Periodic => "everysec",
            Self::Never => "no",
        }
    }

    /// Returns the more durable of two policies.
    #[must_use]
    pub fn stronger(self, other: Self) -> Self {
        match (self, other) {
            (Self::Always, _) | (_, Self::Always) => Self::Always,
            (Self::Periodic, _) | (_, Self::Periodic) => Self::Periodic,
            (Self::Never, Self::Never) => Self::Never,
        }
    }
}

impl PersistenceChange {
    pub fn apply(&self, persistence: &mut Persistence) {
        self.assign(persistence);
    }

    /// Whether the update has no effect because it sets no mode, although the store is not persistent, or lacks the
    /// WAL that `fsync: always` needs.
    pub fn is_in_vain(&self, before: &Persistence) -> bool {
        let lacks_wal = self.fsync == Some(Fsync::Always) && !before.mode.logs();
        self.mode.is_none()
            && (lacks_wal || before.mode == PersistenceMode::Disabled && *self != Self::default())
    }
}

impl Persistence {
    /// Redis's default save point for a busy server: the time since the last snapshot, and the number of changes.
    pub const BUSY_SAVE_POINT: (Duration, u64) = (Duration::from_secs(60), 10_000);

    /// Whether a snapshot is due, this long after the last one. The default save point for a busy server does not apply
    /// beside those that the operator has chosen.
    pub fn is_snapshot_due(&self, age: Duration, changes: u64) -> bool {
        let (busy_age, busy_changes) = Self::BUSY_SAVE_POINT;
        let is_busy = self.mode == PersistenceMode::SnapshotOnly
            && self.snapshot_interval == Self::default().snapshot_interval
            && self.save_points.0.is_empty()
            && age >= busy_age
            && changes >= busy_changes;
        let is_met = age >= self.snapshot_interval || self.save_points.is_met(age, changes);
        self.mode.snapshots() && changes > 0 && (is_met || is_busy)
    }
}

/// Uses the configuration file syntax: `disabled`, or a map of settings.
impl fmt::Display for Persistence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.mode == PersistenceMode::Disabled {
            return f.write_str(self.mode.word());
        }
        write!(
            f,
            "{{mode: {}, fsync: {}, fsync_interval: {}, batch_size: {}, snapshot_interval: {}, compression: {}",
            self.mode.word(),
            self.fsync.word(),
            HumanDuration(self.fsync_interval),
            self.batch_size,
            HumanDuration(self.snapshot_interval),
            self.compression.word()
        )?;
        // Earlier releases do not know this key.
        if !self.save_points.0.is_empty() {
            write!(f, ", save_points: \"{}\"", self.save_points)?;
        }
        f.write_str("}")
    }
}

/// A point-in-time recovery target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum RecoverTo {
    /// The last record written at or before this time, in milliseconds since the Unix epoch.
    #[display("{_0}ms")]
    Time(u64),
    /// The WAL record with this number.
    #[display("record:{_0}")]
    Record(u64),
}

const MOMENT_EXPECTED: &str = "expected a time in UTC such as 2026-11-05T14:30:00Z, Unix time in milliseconds \
                               such as 1793889000000ms, or a WAL record number such as record:81273";

impl FromStr for RecoverTo {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let number =
            |digits: &str| digits.parse().ok().filter(|_| digits.bytes().all(|b| b.is_ascii_digit()));
        let moment = if let Some(digits) = text.strip_prefix("record:") {
            number(digits).filter(|record| *record > 0).map(Self::Record)
        } else if let Some(digits) = text.strip_suffix("ms") {
            number(digits).map(Self::Time)
        } else {
            let time = humantime::parse_rfc3339(text).ok();
            let since = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            since.and_then(|since| u64::try_from(since.as_millis()).ok()).map(Self::Time)
        };
        moment.ok_or_else(|| format!("{} is not a valid recovery point: {MOMENT_EXPECTED}", in_quotes(text)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_point_has_three_formats() {
        let time = RecoverTo::Time(1_793_889_000_000);
        for (text, moment) in [
            ("2026-11-05T14:30:00Z", time),
            (" 2026-11-05T14:30:00.0009Z ", time),
            ("1793889000000ms", time),
            ("record:81273", RecoverTo::Record(81_273)),
        ] {
            assert_eq!(text.parse(), Ok(moment), "{text}");
            assert_eq!(moment.to_string().parse(), Ok(moment));
        }
    }

    #[test]
    fn ambiguous_or_invalid_recovery_points_are_rejected() {
        for text in [
            "",
            "81273",
            "1793889000",
            "ms",
            "-5ms",
            "+5ms",
            "record:",
            "record:0",
            "record:99999999999999999999",
            "2026-11-05",
            "2026-11-05T14:30:00",
            "2026-11-05T14:30:00+02:00",
            "1969-11-05T14:30:00Z",
            "2026-13-05T14:30:00Z",
            "now",
            "é026-11-05T14:30:00Z",
        ] {
            let refusal = text.parse::<RecoverTo>().unwrap_err();
            assert!(
                refusal.contains("is not a valid recovery point: expected a time in UTC"),
                "{text}: {refusal}"
            );
        }
    }

    #[test]
    fn the_default_snapshots_are_as_fresh_as_those_of_redis() {
        let default = crate::NodePersistence::default().stores;
        let hourly = Persistence { snapshot_interval: Duration::from_secs(3600), ..default.clone() };
        let logged = Persistence { mode: PersistenceMode::AofAndSnapshot, ..default.clone() };
        for (seconds, changes, expected) in [
            (3600, 1, [true, true, true]),
            (300, 100, [true, false, true]),
            (60, 10_000, [true, false, false]),
            (59, 1_000_000, [false; 3]),
            (299, 9_999, [false; 3]),
            (86_400, 0, [false; 3]),
        ] {
            let is_due = |it: &Persistence| it.is_snapshot_due(Duration::from_secs(seconds), changes);
            assert_eq!([&default, &hourly, &logged].map(is_due), expected, "{seconds} {changes}");
        }
    }

    #[test]
    fn options_have_no_effect_on_a_non_persistent_store() {
        let kept = Persistence { mode: PersistenceMode::AofOnly, ..Persistence::default() };
        let careful = PersistenceChange { fsync: Some(Fsync::Always), ..PersistenceChange::default() };
        assert!(careful.is_in_vain(&Persistence::default()) && !careful.is_in_vain(&kept));
        assert!(careful.is_in_vain(&Persistence { mode: PersistenceMode::SnapshotOnly, ..kept }));
        let off = PersistenceChange { mode: Some(PersistenceMode::Disabled), ..careful };
        assert!(!off.is_in_vain(&Persistence::default()));
        assert!(!PersistenceChange::default().is_in_vain(&Persistence::default()));
    }
}
