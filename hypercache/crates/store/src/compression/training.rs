//! Decides when a store gets a new dictionary, and estimates the saving where compression is off.
//!
//! No lock that a command needs is held during a background training. A command that finds no dictionary makes a quick
//! dictionary.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_base::memory_policy;
use hypercache_data::keyspace::HeldShards;
use hypercache_data::keyspace::compression::{Method, Trial};
use hypercache_telemetry::process;

use crate::Store;
use crate::clock::stopwatch;
use crate::compression::{Change, or_unlimited};
use crate::pressure::{Level, Pressure};
use crate::slices::thread_time;

/// The bytes that are sampled for a trained dictionary.
const TRAINING_BYTES: usize = 2 << 20;
/// The bytes that are sampled for a quick dictionary.
const QUICK_BYTES: usize = 256 << 10;
/// The bytes that are sampled for an estimate.
const ESTIMATE_BYTES: usize = 512 << 10;
/// A training takes twice the memory of its samples, and this much for zstd's tables.
const TABLES_BYTES: u64 = 3 << 19;
/// A smaller store gets no estimate.
const ESTIMATED_BYTES_MIN: u64 = 1 << 20;

/// A training is due once the bytes written since the last training reach the compressible data divided by this.
const WRITTEN_DIVISOR: u64 = 4;
/// No training is due until this much has been written since the last training.
const WRITTEN_BYTES_MIN: u64 = 32 << 10;
/// After this long, `WRITTEN_BYTES_MIN` alone makes a training due.
const STALE: Duration = Duration::from_secs(600);
/// A new dictionary must save at least the memory divided by this, because all values are then compressed again.
const GAIN_DIVISOR: u64 = 32;
/// Replaces `GAIN_DIVISOR` for a quick dictionary in an evicting store. Few values are tried, so a small gain may be
/// noise.
const QUICK_GAIN_DIVISOR: u64 = 8;

/// The pause after a training, as a multiple of the training's duration. The pause doubles with each dictionary that is
/// not adopted.
const PAUSE_FACTOR: u32 = 50;
const DOUBLINGS_MAX: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The state after the last training.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Schedule {
    /// A quick dictionary was adopted, and no training has followed.
    is_provisional: bool,
    ended: Option<Instant>,
    pause: Duration,
    rejections: u32,
    written_bytes: u64,
    candidate_bytes: u64,
    plain_bytes: u64,
    /// The store's size in the previous round, while compression is off.
    seen_bytes: u64,
}

impl Schedule {
    fn has_paused(&self) -> bool {
        self.ended.is_none_or(|ended| ended.elapsed() >= self.pause)
    }

    fn is_stale(&self) -> bool {
        self.ended.is_none_or(|ended| ended.elapsed() >= STALE)
    }

    fn is_outdated(&self, store: &Store) -> bool {
        let written = store.keyspace().compression_figures().written_bytes.saturating_sub(self.written_bytes);
        written >= WRITTEN_BYTES_MIN && (written >= self.candidate_bytes / WRITTEN_DIVISOR || self.is_stale())
    }

    fn end(&mut self, took: Duration) {
        self.pause =
            (took * (PAUSE_FACTOR << self.rejections.min(DOUBLINGS_MAX))).clamp(PAUSE_MIN, PAUSE_MAX);
        self.ended = Some(Instant::now());
    }
}

/// What compression would save.
#[derive(Debug, Clone)]
pub(super) struct Estimate {
    pub trial: Arc<Trial>,
    /// The store's size without compression when the estimate was made.
    plain_bytes: u64,
    generation: u64,
}

impl Estimate {
    /// The saving for a store that has grown or shrunk to this size.
    pub(super) fn saved_of(&self, plain_bytes: u64) -> u64 {
        let saved = self.trial.candidate_bytes.saturating_sub(self.trial.compressed_bytes());
        // Because of sampling error, the estimated size of the compressible values can exceed the store's size.
        let whole = self.plain_bytes.max(self.trial.candidate_bytes).max(1);
        (saved as f64 * plain_bytes as f64 / whole as f64) as u64
    }
}

/// What a background training may sample in a process of this size, or `None` if it has to wait for memory.
fn sample_bytes(resident: u64, limit: u64) -> Option<usize> {
    if limit == 0 || resident < Level::Elevated.mark(limit) {
        return Some(TRAINING_BYTES);
    }
    let bytes = memory_policy::TRAINING_SAMPLES.of(limit).min(TRAINING_BYTES as u64);
    (resident + 2 * bytes + TABLES_BYTES <= Level::Critical.mark(limit)).then_some(bytes as usize)
}

/// The bytes that a thread that needs memory may sample. The thread cannot wait, so it takes what fits below the limit.
fn urgent_sample_bytes(resident: u64, limit: u64) -> usize {
    let free = or_unlimited(limit).saturating_sub(resident + TABLES_BYTES);
    (free / 3).clamp(QUICK_BYTES as u64, TRAINING_BYTES as u64) as usize
}

impl Store {
    fn schedule(&self) -> Schedule {
        *self.compression.schedule.lock()
    }

    fn lacks_dictionary(&self) -> bool {
        self.keyspace().compression().encoder().is_none()
    }

    /// Makes a dictionary if the store has none. Returns whether it did.
    pub(super) fn ensure_dictionary(
        &self,
        method: Method,
        pressure: &Pressure,
        held: &mut HeldShards<'_, '_>,
    ) -> bool {
        self.lacks_dictionary() && {
            let _training = self.compression.urgent_training.lock();
            self.lacks_dictionary() && self.train_urgently(method, pressure, held)
        }
    }

    /// Trains in the background if there is no dictionary, or if the data may have changed.
    pub(super) fn train_if_due(&self, pressure: &Pressure) {
        let schedule = self.schedule();
        if self.lacks_dictionary() || schedule.has_paused() && schedule.is_outdated(self) {
            self.train_in_background(pressure);
        }
    }

    /// Replaces a quick dictionary. The store is short of memory, so this does not wait for the next background round.
    pub(crate) fn train_if_provisional(&self, pressure: &Pressure) {
        if self.keyspace().compression().goal().compresses() && self.schedule().is_provisional {
            self.train_in_background(pressure);
        }
    }

    fn train_in_background(&self, pressure: &Pressure) {
        if let Some(_training) = self.compression.background_training.try_lock()
            && let Some(bytes) = sample_bytes(process::footprint_bytes().unwrap_or(0), pressure.limit().bytes)
        {
            self.train(bytes, Method::Trained, &mut HeldShards::default());
        }
    }

    /// Looks for a better dictionary because nothing else frees memory. Trains one if the current dictionary is quick
    /// and `may_train`, or else uses `method` if the data may have changed. A store that is still filling skips the
    /// pause between trainings. Returns whether there is a new dictionary.
    pub(super) fn improve_dictionary(
        &self,
        (method, may_train): (Method, bool),
        pressure: &Pressure,
        held: &mut HeldShards<'_, '_>,
    ) -> bool {
        let current = || self.keyspace().compression().encoder().map(|encoder| Arc::as_ptr(&encoder));
        let (before, lock) = (current(), &self.compression.urgent_training);
        let Some(_training) = (if may_train { Some(lock.lock()) } else { lock.try_lock() }) else {
            return false;
        };
        let schedule = self.schedule();
        let has_grown = || self.plain_bytes() >= schedule.plain_bytes + schedule.plain_bytes / 8;
        if current() != before {
            true
        } else if schedule.is_provisional && may_train {
            self.train_urgently(Method::Trained, pressure, held) || current() != before
        } else {
            schedule.is_outdated(self)
                && (schedule.has_paused() || has_grown())
                && self.train_urgently(method, pressure, held)
        }
    }

    fn train_urgently(&self, method: Method, pressure: &Pressure, held: &mut HeldShards<'_, '_>) -> bool {
        let bytes = match method {
            Method::Quick => QUICK_BYTES,
            Method::Trained => {
                urgent_sample_bytes(process::footprint_bytes().unwrap_or(0), pressure.limit().bytes)
            }
        };
        self.train(bytes, method, held)
    }

    /// Returns whether the new dictionary was adopted.
    fn train(&self, bytes: usize, method: Method, held: &mut HeldShards<'_, '_>) -> bool {
        let (began, used, control) = (Instant::now(), thread_time(), self.keyspace().compression());
        let (written_bytes, plain_bytes) =
            (self.keyspace().compression_figures().written_bytes, self.plain_bytes());
        let samples = self.keyspace().sample_values(bytes, stopwatch(), held);
        let (encoder, trial) = samples.train(method, stopwatch);
        let current = control.encoder().map(|current| samples.try_out(&current).compressed_bytes());
        let divisor =
            if method == Method::Quick && self.evicts() { QUICK_GAIN_DIVISOR } else { GAIN_DIVISOR };
        let is_better = current.is_none_or(|current| trial.compressed_bytes() < current - current / divisor);
        let is_adopted = is_better && control.adopt(encoder);
        let took = began.elapsed();
        let mut schedule = self.compression.schedule.lock();
        if is_adopted && schedule.is_provisional {
            // The new dictionary may compress much better, so let writes try compression again before they evict.
            self.compression.shortage.exhausted.forget();
        }
        *schedule = Schedule {
            is_provisional: method == Method::Quick && (is_adopted || schedule.is_provisional),
            rejections: if is_adopted { 0 } else { schedule.rejections + 1 },
            candidate_bytes: trial.candidate_bytes,
            written_bytes,
            plain_bytes,
            ..*schedule
        };
        schedule.end(took);
        drop(schedule);
        if samples.count() > 0 {
            self.compression.trainings.add(1, thread_time().saturating_sub(used));
            let (dictionary_bytes, samples) = (trial.dictionary_bytes, samples.count() as u64);
            self.compression.report(Change::Trained {
                dictionary_bytes,
                samples,
                ratio: trial.ratio(),
                is_adopted,
                took,
            });
        }
        is_adopted
    }

    /// The estimate, unless compression is active or the store was flushed since.
    pub(super) fn estimate(&self) -> Option<Estimate> {
        let (control, mut estimate) = (self.keyspace().compression(), self.compression.estimate.lock());
        estimate.take_if(|it| control.goal().compresses() || it.generation != control.generation());
        estimate.clone()
    }

    /// Updates the estimate once the store's size has changed and settled. The dictionary that is trained for the
    /// estimate is discarded.
    pub(super) fn estimate_if_due(&self, pressure: &Pressure) {
        let (schedule, plain_bytes) = (self.schedule(), self.plain_bytes());
        self.compression.schedule.lock().seen_bytes = plain_bytes;
        let has_settled = schedule.seen_bytes.abs_diff(plain_bytes) <= plain_bytes / 16;
        let is_due = self.estimate().is_none_or(|estimate| {
            let change = estimate.plain_bytes.abs_diff(plain_bytes);
            change >= estimate.plain_bytes / WRITTEN_DIVISOR || change > 0 && schedule.is_stale()
        });
        if plain_bytes < ESTIMATED_BYTES_MIN {
            *self.compression.estimate.lock() = None;
        } else if is_due
            && has_settled
            && schedule.has_paused()
            && let Some(bytes) = sample_bytes(process::footprint_bytes().unwrap_or(0), pressure.limit().bytes)
        {
            let (began, generation) = (Instant::now(), self.keyspace().compression().generation());
            let used = thread_time();
            let samples = self.keyspace().sample_values(
                bytes.min(ESTIMATE_BYTES),
                stopwatch(),
                &mut HeldShards::default(),
            );
            let trial = Arc::new(samples.train(Method::Trained, stopwatch).1);
            *self.compression.estimate.lock() = Some(Estimate { trial, plain_bytes, generation });
            self.compression.trainings.add(1, thread_time().saturating_sub(used));
            let mut schedule = self.compression.schedule.lock();
            schedule.rejections = 0;
            schedule.end(began.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_training_under_pressure_fits_beside_any_write() {
        for limit in [64 << 20, 128 << 20, 1 << 30] {
            assert_eq!(sample_bytes(limit / 2, limit), Some(TRAINING_BYTES));
            let bytes = sample_bytes(Level::High.mark(limit), limit).unwrap() as u64;
            assert!(Level::Critical.mark(limit) + 2 * bytes + TABLES_BYTES < limit);
            assert_eq!(sample_bytes(Level::Critical.mark(limit), limit), None);
            let bytes = urgent_sample_bytes(Level::Critical.mark(limit), limit) as u64;
            assert!(Level::Critical.mark(limit) + 2 * bytes + TABLES_BYTES < limit);
        }
    }
}
