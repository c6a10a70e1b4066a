//! `telemetry.otlp`: which signals are exported over OTLP, where to, and with which protocol.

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
        (!host.is_empty() && has_only(host, ".-_[]:") && has_only(path, "/.-_~%:@+=,"))
            .then_some(Self { port, path })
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

/// Adjusts the endpoints according to the flag or variable that set them.
pub(super) fn resolve(telemetry: &mut Telemetry, findings: &Findings) {
    let otlp = &mut telemetry.otlp;
    // `--otlp-endpoint` and its variable name no signal, so they also set the base URL.
    let is_general = match findings.places.get("telemetry.tracing.endpoint") {
        Some(Place::Variable(name)) => name == "HYPERCACHE_OTLP_ENDPOINT",
        place => matches!(place, Some(Place::Flag(_))),
    };
    if is_general {
        otlp.endpoint.clone_from(&telemetry.tracing.endpoint);
    }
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
                // The OpenTelemetry specification does not let its variables stop a start.
                let is_standard = matches!(place, Some(Place::Variable(name)) if name.starts_with("OTEL_"));
                let message = "has no effect without an endpoint; set telemetry.otlp.endpoint";
                if is_standard { findings.warn(&switch, message) } else { findings.fault(&switch, message) }
            }
        }
        let Some(endpoint) = endpoint.filter(|endpoint| !checked.contains(&(*endpoint, protocol))) else {
            continue;
        };
        checked.push((endpoint, protocol));
        // Plaintext gRPC on port 80 is almost certainly a forgotten port.
        let is_complete =
            |url: &Url<'_>| url.port.is_some() || endpoint.starts_with("https") || url.uses_http(protocol);
        match Url::parse(endpoint).filter(is_complete) {
            None => {
                let expected =
                    "expected http://host:port or https://host:port, such as http://localhost:4317";
                findings.fault(key, format!("{} is not valid: {expected}", in_quotes(endpoint)));
            }
            Some(url) if protocol == Protocol::Grpc && url.has_path() => {
                findings.fault(
                    key,
                    format!("{} has a path, which requires the protocol http/protobuf", in_quotes(endpoint)),
                );
            }
            Some(url) if protocol == Protocol::Http && !url.uses_http(protocol) => {
                let advice = format!("for http/protobuf, use port {HTTP_PORT} or a URL with a path");
                findings.warn(key, format!("has the OTLP/gRPC port, so the node uses gRPC; {advice}"));
            }
            Some(_) => {}
        }
    }
}
