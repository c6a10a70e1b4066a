//! The pauses between attempts.

use std::time::Duration;

use hypercache_base::backoff::Backoff;

/// The pause after any failure: its initial value and its maximum.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// The pause after a failed attempt with a full sync: its initial value and its maximum. It is longer because a full
/// sync costs the primary a fork.
const FULL_SYNC_PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));

/// How far a connection got before it failed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Attempt {
    /// Whether the primary began a full sync.
    pub has_full_sync: bool,
    /// How long the stream was applied.
    pub uptime: Duration,
}

/// Doubles the pause with each failure. The pause is reset only after a link has stayed up for as long as the longest
/// pause, so a link that connects and then fails also backs off.
#[derive(Debug)]
pub(super) struct LinkBackoff {
    failures: Backoff,
    full_syncs: Backoff,
}

impl Default for LinkBackoff {
    fn default() -> Self {
        Self { failures: PAUSES, full_syncs: FULL_SYNC_PAUSES }
    }
}

impl LinkBackoff {
    pub(super) fn after(&mut self, attempt: Attempt) -> Duration {
        if attempt.uptime >= PAUSES.limit() {
            self.failures = PAUSES;
        }
        let pause = self.failures.next_delay();
        if attempt.uptime >= FULL_SYNC_PAUSES.limit() {
            self.full_syncs = FULL_SYNC_PAUSES;
        } else if attempt.has_full_sync {
            return pause.max(self.full_syncs.next_delay());
        }
        pause
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_sequence_of_failures_forks_the_primary_often(
            attempts in prop::collection::vec((any::<bool>(), prop_oneof![0..50_u64, 0..70_000_u64]), 0..200),
        ) {
            let (mut backoff, mut elapsed, mut forks) = (LinkBackoff::default(), Duration::ZERO, 0);
            for (has_full_sync, millis) in attempts {
                let uptime = Duration::from_millis(millis);
                elapsed += uptime + backoff.after(Attempt { has_full_sync, uptime });
                forks += u64::from(has_full_sync);
                prop_assert!(forks <= 7 + 8 * elapsed.as_secs() / 60, "{forks} in {elapsed:?}");
            }
        }
    }

    #[test]
    fn only_a_stable_link_resets_the_pause() {
        let mut backoff = LinkBackoff::default();
        let mut after = |has_full_sync, seconds| {
            backoff.after(Attempt { has_full_sync, uptime: Duration::from_secs(seconds) }).as_millis()
        };
        assert_eq!(
            [after(false, 0), after(false, 1), after(false, 0), after(false, 5)],
            [100, 200, 400, 100]
        );
        assert_eq!(
            [after(true, 0), after(true, 20), after(true, 20), after(true, 60)],
            [500, 1000, 2000, 100]
        );
        assert_eq!((0..100).map(|_| after(false, 0)).max(), Some(5000));
    }
}
