//! One signal's export settings: the configuration, and the `OTEL_EXPORTER_OTLP_*` variables that have no key.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use hypercache_config as config;
use hypercache_config::otlp::{Destination, Signal};
use hypercache_tls::client::Credentials;
use percent_encoding::percent_decode_str;

/// Metric requests that may wait. Each is a single queue item.
const METRIC_REQUESTS_MAX: usize = 64;

/// Messages about variables that were ignored.
pub(super) type Warnings = BTreeSet<String>;

#[derive(Clone)]
pub(super) struct Settings {
    pub(super) signal: Signal,
    pub(super) url: String,
    pub(super) is_http: bool,
    pub(super) headers: HeaderMap,
    pub(super) gzip: bool,
    pub(super) credentials: Credentials,
    pub(super) timeout: Duration,
    pub(super) queue: usize,
    pub(super) batch: usize,
    pub(super) flush_interval: Duration,
}

impl Settings {
    /// Fails if a variable that identifies either side is unusable. Without it, the data could reach another tenant.
    pub(super) fn new(
        config: &config::Telemetry,
        signal: Signal,
        to: &Destination,
        warnings: &mut Warnings,
    ) -> Result<Self, String> {
        let mut ignore = |(name, reason): (String, String)| {
            warnings.insert(format!("{name} is ignored: {reason}"));
        };
        let gzip = variables(signal, "COMPRESSION").find_map(|(name, value)| {
            let known = ["none", "gzip"].into_iter().find(|it| value.eq_ignore_ascii_case(it));
            known.ok_or_else(|| (name, "expected gzip or none".to_owned())).map_err(&mut ignore).ok()
        }) == Some("gzip");
        // For traces, the configuration has already applied these variables.
        let timeout_ms =
            variables(signal, "TIMEOUT").filter(|_| signal != Signal::Traces).find_map(|(name, value)| {
                let ms = config::environment::number("telemetry.tracing.timeout", &value);
                ms.map_err(|reason| ignore((name, reason))).ok()
            });
        let variable = |option| variables(signal, option).next();
        let (name, list) = variable("HEADERS").unwrap_or_default();
        // The value is not quoted, because it may be a secret.
        let headers = headers(&list)
            .ok_or_else(|| format!("{name} must be a comma-separated list of name=value pairs"))?;
        let identity = match (variable("CLIENT_CERTIFICATE"), variable("CLIENT_KEY")) {
            (Some((_, certificate)), Some((_, key))) => Some((certificate.into(), key.into())),
            (Some((name, _)), None) | (None, Some((name, _))) if to.url.starts_with("https://") => {
                return Err(format!(
                    "mutual TLS needs a client certificate and a key, but only {name} is set"
                ));
            }
            _ => None,
        };
        let tracing = &config.tracing;
        let (queue, batch, flush_interval) = match signal {
            Signal::Metrics => (METRIC_REQUESTS_MAX, 1, config.otlp.metrics_interval),
            Signal::Traces | Signal::Logs => (tracing.queue, tracing.batch, tracing.flush_interval),
        };
        let ca_cert_file = variable("CERTIFICATE")
            .map(|(_, path)| PathBuf::from(path))
            .or_else(|| tracing.ca_cert_file.clone());
        Ok(Self {
            signal,
            url: to.url.clone(),
            is_http: to.is_http,
            headers,
            gzip,
            credentials: Credentials {
                ca_cert_files: Vec::from_iter(ca_cert_file),
                identity,
                any_name: false,
            },
            timeout: timeout_ms.map_or(tracing.timeout, |ms| Duration::from_millis(ms.into())),
            queue,
            batch,
            flush_interval,
        })
    }
}

/// The names and values of the signal's variable for an option and of the general one, if they are set.
fn variables(signal: Signal, option: &str) -> impl Iterator<Item = (String, String)> + use<> {
    let own = format!("OTEL_EXPORTER_OTLP_{}_{option}", signal.name().to_uppercase());
    [own, format!("OTEL_EXPORTER_OTLP_{option}")].into_iter().filter_map(|name| {
        let value = config::environment::variable(&name)?.trim().to_owned();
        (!value.is_empty()).then_some((name, value))
    })
}

/// Reads `name=value,name=value`, whose values may be percent-encoded.
fn headers(list: &str) -> Option<HeaderMap> {
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let value: Vec<u8> = percent_decode_str(value.trim()).collect();
        Some((HeaderName::try_from(name.trim()).ok()?, HeaderValue::try_from(value).ok()?))
    };
    list.split(',').filter(|pair| !pair.trim().is_empty()).map(header).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_read_as_the_specification_writes_them() {
        let read = headers("Authorization=Basic%20YTpi==, x-scope-orgid = team,").unwrap();
        assert_eq!((read.len(), read["authorization"].as_bytes()), (2, &b"Basic YTpi=="[..]));
        assert_eq!(read["x-scope-orgid"], "team");
        assert!(headers("").unwrap().is_empty());
        for wrong in ["secret", "no name=1", "=1", "a=1%0d%0ab: 2"] {
            assert_eq!(headers(wrong), None, "{wrong}");
        }
    }
}
