//! Builds the parent span of a pipeline, and the child spans for a command's phases and waits.

use std::time::{Duration, SystemTime};

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use opentelemetry_sdk::trace::SpanData;

use crate::commands::{Batch, CommandRecord, Keep};
use crate::context::TraceContext;
use crate::spans::{Ids, Shape, SpanBuilder, before, describe_peer, root_state};
use crate::waited::Waited;

/// Shorter phases get no span of their own.
const PHASE_NS_MIN: u64 = 10_000;

/// The span of commands that a client sent together.
pub(crate) struct Pipeline {
    ids: Ids,
    parent: Option<TraceContext>,
    keep: Keep,
    /// The parent context for the pipeline's commands.
    context: TraceContext,
}

impl Pipeline {
    /// Returns `None` unless the batch is a pipeline with a sampled command.
    pub(crate) fn of(batch: &Batch) -> Option<Self> {
        let mut sampled = batch.commands.iter().filter(|record| record.keep.span_ratio.is_some());
        let is_traced = |record: &&CommandRecord| record.parent.as_ref().is_some_and(|parent| parent.sampled);
        let first = sampled.clone().find(is_traced).or_else(|| sampled.next())?;
        if !first.is_pipelined() {
            return None;
        }
        // The span exists if any of its commands is sampled, each with the same probability.
        let missed = 1.0 - first.keep.span_ratio.unwrap_or(1.0);
        let ratio = 1.0 - missed.powf(f64::from(first.batch_size));
        let ids = Ids::choose(first.parent.as_deref(), ratio);
        let state = match first.parent.as_deref().filter(|parent| parent.sampled) {
            Some(parent) => parent.state.clone(),
            None => Some(root_state(ratio).header().into()),
        };
        let keep = Keep { span_ratio: Some(ratio), ..first.keep };
        Some(Self { ids, parent: first.parent.as_deref().cloned(), keep, context: ids.context(state) })
    }

    /// The parent of a command's span. A command joins the pipeline's trace only if the client gave it the same context:
    /// one connection can carry the commands of many callers.
    pub(crate) fn above<'a>(&'a self, record: &'a CommandRecord) -> Option<&'a TraceContext> {
        let own = record.parent.as_deref();
        if own == self.parent.as_ref() { Some(&self.context) } else { own }
    }

    pub(crate) fn ids(&self) -> Ids {
        self.ids
    }
}

impl SpanBuilder {
    pub(crate) fn pipeline(&self, pipeline: &Pipeline, batch: &Batch) -> Option<SpanData> {
        let first = batch.commands.first()?;
        let Pipeline { ids, keep, .. } = *pipeline;
        let shape = Shape { ids, parent: pipeline.parent.as_ref(), keep, interval: interval(batch) };
        let mut span = self.span("PIPELINE".to_owned(), SpanKind::Server, &shape);
        span.attributes.extend(describe_peer(&first.peer));
        span.attributes.push(KeyValue::new("db.operation.name", "PIPELINE"));
        span.attributes.push(KeyValue::new("db.operation.batch.size", i64::from(first.batch_size)));
        Some(span)
    }

    /// The child spans of a command. They include the command's waits, unless the command is in a pipeline.
    pub(crate) fn phases(&self, record: &CommandRecord, ids: Ids) -> Vec<SpanData> {
        let began = record.executing();
        let eviction_ns = record.eviction_cost.as_ref().map_or(0, |eviction| eviction.took_ns);
        let eviction = ("store.make_room", began, eviction_ns);
        let lock = ("lock.wait", began + Duration::from_nanos(eviction_ns), record.lock_wait_ns);
        let flush = ("reply.flush", record.ended, record.flush_ns);
        let waits = waits_of(record).into_iter().filter(|_| !record.is_pipelined());
        let rule = ("rule.wait", record.interval().0, record.rule_wait_ns());
        self.below(
            ids,
            record.interval(),
            record.keep,
            [rule, eviction, lock, flush].into_iter().chain(waits),
        )
    }

    /// The waits that the commands of a pipeline share, as children of its span. Other batches have none.
    pub(crate) fn waits(&self, batch: &Batch, ids: Ids) -> Vec<SpanData> {
        let spanned = batch.commands.iter().filter(|it| it.keep.span_ratio.is_some() && it.is_pipelined());
        let Some(longest) = spanned.max_by_key(|record| record.waited().total_ns()) else {
            return Vec::new();
        };
        let flush = ("reply.flush", before(batch.ended, batch.sent.flush_ns), batch.sent.flush_ns);
        self.below(ids, interval(batch), longest.keep, waits_of(longest).into_iter().chain([flush]))
    }

    /// Child spans, clipped to their parent's interval: the durations come from several clocks and nodes.
    fn below(
        &self,
        above: Ids,
        (first, last): (SystemTime, SystemTime),
        keep: Keep,
        phases: impl Iterator<Item = Phase>,
    ) -> Vec<SpanData> {
        let parent = above.context(None);
        let span = |(name, started, took): Phase| {
            let clip = |time: SystemTime| time.max(first).min(last);
            let interval = (clip(started), clip(started + Duration::from_nanos(took)));
            let shape = Shape { ids: Ids::choose(Some(&parent), 1.0), parent: Some(&parent), keep, interval };
            self.span(name.to_owned(), SpanKind::Internal, &shape)
        };
        phases.filter(|(_, _, took)| *took >= PHASE_NS_MIN).map(span).collect()
    }
}

/// The name, start and nanoseconds of a child span.
type Phase = (&'static str, SystemTime, u64);

/// The start and the end of a pipeline's span.
fn interval(batch: &Batch) -> (SystemTime, SystemTime) {
    let intervals = batch.commands.iter().map(CommandRecord::interval);
    intervals.fold((batch.ended, batch.ended), |all, one| (all.0.min(one.0), all.1.max(one.1)))
}

/// Only the durations of waits are measured, so they are laid out in a fixed order.
fn waits_of(record: &CommandRecord) -> [Phase; 4] {
    let Waited { hold_ns, forward_ns, log_ns, replication_ns } = record.waited();
    let replicating = before(record.ended, replication_ns);
    let logging = before(replicating, log_ns);
    [
        ("hold.wait", before(record.ended, record.service_ns), hold_ns),
        ("forward.wait", before(logging, forward_ns), forward_ns),
        ("log.wait", logging, log_ns),
        ("copies.wait", replicating, replication_ns),
    ]
}
