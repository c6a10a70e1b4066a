//! An OTLP receiver for all three signals, over gRPC or HTTP. It decodes with the generated protocol types.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::HeaderMap;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hypercache_fixtures::certificates::Authority;
use opentelemetry_proto::tonic::collector::logs::v1 as logs;
use opentelemetry_proto::tonic::collector::metrics::v1 as metrics;
use opentelemetry_proto::tonic::collector::trace::v1 as traces;
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::metrics::v1::Metric;
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use prost::Message;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::transport;
use tonic_types::{ErrorDetails, StatusExt as _};

/// What one signal has delivered, and how to answer it.
#[derive(Default)]
pub struct Inbox<T> {
    pub items: Vec<T>,
    pub headers: HeaderMap,
    /// Answers the next request with a retryable error that asks for a pause of this many seconds.
    unavailable: Option<u64>,
    /// The number of items still to be rejected, one per request.
    reject: u32,
}

impl<T> Inbox<T> {
    pub fn fail_once_then_reject_one(&mut self, pause_seconds: u64) {
        (self.unavailable, self.reject) = (Some(pause_seconds), 1);
    }

    /// Returns the number of rejected items and the message, or the pause if the receiver is unavailable.
    fn receive(&mut self, headers: HeaderMap, items: impl Iterator<Item = T>) -> Result<(i64, String), u64> {
        self.unavailable.take().map_or(Ok(()), Err)?;
        let rejected = self.reject.min(1);
        self.reject -= rejected;
        self.headers = headers;
        self.items.extend(items.skip(rejected as usize));
        Ok((rejected.into(), "over quota".repeat(rejected as usize)))
    }
}

#[derive(Clone, Default)]
pub struct Inboxes {
    pub spans: Arc<Mutex<Inbox<Span>>>,
    pub metrics: Arc<Mutex<Inbox<Metric>>>,
    pub logs: Arc<Mutex<Inbox<LogRecord>>>,
}

macro_rules! service {
    ($inbox:ident, $service:path, $module:ident: $request:ident, $response:ident, $partial:ident, $rejected:ident,
     $resources:ident.$scopes:ident.$items:ident) => {
        impl Inboxes {
            fn $inbox(
                &self,
                headers: HeaderMap,
                request: $module::$request,
            ) -> Result<$module::$response, u64> {
                let resource = request.$resources[0].resource.as_ref().unwrap();
                assert!(resource.attributes.iter().any(|attribute| attribute.key == "service.node.name"));
                let scopes = request.$resources.into_iter().flat_map(|resource| resource.$scopes);
                let items = scopes.flat_map(|scope| scope.$items);
                let ($rejected, error_message) = self.$inbox.lock().receive(headers, items)?;
                let partial_success = Some($module::$partial { $rejected, error_message });
                Ok($module::$response { partial_success })
            }
        }

        #[tonic::async_trait]
        impl $service for Inboxes {
            async fn export(
                &self,
                request: tonic::Request<$module::$request>,
            ) -> Result<tonic::Response<$module::$response>, tonic::Status> {
                let (metadata, _, request) = request.into_parts();
                let response = self.$inbox(metadata.into_headers(), request);
                response.map(tonic::Response::new).map_err(|seconds| {
                    let details = ErrorDetails::with_retry_info(Some(Duration::from_secs(seconds)));
                    tonic::Status::with_error_details(tonic::Code::Unavailable, "restarting", details)
                })
            }
        }
    };
}

service!(spans, traces::trace_service_server::TraceService,
    traces: ExportTraceServiceRequest, ExportTraceServiceResponse, ExportTracePartialSuccess,
    rejected_spans, resource_spans.scope_spans.spans);

service!(metrics, metrics::metrics_service_server::MetricsService,
    metrics: ExportMetricsServiceRequest, ExportMetricsServiceResponse, ExportMetricsPartialSuccess,
    rejected_data_points, resource_metrics.scope_metrics.metrics);

service!(logs, logs::logs_service_server::LogsService,
    logs: ExportLogsServiceRequest, ExportLogsServiceResponse, ExportLogsPartialSuccess,
    rejected_log_records, resource_logs.scope_logs.log_records);

pub struct Receiver {
    pub protocol: &'static str,
    /// The base URL.
    pub endpoint: String,
    pub got: Inboxes,
    _runtime: tokio::runtime::Runtime,
}

impl Receiver {
    /// With a certificate authority, the receiver requires mutual TLS.
    pub fn start(protocol: &'static str, authority: Option<&Authority>) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let scheme = if authority.is_some() { "https" } else { "http" };
        let (mut endpoint, got) =
            (format!("{scheme}://{}", listener.local_addr().unwrap()), Inboxes::default());
        let pems = authority.map(|authority| {
            let files = authority.sign(&["127.0.0.1"]);
            [authority.file(), files.cert, files.key].map(|path| std::fs::read(path).unwrap())
        });
        if protocol == "grpc" {
            runtime.spawn(serve_grpc(listener, pems, got.clone()));
        } else {
            endpoint += "/otlp";
            runtime.spawn(serve_http(listener, pems.map(acceptor), got.clone()));
        }
        Self { protocol, endpoint, got, _runtime: runtime }
    }
}

async fn serve_grpc(listener: TcpListener, pems: Option<[Vec<u8>; 3]>, got: Inboxes) {
    let mut server = transport::Server::builder();
    if let Some([ca, cert, key]) = pems {
        let tls = transport::ServerTlsConfig::new().identity(transport::Identity::from_pem(cert, key));
        server = server.tls_config(tls.client_ca_root(transport::Certificate::from_pem(ca))).unwrap();
    }
    server
        .add_service(
            traces::trace_service_server::TraceServiceServer::new(got.clone())
                .accept_compressed(Gzip)
                .send_compressed(Gzip),
        )
        .add_service(
            metrics::metrics_service_server::MetricsServiceServer::new(got.clone()).accept_compressed(Gzip),
        )
        .add_service(logs::logs_service_server::LogsServiceServer::new(got).accept_compressed(Gzip))
        .serve_with_incoming(transport::server::TcpIncoming::from(listener))
        .await
        .unwrap();
}

fn acceptor([ca, cert, key]: [Vec<u8>; 3]) -> TlsAcceptor {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&ca).unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier =
        rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone())
            .build()
            .unwrap();
    let (cert, key) =
        (CertificateDer::from_pem_slice(&cert).unwrap(), PrivateKeyDer::from_pem_slice(&key).unwrap());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier);
    Arc::new(config.with_single_cert(vec![cert], key).unwrap()).into()
}

async fn serve_http(listener: TcpListener, tls: Option<TlsAcceptor>, got: Inboxes) {
    while let Ok((stream, _)) = listener.accept().await {
        let (tls, got) = (tls.clone(), got.clone());
        tokio::spawn(async move {
            let stream = match tls {
                Some(tls) => Either::Left(tls.accept(stream).await.ok()?),
                None => Either::Right(stream),
            };
            let service = hyper::service::service_fn(move |request| respond(request, got.clone()));
            http1::Builder::new().serve_connection(TokioIo::new(stream), service).await.ok()
        });
    }
}

async fn respond(
    request: hyper::Request<Incoming>,
    got: Inboxes,
) -> hyper::Result<hyper::Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let (headers, mut body) = (head.headers, body.collect().await?.to_bytes());
    assert!(head.method == "POST" && headers.contains_key("host"));
    assert_eq!(headers["content-type"], "application/x-protobuf");
    if headers.contains_key("content-encoding") {
        let mut plain = Vec::new();
        flate2::read::GzDecoder::new(&body[..]).read_to_end(&mut plain).unwrap();
        body = plain.into();
    }
    let response = hyper::Response::builder();
    let encoded = match head.uri.path() {
        "/otlp/v1/traces" => got.spans(headers, Message::decode(body).unwrap()).map(|ok| ok.encode_to_vec()),
        "/otlp/v1/metrics" => {
            got.metrics(headers, Message::decode(body).unwrap()).map(|ok| ok.encode_to_vec())
        }
        "/otlp/v1/logs" => got.logs(headers, Message::decode(body).unwrap()).map(|ok| ok.encode_to_vec()),
        _ => return Ok(response.status(404).body("no such path".into()).unwrap()),
    };
    let response = match encoded {
        Ok(_) => response,
        Err(seconds) => response.status(503).header("retry-after", seconds).header("connection", "close"),
    };
    Ok(response.body(encoded.unwrap_or_default().into()).unwrap())
}
