//! Exports one batch, with retries.
//!
//! The `opentelemetry-otlp` exporters do not fit: they forget a `Retry-After` when its batch is dropped, hide partial
//! success, and accept only metrics that the SDK aggregated.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use hypercache_base::backoff::Backoff;
use hypercache_system::background::Yielder;
use opentelemetry::InstrumentationScope;
use opentelemetry_proto::tonic::common::v1 as common;
use opentelemetry_proto::tonic::metrics::v1::Metric;
use opentelemetry_proto::tonic::resource::v1 as otlp;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_sdk::Resource;
use prost::Message;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::export::grpc::GrpcTransport;
use crate::export::http::HttpTransport;
use crate::export::logs;
use crate::export::response::{Failure, PartialSuccess};
use crate::export::settings::Settings;

/// Attempts after the first.
const RETRIES: u32 = 3;
/// The pause after a first failure.
const PAUSE: Duration = Duration::from_millis(100);
const BACKOFF: Backoff = Backoff::new(PAUSE, Duration::from_secs(4));
/// The longest pause that a receiver can ask for.
const THROTTLE_MAX: Duration = Duration::from_secs(3600);

/// The items of one request. A queue fills only the field of its signal.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) spans: Vec<Vec<u8>>,
    pub(super) lines: Vec<Vec<u8>>,
    pub(super) metrics: Vec<Metric>,
}

/// An `Export*ServiceRequest` with one encoded resource. All three signals use the same field number.
#[derive(Clone, Message)]
pub(super) struct Export {
    #[prost(bytes = "bytes", tag = "1")]
    resource: Bytes,
}

/// A `ResourceSpans`, `ResourceLogs` or `ResourceMetrics` with one scope.
#[derive(Message)]
struct OfResource {
    #[prost(message, required, tag = "1")]
    resource: otlp::Resource,
    #[prost(message, required, tag = "2")]
    scope: OfScope,
}

/// A `ScopeSpans`, `ScopeLogs` or `ScopeMetrics`. Its items are encoded beforehand, so that the thread can yield between them.
#[derive(Message)]
struct OfScope {
    #[prost(message, required, tag = "1")]
    scope: common::InstrumentationScope,
    #[prost(bytes = "vec", repeated, tag = "2")]
    items: Vec<Vec<u8>>,
}

/// A stop request, with the time by which the exports must end.
#[derive(Clone)]
pub(super) struct Stop(pub(super) watch::Receiver<Option<std::time::Instant>>);

impl Stop {
    pub(super) async fn requested(&mut self) -> Instant {
        let until = self.0.wait_for(Option::is_some).await.ok().and_then(|until| *until);
        until.map_or_else(Instant::now, Instant::from)
    }
}

enum Transport {
    Grpc(Box<GrpcTransport>),
    Http(Box<HttpTransport>),
}

/// Sends one signal to its receiver. A pause after a failure also holds back later batches.
pub(super) struct Client {
    transport: Transport,
    resource: otlp::Resource,
    scope: InstrumentationScope,
    timeout: Duration,
    stop: Stop,
    /// Consecutive retryable failures.
    failures: u32,
    backoff_end: Instant,
    /// The end of the pause that the receiver asked for.
    throttle_end: Instant,
}

impl Client {
    /// Must be called inside a runtime.
    pub(super) fn new(
        settings: &Settings,
        resource: &Resource,
        scope: &InstrumentationScope,
        stop: Stop,
    ) -> Result<Self, Box<dyn Error>> {
        let transport = if settings.is_http {
            Transport::Http(Box::new(HttpTransport::new(settings)?))
        } else {
            Transport::Grpc(Box::new(GrpcTransport::new(settings)?))
        };
        let attributes = ResourceAttributesWithSchema::from(resource).attributes.0;
        Ok(Self {
            transport,
            resource: otlp::Resource { attributes, ..Default::default() },
            scope: scope.clone(),
            timeout: settings.timeout,
            stop,
            failures: 0,
            backoff_end: Instant::now(),
            throttle_end: Instant::now(),
        })
    }

    /// Exports a batch. The timeout covers all attempts, but not the pauses that the receiver asks for; `throttled`
    /// gets the reason for each of those. An error describes the last attempt.
    pub(super) async fn export(
        &mut self,
        batch: Batch,
        mut throttled: impl FnMut(&str),
    ) -> Result<PartialSuccess, String> {
        self.pause().await?;
        let export = self.encode(batch);
        let (mut until, mut retries) = (Instant::now() + self.timeout, 0);
        loop {
            let result = timeout_at(until, self.send(&export)).await.map_err(|_| "the export timed out")?;
            let Err(Failure { message, retry_after: Some(asked) }) = result else {
                self.failures = 0;
                return result.map_err(|failure| failure.message);
            };
            let (now, asked) = (Instant::now(), asked.min(THROTTLE_MAX));
            self.backoff_end = now + BACKOFF.delay(self.failures).mul_f64(1.0 + rand::random::<f64>() / 2.0);
            (self.throttle_end, self.failures) = (now + asked, self.failures.saturating_add(1));
            until += asked;
            if retries == RETRIES || self.backoff_end >= until {
                return Err(message);
            }
            if !asked.is_zero() {
                throttled(&message);
            }
            self.pause().await?;
            retries += 1;
        }
    }

    /// Waits until the next request may be sent. A stop shortens only the backoff.
    async fn pause(&mut self) -> Result<(), &'static str> {
        let end = self.backoff_end.max(self.throttle_end);
        if end > Instant::now()
            && let Ok(until) = timeout_at(end, self.stop.requested()).await
        {
            if until < self.throttle_end {
                return Err("the node stops before the receiver accepts requests again");
            }
            sleep_until(end.min(Instant::now() + PAUSE).max(self.throttle_end)).await;
        }
        Ok(())
    }

    async fn send(&mut self, export: &Export) -> Result<PartialSuccess, Failure> {
        match &mut self.transport {
            Transport::Grpc(grpc) => grpc.send(export.clone()).await,
            Transport::Http(http) => http.send(export.encode_to_vec()).await,
        }
    }

    fn encode(&self, Batch { spans, lines, metrics }: Batch) -> Export {
        let (mut items, mut yielder) = (spans, Yielder::begin());
        let lines = lines.into_iter().map(|line| logs::record(&line).encode_to_vec());
        let metrics = metrics.into_iter().map(|metric| metric.encode_to_vec());
        items.extend(lines.chain(metrics).inspect(|_| yielder.step()));
        let scope = OfScope { scope: (&self.scope, None).into(), items };
        Export { resource: OfResource { resource: self.resource.clone(), scope }.encode_to_vec().into() }
    }
}
