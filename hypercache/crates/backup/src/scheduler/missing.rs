//! Notices archives that something other than retention has deleted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_config::backup::Location;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::backup::ScheduledBackupMissing;

use crate::destination::Destination;
use crate::listing::Listing;
use crate::scheduler::Scheduler;

/// The time between two checks of a bucket, where each request costs money. A directory is checked at every step.
const BUCKET_INTERVAL: Duration = Duration::from_secs(60);

impl Scheduler {
    /// Checks the archives between two backups, on the node that has run the last backup.
    pub(super) fn check_archives(&mut self) {
        let is_early =
            !matches!(self.location, Location::Path(_)) && self.checked_at.elapsed() < BUCKET_INTERVAL;
        let Some(series) = self.record.series.filter(|_| !is_early && !self.record.kept.is_empty()) else {
            return;
        };
        self.checked_at = Instant::now();
        let (status, owner) = (Arc::clone(&self.node.status), self.owner(series));
        let interrupt = Arc::new(move || status.sleep(Duration::ZERO));
        // The next backup reports a destination that cannot be read.
        let Ok(destination) = Destination::open(&self.location, &self.config.s3, interrupt) else { return };
        let Ok(entries) = destination.list(&owner) else { return };
        if !self.record.kept.iter().all(|name| entries.iter().any(|entry| entry.name == *name))
            && let Ok(listing) = Listing::read(&destination, Some(&owner))
        {
            // In a cluster, an unknown archive may come from a node that has not been asked yet.
            let has_rival = self.node.cluster.is_none() && self.find_rival(&listing).is_some();
            self.report_missing(&listing, has_rival);
        }
    }

    /// Reports, once, each expected archive that the listing lacks. If the last archive is missing, the backup is due
    /// again.
    pub(super) fn report_missing(&mut self, listing: &Listing, has_rival: bool) {
        let Some(last) = self.record.last.clone() else { return };
        if !has_rival && listing.receipts().any(|receipt| receipt.sequence > last.sequence) {
            // Another node has run a newer backup, and its retention may have deleted the expected archives.
            return;
        }
        let mut expected = self.record.kept.clone();
        if !self.is_elsewhere(&last) && self.lost != Some(last.time) {
            expected.insert(last.archive());
        }
        expected.retain(|name| !listing.archives.contains_key(name));
        if expected.is_empty() {
            return;
        }
        for name in &expected {
            let archive = self.location.join(name);
            let message = &format!("{archive} is gone, but retention has not deleted it");
            ScheduledBackupMissing { archive: &archive.to_string(), message }.emit();
            self.record.kept.remove(name);
        }
        self.node.status.update(|state| state.missing += expected.len() as u64);
        if expected.contains(&last.archive()) {
            (self.lost, self.record.last) =
                (Some(last.time), listing.newest().cloned().filter(|_| !has_rival));
            self.node.status.update(|state| state.confirmed = None);
        }
        self.publish();
    }
}
