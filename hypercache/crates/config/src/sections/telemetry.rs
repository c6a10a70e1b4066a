//! The settings of the `telemetry` section.

use std::path::PathBuf;
use std::time::Duration;

use crate::setting::Conversion::{Capped, Threshold};
use crate::setting::bound::{
    GB, KB, LONG_MAX, MICROSECOND, bytes, count, days, micros, millis, minutes, seconds, time,
};
use crate::setting::declare::settings;
use crate::units::Size;
use crate::words::Protocol;
use crate::{CommandLog, KeyRedaction, LogFormat, TracingMode};

settings! {
    Telemetry, TelemetrySection {
        /// `service.name` in log lines and spans, 1 to 1024 bytes.
        service_name: String = "hypercache".to_owned();
        /// Where log lines go, and which.
        log: Log as LogSection;
        /// Where spans go, and how many.
        tracing: Tracing as TracingSection;
        /// Export over OTLP.
        otlp: Otlp as OtlpSection;
        /// Slow command threshold. Slower commands are logged and traced, up to a limit per second. With 0,
        /// every command is slow.
        slow_command: Duration = millis(10), range(time(MICROSECOND, micros(LONG_MAX)).or_zero()),
            env("HYPERCACHE_SLOW_COMMAND"),
            redis(&["slowlog-log-slower-than", "commandlog-execution-slower-than"]), redis_unit(MICROSECOND),
            redis_conf(Threshold), changeable();
        /// How long findings, changes and time series are kept. 0 keeps none.
        history: Duration = days(7), range(time(minutes(1), days(7)).or_zero()), env("HYPERCACHE_HISTORY");
        /// The in-memory logs behind `SLOWLOG` and `COMMANDLOG`.
        command_logs: CommandLogs as CommandLogsSection;
    }
}

settings! {
    /// The JSON log.
    Log, LogSection {
        /// Log level: `off`, `error`, `warn`, `info`, `debug` or `trace`. Levels can be set per target, as in
        /// `warn,hypercache::audit=info`: `hypercache::node`, `hypercache::command`, `hypercache::audit` or
        /// `hypercache::operation`.
        level: String = "info".to_owned(), env("HYPERCACHE_LOG_LEVEL"),
            flag("LEVEL", "Log level: off, error, warn, info, debug or trace, or comma-separated target=level \
                pairs"),
            redis(&["loglevel"]), changeable_by_hook();
        /// Directory for node.ndjson, command.ndjson and audit.ndjson. Defaults to `./logs/<id>`.
        dir: PathBuf = PathBuf::from("./logs/node-1"), env("HYPERCACHE_LOG_DIR"),
            flag("DIR", "Log directory [default: ./logs/<node id>]");
        /// Write the node and audit logs to standard output.
        stdout: bool = true, env("HYPERCACHE_LOG_STDOUT");
        /// Format of standard output: `json`, `text`, or `auto` for text on a terminal and JSON elsewhere.
        /// Files are always JSON.
        format: LogFormat = LogFormat::Auto, env("HYPERCACHE_LOG_FORMAT"),
            flag("FORMAT", "Format of the logs on standard output: json, text, or auto for text on a terminal");
        /// Write all logs to files in `dir`.
        files: bool = true, env("HYPERCACHE_LOG_FILES");
        /// Rotate a log file at this size.
        max_file_size: u64 as Size = 64 << 20, range(bytes(4 * KB, 64 * GB)),
            env("HYPERCACHE_LOG_MAX_FILE_SIZE");
        /// Number of files retained per log, including the current one.
        max_files: usize = 4, range(count(1, 1000));
        /// Which commands are logged: `adaptive`, `all` or `off`. `adaptive` logs failed, slow and
        /// administrative commands up to a limit per second, samples the rest to `command_budget`, and
        /// records the sampling weight in each line.
        command_log: CommandLog = CommandLog::Adaptive, env("HYPERCACHE_COMMAND_LOG"),
            flag("MODE", "Which commands are logged: adaptive, all or off");
        /// Target number of lines per second in `adaptive` mode.
        command_budget: u32 = 300, range(count(0, 1_000_000)), env("HYPERCACHE_COMMAND_BUDGET");
        /// How keys appear in metrics, logs and spans: `hashed`, `plain`, `prefix` (up to the first `:`) or `off`.
        /// With `hashed`, patterns and queue names stay readable unless they may contain a name or a token.
        /// Values never appear, unless a script puts one in its error message.
        keys: KeyRedaction = KeyRedaction::Hashed, env("HYPERCACHE_LOG_KEYS"),
            flag("MODE", "How keys appear in logs and spans: hashed, plain, prefix or off");
    }
}

settings! {
    /// Spans over OTLP.
    Tracing, TracingSection {
        /// OTLP endpoint for spans only, such as http://localhost:4317. Empty uses `otlp.endpoint`; if that
        /// is empty too, tracing is disabled.
        endpoint: Option<String>, env("HYPERCACHE_OTLP_ENDPOINT"),
            flag("URL", "OTLP endpoint (gRPC or HTTP), such as http://localhost:4317 [default: none]");
        /// CA certificates for verifying an https:// endpoint, in PEM. Empty uses the system's trust store.
        ca_cert_file: Option<PathBuf>;
        /// Which commands are traced: `adaptive`, `all`, `parent` (only those sampled by the caller) or
        /// `off`. `adaptive` traces parent-sampled commands and the first of each kind, and samples the rest
        /// to `span_budget`.
        mode: TracingMode = TracingMode::Adaptive, env("HYPERCACHE_TRACING_MODE"),
            flag("MODE", "Which commands are traced: adaptive, all, parent or off");
        /// Target number of spans per second for ordinary commands in `adaptive` mode, including their child
        /// spans. Failed, slow and evicting commands share a second budget of this size, and of at least 40.
        span_budget: u32 = 40, range(count(0, 1_000_000)), env("HYPERCACHE_SPAN_BUDGET");
        /// Maximum sampling probability for ordinary commands, regardless of the budget. Range: 0 to 1.
        max_ratio: f64 = 1.0;
        /// Time limit for one export.
        timeout: Duration = seconds(10), range(time(millis(100), minutes(5)));
        /// Size of the export queue, in spans. Further spans are dropped and counted.
        queue: usize = 8192, range(count(1, 1_048_576));
        /// Maximum number of spans per export, at most `queue`.
        batch: usize = 512, range(count(1, 65_536));
        /// Export a partial batch after this long.
        flush_interval: Duration = seconds(1), range(time(millis(10), minutes(1)));
    }
}

settings! {
    Otlp, OtlpSection {
        /// Base URL for all signals, such as http://localhost:4317. Over HTTP the node appends /v1/traces,
        /// /v1/metrics or /v1/logs. `--otlp-endpoint` sets this and `tracing.endpoint`.
        endpoint: Option<String>;
        /// `grpc`, `http/protobuf` or `auto`. `auto` selects HTTP for port 4318 or a URL with a path, and
        /// gRPC otherwise.
        protocol: Protocol = Protocol::Auto;
        /// Protocol for spans. `auto` follows `protocol`.
        traces_protocol: Protocol = Protocol::Auto;
        /// Export metrics. /metrics is served either way.
        metrics: bool = false;
        /// Full URL for metrics. Empty uses `endpoint`.
        metrics_endpoint: Option<String>;
        /// Protocol for metrics. `auto` follows `protocol`.
        metrics_protocol: Protocol = Protocol::Auto;
        /// Time between metric exports.
        metrics_interval: Duration = minutes(1), range(time(millis(100), days(1)));
        /// Export the node, command and audit logs.
        logs: bool = false;
        /// Full URL for logs. Empty uses `endpoint`.
        logs_endpoint: Option<String>;
        /// Protocol for logs. `auto` follows `protocol`.
        logs_protocol: Protocol = Protocol::Auto;
    }
}

settings! {
    /// Thresholds and sizes of `SLOWLOG` and `COMMANDLOG`.
    #[derive(Eq)]
    CommandLogs, CommandLogsSection {
        /// Number of slow commands retained.
        slow_entries: usize = 128, range(count(0, LONG_MAX)),
            redis(&["slowlog-max-len", "commandlog-slow-execution-max-len"]), redis_conf(Capped),
            changeable();
        /// Size from which a request counts as large. 0 records every request.
        large_request: u64 as Size = 1 << 20, range(bytes(0, LONG_MAX)),
            redis(&["commandlog-request-larger-than"]), redis_conf(Threshold), changeable();
        /// Number of large requests retained.
        large_request_entries: usize = 128, range(count(0, LONG_MAX)),
            redis(&["commandlog-large-request-max-len"]), changeable();
        /// Size from which a reply counts as large. 0 records every reply.
        large_reply: u64 as Size = 1 << 20, range(bytes(0, LONG_MAX)),
            redis(&["commandlog-reply-larger-than"]), redis_conf(Threshold), changeable();
        /// Number of large replies retained.
        large_reply_entries: usize = 128, range(count(0, LONG_MAX)),
            redis(&["commandlog-large-reply-max-len"]), changeable();
    }
}
