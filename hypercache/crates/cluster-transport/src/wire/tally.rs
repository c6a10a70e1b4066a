//! Counts the outcomes of requests to other nodes.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_telemetry::catalogue;

use crate::peers::{CallError, Kind};

pub const OUTCOMES: [&str; 4] = ["ok", "refused", "lost", "unreachable"];

/// On hot lanes, the duration of one request in this many is recorded.
const SAMPLE_EVERY: u64 = 16;

/// Requests by kind and outcome.
#[derive(Debug, Default)]
pub struct Tally([[AtomicU64; OUTCOMES.len()]; Kind::ALL.len()]);

impl Tally {
    /// Counts a finished request.
    pub(super) fn count<T>(&self, kind: Kind, result: &Result<T, CallError>, took: Duration) {
        let outcome = match result {
            Ok(_) => 0,
            Err(CallError::Refused(_)) => 1,
            Err(CallError::Lost(_)) => 2,
            Err(CallError::Unreachable(_)) => 3,
        };
        let before = self.0[kind.index()][outcome].fetch_add(1, Relaxed);
        let lane = kind.lane();
        if !lane.is_hot() || before.is_multiple_of(SAMPLE_EVERY) {
            let labels = [lane.word(), kind.word(), OUTCOMES[outcome]];
            catalogue::RPC_DURATION.of(&labels).record(took.as_secs_f64());
        }
    }

    /// The finished requests of a kind, in the order of `OUTCOMES`.
    pub fn of(&self, kind: Kind) -> [u64; OUTCOMES.len()] {
        self.0[kind.index()].each_ref().map(|count| count.load(Relaxed))
    }
}
