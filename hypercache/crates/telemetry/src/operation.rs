//! Times work other than commands. An operation produces a span, a duration by outcome, and a log line if it fails.

use std::future::Future;
use std::time::{Duration, Instant, SystemTime};

use opentelemetry::trace::{Status, TraceContextExt};
use opentelemetry::{Context, ContextGuard, KeyValue};
use tracing::field::Empty;
use tracing::{Instrument, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use crate::context::TraceContext;
use crate::definition::HistogramDef;
use crate::duration::nanoseconds;
use crate::event::{Event, events};
use crate::own::Reason;
use crate::{Telemetry, catalogue};

/// A kind of operation.
#[derive(Debug)]
pub struct OperationDef {
    /// `subject.verb`: the span's name and the metric's label.
    pub name: &'static str,
    /// The description in `docs/reference/telemetry.md`.
    pub help: &'static str,
    /// Shorter operations get no span unless they fail, which hides idle periodic work.
    pub span_above: Duration,
    /// A dedicated histogram, in addition to the shared one.
    histogram: Option<&'static HistogramDef<0>>,
}

/// A kind of operation, and what it works on. Its span shows the names.
#[derive(Debug, Clone, Copy)]
pub struct Work<'a> {
    def: &'static OperationDef,
    store: Option<&'a str>,
    index: Option<&'a str>,
}

impl From<&'static OperationDef> for Work<'_> {
    fn from(def: &'static OperationDef) -> Self {
        Self { def, store: None, index: None }
    }
}

impl<'a> Work<'a> {
    #[must_use]
    pub fn on_index(self, index: &'a str) -> Self {
        Self { index: Some(index), ..self }
    }

    pub fn start(self) -> Operation {
        let mut operation = self.def.start();
        operation.store = self.store.map(Box::from);
        self.attributes().for_each(|it| operation.span.set_attribute(it.key, it.value));
        operation
    }

    fn attributes(self) -> impl Iterator<Item = KeyValue> {
        let names = [("hypercache.store", self.store), ("hypercache.search.index", self.index)];
        names.into_iter().filter_map(|(key, name)| Some(KeyValue::new(key, name?.to_owned())))
    }
}

/// Declares operations as statics and lists them in `OPERATIONS`: name, span threshold in milliseconds, histogram, help.
macro_rules! operations {
    ($($ident:ident $name:literal $millis:literal $histogram:expr; $help:literal)*) => {
        $(
            #[doc = $help]
            pub static $ident: OperationDef = OperationDef {
                name: $name,
                help: $help,
                span_above: Duration::from_millis($millis),
                histogram: $histogram,
            };
        )*
        /// Every kind of operation.
        pub static OPERATIONS: [&OperationDef; [$($name),*].len()] = [$(&$ident),*];
    };
}

operations! {
    NODE_START "node.start" 0 None;
    "Node startup, until every listener is open."

    NODE_STOP "node.stop" 0 None;
    "Graceful shutdown, until all data is flushed."

    EXPIRY_CYCLE "expiry.cycle" 5 Some(&catalogue::EXPIRY_CYCLE_DURATION);
    "One active expiry cycle."

    MEMORY_PURGE "memory.purge" 5 None;
    "Returning unused memory to the operating system."

    MEMORY_DEFRAGMENT "memory.defragment" 0 None;
    "Active defragmentation."

    STORE_FLUSH "store.flush" 0 None;
    "A command that empties stores, such as `FLUSHDB`."

    STORE_EVICT "store.evict" 0 None;
    "The evictions that one `store-evicted` log line reports. Its duration is their total."

    COMPRESSION_TRAIN "compression.train" 0 None;
    "Training a dictionary for a store's value compression."

    BULK_JOB "bulk.job" 0 None;
    "A `BULK DELETE` or `BULK EXPIRE` job."

    FINDING_REPORT "finding.report" 0 None;
    "The evaluation that found a finding to have started or ended."

    FILTER_BUILD "filter.build" 0 None;
    "Building a store's cuckoo filter."

    INDEX_BUILD "index.build" 0 None;
    "Indexing a store's existing keys for a search index."

    LOG_WRITE "log.write" 0 None;
    "A failed WAL write. Successful writes have no span."

    LOG_RECOVER "log.recover" 0 None;
    "A WAL outage, from the first I/O error until the WAL works again."

    LOG_SYNC "log.sync" 50 Some(&catalogue::LOG_SYNC_DURATION);
    "One WAL fsync."

    LOG_ROTATE "log.rotate" 0 None;
    "Starting a new WAL segment."

    LOG_REMOVE "log.remove" 0 None;
    "A failed deletion of a WAL segment."

    LOG_COMPACT "log.compact" 0 None;
    "WAL compaction: replacing WAL segments with snapshots."

    SNAPSHOT_WRITE "snapshot.write" 0 None;
    "Writing a snapshot of one store."

    BACKUP_CREATE "backup.create" 0 None;
    "Creating a backup in the node's data directory."

    BACKUP_PARTITION "backup.partition" 0 None;
    "Streaming one partition to a backup."

    BACKUP_SCHEDULED "backup.scheduled" 0 None;
    "A scheduled backup: writing and verifying its archive, and deleting older ones."

    RESTORE_PREPARE "restore.prepare" 0 None;
    "Preparing the stores for a restore."

    RECOVERY_RUN "recovery.run" 0 None;
    "Loading persisted data at startup."

    CLUSTER_FORM "cluster.form" 0 None;
    "One attempt to form the cluster."

    CLUSTER_CHANGE "cluster.change" 0 None;
    "Committing a cluster metadata change through Raft."

    CLUSTER_FORWARD "cluster.letter" 0 None;
    "Forwarding a batch of commands to another node; only for commands that the client traces."

    REPLICATION_SEND "replication.send" 0 None;
    "Sending entries to a replica and waiting for its acknowledgement; only for writes that the client traces."

    REPLICATION_APPLY "replication.apply" 0 None;
    "Applying entries on the replica; only for writes that the client traces."

    REPLICATION_FULL_SYNC "replication.copy" 0 None;
    "Full sync of a partition to a replica."

    REPLICATION_CATCH_UP "replication.catch_up" 0 None;
    "Sending a replica the writes that it missed, from the spool."

    PRIMARY_SYNC "primary.sync" 0 None;
    "Full sync from a Redis primary: receiving and loading its RDB file."

    REDIS_REPLICA_SYNC "redis_replica.sync" 0 None;
    "Full sync to a Redis replica or to `redis-cli --rdb`: writing and sending the RDB file."
}

events! {
    /// An operation failed.
    ERROR Node ["process"] ["error"] failure "operation.failed"
    "Operation {operation}" [" of store {store}"] " failed after {duration_ns}" [": {message}"]
    OperationFailed<'a> {
        /// The operation.
        operation: &'a str as "hypercache.operation",
        /// Its store, or several that are separated by commas.
        store: Option<&'a str> as "hypercache.store",
        /// A fixed word for the kind of failure.
        error_type: &'a str as "error.type",
        /// What went wrong.
        message: &'a str as "error.message",
        /// How long it took to fail.
        duration_ns: u64 as "event.duration",
    };
}

impl OperationDef {
    /// Names its store, or several that are separated by commas.
    pub fn in_store<'a>(&'static self, store: &'a str) -> Work<'a> {
        Work { def: self, store: Some(store), index: None }
    }

    pub fn start(&'static self) -> Operation {
        let span = tracing::info_span!(
            target: "hypercache::operation",
            "operation",
            otel.name = self.name,
            otel.kind = Empty,
            otel.status_code = Empty,
            otel.status_description = Empty,
            "error.type" = Empty,
            "hypercache.outcome" = Empty,
        );
        Operation { def: self, store: None, span, began: Instant::now(), outcome: "cancelled" }
    }

    /// Starts an operation that another node requested, as the server span for the caller's client span.
    pub fn serve(&'static self, caller: &TraceContext) -> Operation {
        let operation = caller.scope(|| self.start());
        operation.span.record("otel.kind", "server");
        operation
    }

    fn measure(&self, outcome: &str, took: Duration) {
        let seconds = took.as_secs_f64();
        catalogue::OPERATION_DURATION.of(&[self.name, outcome]).record(seconds);
        if let Some(histogram) = self.histogram {
            histogram.of(&[]).record(seconds);
        }
    }
}

impl Telemetry {
    /// Records an operation that the caller timed and that has just succeeded. The lines that `log` emits carry the span's trace ID.
    pub fn succeeded_with<'a>(&self, work: impl Into<Work<'a>>, took: Duration, log: impl FnOnce()) {
        let work = work.into();
        self.inner.emitter.measure(|| work.def.measure("ok", took));
        self.log_in(self.export_span(work, took, None), log);
    }

    /// Records an operation that has just failed, with its error type and message. It always gets a span, and the lines
    /// that `log` emits carry its trace ID. Without a duration, the span is instantaneous and no histogram changes.
    pub fn failed<'a>(
        &self,
        work: impl Into<Work<'a>>,
        took: Option<Duration>,
        error: (&'static str, &str),
        log: impl FnOnce(),
    ) {
        let work = work.into();
        if let Some(took) = took {
            self.inner.emitter.measure(|| work.def.measure("error", took));
        }
        self.log_in(self.export_span(work, took.unwrap_or_default(), Some(error)), log);
    }

    fn export_span(
        &self,
        work: Work<'_>,
        took: Duration,
        error: Option<(&'static str, &str)>,
    ) -> Option<TraceContext> {
        let spans = self.inner.spans.as_ref().filter(|_| error.is_some() || took >= work.def.span_above)?;
        let mut span = self.inner.builder.operation(work.def.name, SystemTime::now(), took);
        span.attributes.extend(work.attributes());
        if let Some((error_type, message)) = error {
            span.status = Status::error(message.to_owned());
            span.attributes.retain(|attribute| attribute.key.as_str() != "hypercache.outcome");
            span.attributes.extend([
                KeyValue::new("hypercache.outcome", "error"),
                KeyValue::new("error.type", error_type),
            ]);
        }
        let trace = TraceContext::of(&span.span_context);
        spans.push(span, Reason::Operation);
        Some(trace)
    }

    fn log_in(&self, trace: Option<TraceContext>, log: impl FnOnce()) {
        self.scope(|| match trace {
            Some(trace) => trace.scope(log),
            None => log(),
        });
    }
}

/// An operation in progress. Dropping it without an outcome records it as cancelled.
#[derive(Debug)]
pub struct Operation {
    def: &'static OperationDef,
    store: Option<Box<str>>,
    span: Span,
    began: Instant,
    outcome: &'static str,
}

impl Operation {
    /// Runs a part of the work inside the operation's span.
    pub fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        self.span.in_scope(work)
    }

    /// Gives this thread's log lines the operation's trace ID until the guard is dropped, also after the operation ends.
    #[must_use]
    pub fn attach(&self) -> Option<ContextGuard> {
        let span = self.span.context().span().span_context().clone();
        span.is_valid().then(|| Context::current().with_remote_span_context(span).attach())
    }

    /// Runs a future inside the operation's span.
    pub fn instrument<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        work.instrument(self.span.clone())
    }

    /// The context for child spans on other nodes, or `None` if this operation has no span. It also makes this a client
    /// span, because service graphs are built from client-server pairs.
    pub fn context(&self) -> Option<TraceContext> {
        self.span.record("otel.kind", "client");
        let context = self.span.context();
        let span = context.span();
        let context = span.span_context();
        context.is_valid().then(|| TraceContext::of(context))
    }

    pub fn succeed(mut self) {
        self.outcome = "ok";
    }

    /// Ends an operation that was refused because of its request. That is no failure of the node, so nothing is logged,
    /// and the span has no error status.
    pub fn refuse(mut self) {
        self.outcome = "refused";
    }

    /// Ends the operation as failed. `error_type` must come from a fixed set.
    pub fn fail(mut self, error_type: &str, message: &str) {
        self.outcome = "error";
        self.span.record("error.type", error_type);
        self.span.record("otel.status_code", "ERROR");
        self.span.record("otel.status_description", message);
        let duration_ns = nanoseconds(self.began.elapsed());
        let (operation, store) = (self.def.name, self.store.as_deref());
        let failed = OperationFailed { operation, store, error_type, message, duration_ns };
        self.span.in_scope(|| failed.emit());
    }

    /// Ends the operation with a result. `error_type` maps an error to a value from a fixed set.
    pub fn finish<T, E: std::fmt::Display>(self, result: &Result<T, E>, error_type: fn(&E) -> &'static str) {
        match result {
            Ok(_) => self.succeed(),
            Err(error) => self.fail(error_type(error), &error.to_string()),
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        self.span.record("hypercache.outcome", self.outcome);
        self.def.measure(self.outcome, self.began.elapsed());
    }
}
