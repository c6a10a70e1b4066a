//! `telemetry.otlp`: which signals are exported over OTLP, where to, and with which protocol.

use std::net::Ipv6Addr;

use hypercache_base::named_enum;

use super::notice::{Findings, Place, in_quotes};
pub use super::words::Protocol;
use super::{Telemetry, TracingMode};
pub use crate::sections::telemetry::Otlp;

#[cfg(test)]
mod tests;

const GRPC_PORT: u16 = 4317;
const HTTP_PORT: u16 = 4318;

named_enum! {
    /// A kind of telemetry.
    pub enum Signal as name {
        Traces = "traces",
        Metrics = "metrics",
        Logs = "logs",
    }
}

/// Where one signal is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    pub url: String,
    /// Whether the protocol is OTLP/HTTP rather than OTLP/gRPC.
    pub is_http: bool,
}

/// The settings that apply to one signal.
struct Selected<'a> {
    is_enabled: bool,
    /// The key that `endpoint` comes from.
    key: &'static str,
    endpoint: Option<&'a str>,
    /// Whether `endpoint` is the base URL.
    is_base: bool,
    protocol: Protocol,
}

impl Telemetry {
    /// Where a signal is sent, or `None` if it is not exported.
    pub fn destination(&self, signal: Signal) -> Option<Destination> {
        let selected = self.select(signal);
        let endpoint = selected.endpoint.filter(|_| selected.is_enabled)?;
        let url = Url::parse(endpoint).unwrap_or_default();
        let is_http = url.uses_http(selected.protocol);
        let url = if is_http && (selected.is_base || url.path.is_empty()) {
            format!("{}/v1/{}", endpoint.trim_end_matches('/'), signal.name())
        } else {
            endpoint.to_owned()
        };
        Some(Destination { url, is_http })
    }

    fn select(&self, signal: Signal) -> Selected<'_> {
        let (otlp, tracing) = (&self.otlp, &self.tracing);
        let (is_enabled, key, own, protocol) = match signal {
            Signal::Traces => (
                tracing.mode != TracingMode::Off,
                "telemetry.tracing.endpoint",
                &tracing.endpoint,
                otlp.traces_protocol,
            ),
            Signal::Metrics => (
                otlp.metrics,
                "telemetry.otlp.metrics_endpoint",
                &otlp.metrics_endpoint,
                otlp.metrics_protocol,
            ),
            Signal::Logs => {
                (otlp.logs, "telemetry.otlp.logs_endpoint", &otlp.logs_endpoint, otlp.logs_protocol)
            }
        };
        Selected {
            is_enabled,
            key: if own.is_some() { key } else { "telemetry.otlp.endpoint" },
            endpoint: own.as_deref().or(otlp.endpoint.as_deref()),
            is_base: own.is_none() || *own == otlp.endpoint,
            protocol: if protocol == Protocol::Auto { otlp.protocol } else { protocol },
        }
    }
}

/// The parts of an endpoint that select the protocol.
#[derive(Default)]
struct Url<'a> {
    port: Option<u16>,
    path: &'a str,
}

impl<'a> Url<'a> {
    fn parse(endpoint: &'a str) -> Option<Self> {
        let rest = endpoint.strip_prefix("http://").or_else(|| endpoint.strip_prefix("https://"))?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().ok().filter(|port| *port != 0)?)),
            None => (authority, None),
        };
        let has_only =
            |text: &str, others: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c));
        let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => !host.is_empty() && has_only(host, ".-_"),
        };
        (is_host && has_only(path, "/.-_~%:@+=,")).then_some(Self { port, path })
    }

    fn has_path(&self) -> bool {
        self.path.len() > 1
    }

    fn uses_http(&self, protocol: Protocol) -> bool {
        match protocol {
            Protocol::Auto => self.has_path() || self.port == Some(HTTP_PORT),
            Protocol::Grpc => false,
            // The gRPC port without a path still selects gRPC. Earlier releases ignored the protocol, so working
            // deployments may combine `http/protobuf` with that port.
            Protocol::Http => self.has_path() || self.port != Some(GRPC_PORT),
        }
    }
}

/// Why an endpoint cannot be used with a protocol.
fn problem(endpoint: &str, protocol: Protocol) -> Option<&'static str> {
    // Plaintext gRPC on port 80 is almost certainly a forgotten port.
    let is_complete =
        |url: &Url<'_>| url.port.is_some() || endpoint.starts_with("https") || url.uses_http(protocol);
    match Url::parse(endpoint).filter(is_complete) {
        None => Some(
            "is not valid: expected http://host:port or https://host:port, such as http://localhost:4317",
        ),
        Some(url) if protocol == Protocol::Grpc && url.has_path() => {
            Some("has a path, which requires the protocol http/protobuf")
        }
        Some(_) => None,
    }
}

/// Whether an `OTEL_*` variable set this key. It may be meant for another program, so it must not stop a start.
fn is_standard(findings: &Findings, key: &str) -> bool {
    matches!(findings.places.get(key), Some(Place::Variable(name)) if name.starts_with("OTEL_"))
}

/// Turns off each signal that the `OTEL_*` variables leave without a usable endpoint. It does not fall back to
/// another endpoint, which would get data and headers that are not meant for it.
fn drop_unusable(telemetry: &mut Telemetry, findings: &mut Findings) {
    let given = telemetry.clone();
    for signal in Signal::ALL {
        let Selected { is_enabled, key, endpoint, protocol, .. } = given.select(signal);
        let (name, otlp) = (signal.name(), &mut telemetry.otlp);
        let (switch, own_protocol) =
            (format!("telemetry.otlp.{name}"), format!("telemetry.otlp.{name}_protocol"));
        let (own, selected) = match signal {
            Signal::Traces => (&mut telemetry.tracing.endpoint, &mut otlp.traces_protocol),
            Signal::Metrics => (&mut otlp.metrics_endpoint, &mut otlp.metrics_protocol),
            Signal::Logs => (&mut otlp.logs_endpoint, &mut otlp.logs_protocol),
        };
        let protocol_key =
            if *selected == Protocol::Auto { "telemetry.otlp.protocol" } else { &own_protocol };
        match endpoint.map(|endpoint| problem(endpoint, protocol)) {
            None if is_enabled && is_standard(findings, &switch) => {
                findings.warn(&switch, "has no effect without an endpoint; set telemetry.otlp.endpoint");
            }
            // The URL may contain credentials, so it is neither shown nor kept.
            Some(Some(problem)) if is_standard(findings, key) => {
                if is_enabled || signal == Signal::Traces {
                    findings.warn(key, format!("{problem}; {name} are not exported"));
                }
                *own = None;
            }
            Some(Some(_)) if protocol == Protocol::Grpc && is_standard(findings, protocol_key) => {
                findings.warn(protocol_key, format!("is ignored for {name}: {key} needs http/protobuf"));
                *selected = Protocol::Http;
                continue;
            }
            _ => continue,
        }
        match signal {
            Signal::Traces => telemetry.tracing.mode = TracingMode::Off,
            Signal::Metrics => otlp.metrics = false,
            Signal::Logs => otlp.logs = false,
        }
    }
    // No signal that is still enabled uses an unusable base URL.
    if is_standard(findings, "telemetry.otlp.endpoint") {
        telemetry.otlp.endpoint.take_if(|endpoint| problem(endpoint, Protocol::Http).is_some());
    }
}

/// Adjusts the settings according to the flag or variable that set them.
pub(super) fn resolve(telemetry: &mut Telemetry, findings: &mut Findings) {
    if ["queue", "batch"].iter().any(|key| is_standard(findings, &format!("telemetry.tracing.{key}"))) {
        telemetry.tracing.batch = telemetry.tracing.batch.min(telemetry.tracing.queue);
    }
    let otlp = &mut telemetry.otlp;
    // `--otlp-endpoint` and its variable name no signal, so they also set the base URL.
    let is_general = match findings.places.get("telemetry.tracing.endpoint") {
        Some(Place::Variable(name)) => name == "HYPERCACHE_OTLP_ENDPOINT",
        place => matches!(place, Some(Place::Flag(_))),
    };
    if is_general {
        otlp.endpoint.clone_from(&telemetry.tracing.endpoint);
        let place = findings.places["telemetry.tracing.endpoint"].clone();
        findings.places.insert("telemetry.otlp.endpoint".to_owned(), place);
    }
    drop_unusable(telemetry, findings);
    // The OpenTelemetry specification uses the root path if the URL in a per-signal variable has no path.
    for signal in Signal::ALL {
        let Selected { key, protocol, .. } = telemetry.select(signal);
        let variable = format!("OTEL_EXPORTER_OTLP_{}_ENDPOINT", signal.name().to_uppercase());
        let own = match signal {
            Signal::Traces => &mut telemetry.tracing.endpoint,
            Signal::Metrics => &mut telemetry.otlp.metrics_endpoint,
            Signal::Logs => &mut telemetry.otlp.logs_endpoint,
        };
        if let Some(own) = own
            && matches!(findings.places.get(key), Some(Place::Variable(name)) if *name == variable)
            && Url::parse(own).is_some_and(|url| url.path.is_empty() && url.uses_http(protocol))
        {
            own.push('/');
        }
    }
}

/// Checks the endpoints that are in use, each once.
pub(super) fn validate(telemetry: &Telemetry, findings: &mut Findings) {
    let mut checked = Vec::new();
    for signal in Signal::ALL {
        let Selected { is_enabled, key, endpoint, is_base, protocol } = telemetry.select(signal);
        if signal != Signal::Traces {
            let switch = format!("telemetry.otlp.{}", signal.name());
            let place = findings.places.get(&switch);
            if !is_enabled {
                if !is_base && place.is_none() {
                    findings.fault(key, format!("needs {switch}: true"));
                }
                continue;
            }
            if endpoint.is_none() {
                findings.fault(&switch, "has no effect without an endpoint; set telemetry.otlp.endpoint");
            }
        }
        let Some(endpoint) = endpoint.filter(|endpoint| !checked.contains(&(*endpoint, protocol))) else {
            continue;
        };
        checked.push((endpoint, protocol));
        if let Some(problem) = problem(endpoint, protocol) {
            if !is_standard(findings, key) {
                findings.fault(key, format!("{} {problem}", in_quotes(endpoint)));
            }
        } else if protocol == Protocol::Http
            && Url::parse(endpoint).is_some_and(|url| !url.uses_http(protocol))
        {
            let advice = format!("for http/protobuf, use port {HTTP_PORT} or a URL with a path");
            findings.warn(key, format!("has the OTLP/gRPC port, so the node uses gRPC; {advice}"));
        }
    }
}
