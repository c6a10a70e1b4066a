//! Where threads write the lines of what they have done: each has a buffer of its own, so that they neither wait for each other nor
//! hand over more than the finished text.

use crate::commands::CommandRecord;
use crate::line::LineContext;
use crate::line::Stream;
use crate::lines::Lines;
use crate::meters::Meters;
use crate::own::OwnMeters;
use crate::writer::LogWriter;
use parking_lot::Mutex;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// More threads than these share some.
const BUFFERS: usize = 64;

/// Two lie in no line of a processor's cache together.
#[repr(align(128))]
struct Buffer(Mutex<Lines>);

/// The buffers, and where they go when they are full.
pub(super) struct LineBuffers {
    buffers: Vec<Buffer>,
    meters: Arc<Meters>,
    own: Arc<OwnMeters>,
    writer: Arc<LogWriter>,
}

impl LineBuffers {
    /// Empty ones.
    pub(super) fn new(
        context: &Arc<LineContext>,
        meters: &Arc<Meters>,
        own: &Arc<OwnMeters>,
        writer: &Arc<LogWriter>,
    ) -> Self {
        let buffer = || Buffer(Mutex::new(Lines::new(Arc::clone(context))));
        Self {
            buffers: std::iter::repeat_with(buffer).take(BUFFERS).collect(),
            meters: Arc::clone(meters),
            own: Arc::clone(own),
            writer: Arc::clone(writer),
        }
    }

    /// Writes the lines of commands without a span, as far as they get one.
    pub(super) fn commands(&self, records: &[CommandRecord]) {
        self.write(|lines| {
            for record in records.iter().filter(|record| record.keep.line_ratio.is_some()) {
                lines.command(record, &self.meters, None);
            }
        });
    }

    /// Writes into this thread's buffer, and hands it on if it is full then. Never blocks for longer than another thread writes.
    pub(super) fn write(&self, write: impl FnOnce(&mut Lines)) {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static OWN: Cell<Option<usize>> = const { Cell::new(None) };
        }
        let own = OWN.get().unwrap_or_else(|| NEXT.fetch_add(1, Relaxed));
        OWN.set(Some(own));
        let mut lines = self.buffers[own % BUFFERS].0.lock();
        write(&mut lines);
        if lines.are_many() {
            self.hand_on(&mut lines);
        }
    }

    /// Hands on what is in the buffers, however little it is.
    pub(super) fn hand_on_all(&self) {
        self.buffers.iter().for_each(|buffer| self.hand_on(&mut buffer.0.lock()));
    }

    /// Bytes that the buffers take.
    pub(super) fn held_bytes(&self) -> usize {
        self.buffers.iter().map(|buffer| buffer.0.lock().held_bytes()).sum()
    }

    fn hand_on(&self, lines: &mut Lines) {
        if let Some((count, bytes)) = lines.take(&self.own) {
            self.writer.write(Stream::Command, count, bytes);
        }
    }
}
