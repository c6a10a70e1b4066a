//! What stands above and below the spans of commands: the pipeline that they came in, and what they waited for.

use crate::commands::Batch;
use crate::commands::CommandRecord;
use crate::commands::Waited;
use crate::context::TraceContext;
use crate::own::Reason;
use crate::spans::Ids;
use crate::spans::Shape;
use crate::spans::SpanBuilder;
use crate::spans::before;
use crate::spans::root_state;
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use opentelemetry_sdk::trace::SpanData;
use std::time::SystemTime;

/// What took less shows in the numbers of the command's own span.
const PHASE_NS_MIN: u64 = 10_000;

/// Commands that a client has sent together.
pub(crate) struct Pipeline {
    ids: Ids,
    parent: Option<TraceContext>,
    reason: Reason,
    ratio: f64,
    /// What the spans of its commands have above them.
    context: TraceContext,
}

impl Pipeline {
    /// That of a batch, if it was one and a span of it is wanted.
    pub(crate) fn of(batch: &Batch) -> Option<Self> {
        let mut kept = batch.commands.iter().filter(|record| record.keep.span_ratio.is_some());
        let is_traced = |record: &&CommandRecord| record.parent.as_ref().is_some_and(|parent| parent.sampled);
        let first = kept.clone().find(is_traced).or_else(|| kept.next())?;
        // Those of an HTTP request have its span above them.
        let is_inside = first.parent.as_deref().is_some_and(|parent| !parent.remote);
        if first.batch_size < 2 || is_inside {
            return None;
        }
        // It is there when one of its commands is kept, each of which has the same chance.
        let missed = 1.0 - first.keep.span_ratio.unwrap_or(1.0);
        let ratio = 1.0 - missed.powf(f64::from(first.batch_size));
        let ids = Ids::choose(first.parent.as_deref(), ratio);
        let state = match first.parent.as_deref().filter(|parent| parent.sampled) {
            Some(parent) => parent.state.clone(),
            None => Some(root_state(ratio).header().into()),
        };
        let context = ids.context(state);
        Some(Self {
            ids,
            parent: first.parent.as_deref().cloned(),
            reason: first.keep.reason,
            ratio,
            context,
        })
    }

    /// What the span of one of its commands has above it: another trace that the client gave in between goes first.
    pub(crate) fn above<'a>(&'a self, record: &'a CommandRecord) -> &'a TraceContext {
        record.parent.as_deref().filter(|own| Some(*own) != self.parent.as_ref()).unwrap_or(&self.context)
    }

    /// The ids of its span.
    pub(crate) fn ids(&self) -> Ids {
        self.ids
    }
}

impl SpanBuilder {
    /// The span of a pipeline.
    pub(crate) fn pipeline(&self, pipeline: &Pipeline, batch: &Batch) -> Option<SpanData> {
        let first = batch.commands.first()?;
        let began = batch.commands.iter().map(|record| before(record.ended, record.service_ns)).min();
        let shape = Shape {
            ids: pipeline.ids,
            parent: pipeline.parent.as_ref(),
            reason: pipeline.reason,
            ratio: pipeline.ratio,
            started: began.unwrap_or(batch.ended),
            ended: batch.ended,
            error: None,
        };
        let mut span = self.span("PIPELINE".to_owned(), SpanKind::Server, &shape);
        span.attributes.extend([
            KeyValue::new("db.system.name", "redis"),
            KeyValue::new("db.operation.name", "PIPELINE"),
            KeyValue::new("db.operation.batch.size", i64::from(first.batch_size)),
            KeyValue::new("client.address", first.peer.address.ip().to_string()),
            KeyValue::new("client.port", i64::from(first.peer.address.port())),
            KeyValue::new("network.protocol.name", first.peer.proto.label()),
            KeyValue::new("network.protocol.version", first.peer.proto.version()),
        ]);
        Some(span)
    }

    /// What a command did before its own work: making room, and waiting for locks.
    pub(crate) fn phases(&self, record: &CommandRecord, ids: Ids) -> Vec<SpanData> {
        let began = before(record.ended, record.execution_ns);
        let making_room_ns = record.made_room.as_ref().map_or(0, |room| room.took_ns);
        let room = ("store.make_room", began, making_room_ns);
        let after = began + std::time::Duration::from_nanos(making_room_ns);
        let lock = ("lock.wait", after, record.lock_wait_ns);
        self.below(ids, &record.keep.reason, record.keep.span_ratio, [room, lock])
    }

    /// What the replies to a batch waited for, below the span with these ids.
    pub(crate) fn waits(&self, batch: &Batch, ids: Ids) -> Vec<SpanData> {
        let Some(first) = batch.commands.iter().find(|record| record.keep.span_ratio.is_some()) else {
            return Vec::new();
        };
        let flushing = before(batch.ended, batch.sent.flush_ns);
        let Waited { log_ns, copies_ns } = batch.sent.waited;
        let copying = before(flushing, copies_ns);
        let log = ("log.wait", before(copying, log_ns), log_ns);
        let copies = ("copies.wait", copying, copies_ns);
        let flush = ("reply.flush", flushing, batch.sent.flush_ns);
        self.below(ids, &first.keep.reason, first.keep.span_ratio, [log, copies, flush])
    }

    fn below(
        &self,
        above: Ids,
        reason: &Reason,
        ratio: Option<f64>,
        phases: impl IntoIterator<Item = (&'static str, SystemTime, u64)>,
    ) -> Vec<SpanData> {
        let parent = above.context(None);
        let span = |(name, started, took): (&'static str, SystemTime, u64)| {
            let shape = Shape {
                ids: Ids::choose(Some(&parent), 1.0),
                parent: Some(&parent),
                reason: *reason,
                ratio: ratio.unwrap_or(1.0),
                started,
                ended: started + std::time::Duration::from_nanos(took),
                error: None,
            };
            self.span(name.to_owned(), SpanKind::Internal, &shape)
        };
        phases.into_iter().filter(|(_, _, took)| *took >= PHASE_NS_MIN).map(span).collect()
    }
}
