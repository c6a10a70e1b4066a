//! One signal's bounded queue, and the thread that exports it one batch at a time.

use std::sync::Arc;
use std::time::Instant;

use hypercache_config as config;
use hypercache_config::otlp::Signal;
use hypercache_system::background;
use hypercache_tls::client::Credentials;
use opentelemetry::trace::Status;
use opentelemetry::{InstrumentationScope, Value};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SpanData;
use prost::Message as _;
use tokio::sync::{Notify, mpsc, watch};

use crate::emitter::Emitter;
use crate::error::TelemetryError;
use crate::export::client::{Batch, Client, Stop};
use crate::export::metrics::Chunk;
use crate::export::report::{Pending, Reporter};
use crate::export::settings::{Settings, Warnings};
use crate::message::limited;
use crate::own::{OwnMeters, Reason, Stage};

enum Outgoing {
    /// An encoded OTLP span.
    Span(Vec<u8>, Reason),
    Line(Vec<u8>),
    Metrics(Chunk),
}

/// Gives a span's texts the limits of log fields, because a client may have chosen them.
fn truncate_texts(span: &mut SpanData) {
    let of_events = span.events.events.iter_mut().flat_map(|event| &mut event.attributes);
    for attribute in span.attributes.iter_mut().chain(of_events) {
        if let Value::String(text) = &attribute.value
            && let kept = limited(attribute.key.as_str(), text.as_str())
            && kept.len() < text.as_str().len()
        {
            attribute.value = kept.to_owned().into();
        }
    }
    if let Status::Error { description } = &mut span.status {
        let length = limited("error.message", description).len();
        description.to_mut().truncate(length);
    }
}

/// The sending side. It never blocks: an item that does not fit is dropped and counted.
pub(crate) struct ExportQueue {
    signal: Signal,
    sender: mpsc::Sender<Outgoing>,
    /// This many items make a batch `complete`.
    batch: usize,
    complete: Arc<Notify>,
    stop: watch::Sender<Option<Instant>>,
    finished: crossbeam_channel::Receiver<()>,
    own: Arc<OwnMeters>,
}

impl ExportQueue {
    /// Starts the exporting thread, unless the signal is not exported. Only an unusable `ca_cert_file` is an error:
    /// the other inputs may come from variables that are meant for another program.
    pub(super) fn start(
        config: &config::Telemetry,
        signal: Signal,
        (resource, scope): (&Resource, &InstrumentationScope),
        own: &Arc<OwnMeters>,
        emitter: &Arc<Emitter>,
        warnings: &mut Warnings,
    ) -> Result<Option<Arc<Self>>, TelemetryError> {
        let Some(to) = config.destination(signal) else { return Ok(None) };
        if let Some(file) = config.tracing.ca_cert_file.as_ref().filter(|_| to.url.starts_with("https://")) {
            let credentials = Credentials { ca_cert_files: vec![file.clone()], ..Default::default() };
            let unusable = |reason| TelemetryError::Endpoint { endpoint: to.url.clone(), reason };
            credentials.client().map_err(|error| unusable(error.to_string()))?;
        }
        let (stop, stopped) = watch::channel(None);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let built = Settings::new(config, signal, &to, warnings).and_then(|settings| {
            let _inside = runtime.enter();
            let exporter = Client::new(&settings, resource, scope, Stop(stopped.clone()));
            Ok((exporter.map_err(|error| error.to_string())?, settings))
        });
        let (exporter, settings) = match built {
            Ok(built) => built,
            Err(reason) => {
                warnings.insert(format!("{} are not exported: {reason}", signal.name()));
                return Ok(None);
            }
        };
        let (sender, receiver) = mpsc::channel(settings.queue.max(1));
        let (done, finished) = crossbeam_channel::bounded(1);
        let (batch, complete) = (settings.batch, Arc::<Notify>::default());
        let task = Task {
            complete: Arc::clone(&complete),
            exporter,
            settings,
            own: own.clone(),
            emitter: emitter.clone(),
            reporter: Reporter::default(),
        };
        let name = match signal {
            Signal::Traces => "hc-spans",
            Signal::Metrics => "hc-otlp-metrics",
            Signal::Logs => "hc-otlp-logs",
        };
        background::spawn(name, move || {
            runtime.block_on(task.run(receiver, Stop(stopped)));
            done.try_send(()).ok();
        })?;
        let own = own.clone();
        Ok(Some(Arc::new(Self { signal, sender, batch, complete, stop, finished, own })))
    }

    /// Encodes the span while it is in the CPU cache, which also makes it one small allocation.
    pub(crate) fn push(&self, mut span: SpanData, reason: Reason) {
        self.offer(1, Some(reason), || {
            truncate_texts(&mut span);
            Outgoing::Span(Span::from(span).encode_to_vec(), reason)
        });
    }

    pub(crate) fn push_line(&self, line: &[u8]) {
        self.offer(1, None, || Outgoing::Line(line.to_vec()));
    }

    pub(super) fn push_metrics(&self, chunk: Chunk) {
        self.offer(chunk.points as u64, None, || Outgoing::Metrics(chunk));
    }

    fn offer(&self, items: u64, reason: Option<Reason>, make: impl FnOnce() -> Outgoing) {
        if let Err(refused) = self.sender.try_reserve().map(|slot| slot.send(make())) {
            let stage = match refused {
                mpsc::error::TrySendError::Full(()) => Stage::QueueFull,
                mpsc::error::TrySendError::Closed(()) => Stage::Shutdown,
            };
            self.own.items_lost(self.signal, stage, items);
            if let Some(reason) = reason {
                self.own.span_dropped(reason, stage);
            }
        } else if self.waiting() >= self.batch {
            self.complete.notify_one();
        }
    }

    /// Waits for the thread to end after `stop`.
    pub(super) fn join(&self, until: Instant) {
        self.finished.recv_deadline(until).ok();
    }

    pub(crate) fn waiting(&self) -> usize {
        self.sender.max_capacity() - self.sender.capacity()
    }

    pub(crate) fn capacity(&self) -> usize {
        self.sender.max_capacity()
    }

    /// Asks the thread to export the queued items by `until`, and to exit.
    pub(super) fn stop(&self, until: Instant) {
        self.stop.send_replace(Some(until));
    }
}

struct Task {
    complete: Arc<Notify>,
    exporter: Client,
    settings: Settings,
    own: Arc<OwnMeters>,
    emitter: Arc<Emitter>,
    reporter: Reporter,
}

impl Task {
    async fn run(mut self, mut receiver: mpsc::Receiver<Outgoing>, mut stop: Stop) {
        let until = loop {
            // Waking up for each span would cost more than the span.
            let complete = async {
                while receiver.len() < self.settings.batch.max(1) {
                    self.complete.notified().await;
                }
            };
            tokio::select! {
                biased;
                until = stop.requested() => break until,
                _ = tokio::time::timeout(self.settings.flush_interval, complete) => {}
            }
            let batch = self.next_batch(&mut receiver);
            if !batch.is_empty() {
                // A cancelled export counts its items as dropped.
                tokio::select! {
                    () = self.export_one(batch) => {}
                    () = async { tokio::time::sleep_until(stop.requested().await).await } => {}
                }
            }
        };
        self.drain(receiver, until.into_std()).await;
    }

    fn next_batch(&self, receiver: &mut mpsc::Receiver<Outgoing>) -> Vec<Outgoing> {
        std::iter::from_fn(|| receiver.try_recv().ok()).take(self.settings.batch.max(1)).collect()
    }

    async fn export_one(&mut self, batch: Vec<Outgoing>) {
        let (batch, pending) = self.unpack(batch, Stage::ExportFailed);
        let began = Instant::now();
        let throttled = |message: &str| self.reporter.log_failure(message, &self.settings, &self.emitter);
        let result = self.exporter.export(batch, throttled).await;
        if self.settings.signal == Signal::Traces {
            let duration = if result.is_ok() { &self.own.export_ok } else { &self.own.export_failed };
            duration.record(began.elapsed().as_secs_f64());
        }
        self.reporter.report(result, pending, &self.settings, &self.emitter);
    }

    /// Builds a request's content. Its items count as lost at `stage` unless the receiver accepts them.
    fn unpack(&self, queued: Vec<Outgoing>, stage: Stage) -> (Batch, Pending) {
        let (mut batch, mut reasons, mut points) = (Batch::default(), Vec::new(), 0);
        for outgoing in queued {
            match outgoing {
                Outgoing::Span(span, reason) => {
                    batch.spans.push(span);
                    reasons.push(reason);
                }
                Outgoing::Line(line) => batch.lines.push(line),
                Outgoing::Metrics(chunk) => {
                    batch.metrics.extend(chunk.metrics);
                    points += chunk.points;
                }
            }
        }
        let items = (points + reasons.len() + batch.lines.len()) as u64;
        (batch, Pending { own: self.own.clone(), signal: self.settings.signal, items, reasons, stage })
    }

    /// Exports what is left, as long as there is time; the rest is dropped and counted.
    async fn drain(mut self, mut receiver: mpsc::Receiver<Outgoing>, until: Instant) {
        receiver.close();
        loop {
            let batch = self.next_batch(&mut receiver);
            if batch.is_empty() {
                return;
            }
            if Instant::now() >= until {
                drop(self.unpack(batch, Stage::Shutdown));
            } else {
                tokio::time::timeout_at(until.into(), self.export_one(batch)).await.ok();
            }
        }
    }
}
