//! Reserves memory for a reply while it grows.
//!
//! Only a guarded writer drops output. The caller guards it while the command can still fail without an
//! effect.

use hypercache_base::budget::{BUDGET, BYTES_MIN, Growth, Purpose};

use crate::ReplyWriter;
use crate::written::Written;

/// A larger buffer is moved to its connection instead of copied.
const COPIED_BYTES_MAX: usize = 4 << 20;

/// Why a reply is incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// It reached its size limit.
    TooLong,
    /// It does not fit the memory budget.
    NoMemory,
}

#[derive(Debug)]
pub(super) struct Allowance {
    growth: Growth,
    /// Bytes in other buffers that are delivered with this one.
    preceding: usize,
    /// How many copies may exist beside the buffer. Growing it takes one.
    copies: usize,
    /// The total that the receiving node can hold.
    receiver_bytes: usize,
}

impl Default for Allowance {
    fn default() -> Self {
        Self { growth: Growth::default(), preceding: 0, copies: 1, receiver_bytes: usize::MAX }
    }
}

impl Allowance {
    fn unchecked_until(&self) -> usize {
        self.growth.granted().min(self.receiver_bytes).saturating_sub(self.preceding)
    }

    fn cover(&mut self, len: usize, more: usize) -> bool {
        let used = self.preceding + len;
        if used + more > self.receiver_bytes {
            BUDGET.refuse(Purpose::Reply, used + more);
            return false;
        }
        self.growth.cover(Purpose::Reply, used, more, self.copies).is_ok()
    }
}

impl ReplyWriter {
    /// Sets whether output that does not fit the memory budget is dropped, until `end_guard`.
    #[inline]
    pub fn guard(&mut self, guarded: bool) {
        self.guarded = guarded;
    }

    /// Stops dropping output. If some was dropped, this discards everything after `mark` and fails.
    #[inline]
    pub fn end_guard(&mut self, mark: usize) -> Result<(), Cut> {
        self.guarded = false;
        let Some(cut) = self.cut else { return Ok(()) };
        self.discard_from(mark);
        Err(cut)
    }

    #[cold]
    fn discard_from(&mut self, mark: usize) {
        self.cut = None;
        self.truncate(mark);
        let own = &mut self.written.own;
        own.shrink_to(BYTES_MIN.max(2 * own.len()));
        // The discarded pages would count as memory pressure, and could get the next writes refused.
        BUDGET.reclaim();
    }

    /// Reserves memory for `more` bytes of output. If that fails, the reply is incomplete.
    #[inline]
    pub fn admits(&mut self, more: usize) -> bool {
        self.written.own.len() + more <= self.unchecked_until || self.reserve(more)
    }

    #[cold]
    fn reserve(&mut self, more: usize) -> bool {
        if !self.guarded {
            return true;
        }
        let allowance = self.allowance.get_or_insert_default();
        if self.cut.is_none() && !allowance.cover(self.written.own.len(), more) {
            self.cut = Some(Cut::NoMemory);
        }
        self.unchecked_until = allowance.unchecked_until();
        self.cut.is_none()
    }

    /// Marks a reply that has reached its size limit. Only shared strings let it grow past the free memory
    /// first. It then gets the error that it would get on a node that has to copy them.
    #[cold]
    pub(super) fn cut_at_size_limit(&mut self) {
        if self.cut.is_none() {
            let shared = self.len() - self.written.own.len();
            let fits = !self.guarded || BUDGET.check(Purpose::Reply, shared).is_ok();
            self.cut = Some(if fits { Cut::TooLong } else { Cut::NoMemory });
        }
    }

    /// Whether output was dropped, so that writing more is useless.
    pub fn is_cut(&self) -> bool {
        self.cut.is_some()
    }

    /// An empty writer, with the same memory limits, for output that is appended to this one later.
    #[must_use]
    pub fn part(&self) -> Self {
        let mut part = Self {
            guarded: self.guarded,
            cut: self.cut,
            bytes_max: self.bytes_max,
            ..Self::new(self.protocol)
        };
        if let Some(allowance) = &self.allowance {
            part.expect_copies(allowance.copies);
            part.forward_after(allowance.preceding + self.written.own.len(), allowance.receiver_bytes);
        }
        part
    }

    /// Declares that delivering the reply takes this many copies of it, until `clear`.
    pub fn expect_copies(&mut self, copies: usize) {
        self.allowance.get_or_insert_default().copies = copies;
    }

    /// Declares that the reply follows `preceding` bytes to a node that can hold `receiver_bytes` in all,
    /// until `clear`.
    #[inline]
    pub fn forward_after(&mut self, preceding: usize, receiver_bytes: usize) {
        let allowance = self.allowance.get_or_insert_default();
        (allowance.preceding, allowance.receiver_bytes) = (preceding, receiver_bytes.max(BYTES_MIN));
        self.unchecked_until = allowance.unchecked_until();
    }

    /// Shared strings are not reserved, so a reply that will be copied must not have any.
    pub(super) fn may_share(&self) -> bool {
        self.shares && self.allowance.as_ref().is_none_or(|allowance| allowance.copies == 1)
    }

    /// Releases the reservation of a complete reply.
    #[cold]
    pub fn release(&mut self) {
        (self.allowance, self.unchecked_until) = (None, BYTES_MIN);
    }

    /// Like `release`, and takes the output if its buffer is too large to copy or to reuse.
    #[inline]
    pub fn hand_over(&mut self) -> Option<Written> {
        if self.allowance.is_some() {
            self.release();
        }
        (self.written.own.capacity() > COPIED_BYTES_MAX).then(|| std::mem::take(&mut self.written))
    }
}
