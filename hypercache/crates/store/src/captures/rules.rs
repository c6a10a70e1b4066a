//! Which jobs exclude each other, which goes first, and when one cancels another.
//!
//! Nodes sync to each other concurrently, so a running full sync can depend on a `Replace` on another node. To rule out a
//! distributed deadlock, a `Replace` never queues behind waiting work and never waits for a full sync.

use std::time::Duration;

use hypercache_base::named_enum;
use hypercache_config::PlacementGroup;

use crate::streams::Partition;

/// A snapshot that has waited this long goes before new full syncs.
const SNAPSHOT_PRIORITY_AFTER: Duration = Duration::from_secs(30);
/// How long a full sync waits for a snapshot. It is multiplied by four for each snapshot in a row that was cancelled.
const SNAPSHOT_GRACE: Duration = Duration::from_secs(2);
/// How long a full sync or an urgent snapshot waits for a backup or a sync to Redis.
const EXPORT_GRACE: Duration = Duration::from_secs(10);
/// The same for any other snapshot.
const EXPORT_GRACE_LONG: Duration = Duration::from_secs(300);

named_enum! {
    pub enum Work as word {
        /// A snapshot that can be repeated later.
        Snapshot = "snapshot",
        /// A snapshot that writes, a full sync or the shutdown depend on. No other work cancels it.
        UrgentSnapshot = "snapshot",
        /// A leader captures a partition for a replica.
        FullSync = "full_sync",
        /// A replica replaces the keys of a partition. It captures nothing and is never cancelled while it runs.
        Replace = "replica_sync",
        /// A leader captures a partition for a backup or an export.
        Backup = "backup",
        /// A leader captures a partition for a Redis replica.
        RedisSync = "redis_sync",
        /// The node reloads its data from disk. As `Replace`, it is never cancelled while it runs.
        Reload = "reload",
    }
}

/// The keys that a job needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// All keys of the node.
    Node,
    /// All keys of these placement groups.
    Groups(Vec<PlacementGroup>),
    Partition(Partition),
}

impl Scope {
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Node, _) | (_, Self::Node) => true,
            (Self::Groups(left), Self::Groups(right)) => left.iter().any(|group| right.contains(group)),
            (Self::Groups(groups), Self::Partition(partition))
            | (Self::Partition(partition), Self::Groups(groups)) => groups.contains(&partition.group),
            (Self::Partition(left), Self::Partition(right)) => left == right,
        }
    }
}

impl Work {
    pub(super) fn is_snapshot(self) -> bool {
        matches!(self, Self::Snapshot | Self::UrgentSnapshot)
    }

    /// Whether it replaces keys instead of capturing them.
    pub(super) fn replaces_keys(self) -> bool {
        matches!(self, Self::Replace | Self::Reload)
    }

    /// Waiting jobs start in the order of their ranks, and then of their arrival.
    pub(super) fn rank(self, waited: Duration) -> u8 {
        match self {
            Self::Replace => 0,
            Self::Reload | Self::UrgentSnapshot => 1,
            Self::Snapshot if waited >= SNAPSHOT_PRIORITY_AFTER => 1,
            Self::FullSync => 2,
            Self::Snapshot | Self::Backup | Self::RedisSync => 3,
        }
    }

    /// Whether it hurries `running` while it waits.
    pub(super) fn hurries(self, running: Self) -> bool {
        self != running
    }

    /// How long it waits before it cancels `running`. `cancelled` is the number of snapshots in a row that were cancelled.
    pub(super) fn grace(self, running: Self, cancelled: u32) -> Option<Duration> {
        match (self, running) {
            (Self::Replace, Self::Snapshot) if cancelled == 0 => Some(Duration::ZERO),
            (Self::Replace | Self::FullSync, Self::Snapshot) => {
                Some(SNAPSHOT_GRACE.saturating_mul(4_u32.saturating_pow(cancelled)))
            }
            (Self::Replace | Self::Reload, Self::FullSync | Self::Backup | Self::RedisSync) => {
                Some(Duration::ZERO)
            }
            (Self::FullSync | Self::UrgentSnapshot, Self::Backup | Self::RedisSync) => Some(EXPORT_GRACE),
            (Self::Snapshot, Self::Backup | Self::RedisSync) => Some(EXPORT_GRACE_LONG),
            _ => None,
        }
    }

    /// Whether it must wait for `running` even if that is cancelled. A cancelled capture frees its shards immediately, but a
    /// snapshot may still change the manifest.
    pub(super) fn awaits_end_of(self, running: Self) -> bool {
        running.is_snapshot() && (self.is_snapshot() || self.replaces_keys())
    }
}
