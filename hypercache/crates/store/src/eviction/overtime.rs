//! What commands evict beyond their own part while memory is far above its limit.

use std::cell::Cell;
use std::time::Duration;
use std::time::Instant;

/// After one command has worked overtime, those of its thread do not for so long. If each did, a few thousand writes a second would be more than
/// the thread can do, and its clients would wait until all is evicted.
const REST: Duration = Duration::from_millis(4);

thread_local! {
    static RESTS_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Takes steps for as long as they say that there is more to do, and `patience` lasts by the clock `now`; none while the thread rests. Patience without an end
/// knows no rest.
pub(super) fn work(patience: Duration, now: impl Fn() -> Instant, mut step: impl FnMut() -> bool) {
    let began = now();
    let until = began.checked_add(patience);
    if until.is_some() && RESTS_UNTIL.get().is_some_and(|rested| began < rested) {
        return;
    }
    while until.is_none_or(|until| now() < until) && step() {}
    RESTS_UNTIL.set(Some(now() + REST));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_right_behind_one_that_has_worked_overtime_do_not() {
        let (clock, step) = (Cell::new(Instant::now()), Duration::from_micros(100));
        let steps = |patience| {
            let mut steps = 0;
            work(
                patience,
                || clock.get(),
                || {
                    clock.update(|now| now + step);
                    steps += 1;
                    steps < 50
                },
            );
            steps
        };
        assert_eq!([steps(5 * step), steps(5 * step)], [5, 0]);
        clock.update(|now| now + REST);
        assert_eq!([steps(5 * step), steps(Duration::MAX)], [5, 50]);
    }
}
