//! Builds the metrics recorder, the tracing subscriber and the telemetry threads.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{AcqRel, Acquire};

use hypercache_config as config;
use hypercache_config::TracingMode;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusRecorder};
use opentelemetry::trace::TracerProvider;
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler as SdkSampler, SdkTracerProvider};
use parking_lot::{Mutex, RwLock};
use tracing::{Dispatch, Level};
use tracing_subscriber::filter::{FilterExt, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer, reload};

use crate::commands::{CommandTelemetry, Inbox, QUEUE_RECORDS};
use crate::definition::{Kind, Source};
use crate::emitter::Emitter;
use crate::error::TelemetryError;
use crate::events::config::ConfigWarned;
use crate::events::lifecycle::PanicCaught;
use crate::exemplars::Exemplars;
use crate::export::{ExportQueue, Exports};
use crate::http::STATUS_CLASSES;
use crate::limiter::Limiter;
use crate::line::{LineContext, Stream};
use crate::line_buffers::LineBuffers;
use crate::logging::LogLayer;
use crate::meters::Meters;
use crate::own::OwnMeters;
use crate::processor::QueueProcessor;
use crate::recent::Recent;
use crate::redaction::Redaction;
use crate::sampler::{Plan, Sampler};
use crate::slow_traces::SlowTraces;
use crate::spans::SpanBuilder;
use crate::watched::Watched;
use crate::worker::{Tally, Worker};
use crate::writer::LogWriter;
use crate::{Inner, NodeIdentity, Telemetry, TelemetryGuard, catalogue, nanoseconds, writer};

/// Whether the process has a global instance.
pub(super) static INSTALLED: AtomicBool = AtomicBool::new(false);

/// The libraries that the exporter uses. If they logged, every export would produce more lines. Targets match by
/// prefix, so `hyper` would also silence `hypercache`.
const SILENT: &str = "h2=off,hyper_util=off,tonic=off,tower=off,opentelemetry=off,\
                      opentelemetry_sdk=off";

/// Verbose libraries whose messages our own events summarize. The operator's filter can override these levels.
const VERBOSE: &str = "openraft=error,chitchat=warn,object_store=warn";

pub(super) type SetFilter = Box<dyn Fn(&str) -> Result<(), TelemetryError> + Send + Sync>;

pub struct Builder<'a> {
    pub(super) config: &'a config::Telemetry,
    pub(super) node: &'a NodeIdentity,
    pub(super) commands: Vec<String>,
    pub(super) stores: Vec<String>,
    pub(super) console: Option<Box<dyn Write + Send>>,
}

impl<'a> Builder<'a> {
    /// Replaces standard output.
    #[must_use]
    pub fn console(mut self, out: Box<dyn Write + Send>) -> Self {
        self.console = Some(out);
        self
    }

    /// Starts telemetry without installing a global recorder or subscriber, so a process can have several instances.
    /// `Telemetry::scope` selects one.
    pub fn build(self) -> Result<(Telemetry, TelemetryGuard), TelemetryError> {
        let config = self.config;
        let recorder = Arc::new(recorder()?);
        let emitter = Arc::new(Emitter::new(recorder.clone()));
        let own = Arc::new(metrics::with_local_recorder(&*recorder, OwnMeters::new));
        let context = Arc::new(LineContext::new(&config.service_name, self.node.version, &self.node.id));
        let scope = InstrumentationScope::builder("hypercache").with_version(self.node.version).build();
        let source = (&resource(&config.service_name, self.node), &scope);
        let mut exports = Exports::start(config, source, &own, &emitter)?;
        let spans = exports.spans.clone();
        let writer =
            LogWriter::start(&config.log, self.console, exports.logs.clone(), &context, &own, &emitter)?;
        let (limiter, recent): (Arc<Limiter>, Arc<Recent>) = Default::default();
        let log = LogLayer {
            writer: writer.clone(),
            recent: recent.clone(),
            context: context.clone(),
            own: own.clone(),
            limiter: limiter.clone(),
        };
        let watched = Watched::default();
        let (dispatch, set_filter) = subscriber(&config.log.level, log, &watched, spans.as_ref())?;
        emitter.attach(&dispatch);
        exports.warnings.iter().for_each(|message| emitter.emit(&ConfigWarned { name: "", message }));

        let meters = Meters::new(self.commands, self.stores);
        let sampler = Sampler::new(meters.command_names().len(), plan(config, spans.is_some()));
        // `Inbox` enforces the limit. A bounded channel would make its whole capacity resident.
        let (sender, receiver) = crossbeam_channel::unbounded();
        let inbox = Arc::new(Inbox::new(sender, own.clone()));
        let lines = Arc::new(LineBuffers::new(&context, &meters, &own, &writer));
        let commands = Arc::new(CommandTelemetry {
            sampler: sampler.clone(),
            meters: meters.clone(),
            inbox: inbox.clone(),
            lines: lines.clone(),
            slow_ns: nanoseconds(config.slow_command).into(),
        });
        let responses = || STATUS_CLASSES.map(|class| catalogue::HTTP_RESPONSES.of(&[class]));
        let inner = Arc::new(Inner {
            meters,
            commands,
            redaction: Redaction::new(config.log.keys),
            sampler,
            lines,
            http_responses: emitter.measure(responses),
            emitter,
            own,
            writer,
            recent,
            watched,
            slow_traces: SlowTraces::default(),
            spans,
            builder: SpanBuilder { scope },
            exemplars: Exemplars::default(),
            inbox,
            exporter: recorder.handle(),
            dispatch,
            set_filter,
            level: Mutex::new(config.log.level.clone()),
            sources: RwLock::default(),
            collected: RwLock::default(),
        });
        set_capacities(&inner);
        let stop = Arc::<AtomicBool>::default();
        let worker =
            Worker { shared: inner.clone(), receiver, limiter, stop: stop.clone(), tally: Tally::default() };
        let worker_done = worker.start()?;
        let telemetry = Telemetry { inner };
        exports.collect_metrics(&telemetry)?;
        Ok((telemetry.clone(), TelemetryGuard { telemetry, stop, worker_done, exports, finished: false }))
    }

    /// Starts telemetry and installs it globally. This works once per process.
    pub fn install(self) -> Result<(Telemetry, TelemetryGuard), TelemetryError> {
        if INSTALLED.load(Acquire) {
            return Err(TelemetryError::AlreadyStarted);
        }
        let (telemetry, guard) = self.build()?;
        if INSTALLED.swap(true, AcqRel) {
            return Err(TelemetryError::AlreadyStarted);
        }
        let recorder = telemetry.inner.emitter.recorder.clone();
        metrics::set_global_recorder(recorder).map_err(|error| TelemetryError::Install(error.to_string()))?;
        tracing::dispatcher::set_global_default(telemetry.inner.dispatch.clone())
            .map_err(|error| TelemetryError::Install(error.to_string()))?;
        log_panics();
        Ok((telemetry, guard))
    }
}

fn set_capacities(inner: &Inner) {
    inner.own.command_capacity.set(QUEUE_RECORDS as f64);
    inner.own.log_capacity.set(writer::BYTES_MAX as f64);
    inner.own.span_capacity.set(inner.spans.as_ref().map_or(0, |spans| spans.capacity()) as f64);
}

/// The sampling targets. Without a receiver, no spans are sampled.
fn plan(config: &config::Telemetry, exporting: bool) -> Plan {
    let tracing = &config.tracing;
    let mode = if exporting { tracing.mode } else { TracingMode::Off };
    Plan::new(mode, tracing.span_budget, tracing.max_ratio, config.log.command_log, config.log.command_budget)
}

/// A recorder with the catalogue's descriptions and buckets.
pub(super) fn recorder() -> Result<PrometheusRecorder, TelemetryError> {
    let mut builder = PrometheusBuilder::new();
    let histograms = catalogue::CATALOGUE
        .iter()
        .filter(|metric| metric.kind == Kind::Histogram && metric.source == Source::Facade);
    for metric in histograms {
        builder = builder
            .set_buckets_for_metric(Matcher::Full(metric.name.to_owned()), metric.buckets)
            .map_err(|error| TelemetryError::Buckets(error.to_string()))?;
    }
    let recorder = builder.build_recorder();
    describe(&recorder);
    Ok(recorder)
}

/// Describes the facade's metrics to a recorder.
fn describe(recorder: &dyn metrics::Recorder) {
    for metric in catalogue::CATALOGUE.iter().filter(|metric| metric.source == Source::Facade) {
        let (name, help) = (metrics::KeyName::from(metric.name), metrics::SharedString::from(metric.help));
        match metric.kind {
            Kind::Counter => recorder.describe_counter(name, None, help),
            Kind::Gauge => recorder.describe_gauge(name, None, help),
            Kind::Histogram => recorder.describe_histogram(name, None, help),
        }
    }
}

fn resource(service: &str, node: &NodeIdentity) -> Resource {
    let host = hypercache_system::os::host_name();
    Resource::builder()
        .with_attributes([
            KeyValue::new("service.name", service.to_owned()),
            KeyValue::new("service.version", node.version),
            KeyValue::new("service.instance.id", node.id.clone()),
            KeyValue::new("service.node.name", node.id.clone()),
            KeyValue::new("host.name", host),
            KeyValue::new("process.pid", i64::from(std::process::id())),
        ])
        .build()
}

fn subscriber(
    level: &str,
    log: LogLayer,
    watched: &Watched,
    spans: Option<&Arc<ExportQueue>>,
) -> Result<(Dispatch, SetFilter), TelemetryError> {
    let (filter, handle) = reload::Layer::new(parse_filter(level)?);
    // Audit events are logged whatever the filter is.
    let audit = filter_fn(|metadata| metadata.target() == Stream::Audit.target());
    // Without the hints on both filters, the libraries' debug and trace spans would be created and then discarded.
    let audit = audit.with_max_level_hint(Level::INFO);
    let subscriber = tracing_subscriber::registry()
        .with(spans.map(operations))
        .with(watched.layer())
        .with(log.with_filter(filter.or(audit)));
    let set_filter: SetFilter = Box::new(move |text| {
        let refused = |reason: String| TelemetryError::LogLevel { filter: text.to_owned(), reason };
        handle.reload(parse_filter(text)?).map_err(|error| refused(error.to_string()))
    });
    Ok((Dispatch::new(subscriber), set_filter))
}

/// The layer that turns operations into spans.
fn operations<S>(queue: &Arc<ExportQueue>) -> impl Layer<S> + use<S>
where
    S: tracing::Subscriber + for<'span> LookupSpan<'span> + Send + Sync,
{
    let provider = SdkTracerProvider::builder()
        .with_sampler(SdkSampler::AlwaysOn)
        .with_span_processor(QueueProcessor { queue: queue.clone() })
        .build();
    tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("hypercache"))
        .with_location(false)
        .with_threads(false)
        .with_target(false)
        .with_level(false)
        .with_tracked_inactivity(false)
        .with_filter(
            filter_fn(|metadata| {
                metadata.target().starts_with("hypercache") && *metadata.level() <= Level::INFO
            })
            .with_max_level_hint(Level::INFO),
        )
}

fn parse_filter(text: &str) -> Result<EnvFilter, TelemetryError> {
    EnvFilter::builder()
        .parse(format!("{SILENT},{VERBOSE},{text}"))
        .map_err(|error| TelemetryError::LogLevel { filter: text.to_owned(), reason: error.to_string() })
}

/// Logs each panic as an event, and then runs the previous panic hook.
fn log_panics() {
    use crate::event::Event;
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let location = panic.location().map(ToString::to_string).unwrap_or_default();
        let message = panic.payload_as_str().unwrap_or("no message");
        let current = std::thread::current();
        let thread = current.name().unwrap_or("unnamed");
        PanicCaught { message, location: &location, thread }.emit();
        before(panic);
    }));
}
