//! One scheduled backup: it writes the archive, reads it back, writes the receipt, and only then deletes older
//! archives.

use std::io;
use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_persistence_files::backup::verify_checksums;
use hypercache_store::Registry;
use hypercache_system::background::Yielder;
use hypercache_telemetry::events::backup::{
    ScheduledBackupCleanupFailed, ScheduledBackupFinished, ScheduledBackupInterrupted, ScheduledBackupStarted,
};
use hypercache_telemetry::operation::BACKUP_SCHEDULED;
use hypercache_telemetry::{Event, nanoseconds};

use crate::destination::{Destination, Interrupt};
use crate::download::{Origin as _, download};
use crate::listing::{Listing, Receipt};
use crate::scheduler::local::LocalOrigin;
use crate::scheduler::output::LimitedOutput;
use crate::scheduler::{Scheduler, unix_seconds};
use crate::{listing, retention};

pub(super) struct Attempt<'a> {
    scheduler: &'a mut Scheduler,
    interrupt: Interrupt,
}

impl<'a> Attempt<'a> {
    /// Runs the backup, unless the destination already has it. The backup ends early if the node stops, or loses the
    /// lease that it had at the time `since`.
    pub fn run(scheduler: &'a mut Scheduler, since: Instant) {
        let (status, view) = (Arc::clone(&scheduler.node.status), scheduler.node.source.view.clone());
        let interrupt: Interrupt = Arc::new(move || {
            status.sleep(Duration::ZERO)?;
            let has_lease = view
                .as_ref()
                .is_none_or(|view| view.may_serve_at(Instant::now()) && view.may_serve_at(since));
            if has_lease { Ok(()) } else { Err("the node has lost its lease".to_owned()) }
        });
        let mut attempt = Self { scheduler, interrupt };
        match attempt.inspect() {
            Ok(_) if !attempt.scheduler.is_due() => {}
            Ok((_, listing, _)) if attempt.scheduler.yields_to_predecessor(&listing) => {}
            Ok((destination, listing, next)) => attempt.back_up(&destination, &listing, next),
            Err(message) => attempt.give_up(&message),
        }
    }

    /// Lists the destination. Also returns the receipt of the next archive, without its totals.
    fn inspect(&mut self) -> Result<(Destination, Listing, Receipt), String> {
        let scheduler = &mut *self.scheduler;
        let cluster = scheduler.cluster_id()?;
        scheduler.review_series(cluster);
        let destination =
            Destination::open(&scheduler.location, &scheduler.config.s3, Arc::clone(&self.interrupt));
        let destination = destination.map_err(|error| error.to_string())?;
        let read = |owner: &str| Listing::read(&destination, Some(owner)).map_err(|error| error.to_string());
        let mut series = match scheduler.record.series {
            Some(series) => series,
            None => {
                let named = scheduler.config.name.as_deref().map(read).transpose()?;
                scheduler.choose_series(cluster, named.is_some_and(|listing| !listing.archives.is_empty()))
            }
        };
        let mut listing = read(&scheduler.owner(series))?;
        let rival = scheduler.find_rival(&listing);
        scheduler.report_missing(&listing, rival.is_some());
        if let Some(reason) = rival {
            (series, listing) = (scheduler.leave_series(series, &reason), Listing::default());
        }
        let elsewhere = scheduler.record.last.clone().filter(|last| scheduler.is_elsewhere(last));
        let mut receipts: Vec<_> = listing.receipts().chain(&elsewhere).collect();
        receipts.sort_by_key(|receipt| std::cmp::Reverse(receipt.time));
        for receipt in &receipts {
            scheduler.learn(receipt, true);
        }
        let sequence = receipts.iter().map(|receipt| receipt.sequence).max().unwrap_or(0).saturating_add(1);
        let next = Receipt {
            owner: scheduler.owner(series),
            source: scheduler.source().to_owned(),
            sequence,
            node: scheduler.node_name.clone(),
            is_copy: series.is_copy,
            ..Receipt::default()
        };
        Ok((destination, listing, next))
    }

    fn back_up(&mut self, destination: &Destination, listing: &Listing, next: Receipt) {
        self.scheduler.node.status.update(|state| state.is_running = true);
        let stores = self.scheduler.node.source.registry.names_where(|_| true);
        let (operation, began) = (BACKUP_SCHEDULED.in_store(&stores).start(), Instant::now());
        let _trace = operation.attach();
        // Clean up first, because that frees space.
        self.report_cleanup(listing.tidy(destination));
        let mut receipt = Receipt { time: unix_seconds(), ..next };
        // An archive that this node may not delete must not be overwritten either.
        while listing.archives.contains_key(&receipt.archive()) || self.scheduler.lost == Some(receipt.time) {
            receipt.time += 1;
        }
        receipt.next = self.scheduler.schedule.after(receipt.time);
        (self.scheduler.has_written, self.scheduler.has_only_name) = (true, false);
        self.scheduler.record.attempted = self.scheduler.record.attempted.max(Some(receipt.time));
        self.scheduler.publish();
        let name = receipt.archive();
        let archive = &self.scheduler.location.join(&name).to_string();
        ScheduledBackupStarted { archive }.emit();
        if let Err(message) = self.write(destination, &mut receipt) {
            if (self.interrupt)().is_ok() {
                operation.fail("backup_failed", &message);
            }
            self.give_up(&message);
            // If the cleanup fails too, the marker stays, and the next backup repeats the cleanup.
            drop(listing::discard(destination, &name));
            return;
        }
        self.scheduler.learn(&receipt, true);
        let (keys, bytes, keep) = (receipt.keys, receipt.bytes, self.scheduler.config.keep);
        let receipts: Vec<_> = listing.receipts().cloned().chain([receipt]).collect();
        let mut expired = retention::expired(&receipts, keep);
        let previous = listing.newest().map_or(0, |newest| newest.time);
        expired.retain(|receipt| !self.scheduler.record.is_inherited(receipt, previous, unix_seconds()));
        let kept = receipts.iter().filter(|receipt| !expired.contains(receipt));
        self.scheduler.record.kept = kept.map(Receipt::archive).collect();
        self.scheduler.publish();
        let mut deleted = 0;
        let cleaned = destination.delete(&listing::marker_name(&name)).and_then(|()| {
            expired.iter().try_for_each(|receipt| receipt.delete(destination).map(|()| deleted += 1))
        });
        self.report_cleanup(cleaned);
        let held = (receipts.len() - expired.len()).saturating_sub(keep) as u64;
        ScheduledBackupFinished {
            archive,
            keys,
            bytes,
            deleted,
            held,
            duration_ns: nanoseconds(began.elapsed()),
        }
        .emit();
        operation.succeed();
    }

    /// Writes and verifies the archive, then completes and writes its receipt.
    fn write(&self, destination: &Destination, receipt: &mut Receipt) -> Result<(), String> {
        let (name, interrupt) = (receipt.archive(), &self.interrupt);
        let mut origin = LocalOrigin { scheduler: &*self.scheduler, interrupt };
        let layout = origin.layout()?;
        let output = LimitedOutput::create(&self.scheduler.node, destination, &name, layout.used_bytes);
        let mut output = output.map_err(|error| format!("cannot create the archive: {error}"))?;
        let totals = download(&mut origin, layout, &mut output)?;
        let verify = |stored: &mut dyn Read| {
            let mut reader = ReadBack {
                registry: &self.scheduler.node.source.registry,
                stored,
                interrupt,
                yielder: Yielder::begin(),
                bytes: 0,
            };
            let reason = match verify_checksums(&mut reader) {
                Ok(()) if reader.bytes == totals.bytes => return Ok(()),
                Ok(()) => format!("it has {} bytes instead of {}", reader.bytes, totals.bytes),
                Err(reason) => reason,
            };
            Err(io::Error::other(format!("reading it back failed: {reason}")))
        };
        output
            .commit(destination, &name, verify)
            .map_err(|error| format!("cannot store the archive: {error}"))?;
        interrupt()?;
        (receipt.keys, receipt.bytes) = (totals.keys, totals.bytes);
        receipt.write(destination).map_err(|error| format!("cannot write the receipt: {error}"))
    }

    fn give_up(&mut self, message: &str) {
        match (self.interrupt)() {
            Ok(()) => self.scheduler.fail_and_back_off(message),
            Err(reason) => ScheduledBackupInterrupted { reason: &reason }.emit(),
        }
    }

    fn report_cleanup(&self, result: io::Result<()>) {
        if let (Err(error), Ok(())) = (result, (self.interrupt)()) {
            let destination = &self.scheduler.location.to_string();
            ScheduledBackupCleanupFailed { destination, message: &error.to_string() }.emit();
        }
    }
}

/// Counts the stored bytes, and lets an interruption end the verification.
struct ReadBack<'a> {
    registry: &'a Registry,
    stored: &'a mut dyn Read,
    interrupt: &'a Interrupt,
    yielder: Yielder,
    bytes: u64,
}

impl Read for ReadBack<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (self.interrupt)().map_err(io::Error::other)?;
        self.yielder.step();
        self.registry.note_backup();
        self.stored.read(buffer).inspect(|count| self.bytes += *count as u64)
    }
}
