//! Counts and logs the outcome of exports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_config::otlp::Signal;

use crate::emitter::Emitter;
use crate::events::telemetry::{ExportFailed, ExportRejected, SpanExportFailed, TelemetryRecovered};
use crate::export::response::PartialSuccess;
use crate::export::settings::Settings;
use crate::own::{OwnMeters, Reason, Stage};

/// Minimum time between two log lines about the same ongoing problem.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A receiver's message is truncated to this length.
const MESSAGE_BYTES_MAX: usize = 1024;

/// The items of an export in progress. Those left when it is dropped count as lost, also if the export was cancelled.
pub(super) struct Pending {
    pub(super) own: Arc<OwnMeters>,
    pub(super) signal: Signal,
    pub(super) items: u64,
    /// The sampling reason of each span.
    pub(super) reasons: Vec<Reason>,
    pub(super) stage: Stage,
}

impl Pending {
    /// Counts all but `rejected` items as exported. A receiver does not say which ones it rejected.
    fn accept_all_but(mut self, rejected: u64) {
        self.own.items_exported(self.signal, self.items - rejected);
        let kept = self.reasons.len().min(rejected as usize);
        self.reasons.drain(kept..).for_each(|reason| self.own.span_exported(reason));
        (self.items, self.stage) = (rejected, Stage::Rejected);
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.reasons.iter().for_each(|reason| self.own.span_dropped(*reason, self.stage));
        self.own.items_lost(self.signal, self.stage, self.items);
    }
}

/// Limits log lines about one signal's exports. The metrics count every item.
#[derive(Default)]
pub(super) struct Reporter {
    /// Items lost in the current run of failures.
    lost: u64,
    failure_logged: Option<Instant>,
    /// Items rejected since the last line about them.
    rejected: u64,
    rejection_logged: Option<Instant>,
    warning_logged: Option<Instant>,
}

impl Reporter {
    pub(super) fn report(
        &mut self,
        result: Result<PartialSuccess, String>,
        pending: Pending,
        settings: &Settings,
        emitter: &Emitter,
    ) {
        let (signal, endpoint) = (settings.signal.name(), settings.url.as_str());
        match result {
            Ok(partial) => {
                let rejected = u64::try_from(partial.rejected).unwrap_or(0).min(pending.items);
                pending.accept_all_but(rejected);
                if self.failure_logged.take().is_some() {
                    emitter.emit(&TelemetryRecovered { sink: "otlp", lost: std::mem::take(&mut self.lost) });
                }
                self.rejected += rejected;
                let message = truncated(&partial.message);
                let logged = if rejected > 0 { &mut self.rejection_logged } else { &mut self.warning_logged };
                if (rejected > 0 || !message.is_empty()) && is_due(logged) {
                    emitter.emit(&ExportRejected {
                        signal,
                        endpoint,
                        lost: std::mem::take(&mut self.rejected),
                        message,
                    });
                }
            }
            Err(message) => {
                self.lost += pending.items;
                drop(pending);
                self.log_failure(&message, settings, emitter);
            }
        }
    }

    pub(super) fn log_failure(&mut self, message: &str, settings: &Settings, emitter: &Emitter) {
        if is_due(&mut self.failure_logged) {
            let (endpoint, lost, message) = (settings.url.as_str(), self.lost, truncated(message));
            match settings.signal {
                Signal::Traces => emitter.emit(&SpanExportFailed { endpoint, lost, message }),
                other => emitter.emit(&ExportFailed { signal: other.name(), endpoint, lost, message }),
            }
        }
    }
}

/// Whether a line is due. If so, the interval restarts.
fn is_due(logged: &mut Option<Instant>) -> bool {
    let is_due = logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
    if is_due {
        *logged = Some(Instant::now());
    }
    is_due
}

fn truncated(message: &str) -> &str {
    &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)]
}
