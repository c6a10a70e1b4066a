//! The telemetry thread. It turns records into log lines and spans, adjusts the sampling, and drains the exporter's
//! histogram buffers.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crossbeam_channel::Receiver;
use hypercache_system::background;
use hypercache_system::background::Yielder;

use crate::Inner;
use crate::commands::{Batch, CommandRecord, QUEUE_RECORDS, Record};
use crate::events::telemetry::LogSuppressed;
use crate::exemplars::Exemplar;
use crate::http::HttpRecord;
use crate::limiter::Limiter;
use crate::spans::{Ids, Pipeline};

/// The polling interval while records arrive. Polling saves the senders the cost of a wakeup.
const POLL_EVERY: Duration = Duration::from_millis(50);
/// The interval of the sampling adjustment.
const ADJUST_EVERY: Duration = Duration::from_secs(1);
/// Time between two drains of the exporter's histogram samples.
const UPKEEP_EVERY: Duration = Duration::from_secs(5);

pub(super) struct Worker {
    pub(super) shared: Arc<Inner>,
    pub(super) receiver: Receiver<Record>,
    pub(super) limiter: Arc<Limiter>,
    pub(super) stop: Arc<AtomicBool>,
    pub(super) tally: Tally,
}

/// The commands that got a span since the last adjustment, and their spans, including parents and children.
#[derive(Default)]
pub(super) struct Tally {
    commands: usize,
    spans: usize,
}

impl Worker {
    /// Starts the thread. The receiver gets a message when it has ended.
    pub(super) fn start(self) -> std::io::Result<Receiver<()>> {
        let inbox = Arc::clone(&self.shared.inbox);
        let (done, ended) = crossbeam_channel::bounded(1);
        let thread = background::spawn("hc-telemetry", move || {
            self.run();
            done.try_send(()).ok();
        })?;
        inbox.attach(thread.thread().clone());
        Ok(ended)
    }

    /// Runs until `stop` is set, and then drains the queue once more.
    fn run(mut self) {
        let (mut adjusted, mut last_upkeep) = (Instant::now(), Instant::now());
        loop {
            let stopping = self.stop.load(Relaxed);
            let drained = self.drain();
            let now = Instant::now();
            if now.duration_since(adjusted) >= ADJUST_EVERY {
                let Tally { commands, spans } = std::mem::take(&mut self.tally);
                let spans_per_sample = (commands > 0).then(|| spans as f64 / commands as f64);
                let share =
                    self.shared.sampler.adjust(now.duration_since(adjusted).as_secs_f64(), spans_per_sample);
                self.shared.own.sampling_ratio.set(share);
                adjusted = now;
                self.log_suppressed(now, false);
            }
            if now.duration_since(last_upkeep) >= UPKEEP_EVERY {
                self.shared.exporter.run_upkeep();
                last_upkeep = now;
            }
            if stopping {
                self.log_suppressed(now, true);
                return;
            }
            if drained == 0 {
                self.shared.inbox.sleep(ADJUST_EVERY.saturating_sub(adjusted.elapsed()));
            } else if drained < QUEUE_RECORDS {
                std::thread::park_timeout(POLL_EVERY);
            }
        }
    }

    /// Processes the queued records, and returns their count.
    fn drain(&mut self) -> usize {
        let (mut records, mut yielder) = (0, Yielder::begin());
        while let Ok(record) = self.receiver.try_recv() {
            let size = record.size();
            match record {
                Record::Batch(batch) => self.batch(&batch, &mut yielder),
                Record::Http(record) => self.http(&record),
            }
            self.shared.inbox.taken(size);
            records += size;
            if records >= QUEUE_RECORDS {
                break;
            }
            yielder.step();
        }
        self.shared.lines.flush_all();
        records
    }

    /// Reports a batch's commands, its pipeline span and its shared waits.
    fn batch(&mut self, batch: &Batch, yielder: &mut Yielder) {
        let pipeline = self.shared.spans.as_ref().and_then(|_| Pipeline::of(batch));
        let mut last = None;
        for record in &batch.commands {
            last = self.command(record, pipeline.as_ref(), yielder).or(last);
            yielder.step();
        }
        let (Some(spans), Some(first)) = (&self.shared.spans, batch.commands.first()) else { return };
        if let Some(pipeline) = &pipeline
            && let Some(span) = self.shared.builder.pipeline(pipeline, batch)
        {
            spans.push(span, first.keep.reason);
            self.tally.spans += 1;
        }
        let above = pipeline.map(|pipeline| pipeline.ids()).or(last);
        let waits = above.map(|ids| self.shared.builder.waits(batch, ids)).unwrap_or_default();
        self.tally.spans += waits.len();
        waits.into_iter().for_each(|span| spans.push(span, first.keep.reason));
    }

    /// Emits a command's line and span, as sampled. Returns the span's IDs.
    fn command(
        &mut self,
        record: &CommandRecord,
        pipeline: Option<&Pipeline>,
        yielder: &mut Yielder,
    ) -> Option<Ids> {
        let ratio = record.keep.span_ratio.filter(|_| self.shared.spans.is_some());
        let parent = pipeline.map_or(record.parent.as_deref(), |pipeline| pipeline.above(record));
        let ids = ratio.map(|ratio| Ids::choose(parent, ratio));
        if let (Some(ids), Some(spans)) = (ids, &self.shared.spans) {
            let store = self.shared.meters.store_name(record.store);
            let command = self.shared.meters.command_name(record.command);
            let span = self.shared.builder.command(record, (ids, parent), (command, &store));
            // After a sleep the CPU caches are cold, so each part takes as long as a whole step should.
            yielder.step();
            spans.push(span, record.keep.reason);
            yielder.step();
            let phases = self.shared.builder.phases(record, ids);
            self.tally.commands += 1;
            self.tally.spans += 1 + phases.len();
            phases.into_iter().for_each(|span| spans.push(span, record.keep.reason));
            let series = (&store, usize::from(record.command), record.error.is_some());
            self.shared.exemplars.note(series, Exemplar { ids, ns: record.service_ns, at: record.ended });
            self.shared.slow_traces.note(record, ids.trace_id);
        }
        if record.keep.line_ratio.is_some() {
            yielder.step();
            self.shared.lines.write(|lines| lines.command(record, &self.shared.meters, ids));
        }
        ids
    }

    fn http(&mut self, record: &HttpRecord) {
        let spanned = record.keep.span_ratio.is_some() && self.shared.spans.is_some();
        if let (true, Some(spans)) = (spanned, &self.shared.spans) {
            spans.push(self.shared.builder.http(record), record.keep.reason);
        }
        if record.keep.line_ratio.is_some() {
            self.shared.lines.write(|lines| lines.http(record, spanned));
        }
    }

    fn log_suppressed(&self, now: Instant, all: bool) {
        for (source, count) in self.limiter.ended(now, all) {
            self.shared.emitter.emit(&LogSuppressed { source, count });
        }
    }
}
