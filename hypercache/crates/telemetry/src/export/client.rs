//! Exports one batch, with retries.
//!
//! Spans and logs use the `opentelemetry-otlp` exporters. Metrics cannot, because that crate's metric exporter accepts
//! only data that the SDK aggregated.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use hypercache_config::otlp::Signal;
use hypercache_system::background::Yielder;
use opentelemetry::InstrumentationScope;
use opentelemetry_otlp::{
    Compression, LogExporter, Protocol, SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig,
};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1 as otlp;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::logs::{LogBatch, LogExporter as _};
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use prost::Message;
use tokio::time::Instant;

use crate::export::grpc::GrpcTransport;
use crate::export::http::HttpTransport;
use crate::export::logs::LogConverter;
use crate::export::response::{Failure, PartialSuccess};
use crate::export::settings::Settings;

/// The items of one request. A queue fills only the field of its signal.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) spans: Vec<SpanData>,
    pub(super) lines: Vec<Vec<u8>>,
    pub(super) metrics: Vec<Metric>,
}

enum Exporter {
    Spans(SpanExporter),
    Logs(LogExporter, LogConverter),
    Metrics(otlp::Resource),
}

enum Transport {
    Grpc(Box<GrpcTransport>),
    Http(Arc<HttpTransport>),
}

/// Sends one signal to its receiver.
pub(super) struct Client {
    exporter: Exporter,
    transport: Transport,
    scope: InstrumentationScope,
    timeout: Duration,
}

impl Client {
    /// Must be called inside a runtime.
    pub(super) fn new(
        settings: &Settings,
        resource: &Resource,
        scope: &InstrumentationScope,
    ) -> Result<Self, Box<dyn Error>> {
        let transport = if settings.is_http {
            Transport::Http(Arc::new(HttpTransport::new(settings)?))
        } else {
            Transport::Grpc(Box::new(GrpcTransport::new(settings)?))
        };
        let exporter = match settings.signal {
            Signal::Traces => {
                let builder = SpanExporter::builder();
                let mut exporter = match &transport {
                    Transport::Grpc(grpc) => over_grpc(builder.with_tonic(), settings, grpc).build(),
                    Transport::Http(http) => over_http(builder.with_http(), settings, http).build(),
                }?;
                exporter.set_resource(resource);
                Exporter::Spans(exporter)
            }
            Signal::Logs => {
                let builder = LogExporter::builder();
                let mut exporter = match &transport {
                    Transport::Grpc(grpc) => over_grpc(builder.with_tonic(), settings, grpc).build(),
                    Transport::Http(http) => over_http(builder.with_http(), settings, http).build(),
                }?;
                exporter.set_resource(resource);
                Exporter::Logs(exporter, LogConverter::new())
            }
            Signal::Metrics => {
                let attributes = ResourceAttributesWithSchema::from(resource).attributes.0;
                Exporter::Metrics(otlp::Resource { attributes, ..Default::default() })
            }
        };
        Ok(Self { exporter, transport, scope: scope.clone(), timeout: settings.timeout })
    }

    /// Exports a batch. The timeout covers all attempts, and an error describes the last one.
    pub(super) async fn export(&self, batch: Batch) -> Result<PartialSuccess, String> {
        let until = Instant::now() + self.timeout;
        let sent = tokio::time::timeout_at(until, self.send(batch, until)).await;
        sent.map_err(|_| "the export timed out")?.map_err(|failure| failure.message)
    }

    async fn send(&self, batch: Batch, until: Instant) -> Result<PartialSuccess, Failure> {
        let exported = match &self.exporter {
            Exporter::Spans(exporter) => exporter.export(batch.spans).await,
            Exporter::Logs(exporter, converter) => {
                let mut yielder = Yielder::begin();
                let lines = batch.lines.into_iter().inspect(|_| yielder.step());
                let records: Vec<_> = lines.map(|line| converter.record(&line)).collect();
                let scoped: Vec<_> = records.iter().map(|record| (record, &self.scope)).collect();
                exporter.export(LogBatch::new(&scoped)).await
            }
            Exporter::Metrics(resource) => {
                let scope = Some((&self.scope, None).into());
                let scope_metrics =
                    vec![ScopeMetrics { scope, metrics: batch.metrics, ..Default::default() }];
                let all =
                    ResourceMetrics { resource: Some(resource.clone()), scope_metrics, ..Default::default() };
                let request = ExportMetricsServiceRequest { resource_metrics: vec![all] };
                return self.transport.send_metrics(&request, until).await;
            }
        };
        // The exporters return neither partial success nor the receiver's message. Only HTTP lets us see the response.
        if let Transport::Http(http) = &self.transport
            && let Some(result) = http.take_latest()
        {
            return result;
        }
        exported.map(|()| PartialSuccess::default()).map_err(Failure::from)
    }
}

impl Transport {
    async fn send_metrics(
        &self,
        request: &ExportMetricsServiceRequest,
        until: Instant,
    ) -> Result<PartialSuccess, Failure> {
        let mut retries = 0;
        loop {
            let result = match self {
                Self::Grpc(grpc) => grpc.send(request.clone()).await,
                Self::Http(http) => http.send(request.encode_to_vec()).await,
            };
            match result.as_ref().err().and_then(|failure| failure.pause(retries)) {
                Some(pause) if pause < until - Instant::now() => tokio::time::sleep(pause).await,
                _ => return result,
            }
            retries += 1;
        }
    }
}

fn over_grpc<B: WithExportConfig + WithTonicConfig>(
    builder: B,
    settings: &Settings,
    grpc: &GrpcTransport,
) -> B {
    let builder = builder
        .with_timeout(settings.timeout)
        .with_channel(grpc.channel.clone())
        .with_metadata(grpc.headers.clone());
    if settings.gzip { builder.with_compression(Compression::Gzip) } else { builder }
}

fn over_http<B: WithExportConfig + WithHttpConfig>(
    builder: B,
    settings: &Settings,
    http: &Arc<HttpTransport>,
) -> B {
    let builder = builder
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(&settings.url)
        .with_timeout(settings.timeout)
        .with_shared_http_client(http.clone());
    if settings.gzip { builder.with_compression(Compression::Gzip) } else { builder }
}
