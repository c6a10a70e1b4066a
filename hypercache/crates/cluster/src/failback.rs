//! Delays the return of a partition to a preferred leader that keeps failing.

use std::time::{Duration, Instant};

use hypercache_base::backoff::Backoff;

use crate::NodeId;

/// The delay after the second failure. It doubles with each further one.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(256));
/// The failures of a node that has been healthy for this long are forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// What one node has seen of one partition's preferred leader.
#[derive(Debug, Default)]
pub struct Failback {
    node: Option<NodeId>,
    failures: u32,
    /// Since when it has been able to lead.
    healthy_since: Option<Instant>,
    was_leading: bool,
    /// It has not led since its last failure.
    is_waiting: bool,
}

impl Failback {
    /// Records the preferred leader's state. A planned stop is no failure, because the node hands over first. Returns
    /// the delay if one begins now.
    pub fn observe(&mut self, node: NodeId, is_healthy: bool, leads: bool, now: Instant) -> Option<Duration> {
        if self.node != Some(node) {
            *self = Self { node: Some(node), ..Self::default() };
        }
        let has_recovered = is_healthy && self.healthy_since.is_none();
        if is_healthy {
            self.healthy_since.get_or_insert(now);
        } else if let Some(since) = self.healthy_since.take() {
            if now.saturating_duration_since(since) >= FORGET_AFTER {
                self.failures = 0;
            }
            self.is_waiting |= self.was_leading;
            self.failures = self.failures.saturating_add(self.is_waiting.into());
        }
        self.was_leading = is_healthy && leads;
        self.is_waiting &= !self.was_leading;
        Some(self.delay()).filter(|delay| has_recovered && !delay.is_zero())
    }

    /// Whether the node has been healthy for long enough to lead again.
    pub fn has_ended(&self, now: Instant) -> bool {
        self.healthy_since.is_some_and(|since| now.saturating_duration_since(since) >= self.delay())
    }

    fn delay(&self) -> Duration {
        let doublings = self.failures.checked_sub(2).filter(|_| self.is_waiting);
        doublings.map_or(Duration::ZERO, |doublings| BACKOFF.delay(doublings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);
    const LEADS: (bool, bool) = (true, true);
    const FOLLOWS: (bool, bool) = (true, false);
    const FAILS: (bool, bool) = (false, false);

    /// The seconds that the node must wait after these states.
    fn delay_after(failback: &mut Failback, states: &[(bool, bool)], now: Instant) -> u64 {
        let delays =
            states.iter().map(|(is_healthy, leads)| failback.observe(NODE, *is_healthy, *leads, now));
        let delay = delays.fold(None, |_, last| last).unwrap_or_default();
        assert!(failback.has_ended(now + delay));
        assert!(delay.is_zero() || !failback.has_ended(now + delay - Duration::from_millis(1)));
        delay.as_secs()
    }

    #[test]
    fn each_failure_doubles_the_delay_until_the_node_has_been_healthy_for_long() {
        let (mut failback, now) = (Failback::default(), Instant::now());
        let delays = [(); 10].map(|()| delay_after(&mut failback, &[LEADS, FAILS, FAILS, FOLLOWS], now));
        assert_eq!(delays, [0, 2, 4, 8, 16, 32, 64, 128, 256, 256]);
        assert_eq!(delay_after(&mut failback, &[LEADS, FAILS, FOLLOWS], now + FORGET_AFTER), 0);
    }

    #[test]
    fn a_failure_during_the_delay_counts_and_a_planned_stop_does_not() {
        let (mut failback, now) = (Failback::default(), Instant::now());
        let planned = [LEADS, FOLLOWS, FAILS, FOLLOWS];
        assert_eq!([(); 3].map(|()| delay_after(&mut failback, &planned, now)), [0; 3]);
        assert_eq!(delay_after(&mut failback, &[LEADS, FAILS, FOLLOWS], now), 0);
        assert_eq!([(); 2].map(|()| delay_after(&mut failback, &[FAILS, FOLLOWS], now)), [2, 4]);
        assert_eq!(delay_after(&mut failback, &planned, now), 0);
    }

    #[test]
    fn another_preferred_leader_does_not_inherit_the_delay() {
        let (mut failback, now) = (Failback::default(), Instant::now());
        assert_eq!(delay_after(&mut failback, &[LEADS, FAILS, FOLLOWS, FAILS, FOLLOWS], now), 2);
        assert_eq!(failback.observe(NodeId(2), true, false, now), None);
        assert!(failback.has_ended(now));
    }
}
