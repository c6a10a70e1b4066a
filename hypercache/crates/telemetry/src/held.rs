//! Estimates telemetry's own memory use.

use crate::Telemetry;

/// The estimated size of a queued span. Its attributes take a few hundred bytes.
const SPAN_BYTES: usize = 1024;

impl Telemetry {
    /// The memory of the queues, the buffered log lines and the meters. The size of queued records and spans is an
    /// estimate.
    pub fn held_bytes(&self) -> usize {
        let inner = &self.inner;
        let spans = inner.spans.as_ref().map_or(0, |spans| spans.waiting() * SPAN_BYTES);
        let lines = inner.lines.held_bytes() + inner.writer.waiting() + inner.recent.held_bytes();
        inner.inbox.held_bytes() + spans + lines + inner.meters.held_bytes()
    }
}
