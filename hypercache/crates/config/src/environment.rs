//! Environment variables: `HYPERCACHE_*` and the standard `OTEL_*` ones.
//!
//! | variable | key |
//! | --- | --- |
//! | `HYPERCACHE_CONFIG` | the configuration file |
//! | `HYPERCACHE_REDIS_DIR` | the default of Redis's `dir` |
//! | `HYPERCACHE_IMAGE_RESP_ADDR` and the other `IMAGE_VARIABLES` | as without `IMAGE_`, unless that variable exists |
//! | each other `HYPERCACHE_*` | see [`declared`] |
//! | `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT`, `OTEL_EXPORTER_OTLP_ENDPOINT` | `telemetry.tracing.endpoint` |
//! | `OTEL_EXPORTER_OTLP_TRACES_TIMEOUT`, `OTEL_EXPORTER_OTLP_TIMEOUT`, `OTEL_BSP_EXPORT_TIMEOUT` (milliseconds) | `telemetry.tracing.timeout` |
//! | `OTEL_EXPORTER_OTLP_ENDPOINT` | `telemetry.otlp.endpoint` |
//! | `OTEL_EXPORTER_OTLP_METRICS_ENDPOINT`, `OTEL_EXPORTER_OTLP_LOGS_ENDPOINT` | `telemetry.otlp.metrics_endpoint`, `telemetry.otlp.logs_endpoint`; each also enables its signal |
//! | `OTEL_EXPORTER_OTLP_PROTOCOL` | `telemetry.otlp.protocol` |
//! | `OTEL_EXPORTER_OTLP_TRACES_PROTOCOL`, `OTEL_EXPORTER_OTLP_METRICS_PROTOCOL`, `OTEL_EXPORTER_OTLP_LOGS_PROTOCOL` | `telemetry.otlp.traces_protocol`, `telemetry.otlp.metrics_protocol`, `telemetry.otlp.logs_protocol` |
//! | `OTEL_METRICS_EXPORTER`, `OTEL_LOGS_EXPORTER` (`otlp` or `none`) | `telemetry.otlp.metrics`, `telemetry.otlp.logs` |
//! | `OTEL_METRIC_EXPORT_INTERVAL` (milliseconds) | `telemetry.otlp.metrics_interval` |
//! | `OTEL_SERVICE_NAME` | `telemetry.service_name` |
//! | `OTEL_TRACES_SAMPLER` | `telemetry.tracing.mode` |
//! | `OTEL_TRACES_SAMPLER_ARG` of a ratio sampler | `telemetry.tracing.max_ratio` |
//! | `OTEL_BSP_MAX_QUEUE_SIZE`, `OTEL_BSP_MAX_EXPORT_BATCH_SIZE` | `telemetry.tracing.queue`, `telemetry.tracing.batch` |
//! | `OTEL_BSP_SCHEDULE_DELAY` (milliseconds) | `telemetry.tracing.flush_interval` |
//! | `OTEL_TRACES_EXPORTER` = `none` or another exporter than `otlp` | `telemetry.tracing.mode: off` |
//! | `OTEL_SDK_DISABLED` = `true` | Disables the export of all three signals |
//!
//! `OTEL_RESOURCE_ATTRIBUTES` and the exporter's variables without a key are read by the telemetry crate.
//! An empty variable counts as unset. `HYPERCACHE_*` overrides `OTEL_*`. An unknown `HYPERCACHE_*` variable
//! is an error, so that typos are caught. An unsupported `OTEL_*` value is a warning, as the OpenTelemetry
//! specification requires. The variables of Kubernetes and Docker service links are ignored.

use std::collections::BTreeMap;

use super::notice::{Notice, Place, hint, in_quotes};
use super::words::{Protocol, Word};
use crate::setting::bound::Unit;
use crate::validate::TEXT_BYTES_MAX;
use crate::{image_password, setting};

pub(crate) const PREFIX: &str = "HYPERCACHE_";

/// The variable that names the configuration file.
pub const CONFIG_VARIABLE: &str = "HYPERCACHE_CONFIG";

/// The variable that names the directory in which `redis-server` would have been started.
const REDIS_DIR_VARIABLE: &str = "HYPERCACHE_REDIS_DIR";

/// The container image's own values, which have their own names so that they differ from an operator's.
const IMAGE_VARIABLES: [(&str, &str); 4] = [
    ("HYPERCACHE_IMAGE_RESP_ADDR", "network.resp_addr"),
    ("HYPERCACHE_IMAGE_HTTP_ADDR", "network.http_addr"),
    ("HYPERCACHE_IMAGE_DATA_DIR", "node.data_dir"),
    ("HYPERCACHE_IMAGE_LOG_DIR", "telemetry.log.dir"),
];

/// The variable for `security.renamed_commands`.
pub const RENAMES_VARIABLE: &str = "HYPERCACHE_RENAMED_COMMANDS";

/// With this variable, the arguments of `redis-server` write the node's data to Redis's files instead of starting it.
pub const GO_BACK_VARIABLE: &str = "HYPERCACHE_GO_BACK";

/// A node sets this for the process that imports its data at the first start.
pub const FIRST_IMPORT_VARIABLE: &str = "HYPERCACHE_FIRST_IMPORT";

/// For tests: a node that has this variable starts as after `DEBUG COMPRESSION FORCE`.
pub const FORCE_COMPRESSION_VARIABLE: &str = "HYPERCACHE_DEBUG_FORCE_COMPRESSION";

/// For tests: `no-lease` or `uncommitted` makes a node serve wrong reads from its replicas. A release build
/// rejects the variable as unknown.
#[cfg(debug_assertions)]
pub const REPLICA_READ_FAULT_VARIABLE: &str = "HYPERCACHE_DEBUG_REPLICA_READ_FAULT";

/// The variables for tests that this build accepts.
const TEST_VARIABLES: &[&str] = &[
    FORCE_COMPRESSION_VARIABLE,
    #[cfg(debug_assertions)]
    REPLICA_READ_FAULT_VARIABLE,
];

/// What applications and Compose files define to find or to select the server. No setting resembles these names.
const FOREIGN_VARIABLES: [&str; 5] =
    ["HYPERCACHE_URL", "HYPERCACHE_URI", "HYPERCACHE_VERSION", "HYPERCACHE_IMAGE", "HYPERCACHE_TAG"];

/// Each variable and the configuration key that it sets.
pub fn declared() -> impl Iterator<Item = (&'static str, &'static str)> {
    setting::all().iter().filter_map(|it| Some((it.setting.variable?, it.key.as_str())))
}

/// A value given outside the file, as text.
#[derive(Debug, Clone)]
pub struct Assignment {
    pub place: Place,
    /// The path of the key it sets.
    pub key: &'static str,
    pub text: String,
}

impl Assignment {
    /// Whether the container image gives the value.
    pub(crate) fn is_of_image(&self) -> bool {
        matches!(&self.place, Place::Variable(name) if IMAGE_VARIABLES.iter().any(|(known, _)| known == name))
    }
}

/// The configuration read from environment variables.
#[derive(Debug, Default)]
pub struct Environment {
    pub config: Option<String>,
    /// The directory against which Redis directives resolve relative paths.
    pub redis_dir: Option<String>,
    /// The value of `image_password::VARIABLE`.
    pub image_password: Option<String>,
    /// The settings, in ascending order of precedence.
    pub settings: Vec<Assignment>,
    /// Errors for unknown or invalid variables.
    pub faults: Vec<Notice>,
    /// Warnings about ignored values.
    pub warnings: Vec<Notice>,
}

/// The environment variables of this process. Invalid UTF-8 becomes U+FFFD, which [`read`] rejects.
pub fn of_process() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_string_lossy().into_owned())))
}

/// One variable of this process. Invalid UTF-8 becomes U+FFFD: as an unset variable, it could select another server.
pub fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Reads the value of an `OTEL_*` variable for a numeric key. A duration is in milliseconds.
///
/// # Errors
/// The key does not accept the value.
pub fn number(key: &str, value: &str) -> Result<u32, String> {
    let bound = setting::find(key).and_then(|it| it.setting.bound).expect("the key has a range");
    let scale = if matches!(bound.unit, Unit::Nanoseconds) { 1_000_000 } else { 1 };
    let number = value.parse().ok().filter(|number: &u32| bound.holds(u128::from(*number) * scale));
    number.ok_or_else(|| format!("expected {} to {}", bound.least / scale, bound.most / scale))
}

/// Reads the `HYPERCACHE_*` and `OTEL_*` variables.
pub fn read(variables: impl Iterator<Item = (String, String)>) -> Environment {
    let relevant = |name: &str| name.starts_with(PREFIX) || name.starts_with("OTEL_");
    let mut variables: BTreeMap<String, String> = variables.filter(|(name, _)| relevant(name)).collect();
    // An empty variable also replaces the image's value, so that the file applies.
    for (name, _) in IMAGE_VARIABLES {
        if variables.contains_key(&name.replace("IMAGE_", "")) {
            variables.remove(name);
        }
    }
    variables
        .retain(|name, value| !value.is_empty() && (name.starts_with(PREFIX) || !value.trim().is_empty()));
    let mut found = Environment::default();
    found.read_otel(&variables);
    found.read_own(&variables);
    found
}

impl Environment {
    fn read_own(&mut self, variables: &BTreeMap<String, String>) {
        for (name, value) in variables.iter().filter(|(name, _)| name.starts_with(PREFIX)) {
            if is_service_link(name, value)
                || [GO_BACK_VARIABLE, FIRST_IMPORT_VARIABLE].contains(&name.as_str())
                || TEST_VARIABLES.contains(&name.as_str())
                || FOREIGN_VARIABLES.contains(&name.as_str())
            {
                continue;
            }
            let place = Place::Variable(name.clone());
            if name == image_password::VARIABLE {
                self.image_password = Some(value.clone());
            } else if value.contains('\u{FFFD}') {
                self.faults.push(Notice::new(Some(place), "", "is not valid UTF-8"));
            } else if name == CONFIG_VARIABLE {
                self.config = Some(value.clone());
            } else if name == REDIS_DIR_VARIABLE {
                self.redis_dir = Some(value.clone());
            } else if let Some((_, key)) = declared().chain(IMAGE_VARIABLES).find(|(known, _)| known == name)
            {
                self.settings.push(Assignment { place, key, text: value.clone() });
            } else {
                let known = declared().map(|(known, _)| known).chain([CONFIG_VARIABLE, GO_BACK_VARIABLE]);
                let advice = match name.as_str() {
                    "HYPERCACHE_PORT" | "HYPERCACHE_HOST" => "use HYPERCACHE_RESP_ADDR=HOST:PORT".to_owned(),
                    _ => hint(name, known),
                };
                let message = format!("unknown variable; {advice}");
                self.faults.push(Notice::new(Some(place), "", message));
            }
        }
    }

    fn read_otel(&mut self, variables: &BTreeMap<String, String>) {
        let get = |name: &'static str| variables.get(name).map(|value| (name, value.trim()));
        match get("OTEL_SERVICE_NAME") {
            Some((name, value)) if value.len() > TEXT_BYTES_MAX || value.contains('\u{FFFD}') => {
                self.warn(name, format!("is ignored: expected up to {TEXT_BYTES_MAX} bytes of UTF-8"));
            }
            Some((name, value)) => self.set(name, "telemetry.service_name", value),
            None => {}
        }
        let endpoint =
            get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").or_else(|| get("OTEL_EXPORTER_OTLP_ENDPOINT"));
        if let Some((name, value)) = endpoint {
            self.set(name, "telemetry.tracing.endpoint", value);
        }
        for (name, key, unit) in [
            ("OTEL_BSP_EXPORT_TIMEOUT", "telemetry.tracing.timeout", "ms"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "telemetry.tracing.timeout", "ms"),
            ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "telemetry.tracing.timeout", "ms"),
            ("OTEL_BSP_SCHEDULE_DELAY", "telemetry.tracing.flush_interval", "ms"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "telemetry.tracing.queue", ""),
            ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "telemetry.tracing.batch", ""),
            ("OTEL_METRIC_EXPORT_INTERVAL", "telemetry.otlp.metrics_interval", "ms"),
        ] {
            let Some((_, value)) = get(name) else { continue };
            match number(key, value) {
                Ok(number) => self.set(name, key, &format!("{number}{unit}")),
                Err(reason) => self.ignore(name, value, &format!("is ignored: {reason}")),
            }
        }
        self.read_otlp(variables);
        if let Some((name, value)) = get("OTEL_TRACES_SAMPLER") {
            match mode_of_sampler(&value.to_ascii_lowercase()) {
                Some(mode) => self.set(name, "telemetry.tracing.mode", mode),
                None => self
                    .warn(name, format!("the sampler {} is not supported and is ignored", in_quotes(value))),
            }
        }
        if let Some((name, value)) = get("OTEL_TRACES_SAMPLER_ARG") {
            let by_ratio = get("OTEL_TRACES_SAMPLER")
                .is_some_and(|(_, sampler)| sampler.to_ascii_lowercase().ends_with("traceidratio"));
            if by_ratio && value.parse().is_ok_and(|ratio: f64| (0.0..=1.0).contains(&ratio)) {
                self.set(name, "telemetry.tracing.max_ratio", value);
            } else {
                self.ignore(name, value, "is ignored: only the ratio samplers take an argument, from 0 to 1");
            }
        }
        self.read_exporters(variables);
        if let Some((name, value)) = get("OTEL_SDK_DISABLED") {
            if value.eq_ignore_ascii_case("true") {
                self.set(name, "telemetry.tracing.mode", "off");
                self.set(name, "telemetry.otlp.metrics", "false");
                self.set(name, "telemetry.otlp.logs", "false");
            } else if !value.eq_ignore_ascii_case("false") {
                self.ignore(name, value, "is neither true nor false and is treated as false");
            }
        }
    }

    fn read_otlp(&mut self, variables: &BTreeMap<String, String>) {
        let get = |name: &'static str| variables.get(name).map(|value| (name, value.trim()));
        let (metrics, logs) = ("telemetry.otlp.metrics", "telemetry.otlp.logs");
        for (name, key, switch) in [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "telemetry.otlp.endpoint", None),
            ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "telemetry.otlp.metrics_endpoint", Some(metrics)),
            ("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", "telemetry.otlp.logs_endpoint", Some(logs)),
        ] {
            let Some((_, value)) = get(name) else { continue };
            self.set(name, key, value);
            if let Some(switch) = switch {
                self.set(name, switch, "true");
            }
        }
        for (name, key) in [
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "telemetry.otlp.protocol"),
            ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "telemetry.otlp.traces_protocol"),
            ("OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "telemetry.otlp.metrics_protocol"),
            ("OTEL_EXPORTER_OTLP_LOGS_PROTOCOL", "telemetry.otlp.logs_protocol"),
        ] {
            match get(name) {
                Some((_, value)) if Protocol::from_word(value).is_some() => self.set(name, key, value),
                Some((_, value)) => self.ignore(name, value, "is ignored: expected grpc or http/protobuf"),
                None => {}
            }
        }
        if let Some((name, value)) = get("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE")
            && !value.eq_ignore_ascii_case("cumulative")
        {
            self.ignore(name, value, "is ignored: metrics are always cumulative");
        }
    }

    fn read_exporters(&mut self, variables: &BTreeMap<String, String>) {
        for (name, key, on, off) in [
            ("OTEL_TRACES_EXPORTER", "telemetry.tracing.mode", None, "off"),
            ("OTEL_METRICS_EXPORTER", "telemetry.otlp.metrics", Some("true"), "false"),
            ("OTEL_LOGS_EXPORTER", "telemetry.otlp.logs", Some("true"), "false"),
        ] {
            let Some(value) = variables.get(name) else { continue };
            let lists =
                |exporter: &str| value.split(',').any(|one| one.trim().eq_ignore_ascii_case(exporter));
            if lists("otlp") {
                on.into_iter().for_each(|on| self.set(name, key, on));
            } else if ["none", "prometheus", "console", "logging", "zipkin", "jaeger"].into_iter().any(lists)
            {
                self.set(name, key, off);
            } else {
                self.ignore(name, value, "is ignored: expected otlp or none");
            }
        }
    }

    fn set(&mut self, variable: &str, key: &'static str, text: &str) {
        self.settings.push(Assignment {
            place: Place::Variable(variable.to_owned()),
            key,
            text: text.to_owned(),
        });
    }

    fn ignore(&mut self, variable: &str, value: &str, reason: &str) {
        self.warn(variable, format!("{} {reason}", in_quotes(value)));
    }

    fn warn(&mut self, variable: &str, message: String) {
        self.warnings.push(Notice::new(Some(Place::Variable(variable.to_owned())), "", message));
    }
}

/// Whether Kubernetes or Docker set this variable for a Service or a link named `hypercache` or `hypercache-something`.
///
/// For a Service `NAME` Kubernetes sets `NAME_SERVICE_HOST`, `NAME_SERVICE_PORT`, `NAME_SERVICE_PORT_<port name>`,
/// `NAME_PORT=tcp://…`, and `NAME_PORT_<number>_<protocol>` alone and with `_PROTO`, `_PORT` and `_ADDR`. Docker
/// also sets `NAME_NAME=/container/name`, `NAME_ENV_<variable>`, and the ends of port ranges.
fn is_service_link(name: &str, value: &str) -> bool {
    const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];
    let words: Vec<&str> = name.split('_').collect();
    let is_port =
        |number: &str, protocol: &str| number.parse::<u16>().is_ok() && PROTOCOLS.contains(&protocol);
    match words.as_slice() {
        [.., "SERVICE", "HOST"] => true,
        _ if words.windows(3).any(|it| it[0] == "PORT" && is_port(it[1], it[2])) => true,
        _ if words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]) => true,
        [link @ .., _] if link.contains(&"ENV") => true,
        [link @ .., "NAME"] => {
            value.to_uppercase().replace('-', "_").ends_with(&format!("/{}", link.join("_")))
        }
        [.., "PORT"] => value
            .split_once("://")
            .is_some_and(|(scheme, _)| PROTOCOLS.contains(&scheme.to_uppercase().as_str())),
        _ => false,
    }
}

/// The tracing mode nearest to a sampler of the OpenTelemetry specification.
fn mode_of_sampler(sampler: &str) -> Option<&'static str> {
    Some(match sampler {
        "always_on" | "parentbased_always_on" => "all",
        "always_off" => "off",
        "parentbased_always_off" => "parent",
        "traceidratio" | "parentbased_traceidratio" => "adaptive",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_pairs(pairs: &[(&str, &str)]) -> Environment {
        read(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    }

    fn last<'e>(found: &'e Environment, key: &str) -> Option<&'e str> {
        found.settings.iter().rfind(|setting| setting.key == key).map(|setting| setting.text.as_str())
    }

    #[test]
    fn a_misspelled_variable_is_rejected_with_a_hint() {
        let found = read_pairs(&[("HYPERCACHE_RESP_ADR", "x"), ("HYPERCACHE_CONFG", "y"), ("PATH", "z")]);
        let faults: Vec<_> = found.faults.iter().map(ToString::to_string).collect();
        assert_eq!(
            faults,
            [
                "HYPERCACHE_CONFG: unknown variable; did you mean HYPERCACHE_CONFIG?",
                "HYPERCACHE_RESP_ADR: unknown variable; did you mean HYPERCACHE_RESP_ADDR?",
            ]
        );
    }

    #[test]
    fn an_empty_variable_is_unset() {
        let found = read_pairs(&[("HYPERCACHE_NODE_ID", ""), ("OTEL_SERVICE_NAME", "")]);
        assert!(found.settings.is_empty() && found.faults.is_empty());
    }

    #[test]
    fn invalid_utf8_is_rejected() {
        let found = read_pairs(&[("HYPERCACHE_REQUIREPASS", "a\u{FFFD}b")]);
        assert_eq!(found.faults[0].to_string(), "HYPERCACHE_REQUIREPASS: is not valid UTF-8");
        assert!(found.settings.is_empty());
    }

    #[test]
    fn hypercache_variables_override_otel_variables() {
        let found = read_pairs(&[
            ("HYPERCACHE_OTLP_ENDPOINT", "http://a:1"),
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://b:1"),
        ]);
        assert_eq!(last(&found, "telemetry.tracing.endpoint"), Some("http://a:1"));
    }

    #[test]
    fn per_signal_variables_override_general_ones() {
        let found = read_pairs(&[
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://b:1"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://a:1"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "1000"),
            ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "250"),
        ]);
        assert_eq!(last(&found, "telemetry.tracing.endpoint"), Some("http://a:1"));
        assert_eq!(last(&found, "telemetry.tracing.timeout"), Some("250ms"));
    }

    #[test]
    fn samplers_become_modes() {
        for (sampler, mode) in [
            ("always_on", "all"),
            ("always_off", "off"),
            ("parentbased_always_on", "all"),
            ("parentbased_always_off", "parent"),
            ("traceidratio", "adaptive"),
            ("parentbased_traceidratio", "adaptive"),
        ] {
            let found = read_pairs(&[("OTEL_TRACES_SAMPLER", sampler)]);
            assert_eq!(last(&found, "telemetry.tracing.mode"), Some(mode), "{sampler}");
        }
    }

    #[test]
    fn the_batch_processors_variables_set_queue_batch_and_delay() {
        let found = read_pairs(&[
            ("OTEL_BSP_MAX_QUEUE_SIZE", "100"),
            ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "10"),
            ("OTEL_BSP_SCHEDULE_DELAY", "250"),
            ("OTEL_BSP_EXPORT_TIMEOUT", "900"),
            ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio"),
            ("OTEL_TRACES_SAMPLER_ARG", "0.25"),
        ]);
        for (key, text) in [
            ("telemetry.tracing.queue", "100"),
            ("telemetry.tracing.batch", "10"),
            ("telemetry.tracing.flush_interval", "250ms"),
            ("telemetry.tracing.timeout", "900ms"),
            ("telemetry.tracing.max_ratio", "0.25"),
        ] {
            assert_eq!(last(&found, key), Some(text), "{key}");
        }
        assert!(found.warnings.is_empty(), "{:?}", found.warnings);
    }

    #[test]
    fn unsupported_otel_values_are_warnings() {
        let found = read_pairs(&[
            ("OTEL_TRACES_SAMPLER", "jaeger_remote"),
            ("OTEL_TRACES_SAMPLER_ARG", "0.1"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
            ("OTEL_TRACES_EXPORTER", "pigeon"),
            ("OTEL_SDK_DISABLED", "1"),
        ]);
        assert_eq!(found.warnings.len(), 6, "{:?}", found.warnings);
        assert!(found.settings.is_empty() && found.faults.is_empty());
    }

    #[test]
    fn a_disabled_sdk_turns_tracing_off() {
        let found = read_pairs(&[("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_TRACES_SAMPLER", "always_on")]);
        assert_eq!(last(&found, "telemetry.tracing.mode"), Some("off"));
    }
}
