//! Sends spans by OTLP/gRPC, again where the specification allows it (<https://opentelemetry.io/docs/specs/otlp/>, "Failures").

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::HeaderName;
use hyper::header::HeaderValue;
use hyper::http::uri::PathAndQuery;
use hypercache_tls::client::authorities;
use opentelemetry_otlp::OTEL_EXPORTER_OTLP_COMPRESSION;
use opentelemetry_otlp::OTEL_EXPORTER_OTLP_HEADERS;
use opentelemetry_otlp::OTEL_EXPORTER_OTLP_TRACES_COMPRESSION;
use opentelemetry_otlp::OTEL_EXPORTER_OTLP_TRACES_HEADERS;
use percent_encoding::percent_decode_str;
use prost::Message;
use tokio::time::Instant;
use tonic::Code;
use tonic::Status;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::transport::ClientTlsConfig;
use tonic::transport::Endpoint;
use tonic_types::StatusExt;

use crate::export::ExportSettings;
use crate::export::connector;
use crate::export::request::Request;
use crate::export::request::SizedCodec;

const METHOD: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
/// Attempts after the first.
const RETRIES: u32 = 3;
/// The pause before the first of them; each further one is twice as long, and up to this much longer by chance.
const PAUSE: Duration = Duration::from_millis(100);

/// The connection to a receiver, which is made when it is needed.
pub(super) struct Client {
    grpc: Grpc<Channel>,
    headers: MetadataMap,
    empty: Request,
    timeout: Duration,
}

impl Client {
    /// One that sends requests like `empty`, with the headers and the compression that OpenTelemetry's variables name. To be called in a runtime.
    ///
    /// # Errors
    /// Why settings or variables cannot be used.
    pub(super) fn new(settings: &ExportSettings, empty: Request) -> Result<Self, Box<dyn Error>> {
        if !settings.endpoint.contains("://") {
            return Err("the URL has no scheme; expected a URL such as http://localhost:4317".into());
        }
        let mut endpoint = Endpoint::from_shared(settings.endpoint.clone())?;
        if settings.endpoint.starts_with("https://") {
            let trusted = authorities(settings.ca_cert_file.as_deref())?;
            endpoint = endpoint.tls_config(ClientTlsConfig::new().trust_anchors(trusted.roots))?;
        }
        let is_local = settings.endpoint.starts_with("unix:");
        let grpc = Grpc::new(if is_local { endpoint.connect_lazy() } else { connector::channel(&endpoint) });
        let compression = variable([OTEL_EXPORTER_OTLP_TRACES_COMPRESSION, OTEL_EXPORTER_OTLP_COMPRESSION]);
        let grpc = match compression.trim().to_ascii_lowercase().as_str() {
            "" | "none" => grpc,
            "gzip" => grpc.send_compressed(CompressionEncoding::Gzip),
            other => {
                return Err(
                    format!("{OTEL_EXPORTER_OTLP_COMPRESSION} must be gzip or none, not {other}").into()
                );
            }
        };
        // What is wrong is not quoted: it may be a secret.
        let headers = headers(&variable([OTEL_EXPORTER_OTLP_TRACES_HEADERS, OTEL_EXPORTER_OTLP_HEADERS]))
            .ok_or_else(|| {
                format!("{OTEL_EXPORTER_OTLP_HEADERS} must be a comma-separated list of name=value pairs")
            })?;
        Ok(Self { grpc, headers: MetadataMap::from_headers(headers), empty, timeout: settings.timeout })
    }

    /// Has the receiver take encoded spans, all attempts within the timeout.
    ///
    /// # Errors
    /// Why the last attempt has failed.
    pub(super) async fn export(&mut self, spans: &Arc<Vec<Vec<u8>>>) -> Result<(), String> {
        let (until, mut retries) = (Instant::now() + self.timeout, 0);
        loop {
            let attempt = tokio::time::timeout_at(until, self.attempt(spans)).await;
            let Err(status) = attempt.map_err(|_| "the export timed out")? else { return Ok(()) };
            match pause_after(&status, retries).filter(|pause| *pause < until - Instant::now()) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return Err(format!("{:?}: {}", status.code(), status.message())),
            }
            retries += 1;
        }
    }

    async fn attempt(&mut self, spans: &Arc<Vec<Vec<u8>>>) -> Result<(), Status> {
        self.grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let mut request = tonic::Request::new(self.empty.with(spans));
        *request.metadata_mut() = self.headers.clone();
        let codec = SizedCodec(request.get_ref().encoded_len());
        self.grpc.unary(request, PathAndQuery::from_static(METHOD), codec).await.map(drop)
    }
}

/// The first of these variables that says anything.
fn variable(names: [&str; 2]) -> String {
    names
        .iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|value| !value.is_empty())
        .unwrap_or_default()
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

/// How long to wait before another attempt, after so many beside the first; none: there is to be no other.
fn pause_after(status: &Status, retries: u32) -> Option<Duration> {
    let asked = status.get_details_retry_info().and_then(|info| info.retry_delay);
    let may_pass = match status.code() {
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unavailable
        | Code::DataLoss => true,
        Code::ResourceExhausted => asked.is_some(),
        _ => false,
    };
    (may_pass && retries < RETRIES)
        .then(|| asked.unwrap_or_default().max(PAUSE * (1 << retries) + PAUSE.mul_f64(rand::random())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic_types::ErrorDetails;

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

    #[test]
    fn only_what_may_pass_is_tried_again_and_no_sooner_than_asked() {
        let away = Status::unavailable("");
        assert!((PAUSE * 4..=PAUSE * 5).contains(&pause_after(&away, 2).unwrap()));
        assert_eq!(pause_after(&away, RETRIES), None);
        assert_eq!(pause_after(&Status::unauthenticated(""), 0), None);
        assert_eq!(pause_after(&Status::resource_exhausted(""), 0), None);
        let later = Some(Duration::from_secs(3));
        let throttled =
            Status::with_error_details(Code::ResourceExhausted, "", ErrorDetails::with_retry_info(later));
        assert_eq!(pause_after(&throttled, 0), later);
    }
}
