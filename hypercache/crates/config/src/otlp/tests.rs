use super::Signal;
use crate::{Config, ConfigErrors, Loaded, Overrides};

/// Loads `NAME=value` pairs, in which `~` abbreviates the exporter's prefix.
fn load(variables: &str) -> Result<Loaded, ConfigErrors> {
    let pairs = variables.split(' ').map(|pair| pair.split_once('=').unwrap());
    Config::load(
        &Overrides::default(),
        pairs.map(|(name, value)| (name.replace('~', "OTEL_EXPORTER_OTLP_"), value.to_owned())),
    )
}

#[test]
fn variables_select_each_signals_url_and_protocol() {
    for (variables, expected) in [
        ("~ENDPOINT=http://tempo:4317", ["grpc http://tempo:4317", "", ""]),
        ("~ENDPOINT=http://tempo:4317 ~PROTOCOL=http/protobuf", ["grpc http://tempo:4317", "", ""]),
        ("~ENDPOINT=https://h", ["grpc https://h", "", ""]),
        ("~ENDPOINT=http://h:4318/", ["http://h:4318/v1/traces", "", ""]),
        ("~ENDPOINT=http://[::1] ~PROTOCOL=HTTP/protobuf", ["http://[::1]/v1/traces", "", ""]),
        ("~TRACES_ENDPOINT=http://h:4318", ["http://h:4318/", "", ""]),
        ("~ENDPOINT=h:4317 OTEL_LOGS_EXPORTER=otlp", ["", "", ""]),
        ("~ENDPOINT=http://h:1/o ~PROTOCOL=grpc", ["", "", ""]),
        ("~ENDPOINT=http://h:1 OTEL_TRACES_EXPORTER=Zipkin", ["", "", ""]),
        ("~ENDPOINT=http://h:1 ~TRACES_ENDPOINT=t:1 OTEL_LOGS_EXPORTER=otlp", ["", "", "grpc http://h:1"]),
        ("~ENDPOINT=http://h:1 ~METRICS_ENDPOINT=http://h:99999/in", ["grpc http://h:1", "", ""]),
        ("HYPERCACHE_OTLP_ENDPOINT=http://h/o ~ENDPOINT=h ~PROTOCOL=grpc", ["http://h/o/v1/traces", "", ""]),
        ("~LOGS_ENDPOINT=http://h/in", ["", "", "http://h/in"]),
        ("~LOGS_ENDPOINT=http://h/in OTEL_LOGS_EXPORTER=none", ["", "", ""]),
        ("~ENDPOINT=http://h:1 OTEL_LOGS_EXPORTER=otlp OTEL_SDK_DISABLED=true", ["", "", ""]),
        (
            "~ENDPOINT=https://h/o ~TRACES_ENDPOINT=http://t/in OTEL_METRICS_EXPORTER=prometheus,otlp",
            ["http://t/in", "https://h/o/v1/metrics", ""],
        ),
        (
            "HYPERCACHE_OTLP_ENDPOINT=http://h/o ~ENDPOINT=http://other:1 OTEL_LOGS_EXPORTER=otlp",
            ["http://h/o/v1/traces", "", "http://h/o/v1/logs"],
        ),
        (
            "~ENDPOINT=http://h:1 ~PROTOCOL=http/protobuf ~LOGS_PROTOCOL=grpc OTEL_LOGS_EXPORTER=otlp",
            ["http://h:1/v1/traces", "", "grpc http://h:1"],
        ),
    ] {
        let telemetry = load(variables).unwrap().config.telemetry;
        let found = Signal::ALL.map(|signal| match telemetry.destination(signal) {
            Some(to) if to.is_http => to.url,
            Some(to) => format!("grpc {}", to.url),
            None => String::new(),
        });
        assert_eq!(found, expected, "{variables}");
    }
}

#[test]
fn only_our_own_unusable_endpoint_is_an_error() {
    for others in ["~PROTOCOL=grpc", "~ENDPOINT=http://h:1", "OTEL_SDK_DISABLED=true"] {
        let error = load(&format!("HYPERCACHE_OTLP_ENDPOINT=h:1 {others}")).unwrap_err().to_string();
        assert!(error.contains("\"h:1\" is not valid"), "{error}");
    }
}

#[test]
fn settings_without_effect_are_warnings() {
    for (variables, expected) in [
        ("OTEL_LOGS_EXPORTER=otlp", "no effect without an endpoint"),
        ("~ENDPOINT=http://h:4317 ~PROTOCOL=http/protobuf", "the node uses gRPC"),
        ("~ENDPOINT=h:4317 OTEL_SDK_DISABLED=true", "traces are not exported"),
        ("~TIMEOUT=0", "expected 100 to 300000"),
        ("~METRICS_TEMPORALITY_PREFERENCE=delta", "always cumulative"),
    ] {
        let warnings = load(variables).unwrap().warnings;
        assert!(warnings.iter().any(|warning| warning.message.contains(expected)), "{warnings:?}");
    }
}
