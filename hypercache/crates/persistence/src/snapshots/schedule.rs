//! Decides when snapshots are taken, and of which stores.

use std::time::{Duration, Instant};

use hashbrown::HashMap;
use hypercache_base::memory_policy::{RECOVERY_SLACK, WRITES};
use hypercache_config::setting::Slot;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::log::LogState;
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_store::Store;

use crate::Storage;
use crate::snapshots::{Reason, SnapshotError, SnapshotStatus};

/// The delay after a failed snapshot, as in Redis.
const RETRY: Duration = Duration::from_secs(5);

impl Storage {
    /// Requests snapshots of all stores, to start when no other round is running.
    pub fn schedule(&self, reason: Reason) {
        let mut scheduled = self.snapshots.scheduled.lock();
        scheduled.retain(|(earlier, _)| *earlier != reason);
        scheduled.push((reason, Instant::now()));
        self.snapshots.waiter.lock().iter().for_each(std::thread::Thread::unpark);
    }

    /// Makes each later request unpark the calling thread.
    pub fn unpark_on_schedule(&self) {
        *self.snapshots.waiter.lock() = Some(std::thread::current());
    }

    /// The requested rounds that have not finished, in order.
    pub fn scheduled(&self) -> Vec<Reason> {
        self.snapshots.scheduled.lock().iter().map(|(reason, _)| *reason).collect()
    }

    /// Takes the snapshots that are due at `now`: those requested, those whose interval has passed, and those that the
    /// WAL needs. Call it once per second and after a request, on a thread that may block. A failed round is retried after
    /// `RETRY`.
    pub fn take_due_snapshots(&self, now: UnixMillis) -> Result<(), SnapshotError> {
        let asked = self.snapshots.scheduled.lock().first().copied();
        if let Some(asked @ (reason, _)) = asked {
            let outcome = self.try_snapshots(&self.persistent_stores(), reason);
            let must_wait = outcome.as_ref().is_err_and(SnapshotError::must_wait);
            if !must_wait {
                self.snapshots.scheduled.lock().retain(|next| *next != asked);
            }
            // Repairing the WAL is more urgent than a snapshot that waits.
            if !must_wait || !matches!(self.log.state(), LogState::Broken(_) | LogState::Repairing(_)) {
                return outcome;
            }
        }
        let failed = self.last_round().filter(|round| round.error.is_some());
        if failed.as_ref().is_some_and(|round| now.saturating_sub(round.ended_at) < RETRY.as_millis() as u64)
        {
            return Ok(());
        }
        // A repair restarts the WAL, and takes snapshots of all stores that use it.
        let is_broken = matches!(self.log.state(), LogState::Broken(_));
        if is_broken {
            self.log.begin_repair(b"").map_err(SnapshotError::Log)?;
        }
        if is_broken || matches!(self.log.state(), LogState::Repairing(_)) {
            if self.positions.is_none() {
                // The node may have started on a full disk.
                self.record_start(true)?;
            }
            self.try_snapshots(&self.logged_stores(), Reason::Incomplete)?;
            return self.log.finish_repair().map_err(SnapshotError::Log);
        }
        // The node reports a disk error until a round succeeds, so a failed round is repeated even if no snapshot is
        // due.
        match self.due(now).or_else(|| failed.map(|round| (self.persistent_stores(), round.reason))) {
            Some((stores, reason)) => self.try_snapshots(&stores, reason),
            None => Ok(()),
        }
    }

    /// The stores whose WAL was enabled when they had keys, and that have had no snapshot since.
    pub fn incomplete_stores(&self) -> Vec<usize> {
        self.incomplete(&self.manifest.read())
    }

    /// As `incomplete_stores`, for a caller that has locked the manifest.
    pub(crate) fn incomplete(&self, manifest: &Manifest) -> Vec<usize> {
        let is_incomplete = |store: &&Store| {
            store.wal_policy().is_some()
                && !manifest.store_entry(store.disk_id()).is_some_and(StoreEntry::is_complete)
        };
        self.registry.all().filter(is_incomplete).map(Store::index).collect()
    }

    /// Takes the snapshots without which a crash would lose the writes in the WAL. A failure is logged and retried.
    pub(crate) fn complete_wal(&self) {
        let incomplete = self.incomplete_stores();
        if !incomplete.is_empty() {
            drop(self.take_snapshots(&incomplete, Reason::Incomplete));
        }
    }

    /// The stores that no longer write to the WAL, but whose files keep a growing WAL from being compacted.
    fn stores_pinning_wal(&self) -> Vec<usize> {
        let pins = |store: &&Store| {
            let number = self.number_of(store);
            store.wal_policy().is_none()
                && self.manifest.read().store_entry(number).is_some_and(|it| it.logged_since.is_some())
        };
        let is_growing = !self.logged_stores().is_empty();
        self.registry.all().filter(|_| is_growing).filter(pins).map(Store::index).collect()
    }

    /// The stores that need a snapshot now.
    fn due(&self, now: UnixMillis) -> Option<(Vec<usize>, Reason)> {
        let mut incomplete = [self.incomplete_stores(), self.stores_pinning_wal()].concat();
        incomplete.sort_unstable();
        incomplete.dedup();
        if !incomplete.is_empty() {
            return Some((incomplete, Reason::Incomplete));
        }
        let snapshot_statuses = self.snapshot_statuses();
        let due = self.due_by_interval(&snapshot_statuses, now);
        if !due.is_empty() {
            return Some((due, Reason::Interval));
        }
        if self.has_outgrown_snapshots() {
            return Some((self.persistent_stores(), Reason::Interval));
        }
        let logged = self.logged_stores();
        let snapshots: u64 =
            logged.iter().filter_map(|index| snapshot_statuses.get(index)).map(|status| status.bytes).sum();
        let is_long = self.rewrite_size(snapshots).is_some_and(|bytes| self.log.size_bytes() > bytes);
        (is_long && !logged.is_empty()).then_some((logged, Reason::Rewrite))
    }

    /// The size above which the WAL is rewritten, given the size of the snapshots. None if rewrites are disabled.
    pub fn rewrite_size(&self, snapshot_bytes: u64) -> Option<u64> {
        let settings = &self.registry.settings;
        let percentage = settings.get(const { Slot::of("persistence.rewrite_percentage") });
        let min_size = settings.get(const { Slot::of("persistence.rewrite_min_size") });
        (percentage > 0).then(|| min_size.max((snapshot_bytes / 100).saturating_mul(percentage)))
    }

    /// Whether a crash now could leave more data on disk than fits in the process. A store without a WAL reverts to its
    /// last snapshot, but another store may have taken the memory that the first store has freed since.
    fn has_outgrown_snapshots(&self) -> bool {
        let (pressure, held) = (&self.registry.pressure, self.snapshots.held.lock());
        let (limit, mut freed, mut grown) = (pressure.limit().bytes, 0, 0);
        for store in self.registry.all().filter(|store| store.disk_id() != 0) {
            let (now, then) = (store.census().total_bytes() as u64, held.get(&store.disk_id()).copied());
            grown += now.saturating_sub(then.unwrap_or(0));
            if store.wal_policy().is_none() {
                freed += then.unwrap_or(0).saturating_sub(now);
            }
        }
        let taken_over = freed.min(grown);
        limit != 0
            && taken_over > RECOVERY_SLACK.of(limit)
            && pressure.reading().resident_bytes + freed > WRITES.of(limit)
    }

    /// The changed stores whose interval has passed. A changed store without a WAL is included early if a due store has
    /// the same interval. Otherwise a key that has moved between the two stores could be in neither snapshot.
    fn due_by_interval(&self, statuses: &HashMap<usize, SnapshotStatus>, now: UnixMillis) -> Vec<usize> {
        let changed = self.registry.all().filter_map(|store| {
            let (rules, status) = (store.rules(), statuses.get(&store.index())?);
            let interval = rules.persistence.snapshot_interval;
            let age = Duration::from_millis(now.saturating_sub(status.taken_at));
            let has_passed = rules.persistence.is_snapshot_due(age, status.changes);
            (rules.persistence.mode.snapshots() && status.changes > 0)
                .then_some((store, interval, has_passed))
        });
        let (due, mut early): (Vec<_>, Vec<_>) = changed.partition(|(.., has_passed)| *has_passed);
        early.retain(|(store, own, _)| {
            store.wal_policy().is_none() && due.iter().any(|(_, interval, _)| interval == own)
        });
        let mut indexes: Vec<_> = due.iter().chain(&early).map(|(store, ..)| store.index()).collect();
        indexes.sort_unstable();
        indexes
    }

    pub(super) fn logged_stores(&self) -> Vec<usize> {
        self.registry.all().filter(|store| store.wal_policy().is_some()).map(Store::index).collect()
    }
}
