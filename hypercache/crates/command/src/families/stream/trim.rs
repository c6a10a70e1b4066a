//! Trimming for `XADD` and `XTRIM`, and how it reaches the WAL and the replicas.

use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::references::References;
use hypercache_data::value::stream::trim::Trim;
use hypercache_resp::{Args, ReplyWriter};

use crate::context::{EventClass, QueueEvent};
use crate::families::stream::options::trim_options;
use crate::{Context, Outcome};

/// A trim and its result.
pub(super) struct Trimming {
    trim: Trim,
    references: References,
    pub(super) count: usize,
    /// The last ID removed by `DELREF` or `ACKED`.
    last: Id,
    /// All these IDs, if a Redis replica needs them.
    ids: Option<Vec<Id>>,
}

impl Trimming {
    pub(super) fn new(cx: &mut Context<'_>, trim: Trim, references: Option<References>) -> Self {
        let ids = cx.propagation(cx.store().index()).map(|_| Vec::new());
        Self { trim, references: references.unwrap_or_default(), count: 0, last: Id::ZERO, ids }
    }

    pub(super) fn apply(&mut self, stream: &mut Stream) {
        self.count = match self.references {
            References::Keep => stream.log_mut().trim(&self.trim),
            references => stream.trim_entries(&self.trim, references, |removed| {
                self.last = removed.last().copied().unwrap_or(self.last);
                if let Some(ids) = &mut self.ids {
                    ids.extend_from_slice(removed);
                }
            }),
        };
    }

    /// Whether the result depends on the block boundaries, which can differ in a replay.
    pub(super) fn depends_on_blocks(&self) -> bool {
        self.trim.whole_blocks || self.references == References::Acknowledged
    }

    /// Records an `XTRIM` that removes the same entries whatever the block boundaries are.
    pub(super) fn record(&self, cx: &mut Context<'_>, key: &[u8]) {
        let store = cx.store().index();
        if self.count == 0 {
            return;
        }
        match (self.references, self.last.next()) {
            (References::Keep, _) => {
                let len = cx.seen_collection(key).map_or(0, |stream: &Stream| stream.log().len());
                cx.record_instead(store, [b"XTRIM", key, b"MAXLEN", len.to_string().as_bytes()]);
            }
            (references, Some(id)) => {
                cx.record_instead(store, [b"XTRIM", key, b"MINID", &id.text(), references.word()])
            }
            (references, None) => {
                cx.record_instead(store, [b"XTRIM", key, b"MAXLEN", b"0", references.word()])
            }
        }
    }

    /// Emits the keyspace event, and sends the result to Redis replicas.
    pub(super) fn publish(&self, cx: &mut Context<'_>, key: &[u8]) {
        if self.count == 0 {
            return;
        }
        cx.notify(EventClass::Stream, "xtrim", key);
        if let Some(ids) = &self.ids
            && let Some(mut propagation) = cx.propagation(cx.store().index())
        {
            propagation.trimmed(key, ids, self.references);
        }
    }
}

pub(super) fn xtrim(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, (trim, references)) = (&args[1], trim_options(args, &cx.limits())?);
    let mut trimming = Trimming::new(cx, trim, references);
    cx.change_present_collection(key, |stream| trimming.apply(stream))?;
    cx.changed(trimming.count);
    cx.note_queue::<Stream>(key, QueueEvent::Trimmed(trimming.count));
    if trimming.depends_on_blocks() {
        trimming.record(cx, key);
    }
    trimming.publish(cx, key);
    reply.count(trimming.count);
    Ok(())
}
