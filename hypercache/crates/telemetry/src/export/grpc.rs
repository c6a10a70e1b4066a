//! The OTLP/gRPC transport.

use std::error::Error;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use hypercache_tls::http::Server;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_types::StatusExt;

use crate::export::response::{Failure, PartialSuccess};
use crate::export::settings::Settings;

/// A channel that connects on first use.
pub(super) struct GrpcTransport {
    pub(super) channel: Channel,
    pub(super) headers: MetadataMap,
    gzip: bool,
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
        let channel = endpoint.connect_with_connector_lazy(connect);
        Ok(Self {
            channel,
            headers: MetadataMap::from_headers(settings.headers.clone()),
            gzip: settings.gzip,
        })
    }

    /// Sends metrics once.
    pub(super) async fn send(&self, request: ExportMetricsServiceRequest) -> Result<PartialSuccess, Failure> {
        // A receiver may compress its response to a compressed request.
        let client =
            MetricsServiceClient::new(self.channel.clone()).accept_compressed(CompressionEncoding::Gzip);
        let mut client = if self.gzip { client.send_compressed(CompressionEncoding::Gzip) } else { client };
        let request = Request::from_parts(self.headers.clone(), Default::default(), request);
        let partial = client.export(request).await?.into_inner().partial_success.unwrap_or_default();
        Ok(PartialSuccess { rejected: partial.rejected_data_points, message: partial.error_message })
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
            _ => None,
        };
        let cause = hypercache_tls::tls_cause(&status).unwrap_or_else(|| status.message().to_owned());
        // `Debug` prints the standard name of a gRPC status code.
        Self { message: format!("{:?}: {cause}", status.code()), retry_after }
    }
}
