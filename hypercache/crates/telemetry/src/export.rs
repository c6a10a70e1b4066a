//! The way of spans out of the process: a bounded queue, batches, one export at a time on a thread and runtime of
//! their own. A receiver that is slow, dead or absent costs dropped spans, which are counted, and nothing else.

mod client;
mod connector;
mod request;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use hypercache_system::background;
use hypercache_system::background::Courtesy;
use opentelemetry::InstrumentationScope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SpanData;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::mpsc;
use tokio::sync::oneshot;

use crate::error::TelemetryError;
use crate::events::telemetry::SpanExportFailed;
use crate::events::telemetry::TelemetryRecovered;
use crate::export::client::Client;
use crate::export::request::Request;
use crate::own::OwnMeters;
use crate::own::Reason;
use crate::own::Stage;
use crate::voice::Voice;

/// Time between two lines about a receiver that does not take spans.
const TELL_INTERVAL: Duration = Duration::from_secs(60);

/// How and where to.
#[derive(Debug, Clone)]
pub(super) struct ExportSettings {
    pub(super) endpoint: String,
    pub(super) ca_cert_file: Option<PathBuf>,
    pub(super) timeout: Duration,
    pub(super) queue: usize,
    pub(super) batch: usize,
    pub(super) flush_interval: Duration,
}

/// An encoded span on its way, with why it was kept.
struct Outgoing {
    span: Vec<u8>,
    reason: Reason,
}

/// The entrance of the span queue.
pub(super) struct SpanQueue {
    sender: mpsc::Sender<Outgoing>,
    /// So many spans make a batch `complete`.
    batch: usize,
    complete: Arc<Notify>,
    stop: Mutex<Option<oneshot::Sender<Instant>>>,
    own: Arc<OwnMeters>,
}

impl SpanQueue {
    /// Starts the exporting thread.
    pub(super) fn start(
        settings: ExportSettings,
        (resource, scope): (&Resource, &InstrumentationScope),
        own: &Arc<OwnMeters>,
        voice: &Arc<Voice>,
    ) -> Result<(Arc<Self>, crossbeam_channel::Receiver<()>), TelemetryError> {
        let (sender, receiver) = mpsc::channel(settings.queue.max(1));
        let (stop, stopped) = oneshot::channel();
        let (done, finished) = crossbeam_channel::bounded(1);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let exporter = {
            let _inside = runtime.enter();
            Client::new(&settings, Request::new(resource, scope)).map_err(|error| {
                TelemetryError::Endpoint { endpoint: settings.endpoint.clone(), reason: error.to_string() }
            })?
        };
        let (batch, complete) = (settings.batch, Arc::<Notify>::default());
        let task = Task {
            complete: Arc::clone(&complete),
            exporter,
            settings,
            own: own.clone(),
            voice: voice.clone(),
            failing: false,
            lost: 0,
            told: None,
        };
        background::spawn("hc-spans", move || {
            runtime.block_on(task.run(receiver, stopped));
            done.try_send(()).ok();
        })?;
        let queue = Self { sender, batch, complete, stop: Mutex::new(Some(stop)), own: own.clone() };
        Ok((Arc::new(queue), finished))
    }

    /// Encodes a span and hands it over; one that finds the queue full is dropped and counted. Never blocks.
    pub(super) fn push(&self, span: SpanData, reason: Reason) {
        let sent =
            self.sender.try_reserve().map(|room| room.send(Outgoing { span: request::encode(span), reason }));
        if let Err(refused) = sent {
            let stage = match refused {
                mpsc::error::TrySendError::Full(_) => Stage::QueueFull,
                mpsc::error::TrySendError::Closed(_) => Stage::Shutdown,
            };
            self.own.span_dropped(reason, stage);
        } else if self.waiting() >= self.batch {
            self.complete.notify_one();
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.sender.max_capacity() - self.sender.capacity()
    }

    pub(super) fn capacity(&self) -> usize {
        self.sender.max_capacity()
    }

    /// Asks the thread to export what waits, until this time at the latest, and to end.
    pub(super) fn stop(&self, until: Instant) {
        if let Some(stop) = self.stop.lock().take() {
            // The thread may have ended already.
            stop.send(until).ok();
        }
    }
}

struct Task {
    complete: Arc<Notify>,
    exporter: Client,
    settings: ExportSettings,
    own: Arc<OwnMeters>,
    voice: Arc<Voice>,
    failing: bool,
    lost: u64,
    told: Option<Instant>,
}

impl Task {
    async fn run(mut self, mut receiver: mpsc::Receiver<Outgoing>, mut stopped: oneshot::Receiver<Instant>) {
        let until = loop {
            let (batch, asked) = self.gather(&mut receiver, &mut stopped).await;
            let asked = if batch.is_empty() { asked } else { self.export(batch, &mut stopped, asked).await };
            if let Some(until) = asked {
                break until;
            }
        };
        self.drain(receiver, until).await;
    }

    /// A batch, once it is complete, the interval is over or the end is asked for; and the time of that end.
    async fn gather(
        &self,
        receiver: &mut mpsc::Receiver<Outgoing>,
        stopped: &mut oneshot::Receiver<Instant>,
    ) -> (Vec<Outgoing>, Option<Instant>) {
        // Not woken for each span, which would cost more than the span.
        let complete = async {
            while receiver.len() < self.settings.batch.max(1) {
                self.complete.notified().await;
            }
        };
        let asked = tokio::select! {
            _ = tokio::time::timeout(self.settings.flush_interval, complete) => None,
            until = &mut *stopped => Some(until.unwrap_or_else(|_| Instant::now())),
        };
        (self.next_batch(receiver), asked)
    }

    fn next_batch(&self, receiver: &mut mpsc::Receiver<Outgoing>) -> Vec<Outgoing> {
        let mut courtesy = Courtesy::begin();
        std::iter::from_fn(|| receiver.try_recv().ok())
            .inspect(|_| courtesy.step())
            .take(self.settings.batch.max(1))
            .collect()
    }

    /// Exports a batch. If the end is asked for meanwhile, or was before, it may go on until that time, which is
    /// returned.
    async fn export(
        &mut self,
        batch: Vec<Outgoing>,
        stopped: &mut oneshot::Receiver<Instant>,
        asked: Option<Instant>,
    ) -> Option<Instant> {
        let export = self.export_one(batch);
        tokio::pin!(export);
        let until = match asked {
            Some(until) => until,
            None => tokio::select! {
                biased;
                () = &mut export => return None,
                until = stopped => until.unwrap_or_else(|_| Instant::now()),
            },
        };
        // One that is cut off counts its spans as lost when it is dropped.
        tokio::time::timeout_at(until.into(), export).await.ok();
        Some(until)
    }

    async fn export_one(&mut self, batch: Vec<Outgoing>) {
        let reasons: Vec<Reason> = batch.iter().map(|outgoing| outgoing.reason).collect();
        let spans = Arc::new(batch.into_iter().map(|outgoing| outgoing.span).collect());
        let pending = Pending { own: self.own.clone(), reasons };
        let began = Instant::now();
        let result = self.exporter.export(&spans).await;
        let took = began.elapsed().as_secs_f64();
        let mut courtesy = Courtesy::begin();
        Arc::into_inner(spans).into_iter().flatten().for_each(|_| courtesy.step());
        match result {
            Ok(()) => {
                self.own.export_ok.record(took);
                pending.exported();
                if self.failing {
                    self.failing = false;
                    self.voice.tell(&TelemetryRecovered { sink: "otlp", lost: self.lost });
                    self.lost = 0;
                }
            }
            Err(message) => {
                self.own.export_failed.record(took);
                let lost = pending.reasons.len() as u64;
                drop(pending);
                self.lost += lost;
                // Told when it begins and then once in a while, with what was lost so far: the metrics have each failure.
                if self.told.is_none_or(|told| !self.failing || told.elapsed() >= TELL_INTERVAL) {
                    self.told = Some(Instant::now());
                    let endpoint = &self.settings.endpoint;
                    self.voice.tell(&SpanExportFailed { endpoint, lost: self.lost, message: &message });
                }
                self.failing = true;
            }
        }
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
                batch.iter().for_each(|outgoing| self.own.span_dropped(outgoing.reason, Stage::Shutdown));
            } else {
                tokio::time::timeout_at(until.into(), self.export_one(batch)).await.ok();
            }
        }
    }
}

/// Spans in an export under way; they count as lost unless it succeeds, even if it is cut off.
struct Pending {
    own: Arc<OwnMeters>,
    reasons: Vec<Reason>,
}

impl Pending {
    fn exported(mut self) {
        for reason in self.reasons.drain(..) {
            self.own.span_exported(reason);
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        for reason in &self.reasons {
            self.own.span_dropped(*reason, Stage::ExportFailed);
        }
    }
}
