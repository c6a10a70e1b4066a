//! Repeats the steps of a backup or a restore during a failover.

use std::time::{Duration, Instant};

use hypercache_base::backoff::Backoff;
use hypercache_persistence_files::backup::frame::FrameError;

/// How long to wait for a snapshot, which can take minutes on a busy node.
const BUSY_TIMEOUT: Duration = Duration::from_secs(3600);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// Why a step failed.
#[derive(Debug)]
pub enum Failure {
    /// Another attempt would fail too.
    Permanent(String),
    /// The cluster or the network may recover.
    Transient(String),
    /// A snapshot, full sync or backup must finish first.
    Busy(String),
}

impl From<FrameError> for Failure {
    fn from(error: FrameError) -> Self {
        Self::Transient(format!("the transfer was interrupted: {error}"))
    }
}

/// A client that repeats its failed steps.
pub trait Retrying: Sized {
    /// For how long transient failures are tolerated.
    fn patience(&self) -> Duration;

    /// Reports why something is repeated.
    fn report_retry(&self, reason: &str);

    /// Waits before the next attempt. An error ends the attempts.
    fn pause(&mut self, time: Duration, is_busy: bool) -> Result<(), String>;

    /// Repeats an idempotent step until it succeeds, or `patience` has passed since its first failure.
    fn retry<T>(
        &mut self,
        context: &str,
        mut attempt: impl FnMut(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let (mut failing_since, mut busy_since, mut reported) = (None, None, String::new());
        let mut backoff = BACKOFF;
        loop {
            let (message, is_busy) = match attempt(self) {
                Ok(value) => return Ok(value),
                Err(Failure::Permanent(message)) => return Err(format!("{context}: {message}")),
                Err(Failure::Transient(message)) => (message, false),
                Err(Failure::Busy(message)) => (message, true),
            };
            let (since, limit) = if is_busy {
                (&mut busy_since, self.patience().max(BUSY_TIMEOUT))
            } else {
                (&mut failing_since, self.patience())
            };
            if since.get_or_insert_with(Instant::now).elapsed() >= limit {
                return Err(format!("{context}: {message}"));
            }
            if reported != message {
                self.report_retry(&format!("{context}: {message}"));
                reported = message;
            }
            self.pause(backoff.next_delay(), is_busy)?;
        }
    }
}
