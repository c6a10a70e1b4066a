//! The stream of commands that Redis replicas read after their full sync.
//!
//! Writes are appended while their shards are locked, so the stream has the order of execution for each key. All replicas
//! read from one backlog, which also serves partial resyncs. Without replicas there is no stream.
//!
//! A reader that cannot apply a write loses its position before that write, so it never misses one silently.

mod backlog;
mod batch;
mod need;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

pub use batch::{Batch, for_nodes};
use hypercache_config::PlacementGroup;
pub use need::{Capabilities, Example, Need};
use parking_lot::{Condvar, Mutex};

use crate::Store;
use crate::feed::backlog::Backlog;

/// How much of the stream is kept for partial resyncs.
pub const BACKLOG_BYTES: u64 = 8 << 20;

const TOO_SLOW: &str = "the replica does not keep up with the writes";
const UNUSED: &str = "no replica is connected";

#[derive(Debug, Default)]
pub struct Feed {
    is_active: AtomicBool,
    state: Mutex<State>,
    grown: Condvar,
}

#[derive(Debug, Default)]
struct State {
    stream: Option<Stream>,
    /// Why the last stream ended.
    ending: &'static str,
    /// Why each reader that has lost its position has lost it.
    dropped: BTreeMap<u64, &'static str>,
    /// For each need, the last key that is known to have had it.
    examples: BTreeMap<Need, Example>,
}

#[derive(Debug, Default)]
struct Stream {
    setup: Setup,
    backlog: Backlog,
    /// The database of the last `SELECT`, if every reader has received that.
    selected: Option<usize>,
    readers: BTreeMap<u64, Reader>,
    /// For each need, the offset after the last write that had it.
    needed_until: BTreeMap<Need, u64>,
    /// The last end of the stream at which it had a reader.
    last_read: u64,
    /// A reader has had the JSON module, and is no HyperCache node.
    sends_documents: bool,
}

impl Stream {
    fn add_reader(&mut self, id: u64, offset: u64, capabilities: Capabilities) {
        self.sends_documents |= capabilities.json && !capabilities.is_node;
        self.readers.insert(id, Reader { offset, capabilities });
    }
}

#[derive(Debug)]
struct Reader {
    offset: u64,
    capabilities: Capabilities,
}

#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// The replication ID.
    pub id: String,
    /// The placement group whose stores it covers; none for all stores.
    pub group: Option<PlacementGroup>,
    /// How far a reader may fall behind.
    pub lag_bytes_max: u64,
}

/// A position in a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// The replication ID.
    pub id: String,
    /// The number of bytes before it.
    pub offset: u64,
}

impl Feed {
    /// Whether there is a stream. The answer is stable while a shard is locked, except that the stream may end.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Whether the writes to a store belong in the stream.
    #[inline]
    pub fn covers(&self, store: &Store) -> bool {
        self.is_active() && !store.is_shadow() && self.covers_group(store.group())
    }

    #[cold]
    pub(super) fn covers_group(&self, group: PlacementGroup) -> bool {
        self.state.lock().stream.as_ref().is_some_and(|it| it.setup.group.is_none_or(|own| own == group))
    }

    /// Whether a replica needs the whole document after each JSON write.
    pub fn sends_documents(&self) -> bool {
        self.state.lock().stream.as_ref().is_some_and(|stream| stream.sends_documents)
    }

    /// Adds a reader at the end of the stream, which is created if there is none. All covered shards must be locked.
    pub fn subscribe(&self, reader: u64, capabilities: Capabilities, setup: Setup) -> Position {
        let mut state = self.state.lock();
        let stream = state.stream.get_or_insert_with(|| Stream { setup, ..Stream::default() });
        stream.selected = None;
        stream.add_reader(reader, stream.backlog.end, capabilities);
        self.is_active.store(true, Relaxed);
        Position { id: stream.setup.id.clone(), offset: stream.backlog.end }
    }

    /// Adds a reader at an earlier position. Returns false if the backlog does not have it, or has a later
    /// write that the reader cannot apply.
    pub fn resume(&self, reader: u64, capabilities: Capabilities, position: &Position) -> bool {
        let mut state = self.state.lock();
        let Some(stream) = state.stream.as_mut().filter(|stream| stream.setup.id == position.id) else {
            return false;
        };
        let can_resume = (stream.backlog.start..=stream.backlog.end).contains(&position.offset)
            && stream
                .needed_until
                .iter()
                .all(|(need, end)| *end <= position.offset || capabilities.meet(*need));
        if can_resume {
            stream.add_reader(reader, position.offset, capabilities);
        }
        can_resume
    }

    pub fn unsubscribe(&self, reader: u64) {
        let mut state = self.state.lock();
        state.dropped.remove(&reader);
        if let Some(stream) = &mut state.stream {
            stream.readers.remove(&reader);
        }
    }

    /// Keys that have had a need. Each may have changed since.
    pub fn examples(&self) -> BTreeMap<Need, Example> {
        self.state.lock().examples.clone()
    }

    pub fn add_example(&self, need: Need, example: Example) {
        self.state.lock().examples.insert(need, example);
    }

    /// Appends the reader's next bytes to `out`, waiting up to `timeout` if there are none. Fails with the reason if
    /// the reader has lost its position.
    pub fn read(&self, reader: u64, out: &mut Vec<u8>, timeout: Duration) -> Result<(), &'static str> {
        let mut state = self.state.lock();
        let is_current =
            |stream: &Stream| stream.readers.get(&reader).is_some_and(|it| it.offset == stream.backlog.end);
        if state.stream.as_ref().is_some_and(is_current) {
            self.grown.wait_for(&mut state, timeout);
        }
        let ending = state.dropped.get(&reader).copied().unwrap_or(state.ending);
        let stream = state.stream.as_mut().ok_or(ending)?;
        let offset = &mut stream.readers.get_mut(&reader).ok_or(ending)?.offset;
        let bytes = stream.backlog.from(*offset);
        out.extend_from_slice(bytes);
        *offset += bytes.len() as u64;
        Ok(())
    }

    /// The end of the stream.
    pub fn position(&self) -> Option<Position> {
        let state = self.state.lock();
        state.stream.as_ref().map(|it| Position { id: it.setup.id.clone(), offset: it.backlog.end })
    }

    pub fn backlog_bytes(&self) -> u64 {
        self.state.lock().stream.as_ref().map_or(0, |it| it.backlog.end - it.backlog.start)
    }

    /// Appends commands. Several become one transaction.
    pub fn append(&self, batch: &Batch) {
        let mut state = self.state.lock();
        let State { stream: Some(stream), dropped, examples, .. } = &mut *state else { return };
        batch.write(&mut stream.selected, |bytes| stream.backlog.push(bytes));
        let end = stream.backlog.end;
        stream.needed_until.extend(batch.needs().map(|need| (need, end)));
        examples.extend(batch.examples.iter().map(|(need, example)| (*need, example.clone())));
        stream.readers.retain(|id, reader| {
            let unmet = batch.needs().find(|need| !reader.capabilities.meet(*need)).map(Need::reason);
            let reason = unmet.or((end - reader.offset > stream.setup.lag_bytes_max).then_some(TOO_SLOW));
            dropped.extend(reason.map(|reason| (*id, reason)));
            reason.is_none()
        });
        let slowest = stream.readers.values().map(|reader| reader.offset).min();
        stream.backlog.drop_before(end.saturating_sub(BACKLOG_BYTES).min(slowest.unwrap_or(end)));
        if slowest.is_some() {
            stream.last_read = end;
        } else if end - stream.last_read > BACKLOG_BYTES {
            self.end_locked(&mut state, UNUSED);
        }
        drop(state);
        self.grown.notify_all();
    }

    /// Appends one command for the database of `store`, if the stream covers it.
    #[inline]
    pub fn append_to<'a>(&self, store: &Store, args: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>) {
        if self.covers(store) {
            let mut batch = Batch::default();
            batch.push(Some(store.index()), args);
            self.append(&batch);
        }
    }

    /// Appends a command that concerns no database, if there is a stream.
    #[inline]
    pub fn append_global<'a>(&self, args: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>) {
        if self.is_active() {
            let mut batch = Batch::default();
            batch.push(None, args);
            self.append(&batch);
        }
    }

    /// As `append_global`, for a command that only HyperCache nodes run.
    pub fn append_for_nodes<'a>(&self, args: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>) {
        let mut batch = Batch::default();
        batch.push_for_nodes((None, 0), args);
        self.append(&batch);
    }

    /// Appends the deletion of hash fields that have expired.
    pub fn append_expired_fields(&self, store: &Store, key: &[u8], fields: &[Vec<u8>]) {
        if !fields.is_empty() {
            self.append_to(store, [b"HDEL", key].into_iter().chain(fields.iter().map(Vec::as_slice)));
        }
    }

    /// Ends the stream, so that every replica needs a full sync.
    pub fn end(&self, reason: &'static str) {
        self.end_locked(&mut self.state.lock(), reason);
        self.grown.notify_all();
    }

    fn end_locked(&self, state: &mut State, reason: &'static str) {
        if state.stream.take().is_some() {
            state.ending = reason;
        }
        self.is_active.store(false, Relaxed);
    }
}
