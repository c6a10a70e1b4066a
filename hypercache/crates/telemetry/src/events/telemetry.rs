//! Events about telemetry itself.

use crate::event::events;

events! {
    /// Logged once until the output recovers.
    WARN Node ["process"] ["error"] failure "telemetry.degraded"
    "The {sink} output is failing, so records are dropped" [": {message}"]
    TelemetryDegraded<'a> {
        /// file, stdout or otlp.
        sink: &'a str as "hypercache.telemetry.sink",
        message: &'a str as "error.message",
    };

    INFO Node ["process"] ["info"] success "telemetry.recovered"
    "The {sink} output recovered; the number of lost records is {lost}"
    TelemetryRecovered<'a> {
        /// file, stdout or otlp.
        sink: &'a str as "hypercache.telemetry.sink",
        lost: u64 as "hypercache.telemetry.lost",
    };

    /// The spans are lost. Logged at the first failure, then once a minute.
    WARN Node ["process"] ["error"] failure "telemetry.span_export_failed"
    "The export of spans to {endpoint} failed" [": {message}"]
    SpanExportFailed<'a> {
        endpoint: &'a str as "hypercache.telemetry.endpoint",
        /// Spans lost since the first failure.
        lost: u64 as "hypercache.telemetry.lost",
        message: &'a str as "error.message",
    };

    /// An export of metrics or logs failed. Logged at the first failure, then once a minute.
    WARN Node ["process"] ["error"] failure "telemetry.export_failed"
    "The export of {signal} to {endpoint} failed" [": {message}"]
    ExportFailed<'a> {
        signal: &'a str as "hypercache.telemetry.signal",
        endpoint: &'a str as "hypercache.telemetry.endpoint",
        /// Items lost since the first failure.
        lost: u64 as "hypercache.telemetry.lost",
        message: &'a str as "error.message",
    };

    /// The receiver returned a partial success. Logged at most once a minute.
    WARN Node ["process"] ["error"] failure "telemetry.export_rejected"
    "OTLP receiver {endpoint} rejected {signal} or returned a warning" [": {message}"]
    ExportRejected<'a> {
        signal: &'a str as "hypercache.telemetry.signal",
        endpoint: &'a str as "hypercache.telemetry.endpoint",
        /// Items rejected since the previous such line.
        lost: u64 as "hypercache.telemetry.lost",
        message: &'a str as "error.message",
    };

    WARN Node ["process"] ["info"] success "telemetry.log_suppressed"
    "The log omitted {count} of the repeated {source} lines"
    LogSuppressed<'a> {
        /// The name of the event that repeated, or the code that logged.
        source: &'a str as "hypercache.suppressed.source",
        count: u64 as "hypercache.suppressed.count",
    };

    INFO Node ["configuration"] ["change"] success "telemetry.log_level_changed"
    "The log level changed to {filter}"
    LogLevelChanged<'a> {
        filter: &'a str as "hypercache.config.new",
    };

}
