//! Bounds the total delay of a pipeline.
//!
//! RESP does not mark the end of a pipeline. A short pipeline has ended when all input has run. A long pipeline arrives
//! in many writes, so it has ended only after a pause as well.

use std::time::{Duration, Instant};

/// The longest delay of a pipeline. A longer delay could outlast a lock, or a timeout whose retry repeats a write.
pub const DELAY_MAX: Duration = Duration::from_millis(250);
/// A pipeline counts as long once the commands after its first delay total this many bytes.
const LONG_BYTES: usize = 1 << 20;
/// The pause that ends a long pipeline.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct Pipeline {
    /// When the pipeline's first delay began.
    delayed_since: Option<Instant>,
    bytes: usize,
    /// When a long pipeline has run out of input.
    idle_since: Option<Instant>,
}

impl Pipeline {
    /// Adds a command of this size, and returns for how long the command may be delayed.
    pub(super) fn add(&mut self, bytes: usize, now: Instant) -> Duration {
        if self.idle_since.take().is_some_and(|since| now - since >= PAUSE) {
            *self = Self::default();
        }
        // The first delayed command is not counted, so that single large values are delayed one by one.
        self.bytes += self.delayed_since.map_or(0, |_| bytes);
        DELAY_MAX.saturating_sub(self.delayed_since.map_or(Duration::ZERO, |since| now - since))
    }

    pub(super) fn note_delay(&mut self, now: Instant) {
        self.delayed_since.get_or_insert(now);
    }

    /// Notes that all input has run. More commands of a long pipeline may still follow.
    #[cold]
    pub(super) fn end(&mut self, now: impl FnOnce() -> Instant) {
        if self.bytes >= LONG_BYTES {
            self.idle_since = Some(now());
        } else {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_pipeline_continues_after_its_input_has_run_out() {
        for (bytes, pause, allowed) in [
            (1000, Duration::ZERO, DELAY_MAX),
            (LONG_BYTES, PAUSE / 2, Duration::ZERO),
            (LONG_BYTES, PAUSE, DELAY_MAX),
        ] {
            let (mut pipeline, start) = (Pipeline::default(), Instant::now());
            assert_eq!(pipeline.add(10, start), DELAY_MAX);
            pipeline.note_delay(start);
            assert_eq!(pipeline.add(bytes, start + DELAY_MAX), Duration::ZERO);
            pipeline.end(|| start + DELAY_MAX);
            assert_eq!(pipeline.add(10, start + DELAY_MAX + pause), allowed, "{bytes} {pause:?}");
        }
    }
}
