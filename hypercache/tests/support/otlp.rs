//! OTLP export of traces, metrics and logs, and the links between log lines and spans.

pub mod receiver;

use std::process::Command;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;

use self::receiver::Receiver;

pub const PROTOCOLS: [&str; 2] = ["grpc", "http/protobuf"];

pub fn export_all(command: &mut Command, receiver: &Receiver) {
    command.envs([
        ("OTEL_EXPORTER_OTLP_ENDPOINT", receiver.endpoint.as_str()),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", receiver.protocol),
        ("OTEL_METRICS_EXPORTER", "otlp"),
        ("OTEL_LOGS_EXPORTER", "otlp"),
        ("OTEL_METRIC_EXPORT_INTERVAL", "300"),
        ("OTEL_BSP_SCHEDULE_DELAY", "20"),
    ]);
}

pub fn has(attributes: &[KeyValue], key: &str, text: &str) -> bool {
    let wanted = Some(Value::StringValue(text.to_owned()));
    attributes
        .iter()
        .any(|attribute| attribute.key == key && attribute.value.as_ref().unwrap().value == wanted)
}
