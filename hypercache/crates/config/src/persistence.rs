//! What of a store is kept on disk, and how carefully.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use std::time::UNIX_EPOCH;

use super::units::HumanDuration;
use super::words::Word;

/// What of a store is kept on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PersistenceMode {
    /// Nothing.
    #[default]
    Disabled,
    /// A log of every change, and snapshots at an interval, so that the log stays short.
    AofAndSnapshot,
    /// A log of every change; a snapshot is written only to shorten a log that has grown long.
    AofOnly,
    /// Snapshots at an interval: what was written since the last one is lost with the process.
    SnapshotOnly,
}

impl PersistenceMode {
    /// Whether every change goes to the log.
    pub fn logs(self) -> bool {
        matches!(self, Self::AofAndSnapshot | Self::AofOnly)
    }

    /// Whether snapshots are written at an interval.
    pub fn snapshots(self) -> bool {
        matches!(self, Self::AofAndSnapshot | Self::SnapshotOnly)
    }
}

/// When the log is forced to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Fsync {
    /// Before a write is acknowledged.
    Always,
    /// At an interval, or after so many records: what the system had not written by itself is lost with the machine.
    #[default]
    Periodic,
    /// When the system likes.
    Never,
}

impl Fsync {
    /// The one of two that promises more.
    #[must_use]
    pub fn stronger(self, other: Self) -> Self {
        match (self, other) {
            (Self::Always, _) | (_, Self::Always) => Self::Always,
            (Self::Periodic, _) | (_, Self::Periodic) => Self::Periodic,
            (Self::Never, Self::Never) => Self::Never,
        }
    }
}

/// How blocks of snapshots and of the log are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Compression {
    /// Not at all.
    #[default]
    None,
    /// LZ4: fast.
    Lz4,
    /// Zstandard: smaller.
    Zstd,
}

/// What a node does with files that are damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Recovery {
    /// It says what is wrong and does not start. A log that ends in the middle of a record is no damage: that record was
    /// never acknowledged.
    #[default]
    Strict,
    /// It keeps what is whole before and after the damage, and says what it has left out.
    Repair,
}

/// What of one store is kept on disk.
#[derive(Debug, Clone, PartialEq)]
pub struct Persistence {
    /// What is kept.
    pub mode: PersistenceMode,
    /// When the log is forced to disk.
    pub fsync: Fsync,
    /// Time between two syncs where that is periodic.
    pub fsync_interval: Duration,
    /// So many records that are not yet on disk are synced at once, where that is periodic, however short the interval has lasted.
    pub batch_size: usize,
    /// Time between two snapshots; none is written where nothing has changed.
    pub snapshot_interval: Duration,
    /// How blocks are compressed.
    pub compression: Compression,
}

impl Default for Persistence {
    fn default() -> Self {
        Self {
            mode: PersistenceMode::default(),
            fsync: Fsync::default(),
            fsync_interval: Duration::from_secs(1),
            batch_size: 10_000,
            snapshot_interval: Duration::from_secs(300),
            compression: Compression::default(),
        }
    }
}

/// Some of what is said about a store's persistence; what is none stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PersistenceChange {
    /// `mode`.
    pub mode: Option<PersistenceMode>,
    /// `fsync`.
    pub fsync: Option<Fsync>,
    /// `fsync_interval`.
    pub fsync_interval: Option<Duration>,
    /// `batch_size`.
    pub batch_size: Option<usize>,
    /// `snapshot_interval`.
    pub snapshot_interval: Option<Duration>,
    /// `compression`.
    pub compression: Option<Compression>,
}

impl PersistenceChange {
    /// Makes it hold.
    pub fn apply(&self, persistence: &mut Persistence) {
        persistence.mode = self.mode.unwrap_or(persistence.mode);
        persistence.fsync = self.fsync.unwrap_or(persistence.fsync);
        persistence.fsync_interval = self.fsync_interval.unwrap_or(persistence.fsync_interval);
        persistence.batch_size = self.batch_size.unwrap_or(persistence.batch_size);
        persistence.snapshot_interval = self.snapshot_interval.unwrap_or(persistence.snapshot_interval);
        persistence.compression = self.compression.unwrap_or(persistence.compression);
    }

    /// Whether it says how carefully something is to be kept, to a store that keeps nothing and is not told to.
    pub fn is_in_vain(&self, before: &Persistence) -> bool {
        self.mode.is_none() && before.mode == PersistenceMode::Disabled && *self != Self::default()
    }
}

/// As the file writes it: a word where nothing is kept, else a map.
impl fmt::Display for Persistence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.mode == PersistenceMode::Disabled {
            return f.write_str(self.mode.word());
        }
        write!(
            f,
            "{{mode: {}, fsync: {}, fsync_interval: {}, batch_size: {}, snapshot_interval: {}, compression: {}}}",
            self.mode.word(),
            self.fsync.word(),
            HumanDuration(self.fsync_interval),
            self.batch_size,
            HumanDuration(self.snapshot_interval),
            self.compression.word()
        )
    }
}

/// What holds for the data folder as a whole.
#[derive(Debug, Clone, PartialEq)]
pub struct DataFolder {
    /// Whether stores may keep anything; if not, the mode of each is `Disabled`.
    pub enabled: bool,
    /// What holds for a store that does not say otherwise, one that is made while the node runs too.
    pub stores: Persistence,
    /// What to do with files that are damaged.
    pub recovery: Recovery,
    /// A segment of the log ends when it has grown to so many bytes.
    pub segment_size: u64,
    /// The log is shortened by a snapshot when it takes more bytes than the snapshots times this, in percent; 0: never.
    pub rewrite_percentage: u32,
    /// And not before it takes so many bytes.
    pub rewrite_min_size: u64,
    /// Recover only what was there at this moment, and begin anew from there; none: all.
    pub recover_to: Option<RecoverTo>,
    /// Redis data to import at the first start.
    pub import_from: Option<PathBuf>,
}

impl Default for DataFolder {
    fn default() -> Self {
        Self {
            enabled: true,
            stores: Persistence::default(),
            recovery: Recovery::default(),
            segment_size: 64 << 20,
            rewrite_percentage: 100,
            rewrite_min_size: 64 << 20,
            recover_to: None,
            import_from: None,
        }
    }
}

/// A moment to recover to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoverTo {
    /// The last record that was made by this time, in milliseconds since the Unix epoch.
    Time(u64),
    /// The record of this number.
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
        moment.ok_or_else(|| format!("{text:?} is not a valid recovery point: {MOMENT_EXPECTED}"))
    }
}

impl fmt::Display for RecoverTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(millis) => write!(f, "{millis}ms"),
            Self::Record(number) => write!(f, "record:{number}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_has_three_forms() {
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
    fn what_may_mean_two_moments_or_none_is_refused() {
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
    fn care_for_what_is_not_kept_is_in_vain() {
        let kept = Persistence { mode: PersistenceMode::AofOnly, ..Persistence::default() };
        let careful = PersistenceChange { fsync: Some(Fsync::Always), ..PersistenceChange::default() };
        assert!(careful.is_in_vain(&Persistence::default()) && !careful.is_in_vain(&kept));
        let off = PersistenceChange { mode: Some(PersistenceMode::Disabled), ..careful };
        assert!(!off.is_in_vain(&Persistence::default()));
        assert!(!PersistenceChange::default().is_in_vain(&Persistence::default()));
    }
}
