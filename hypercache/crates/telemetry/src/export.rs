//! OTLP export. Each signal has its own bounded queue and thread, so a slow or absent receiver only causes dropped
//! items, which are counted.

mod client;
mod grpc;
mod http;
mod logs;
mod metrics;
mod queue;
mod report;
mod response;
mod settings;
mod start_times;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crossbeam_channel::{RecvTimeoutError, Sender};
use hypercache_config as config;
use hypercache_config::otlp::Signal;
use opentelemetry::InstrumentationScope;
use opentelemetry_sdk::Resource;
pub(super) use queue::ExportQueue;

use crate::Telemetry;
use crate::emitter::Emitter;
use crate::error::TelemetryError;
use crate::export::settings::Warnings;
use crate::export::start_times::StartTimes;
use crate::own::OwnMeters;
use crate::writer::LogWriter;

const USER_AGENT: &str = concat!("hypercache/", env!("CARGO_PKG_VERSION"));

/// The queues of the signals that are exported.
pub(super) struct Exports {
    pub(super) spans: Option<Arc<ExportQueue>>,
    pub(super) logs: Option<Arc<ExportQueue>>,
    metrics: Option<Arc<ExportQueue>>,
    /// To be logged once the log has started.
    pub(super) warnings: Warnings,
    metrics_interval: Duration,
    /// Asks for the final metrics, to be exported by the given time.
    stop_metrics: Option<Sender<Instant>>,
}

impl Exports {
    pub(super) fn start(
        config: &config::Telemetry,
        source: (&Resource, &InstrumentationScope),
        own: &Arc<OwnMeters>,
        emitter: &Arc<Emitter>,
    ) -> Result<Self, TelemetryError> {
        let mut warnings = Warnings::new();
        let mut start = |signal| ExportQueue::start(config, signal, source, own, emitter, &mut warnings);
        Ok(Self {
            spans: start(Signal::Traces)?,
            logs: start(Signal::Logs)?,
            metrics: start(Signal::Metrics)?,
            warnings,
            metrics_interval: config.otlp.metrics_interval,
            stop_metrics: None,
        })
    }

    /// Starts the thread that collects the metrics at each interval and at shutdown, if they are exported.
    pub(super) fn collect_metrics(&mut self, telemetry: &Telemetry) -> std::io::Result<()> {
        let Some(queue) = self.metrics.clone() else { return Ok(()) };
        let (telemetry, interval) = (telemetry.clone(), self.metrics_interval);
        let mut starts = StartTimes::new(SystemTime::now());
        let (stop, stopped) = crossbeam_channel::bounded(1);
        self.stop_metrics = Some(stop);
        // Rendering takes locks that commands need, so this thread has normal priority.
        std::thread::Builder::new().name("hc-metrics".to_owned()).spawn(move || {
            loop {
                let asked = stopped.recv_timeout(interval);
                let families = telemetry.page().families;
                starts.begin(SystemTime::now(), telemetry.inner.meters.store_generations());
                for chunk in metrics::convert(&families, &mut starts) {
                    queue.push_metrics(chunk);
                }
                if asked != Err(RecvTimeoutError::Timeout) {
                    return queue.stop(asked.unwrap_or_else(|_| Instant::now()));
                }
            }
        })?;
        Ok(())
    }

    /// Exports what is queued until `export_until`, and waits for the threads until `until`.
    pub(super) fn stop(&self, writer: &LogWriter, export_until: Instant, until: Instant) {
        if let Some(spans) = &self.spans {
            spans.stop(export_until);
        }
        if let Some(stop) = &self.stop_metrics {
            stop.try_send(export_until).ok();
        }
        if let Some(logs) = &self.logs {
            // A blocked standard output must leave time for the export.
            let now = Instant::now();
            writer.flush(now + export_until.saturating_duration_since(now) / 2);
            logs.stop(export_until);
        }
        [&self.spans, &self.metrics, &self.logs].into_iter().flatten().for_each(|queue| queue.join(until));
    }
}
