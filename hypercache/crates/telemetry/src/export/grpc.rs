//! The OTLP/gRPC transport.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use hyper::http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use hypercache_config::otlp::Signal;
use hypercache_tls::http::Server;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use tonic_types::StatusExt;

use crate::export::USER_AGENT;
use crate::export::client::Export;
use crate::export::response::{Failure, PartialSuccess, Response};
use crate::export::settings::Settings;

/// A channel that connects on first use.
pub(super) struct GrpcTransport {
    client: Grpc<Channel>,
    method: PathAndQuery,
    headers: MetadataMap,
}

impl GrpcTransport {
    /// Must be called inside a runtime.
    pub(super) fn new(settings: &Settings) -> Result<Self, Box<dyn Error>> {
        let server = Arc::new(Server::new(&settings.url, &settings.credentials, &["h2"])?);
        let connect = tower::service_fn(move |_| {
            let server = server.clone();
            async move { server.connect().await.map(TokioIo::new) }
        });
        // The connector encrypts, and describes certificate errors in plain words. For an endpoint with `https`, tonic
        // would encrypt again.
        let endpoint = Endpoint::from_static("http://unused").origin(settings.url.parse()?);
        let channel = endpoint.user_agent(USER_AGENT)?.connect_with_connector_lazy(connect);
        // A receiver may compress its response to a compressed request.
        let client = Grpc::new(channel).accept_compressed(CompressionEncoding::Gzip);
        let service = match settings.signal {
            Signal::Traces => "trace.v1.TraceService",
            Signal::Metrics => "metrics.v1.MetricsService",
            Signal::Logs => "logs.v1.LogsService",
        };
        Ok(Self {
            client: if settings.gzip { client.send_compressed(CompressionEncoding::Gzip) } else { client },
            method: format!("/opentelemetry.proto.collector.{service}/Export").parse()?,
            headers: MetadataMap::from_headers(settings.headers.clone()),
        })
    }

    /// Sends a request once.
    pub(super) async fn send(&mut self, export: Export) -> Result<PartialSuccess, Failure> {
        self.client.ready().await.map_err(|error| Failure::transient(error.to_string()))?;
        let request = Request::from_parts(self.headers.clone(), Default::default(), export);
        let codec = ProstCodec::<Export, Response>::default();
        Ok(self.client.unary(request, self.method.clone(), codec).await?.into_inner().partial_success)
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let asked = status.get_details_retry_info().and_then(|info| info.retry_delay);
        let retry_after = match status.code() {
            Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unavailable
            | Code::DataLoss => Some(asked.unwrap_or_default()),
            Code::ResourceExhausted => asked,
            // tonic reports a broken connection with these codes. A receiver's status has no source.
            Code::Unknown | Code::Internal if status.source().is_some() => Some(Duration::ZERO),
            _ => None,
        };
        let cause = hypercache_tls::tls_cause(&status).unwrap_or_else(|| status.message().to_owned());
        // `Debug` prints the standard name of a gRPC status code.
        Self { message: format!("{:?}: {cause}", status.code()), retry_after }
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    #[test]
    fn only_the_specified_codes_are_retried_and_no_sooner_than_asked() {
        let later = Some(Duration::from_secs(3));
        for (asked, expected) in [(None, &[1, 4, 10, 11, 14, 15][..]), (later, &[1, 4, 8, 10, 11, 14, 15])] {
            let status =
                |code: i32| Status::with_error_details(code.into(), "", ErrorDetails::with_retry_info(asked));
            for code in 1..=16 {
                let delay = expected.contains(&code).then(|| asked.unwrap_or_default());
                assert_eq!(Failure::from(status(code)).retry_after, delay, "{code}");
            }
        }
    }
}
