//! Polls the caller's `stop` function in proportion to the work of a search.

use std::cell::Cell;

use crate::error::Error;

/// A step is at most about one cache miss.
const STEPS_PER_POLL: usize = 2048;

pub struct Meter<'a> {
    pub stop: &'a dyn Fn() -> bool,
    steps: Cell<usize>,
}

impl<'a> Meter<'a> {
    /// A meter that polls at its first step.
    pub fn new(stop: &'a dyn Fn() -> bool) -> Self {
        Self { stop, steps: Cell::new(STEPS_PER_POLL) }
    }

    #[inline]
    pub fn spend(&self, steps: usize) -> Result<(), Error> {
        self.steps.set(self.steps.get() + steps);
        if self.steps.get() < STEPS_PER_POLL {
            return Ok(());
        }
        self.steps.set(0);
        if (self.stop)() { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Accounts for a sequential pass over this many small elements.
    #[inline]
    pub fn scan(&self, elements: usize) -> Result<(), Error> {
        self.spend(1 + elements / 16)
    }
}
