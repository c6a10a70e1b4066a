//! Chooses the values of a shard to compress, and the hot ones that stay raw.
//!
//! Each raw value that may be compressed is in the queue of written values, in the list of hot ones, or ahead of a
//! walk over the table, unless it has been tried already. The queues hold hashes. An entry's mark says which queue has
//! it, so a key that is written often is queued once, and a hash whose key has gone is simply dropped.

use std::collections::VecDeque;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::keyspace::compression::encoded::{BYTES_MIN, Form};
use crate::keyspace::compression::{Batch, Goal, Job, Pass};
use crate::keyspace::entry::{Entry, TICKS_PER_SECOND, Ticks, UnixMillis, ticks};
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::Shard;
use crate::keyspace::shard::compressing::Compressing;
use crate::keyspace::table::Spot;
use crate::value::string::StrRef;
use crate::value::view::ValueRef;

/// The marks of a raw entry. That of a compressed entry counts its reads in quick succession.
const UNQUEUED: u8 = 0;
const WRITTEN: u8 = 1;
/// Written again while it was queued or compressed.
const REWRITTEN: u8 = 2;
const HOT: u8 = 3;

/// A value is cold when it has not been used for this long.
pub(super) const COLD: Ticks = TICKS_PER_SECOND;
/// The same for a value that was read repeatedly, unless memory is short. Reads within this time are in quick succession.
const COLD_AFTER_READS: Ticks = 10 * TICKS_PER_SECOND;
/// A compressed value is expanded by the read that follows this many, so that a scan or two expand nothing. A second read
/// suffices if the value has not become cold since the first.
const READS_BEFORE_EXPANSION: u8 = 2;
/// How often hot values are examined. That costs a cache miss for each, so a longer list waits for `COLD_AFTER_READS`.
const HOT_INTERVAL: Ticks = 3 * TICKS_PER_SECOND;
const SHORT_HOT_LIST_MAX: usize = 256;
/// While memory is short, this fraction of the keys may be hot.
const HOT_DIVISOR: usize = 64;
/// The most hashes that one step takes from a queue.
const STEP_HASHES_MAX: usize = 32;
/// The queue is replaced by a walk if it has this many hashes more than twice the keys.
const STALE_HASHES_MAX: usize = 1024;

/// What a worker wants from a shard.
pub(in crate::keyspace) struct Orders<'a> {
    pub goal: Goal,
    pub pass: Pass,
    /// The epochs of the usual walk and the dense one.
    pub epochs: [u64; 2],
    pub is_evicting: bool,
    pub now: UnixMillis,
    /// Whether values may grow by this many bytes.
    pub has_room: &'a dyn Fn(usize) -> bool,
}

#[derive(Debug, Default, Clone, Copy)]
struct Walk {
    epoch: u64,
    /// The table rank to continue at; `None` when the walk is complete.
    next: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Queues {
    /// The size from which values are queued; 0 if none are.
    bytes_min: usize,
    written: VecDeque<u64>,
    written_bytes: u64,
    hot: VecDeque<u64>,
    /// How many of `hot` are left to examine, since `hot_examined`.
    hot_due: usize,
    hot_examined: Ticks,
    walks: [Walk; 2],
    /// The length of `written` at which it is mostly stale.
    written_max: usize,
    /// Whether writes were evicting keys at the last step. They then pay for each value that is queued.
    is_evicting: bool,
}

impl Queues {
    /// The length of the queue, and the bytes that were added since the last call.
    pub(super) fn take_figures(&mut self) -> (u64, u64) {
        (self.written.len() as u64, std::mem::take(&mut self.written_bytes))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.bytes_min == 0 && self.walks[0].next.is_none()
    }

    /// Forgets the epochs, which belong to the keyspace that had the keys.
    pub(super) fn forget_walks(&mut self) {
        self.walks = Default::default();
    }

    fn obey(&mut self, orders: &Orders<'_>, keys: usize) {
        self.bytes_min = match orders.goal {
            Goal::Compress => BYTES_MIN,
            Goal::Force => 1,
            Goal::Keep | Goal::Expand => 0,
        };
        if self.walks[0].epoch != orders.epochs[0] {
            // The walk finds them again.
            self.hot.clear();
        }
        for (walk, epoch) in
            self.walks.iter_mut().zip(orders.epochs).filter(|(walk, epoch)| walk.epoch != *epoch)
        {
            *walk = Walk { epoch, next: (orders.goal != Goal::Keep && epoch != 0).then_some(0) };
        }
        self.is_evicting = orders.is_evicting && orders.goal == Goal::Compress;
        self.written_max = 2 * keys + STALE_HASHES_MAX;
        if self.bytes_min == 0 {
            (self.written, self.hot) = Default::default();
        }
        let is_long = self.hot.len() > SHORT_HOT_LIST_MAX && !orders.is_evicting;
        let interval = if is_long { COLD_AFTER_READS } else { HOT_INTERVAL };
        if self.hot_due > 0 || ticks(orders.now).wrapping_sub(self.hot_examined) >= interval {
            // The pause counts from the end of an examination, which can take long on a busy node.
            self.hot_due = if self.hot_due > 0 { self.hot_due } else { self.hot.len() };
            self.hot_examined = ticks(orders.now);
        }
        self.hot_due = self.hot_due.min(self.hot.len());
    }

    fn shrink(&mut self) {
        for queue in [&mut self.written, &mut self.hot] {
            if queue.capacity() > 4 * queue.len() + STEP_HASHES_MAX {
                queue.shrink_to(2 * queue.len());
            }
        }
    }

    fn is_candidate(&self, entry: &Entry) -> bool {
        self.bytes_min > 0 && entry.plain().is_some_and(|value| Form::of(value, self.bytes_min).is_some())
    }
}

impl Compressing {
    /// As `written`, for a change in place. Expanding the value has queued it already. A long string does not show that
    /// it was changed, so it is taken out of the queue if a write would have to compress it again.
    #[inline(never)]
    pub(in crate::keyspace::shard) fn changed(&mut self, hash: u64, entry: &mut Entry, is_expanded: bool) {
        if self.queues.is_evicting && matches!(entry.plain(), Some(ValueRef::Str(StrRef::Long(_)))) {
            entry.set_mark(UNQUEUED);
        } else if !is_expanded {
            self.written(hash, entry, false);
        }
    }

    /// Queues an entry that was just written. The mark of one that was compressed has another meaning.
    #[inline(never)]
    pub(in crate::keyspace::shard) fn written(&mut self, hash: u64, entry: &mut Entry, was_compressed: bool) {
        let queues = &mut self.queues;
        match if was_compressed { UNQUEUED } else { entry.mark() } {
            UNQUEUED if queues.is_candidate(entry) && !(queues.is_evicting && Batch::looks_random(entry)) => {
                entry.set_mark(if was_compressed { REWRITTEN } else { WRITTEN });
                queues.written_bytes += entry.plain_bytes() as u64;
                queues.written.push_back(hash);
                if queues.written.len() > queues.written_max {
                    (queues.written, queues.hot) = Default::default();
                    queues.walks[0].next = Some(0);
                }
            }
            UNQUEUED => entry.set_mark(UNQUEUED),
            WRITTEN => entry.set_mark(REWRITTEN),
            _ => {}
        }
    }

    #[inline]
    pub(in crate::keyspace::shard) fn queue_bytes(&self) -> usize {
        (self.queues.written.capacity() + self.queues.hot.capacity()) * size_of::<u64>()
    }

    pub(in crate::keyspace) fn has_queued(&self) -> bool {
        !self.queues.written.is_empty()
    }

    pub(in crate::keyspace) fn hot_values(&self) -> usize {
        self.queues.hot.len()
    }

    /// The epoch of each walk if it is complete, and otherwise 0.
    pub(in crate::keyspace) fn walked(&self) -> [u64; 2] {
        self.queues.walks.map(|walk| if walk.next.is_none() { walk.epoch } else { 0 })
    }
}

impl Shard {
    /// Does one step of a pass, and adds the values to compress to `batch`.
    pub(in crate::keyspace) fn select(&mut self, orders: &Orders<'_>, batch: &mut Batch) {
        let keys = self.len();
        let queues = self.queues();
        queues.obey(orders, keys);
        let (is_walking, is_hot_due) = (queues.walks[0].next.is_some(), queues.hot_due > 0);
        if orders.goal.compresses() && batch.encoder.is_none() {
            return;
        }
        match orders.pass {
            Pass::Existing | Pass::Dense => self.select_existing(orders, batch),
            Pass::Background if is_walking => self.select_existing(orders, batch),
            Pass::Hot => self.select_hot(orders, batch),
            Pass::Background if is_hot_due => self.select_hot(orders, batch),
            Pass::Queued | Pass::Background => self.select_written(orders, batch),
        }
        let queues = self.queues();
        let has_other_work = if is_walking { queues.walks[0].next.is_none() } else { is_hot_due };
        batch.has_more |= orders.pass == Pass::Background && has_other_work;
        queues.shrink();
    }

    /// Counts a read of a compressed value at `now`. Returns the bytes that expanding it adds, if it is hot.
    pub(in crate::keyspace) fn heat(&mut self, spot: Spot, now: UnixMillis) -> Option<usize> {
        let entry = self.table.at_mut(spot);
        let idle = entry.idle_ticks(now);
        let earlier = if idle < COLD_AFTER_READS { entry.mark() } else { 0 };
        entry.set_mark((earlier + 1).min(READS_BEFORE_EXPANSION));
        let is_hot = earlier >= READS_BEFORE_EXPANSION || earlier > 0 && idle < COLD;
        is_hot.then(|| entry.plain_footprint().saturating_sub(entry.footprint()))
    }

    /// Whether another value may be hot while memory is short.
    pub(in crate::keyspace) fn may_keep_hot(&self) -> bool {
        self.compressing.as_ref().is_some_and(|state| state.queues.hot.len() <= self.len() / HOT_DIVISOR)
    }

    pub(in crate::keyspace) fn expand_hot(&mut self, key: HashedKey<'_>) {
        if self.expand(key.hash, |entry| entry.key() == key.bytes) && self.queues().bytes_min > 0 {
            self.keep_hot(key.hash);
        }
    }

    fn queues(&mut self) -> &mut Queues {
        &mut self.compressing.get_or_insert_default().queues
    }

    fn select_written(&mut self, orders: &Orders<'_>, batch: &mut Batch) {
        for _ in 0..STEP_HASHES_MAX {
            let Some(&hash) = self.queues().written.front() else { return };
            let is_queued =
                |entry: &Entry| !entry.is_compressed() && matches!(entry.mark(), WRITTEN | REWRITTEN);
            let entry = self.table.find_by(hash, is_queued);
            let is_young = |entry: &Entry| entry.mark() == WRITTEN && entry.age_ticks(orders.now) < COLD;
            if orders.pass == Pass::Background && entry.is_some_and(is_young) {
                return;
            }
            let is_found = entry.is_some();
            self.queues().written.pop_front();
            if is_found {
                self.examine(hash, orders, batch);
            }
            if batch.is_full() {
                break;
            }
        }
        batch.has_more = true;
    }

    fn select_hot(&mut self, orders: &Orders<'_>, batch: &mut Batch) {
        for _ in 0..STEP_HASHES_MAX {
            let queues = self.queues();
            if orders.pass == Pass::Background && queues.hot_due == 0 {
                return;
            }
            let Some(hash) = queues.hot.pop_front() else { return };
            queues.hot_due = queues.hot_due.saturating_sub(1);
            if self.table.find_by(hash, |entry| !entry.is_compressed() && entry.mark() == HOT).is_some() {
                self.examine(hash, orders, batch);
            }
            if batch.is_full() {
                break;
            }
        }
        batch.has_more = true;
    }

    /// Advances a walk over the table by at most one segment.
    fn select_existing(&mut self, orders: &Orders<'_>, batch: &mut Batch) {
        let walk = usize::from(batch.is_dense);
        let Some(state) = self.compressing.as_deref() else { return };
        let Some(from) = state.queues.walks[walk].next else { return };
        let current = batch.encoder.as_ref().map(|encoder| &encoder.dictionary);
        let has_work = |entry: &Entry| match entry.summary() {
            None => !batch.is_dense && (entry.mark() != UNQUEUED || state.queues.is_candidate(entry)),
            Some(summary) if batch.is_dense && !summary.is_dense => true,
            Some(summary) => {
                state.dictionary(summary.dictionary).zip(current).is_none_or(|(a, b)| !Arc::ptr_eq(a, b))
            }
        };
        let (mut hashes, mut bytes) = (SmallVec::<u64, 8>::new(), 0);
        let next = self.table.walk(from, |hash, entry| {
            if has_work(entry) {
                hashes.push(hash);
                bytes += entry.plain_bytes();
            }
            !Batch::is_enough(hashes.len(), bytes)
        });
        if orders.goal == Goal::Expand && !hashes.is_empty() {
            if !(orders.has_room)(bytes) {
                // The walk waits here for room.
                return;
            }
            hashes.into_iter().for_each(|hash| _ = self.expand(hash, |_| true));
        } else {
            hashes.into_iter().for_each(|hash| self.examine(hash, orders, batch));
        }
        self.queues().walks[walk].next = next;
        batch.has_more = next.is_some();
    }

    /// Adds a value that no queue has to the batch or to the hot values, unless it is not worth trying.
    fn examine(&mut self, hash: u64, orders: &Orders<'_>, batch: &mut Batch) {
        let Some((entry, state)) = self.table.find_by(hash, |_| true).zip(self.compressing.as_deref()) else {
            return;
        };
        let is_candidate = state.queues.is_candidate(entry);
        if is_candidate && self.is_hot(entry, orders) {
            return self.keep_hot(hash);
        }
        let is_wanted = entry.is_compressed()
            || is_candidate && (orders.goal == Goal::Force || !Batch::looks_random(entry));
        if let Some(value) = is_wanted.then(|| self.serialize(entry)).flatten() {
            let (before, plain_bytes) = (entry.encoded().map(<[u8]>::to_vec), value.bytes.len());
            let (copy, encoded) = match &batch.encoder {
                Some(encoder) if orders.pass != Pass::Background => {
                    (None, value.encode(encoder, batch.is_dense))
                }
                _ => (Some(value.into_owned()), None),
            };
            batch.jobs.push(Job { hash, copy, plain_bytes, before, encoded });
        }
        if let Some(entry) = self.table.find_by_mut(hash, |entry| !entry.is_compressed()) {
            entry.set_mark(UNQUEUED);
        }
    }

    fn is_hot(&self, entry: &Entry, orders: &Orders<'_>) -> bool {
        let (idle, was_reread) = (entry.idle_ticks(orders.now), entry.hits() >= 2);
        match orders.pass {
            _ if orders.goal == Goal::Force => false,
            Pass::Hot => false,
            Pass::Background if !orders.is_evicting => {
                idle < if was_reread { COLD_AFTER_READS } else { COLD }
            }
            _ if idle >= COLD => false,
            // Each change of a compressed hash or document would expand it again.
            _ if entry.mark() >= REWRITTEN && !entry.is_string() && (orders.has_room)(0) => true,
            _ => (was_reread || entry.mark() >= REWRITTEN) && self.may_keep_hot(),
        }
    }

    fn keep_hot(&mut self, hash: u64) {
        if let Some(entry) = self.table.find_by_mut(hash, |entry| !entry.is_compressed()) {
            entry.set_mark(HOT);
            self.queues().hot.push_back(hash);
        }
    }
}
