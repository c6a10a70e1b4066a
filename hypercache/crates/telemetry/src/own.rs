//! Telemetry's metrics about itself. The handles are created in advance, because its threads run outside any recorder
//! scope.

use hypercache_base::named_enum;
use hypercache_config::otlp::Signal;
use metrics::{Counter, Gauge, Histogram};

use crate::catalogue;
use crate::line::Stream;

/// Log levels as lines and labels spell them.
pub(super) const LEVELS: [&str; 5] = ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"];

named_enum! {
    /// Why a span or a log line was sampled.
    #[derive(Hash)]
    pub enum Reason as label {
        /// The reply was an error.
        Error = "error",
        /// It took longer than the threshold.
        Slow = "slow",
        /// The caller's span is sampled.
        Parent = "parent",
        /// The first command of its kind since the start.
        First = "first",
        /// It was sampled at random, at the ratio that fits the budget.
        Adaptive = "adaptive",
        /// An operation of the node itself.
        Operation = "operation",
        /// The command caused eviction.
        Evicting = "evicting",
    }
}

/// The stage at which OTLP items are dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    QueueFull,
    ExportFailed,
    Shutdown,
    Rejected,
}

named_enum! {
    /// Where log lines go.
    pub(super) enum Sink as label {
        File = "file",
        Stdout = "stdout",
        Otlp = "otlp",
    }
}

/// Why log lines are dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    QueueFull,
    IoError,
}

/// Create this inside the scope of the recorder that it belongs to.
pub(super) struct OwnMeters {
    lines: [[Counter; LEVELS.len()]; 3],
    line_bytes: [Counter; 3],
    lines_dropped: [[[Counter; 2]; 2]; 3],
    lines_suppressed: [Counter; 3],
    spans: [[Counter; 2]; 7],
    spans_dropped: [Counter; 4],
    /// By signal: exported, rejected, dropped.
    items: [[Counter; 3]; 3],
    pub(super) records_dropped: Counter,
    pub(super) sampling_ratio: Gauge,
    pub(super) command_queue: Gauge,
    pub(super) command_capacity: Gauge,
    pub(super) span_queue: Gauge,
    pub(super) span_capacity: Gauge,
    pub(super) log_queue: Gauge,
    pub(super) log_capacity: Gauge,
    pub(super) export_ok: Histogram,
    pub(super) export_failed: Histogram,
    pub(super) render: Histogram,
    pub(super) series: Gauge,
}

impl OwnMeters {
    /// Registers everything, so that series exist before anything happens.
    pub(super) fn new() -> Self {
        let streams = Stream::ALL;
        Self {
            lines: streams
                .map(|stream| LEVELS.map(|level| catalogue::LOG_LINES.of(&[stream.label(), level]))),
            line_bytes: streams.map(|stream| catalogue::LOG_BYTES.of(&[stream.label()])),
            lines_dropped: streams.map(|stream| {
                [Sink::File, Sink::Stdout].map(|sink| {
                    ["queue_full", "io_error"].map(|reason| {
                        catalogue::LOG_LINES_DROPPED.of(&[stream.label(), sink.label(), reason])
                    })
                })
            }),
            lines_suppressed: streams.map(|stream| catalogue::LOG_LINES_SUPPRESSED.of(&[stream.label()])),
            spans: Reason::ALL.map(|reason| {
                ["exported", "dropped"].map(|result| catalogue::SPANS.of(&[reason.label(), result]))
            }),
            spans_dropped: ["queue_full", "export_failed", "shutdown", "rejected"]
                .map(|stage| catalogue::SPANS_DROPPED.of(&[stage])),
            items: Signal::ALL.map(|signal| {
                ["exported", "rejected", "dropped"]
                    .map(|result| catalogue::OTLP_ITEMS.of(&[signal.name(), result]))
            }),
            records_dropped: catalogue::RECORDS_DROPPED.of(&["queue_full"]),
            sampling_ratio: catalogue::SAMPLING_RATIO.of(&[]),
            command_queue: catalogue::QUEUE_LENGTH.of(&["command"]),
            command_capacity: catalogue::QUEUE_CAPACITY.of(&["command"]),
            span_queue: catalogue::QUEUE_LENGTH.of(&["span"]),
            span_capacity: catalogue::QUEUE_CAPACITY.of(&["span"]),
            log_queue: catalogue::QUEUE_LENGTH.of(&["log"]),
            log_capacity: catalogue::QUEUE_CAPACITY.of(&["log"]),
            export_ok: catalogue::EXPORT_DURATION.of(&["ok"]),
            export_failed: catalogue::EXPORT_DURATION.of(&["error"]),
            render: catalogue::RENDER_DURATION.of(&[]),
            series: catalogue::SERIES.of(&[]),
        }
    }

    pub(super) fn lines(&self, stream: Stream, level: &str, lines: u64, bytes: usize) {
        let level = LEVELS.iter().position(|known| *known == level).unwrap_or(2);
        self.lines[stream as usize][level].increment(lines);
        self.line_bytes[stream as usize].increment(bytes as u64);
    }

    pub(super) fn lines_dropped(&self, stream: Stream, sink: Sink, loss: Loss, lines: u64) {
        if sink == Sink::Otlp {
            return self.items_lost(Signal::Logs, Stage::QueueFull, lines);
        }
        self.lines_dropped[stream as usize][sink as usize][loss as usize].increment(lines);
    }

    pub(super) fn line_suppressed(&self, stream: Stream) {
        self.lines_suppressed[stream as usize].increment(1);
    }

    /// The receiver accepted spans, data points or log records.
    pub(super) fn items_exported(&self, signal: Signal, items: u64) {
        self.items[signal as usize][0].increment(items);
    }

    /// Spans, data points or log records were rejected or dropped.
    pub(super) fn items_lost(&self, signal: Signal, stage: Stage, items: u64) {
        let [_, rejected, dropped] = &self.items[signal as usize];
        if stage == Stage::Rejected { rejected } else { dropped }.increment(items);
    }

    pub(super) fn span_exported(&self, reason: Reason) {
        self.spans[reason as usize][0].increment(1);
    }

    pub(super) fn span_dropped(&self, reason: Reason, stage: Stage) {
        self.spans[reason as usize][1].increment(1);
        self.spans_dropped[stage as usize].increment(1);
    }
}
