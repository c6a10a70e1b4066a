//! Converts log lines to OpenTelemetry log records, so that a receiver gets the same fields as the log files.

use std::sync::LazyLock;
use std::time::SystemTime;

use opentelemetry::logs::{AnyValue, LogRecord, Logger, LoggerProvider, Severity};
use opentelemetry::trace::{SpanId, TraceId};
use opentelemetry_proto::tonic::logs::v1 as otlp;
use opentelemetry_sdk::logs::{SdkLogger, SdkLoggerProvider};
use serde_json::{Map, Value};

const SEVERITIES: [Severity; 5] =
    [Severity::Error, Severity::Warn, Severity::Info, Severity::Debug, Severity::Trace];
/// Fields that the resource already has.
const RESOURCE_FIELDS: [&str; 4] = ["service.name", "service.version", "service.node.name", "process.pid"];

/// A logger is the SDK's only source of records.
static LOGGER: LazyLock<SdkLogger> =
    LazyLock::new(|| SdkLoggerProvider::builder().build().logger("hypercache"));

pub(super) fn record(line: &[u8]) -> otlp::LogRecord {
    let mut record = LOGGER.create_log_record();
    record.set_observed_timestamp(SystemTime::now());
    let Ok(mut fields) = serde_json::from_slice::<Map<String, Value>>(line) else {
        record.set_body(String::from_utf8_lossy(line).into_owned().into());
        return (&record).into();
    };
    let mut take = |name: &str| match fields.remove(name) {
        Some(Value::String(text)) => text,
        _ => String::new(),
    };
    record.set_body(take("message").into());
    if let Ok(time) = humantime::parse_rfc3339(&take("@timestamp")) {
        record.set_timestamp(time);
    }
    let level = take("log.level");
    if let Some(severity) = SEVERITIES.into_iter().find(|severity| severity.name() == level) {
        record.set_severity_number(severity);
        record.set_severity_text(severity.name());
    }
    if let Ok(trace) = TraceId::from_hex(&take("trace.id")) {
        record.set_trace_context(trace, SpanId::from_hex(&take("span.id")).unwrap_or(SpanId::INVALID), None);
    }
    let attributes = fields.into_iter().filter(|(name, _)| !RESOURCE_FIELDS.contains(&name.as_str()));
    record.add_attributes(attributes.map(|(name, field)| (name, value(field))));
    (&record).into()
}

fn value(field: Value) -> AnyValue {
    match field {
        Value::String(text) => text.into(),
        Value::Bool(flag) => flag.into(),
        Value::Number(number) => {
            number.as_i64().map_or_else(|| number.as_f64().unwrap_or_default().into(), AnyValue::Int)
        }
        Value::Array(items) => items.into_iter().map(value).collect(),
        other => other.to_string().into(),
    }
}
