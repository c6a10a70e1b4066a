//! Reports the WAL's rare events as log lines and each fsync as an operation. Everything else is counted in the WAL's
//! tally.

use std::time::{Duration, Instant};

use hypercache_persistence_files::log::{LogFault, LogObserver, LogOperation, Sequence};
use hypercache_telemetry::events::persistence::{
    LogBroken, LogFailed, LogRecovered, LogRotated, LogShortened, LogSyncSlow,
};
use hypercache_telemetry::{Event, Telemetry, catalogue, nanoseconds, operation};
use parking_lot::Mutex;

/// A slower fsync is logged, because the next one should have started by then.
pub const SLOW_SYNC: Duration = Duration::from_secs(1);

/// The WAL's observer.
#[derive(derive_more::Debug)]
#[debug("WalTelemetry(failing_since: {failing_since:?})")]
pub struct WalTelemetry {
    telemetry: Telemetry,
    /// When the current run of failures began.
    failing_since: Mutex<Option<Instant>>,
}

impl WalTelemetry {
    pub fn new(telemetry: Telemetry) -> Self {
        telemetry.scope(|| {
            let all = LogOperation::ALL;
            // Create each series at 0, so that the first failure shows as an increase.
            all.iter().for_each(|operation| catalogue::LOG_FAILURES.of(&[operation.word()]).increment(0));
        });
        Self { telemetry, failing_since: Mutex::default() }
    }
}

impl LogObserver for WalTelemetry {
    fn synced(&self, records: u64, took: Duration) {
        self.telemetry.succeeded_with(&operation::LOG_SYNC, took, || {
            catalogue::LOG_SYNC_RECORDS.of(&[]).record(records as f64);
            if took >= SLOW_SYNC {
                LogSyncSlow { records, duration_ns: nanoseconds(took) }.emit();
            }
        });
    }

    fn rotated(&self, first: Sequence, took: Duration) {
        self.telemetry.succeeded_with(&operation::LOG_ROTATE, took, || {
            LogRotated { first, duration_ns: nanoseconds(took) }.emit()
        });
    }

    fn removed(&self, segments: u64, bytes: u64) {
        self.telemetry.scope(|| LogShortened { segments, bytes }.emit());
    }

    fn failed(&self, fault: &LogFault) {
        self.failing_since.lock().get_or_insert_with(Instant::now);
        let (operation, message, failures) = (fault.operation.word(), &*fault.error, fault.consecutive);
        let (def, error_type) = match fault.operation {
            LogOperation::Write => (&operation::LOG_WRITE, "write_failed"),
            LogOperation::Sync => (&operation::LOG_SYNC, "sync_failed"),
            LogOperation::Rotate => (&operation::LOG_ROTATE, "rotate_failed"),
            LogOperation::Remove => (&operation::LOG_REMOVE, "remove_failed"),
        };
        self.telemetry.failed(def, None, (error_type, message), || {
            catalogue::LOG_FAILURES.of(&[operation]).increment(1);
            if fault.broken {
                LogBroken { operation, message, failures }.emit();
            } else if failures.is_power_of_two() {
                LogFailed { operation, message, failures }.emit();
            }
        });
    }

    fn recovered(&self) {
        let since = self.failing_since.lock().take();
        let took = since.map_or(Duration::ZERO, |since| since.elapsed());
        let duration_ns = nanoseconds(took);
        self.telemetry.succeeded_with(&operation::LOG_RECOVER, took, || LogRecovered { duration_ns }.emit());
    }
}
