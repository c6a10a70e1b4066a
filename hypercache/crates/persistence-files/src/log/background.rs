//! The WAL's background thread. It fsyncs on request and on schedule, retries failed writes and rotates segments.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::log::inner::Inner;
use crate::log::{LogState, Sequence};

/// The delay before a failed operation is retried.
const RETRY: Duration = Duration::from_millis(200);

/// Requests to the thread.
#[derive(Debug, Default)]
pub(super) struct Signal {
    requests: Mutex<Requests>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Requests {
    upto: Sequence,
    woken: bool,
    stop: bool,
}

impl Signal {
    /// Requests an fsync up to this record.
    pub(super) fn ask(&self, upto: Sequence) {
        let mut requests = self.requests.lock();
        if requests.upto < upto {
            requests.upto = upto;
            self.changed.notify_one();
        }
    }

    /// Makes the thread check for work.
    pub(super) fn wake(&self) {
        self.requests.lock().woken = true;
        self.changed.notify_one();
    }

    pub(super) fn stop(&self) {
        self.requests.lock().stop = true;
        self.changed.notify_one();
    }
}

/// Runs until `Signal::stop` is called.
pub(super) fn run(inner: &Arc<Inner>) {
    let mut tried: Option<Instant> = None;
    loop {
        let now = Instant::now();
        let plan = inner.plan(now);
        let failing = matches!(inner.state(), LogState::Failing(_));
        let broken = matches!(inner.state(), LogState::Broken(_));
        let rotate = inner.rotation_requested.load(Acquire);
        let rest =
            tried.map_or(Duration::ZERO, |tried| RETRY.saturating_sub(now.saturating_duration_since(tried)));
        let able = !failing && !broken;
        let again = failing || (rotate && able);
        let sync = plan.sync && able;
        let write = plan.write && able;
        let idle = !(sync || write || again && rest.is_zero());
        let upto = {
            let mut requests = inner.signal.requests.lock();
            if requests.stop {
                return;
            }
            let wanted = able && requests.upto > inner.synced();
            if idle && !wanted && !requests.woken {
                let wait = if again { plan.wait.min(rest) } else { plan.wait };
                inner.signal.changed.wait_for(&mut requests, wait);
                // The next iteration plans again.
                requests.woken = false;
                continue;
            }
            requests.woken = false;
            mem::take(&mut requests.upto)
        };
        let wanted = able && upto > inner.synced();
        // Errors are already reported and recorded in the WAL's state.
        let mut failed = false;
        if sync && plan.delayed {
            inner.counters.delayed();
        }
        if sync || wanted || (failing && rest.is_zero()) {
            failed |= inner.sync().is_err();
        } else if write {
            failed |= inner.write(inner.appended()).is_err();
        }
        if rotate && able && rest.is_zero() {
            failed |= inner.rotate().is_err();
        }
        tried = if failed { Some(Instant::now()) } else { tried.filter(|_| !rest.is_zero()) };
    }
}
