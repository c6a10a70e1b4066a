//! Exponential backoff. The caller sleeps, and adds any jitter.

use std::time::Duration;

/// Delays that double up to a limit. Declare the policy as a constant, and copy it to begin or to reset a sequence.
#[derive(Debug, Clone)]
pub struct Backoff {
    next: Duration,
    limit: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, limit: Duration) -> Self {
        Self { next: first, limit }
    }

    /// The longest delay.
    pub const fn limit(&self) -> Duration {
        self.limit
    }

    /// The delay that follows `earlier` others, for a caller that counts its failures itself.
    pub fn delay(&self, earlier: u32) -> Duration {
        self.next.saturating_mul(2_u32.saturating_pow(earlier)).min(self.limit)
    }

    /// Returns the next delay, and doubles the one after it.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay(0);
        self.next = self.delay(1);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(500));

    #[test]
    fn delays_double_up_to_the_limit() {
        let (mut backoff, expected) = (BACKOFF, [100, 200, 400, 500, 500].map(Duration::from_millis));
        assert_eq!([(); 5].map(|()| backoff.next_delay()), expected);
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|earlier| BACKOFF.delay(earlier)), expected);
    }
}
