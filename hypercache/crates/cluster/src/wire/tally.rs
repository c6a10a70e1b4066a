//! What became of requests to other nodes, counted.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_telemetry::catalogue;

use crate::peers::CallError;
use crate::peers::Kind;

/// How requests end.
pub const OUTCOMES: [&str; 4] = ["ok", "refused", "lost", "unreachable"];

/// Where there are many, the time of one in so many is noted.
const NOTED: u64 = 16;

/// Requests by kind and outcome.
#[derive(Debug, Default)]
pub struct Tally([[AtomicU64; OUTCOMES.len()]; Kind::ALL.len()]);

impl Tally {
    /// Counts a request that has ended after so long.
    pub(super) fn count<T>(&self, kind: Kind, result: &Result<T, CallError>, took: Duration) {
        let outcome = match result {
            Ok(_) => 0,
            Err(CallError::Refused(_)) => 1,
            Err(CallError::Lost(_)) => 2,
            Err(CallError::Unreachable(_)) => 3,
        };
        let place = Kind::ALL.iter().position(|known| *known == kind).unwrap_or(0);
        let before = self.0[place][outcome].fetch_add(1, Relaxed);
        let lane = kind.lane();
        if !lane.is_hot() || before.is_multiple_of(NOTED) {
            let labels = [lane.word(), kind.word(), OUTCOMES[outcome]];
            catalogue::RPC_DURATION.of(&labels).record(took.as_secs_f64());
        }
    }

    /// How many requests of this kind have ended, by outcome as in `OUTCOMES`.
    pub fn of(&self, kind: Kind) -> [u64; OUTCOMES.len()] {
        let place = Kind::ALL.iter().position(|known| *known == kind).unwrap_or(0);
        self.0[place].each_ref().map(|count| count.load(Relaxed))
    }
}
