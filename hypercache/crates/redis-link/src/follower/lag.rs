//! Measures the replication lag. The stream does not report it, so a second connection asks for the primary's offset.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::follower::Status;
use crate::resp_client::Server;

const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a failure. The user may lack the permission for `INFO`.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(1);

/// Updates the lag in `status` until `is_up` is cleared and the thread is unparked.
pub(super) fn measure(server: &Server, status: &Mutex<Status>, is_up: &AtomicBool) {
    // The primary's offsets that are not applied yet, and when each was first seen.
    let mut ahead: VecDeque<(u64, Instant)> = VecDeque::new();
    let mut connection = None;
    while is_up.load(Relaxed) {
        connection = connection.or_else(|| server.connect(TIMEOUT).ok());
        let offset =
            connection.as_mut().and_then(|it| it.info("replication").ok()?.number("master_repl_offset"));
        let applied = status.lock().offset;
        ahead.extend(offset.map(|offset| (offset, Instant::now())));
        ahead.retain(|(offset, _)| *offset > applied);
        let millis = ahead.front().map_or(0, |(_, seen)| seen.elapsed().as_millis() as u64);
        status.lock().lag = offset.map(|offset| (offset.saturating_sub(applied), millis));
        connection = connection.filter(|_| offset.is_some());
        std::thread::park_timeout(if offset.is_some() { INTERVAL } else { RETRY_INTERVAL });
    }
}
