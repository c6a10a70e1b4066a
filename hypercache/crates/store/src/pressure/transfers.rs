//! Keeps memory pressure from evicting keys for a backup or a restore, or from refusing the keys of a restore.
//!
//! Backups and restores need buffers, and run code that was not resident before. The node is not notified when a
//! transfer ends, because its client may be killed, so a transfer counts as running for some time after its last step.

mod reservation;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use hypercache_base::memory_policy::{PROTECTED_DRIFT, REPLACED_EXCESS, restore_ceiling};
use hypercache_system::os;
use parking_lot::Mutex;
use reservation::Reservation;
pub use reservation::Reserved;

use super::{Level, NO_LIMIT, Pressure};
use crate::clock::Moment;
use crate::{Registry, Store};

const BACKUP_TIMEOUT: Duration = Duration::from_secs(10);
const RESTORE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the node that receives a restore notifies all nodes.
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_secs(1);
/// A client's write ends a restore if the restore has reserved nothing and has paused for this long.
const RESTORE_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Transfers {
    backup: Moment,
    restore: Moment,
    announced: Moment,
    /// When a `RESTORE` command last arrived.
    pub(crate) restored_key: Moment,
    /// Whether no write has needed memory since a restore.
    pub(crate) is_as_restored: AtomicBool,
    /// The data size below which memory pressure does not evict, or 0.
    protected_bytes: AtomicU64,
    /// The largest data size noted under the current limit. The lock also orders changes of the eviction limit.
    pub(super) backed_up: Mutex<u64>,
    reservation: Reservation,
}

impl Pressure {
    pub fn is_restoring(&self) -> bool {
        self.transfers.restore.is_within(RESTORE_TIMEOUT)
    }

    /// The size that the process may reach while a restore runs.
    pub fn restore_ceiling_bytes(&self) -> Option<u64> {
        (self.limit().bytes != 0 && self.is_restoring()).then(|| self.transfer_ceiling())
    }

    /// The data size below which memory pressure does not evict, or 0.
    pub fn protected_bytes(&self) -> u64 {
        self.transfers.protected_bytes.load(Relaxed)
    }

    /// Whether the node that receives a batch of a restore has to call `Registry::note_restore` on all nodes.
    pub fn is_announcement_due(&self, reserved: &Reserved) -> bool {
        !self.transfers.announced.is_within(ANNOUNCEMENT_INTERVAL)
            || !self.transfers.reservation.equals(reserved)
    }

    pub fn note_announcement(&self) {
        self.transfers.announced.note();
    }

    /// The size that the process may reach while it loads data that it has held before.
    pub fn transfer_ceiling(&self) -> u64 {
        restore_ceiling(self.limit().bytes, os::code_bytes())
    }

    fn protect(&self, data_bytes: u64) {
        self.transfers.protected_bytes.store(data_bytes + PROTECTED_DRIFT.of(self.limit().bytes), Relaxed);
    }

    /// Applies a reading, and returns the lowest eviction limit.
    pub(super) fn eviction_floor(&self, resident_bytes: u64, data_bytes: u64, level: Level) -> u64 {
        if self.is_restoring() {
            self.protect(data_bytes);
            return NO_LIMIT;
        }
        if self.reserved_bytes() != 0 {
            self.transfers.reservation.set(Reserved::new());
        }
        let ends = if self.transfers.backup.is_within(BACKUP_TIMEOUT) {
            resident_bytes > self.transfer_ceiling()
        } else {
            level == Level::Normal || resident_bytes >= Level::Critical.mark(self.limit().bytes)
        };
        if ends {
            self.transfers.protected_bytes.store(0, Relaxed);
        }
        self.protected_bytes()
    }

    /// Notes a client's write near a limit.
    pub(crate) fn note_write(&self) {
        let transfers = &self.transfers;
        if self.is_restoring()
            && self.reserved_bytes() == 0
            && !transfers.restore.is_within(RESTORE_PAUSE)
            && !transfers.restored_key.is_within(RESTORE_PAUSE)
        {
            transfers.restore.forget();
        }
        self.end_protection();
    }

    /// Lets memory pressure evict again from the next reading on, unless a backup or a restore is running.
    pub(crate) fn end_protection(&self) {
        if self.protected_bytes() != 0
            && !self.is_restoring()
            && !self.transfers.backup.is_within(BACKUP_TIMEOUT)
        {
            self.transfers.protected_bytes.store(0, Relaxed);
        }
    }
}

/// A restore of one store reserves nothing and relaxes no limit of the node, so other stores do not notice it.
impl Store {
    pub fn is_announcement_due(&self) -> bool {
        !self.announced.is_within(ANNOUNCEMENT_INTERVAL)
    }

    pub fn note_announcement(&self) {
        self.announced.note();
    }

    /// Whether such a restore runs, and the store exceeds its limit by no more than the restore's check accepts.
    pub(crate) fn tolerates_restore(&self) -> bool {
        let ceiling = self.limit_bytes().saturating_add(REPLACED_EXCESS.of(self.limit_bytes()));
        self.announced.is_within(RESTORE_TIMEOUT) && self.approximate_bytes(ceiling) <= ceiling
    }
}

impl Registry {
    /// Notes a step of a backup, or the start of a snapshot.
    pub fn note_backup(&self) {
        let (pressure, transfers) = (&self.pressure, &self.pressure.transfers);
        let _ordered = transfers.backed_up.lock();
        let was_running = transfers.backup.is_within(BACKUP_TIMEOUT);
        transfers.backup.note();
        if !was_running {
            pressure.protect(self.used_bytes());
            pressure.eviction_limit.fetch_max(pressure.protected_bytes(), Relaxed);
        }
    }

    /// Notes the current size of the data, and returns the largest size noted under the current limit.
    pub fn note_held(&self) -> u64 {
        let bytes = self.used_bytes();
        let mut largest = self.pressure.transfers.backed_up.lock();
        *largest = bytes.max(*largest);
        *largest
    }

    /// Notes that a restore is writing keys that it has checked against the limits. Replaces the restore's reservation.
    pub fn note_restore(&self, reserved: Reserved) {
        let (pressure, transfers) = (&self.pressure, &self.pressure.transfers);
        let ordered = transfers.backed_up.lock();
        transfers.restore.note();
        transfers.reservation.set(reserved);
        pressure.protect(self.used_bytes());
        pressure.eviction_limit.store(NO_LIMIT, Relaxed);
        drop(ordered);
        transfers.is_as_restored.store(true, Relaxed);
        self.is_as_loaded.store(true, Relaxed);
        self.note_memory_change();
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config::{Config, LimitSource, ProcessLimit};
    use hypercache_data::keyspace::key::HashSeed;

    use super::*;
    use crate::pressure::Reading;
    use crate::registry::LimitKind;

    const MB: u64 = 1 << 20;

    fn registry() -> Registry {
        let (config, limit) =
            (Config::default(), ProcessLimit { bytes: 1000 * MB, source: LimitSource::Configured });
        Registry::new(&config.stores, &config.cache, HashSeed(1)).with_process_limit(limit)
    }

    /// The eviction limit in MB after a reading with 500 MB of data.
    fn limit_at(pressure: &Pressure, resident: u64) -> Option<u64> {
        let reading = Reading { resident_bytes: resident * MB, allocated_bytes: resident * MB };
        pressure.note(reading, 500 * MB, Level::High, None, 100);
        pressure.eviction_limit_bytes().map(|bytes| bytes / MB)
    }

    #[test]
    fn restored_data_stays_until_a_write_needs_memory() {
        let registry = registry();
        let pressure = &registry.pressure;
        assert_eq!((limit_at(pressure, 900), pressure.restore_ceiling_bytes()), (Some(400), None));
        registry.note_restore(Reserved::new());
        assert_eq!((pressure.eviction_limit_bytes(), limit_at(pressure, 960)), (None, None));
        assert!(pressure.restore_ceiling_bytes() >= Some(990 * MB));
        pressure.transfers.restore.forget();
        assert_eq!((limit_at(pressure, 900), pressure.restore_ceiling_bytes()), (Some(503), None));
        pressure.note_write();
        assert_eq!(limit_at(pressure, 900), Some(400));
    }

    #[test]
    fn other_writes_leave_the_reserved_memory_until_the_restore_ends() {
        let registry = registry();
        let (pressure, store) = (&registry.pressure, registry.get(0).unwrap());
        let refusal = |wanted: u64| registry.reserved_limit(store, wanted * MB).map(|limit| limit.reason);
        registry.note_restore(Reserved::from([(0, 500 * MB)]));
        // The process has room for 550 MB of data.
        limit_at(pressure, 900);
        assert_eq!([refusal(49), refusal(51)], [None, Some(LimitKind::Process)]);
        registry.set_limit_bytes(520 * MB);
        assert_eq!([refusal(19), refusal(21)], [None, Some(LimitKind::Node)]);
        pressure.transfers.restore.forget();
        limit_at(pressure, 900);
        assert_eq!(refusal(100), None, "the client was killed");
    }

    #[test]
    fn protection_ends_before_the_process_is_in_danger() {
        let registry = registry();
        let pressure = &registry.pressure;
        for (is_running, safe, dangerous) in [(false, 940, 950), (true, 980, 1200)] {
            if is_running {
                registry.note_backup();
            }
            pressure.protect(500 * MB);
            assert_eq!(limit_at(pressure, safe), Some(503));
            assert_eq!(limit_at(pressure, dangerous), Some(1300 - dangerous));
        }
    }
}
