//! The memory budget that all requests of a process share.
//!
//! Free memory is the limit, minus resident memory, minus the open reservations. Resident memory is measured
//! at every check, so a reservation has to last only until its memory is written to.

pub mod tables;

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use crate::memory_policy::{self, Share};

/// Smaller allocations are granted without a check.
pub const BYTES_MIN: usize = 256 << 10;
/// The most that a `Growth` reserves ahead of its use.
const STEP_BYTES_MAX: usize = 4 << 20;

thread_local! {
    /// What this thread has charged since its last successful check.
    static UNCHECKED: Cell<usize> = const { Cell::new(0) };
}

/// The budget of this process. It grants everything until it is given a limit.
pub static BUDGET: Budget = Budget::new();

crate::named_enum! {
    /// What memory is reserved for.
    pub enum Purpose as word {
        /// Receiving, parsing, queueing or forwarding a request. The caller holds no lock, because this may evict keys.
        Request = "request",
        /// New data, with its WAL and replication records.
        Write = "write",
        /// Metadata of existing data, such as a TTL.
        Bookkeeping = "write",
        /// An allocation that eventually frees memory, such as the pending entries of a queue's consumer.
        Draining = "write",
        /// A reply, or the intermediate results that it is built from.
        Reply = "reply",
        /// The heap of a Lua script.
        Script = "script",
        /// The further writes of a script that has already written, in a store that can evict keys afterwards.
        Finishing = "script",
        /// State that a client leaves behind, such as subscriptions.
        Table = "table",
    }
}

impl Purpose {
    /// The share of the limit that the process may reach. Writes stop first, so that a full node can still be
    /// read.
    const fn share(self) -> Share {
        match self {
            Self::Write => memory_policy::WRITES,
            Self::Bookkeeping => memory_policy::BOOKKEEPING,
            Self::Finishing => memory_policy::FINISHING_SCRIPT,
            Self::Draining | Self::Request | Self::Reply | Self::Script | Self::Table => {
                memory_policy::REQUESTS
            }
        }
    }
}

/// The process, as the budget sees it.
pub trait Process: Send + Sync {
    /// Returns the current resident memory of the process.
    fn resident_bytes(&self) -> usize;

    /// The size that the process may reach for any purpose while a restore runs.
    fn restore_ceiling_bytes(&self) -> Option<usize> {
        None
    }

    /// Returns unused allocator pages to the OS, if that can free `missing_bytes`.
    fn reclaim(&self, missing_bytes: usize);

    /// Compresses values and evicts keys until this many bytes are free, if it can.
    fn make_room(&self, bytes: usize, holds_locks: bool);

    /// Reports a refused reservation.
    fn refused(&self, purpose: Purpose, wanted_bytes: usize);
}

/// The memory is not available.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refused;

/// A memory limit and the reservations against it.
#[derive(Default, derive_more::Debug)]
#[debug("Budget(reserved: {reserved:?})")]
pub struct Budget {
    process: OnceLock<Box<dyn Process>>,
    /// The limit, which applies once `process` is set.
    limit: AtomicUsize,
    reserved: AtomicUsize,
    /// The last result of `recent_free_bytes`; 0 if it has expired.
    recent_free: AtomicUsize,
    tables: tables::Tables,
}

impl Budget {
    /// A budget without a limit.
    pub const fn new() -> Self {
        Self {
            process: OnceLock::new(),
            limit: AtomicUsize::new(0),
            reserved: AtomicUsize::new(0),
            recent_free: AtomicUsize::new(0),
            tables: tables::Tables::new(),
        }
    }

    /// Sets the limit. Only the first call has an effect.
    pub fn limit(&self, bytes: usize, process: impl Process + 'static) {
        self.process.get_or_init(|| {
            self.change_limit(bytes);
            Box::new(process)
        });
    }

    /// Replaces the limit. Open reservations stay valid.
    pub fn change_limit(&self, bytes: usize) {
        self.limit.store(bytes, SeqCst);
        self.expire();
    }

    /// The limit; 0 before it is set.
    pub fn limit_bytes(&self) -> usize {
        self.limit.load(SeqCst)
    }

    /// The sum of the open reservations.
    pub fn reserved_bytes(&self) -> usize {
        self.reserved.load(SeqCst)
    }

    /// The largest reservation that would be granted now. Costs a system call.
    pub fn free_bytes(&self, purpose: Purpose) -> usize {
        self.free_beside(purpose, self.reserved_bytes())
    }

    /// Like `free_bytes` for a reply, but measured again only after a reservation or a call of `expire`.
    #[inline]
    pub fn recent_free_bytes(&self) -> usize {
        match self.recent_free.load(SeqCst) {
            0 => self.measure(),
            free => free,
        }
    }

    #[cold]
    fn measure(&self) -> usize {
        let free = self.free_bytes(Purpose::Reply).max(1);
        self.recent_free.store(free, SeqCst);
        free
    }

    /// Makes the next call of `recent_free_bytes` measure the free memory again.
    pub fn expire(&self) {
        self.recent_free.store(0, SeqCst);
    }

    fn free_beside(&self, purpose: Purpose, reserved: usize) -> usize {
        let Some(process) = self.process.get() else { return usize::MAX };
        purpose
            .share()
            .of_usize(self.limit_bytes())
            .max(process.restore_ceiling_bytes().unwrap_or(0))
            .saturating_sub(process.resident_bytes())
            .saturating_sub(reserved)
    }

    /// Reserves memory that is about to be allocated.
    #[inline]
    pub fn reserve(&self, purpose: Purpose, bytes: usize) -> Result<Reservation<'_>, Refused> {
        if bytes < BYTES_MIN { Ok(Reservation::default()) } else { self.reserve_large(purpose, bytes, false) }
    }

    /// Checks that memory is free, without reserving it. Suits a caller that allocates in small steps and checks before
    /// each step.
    #[inline]
    pub fn check(&self, purpose: Purpose, bytes: usize) -> Result<(), Refused> {
        if bytes < BYTES_MIN || bytes <= self.free_bytes(purpose) {
            return Ok(());
        }
        self.reserve_large(purpose, bytes, false).map(drop)
    }

    /// Like `reserve`, for memory that outlives the request. Small amounts add up per thread until they are worth a
    /// check. May evict keys from unlocked shards, unless the purpose is a reply: an eviction delivers notifications,
    /// and needs locks that a caller which is delivering a reply may hold.
    pub fn charge(&self, purpose: Purpose, bytes: usize) -> Result<Reservation<'_>, Refused> {
        let unchecked = UNCHECKED.get().saturating_add(bytes);
        if unchecked < BYTES_MIN {
            UNCHECKED.set(unchecked);
            return Ok(Reservation::default());
        }
        self.reserve_large(purpose, unchecked, purpose != Purpose::Reply).inspect(|_| UNCHECKED.set(0))
    }

    /// Reports a refusal that the caller has derived from the free memory of this node or another one.
    #[cold]
    pub fn refuse(&self, purpose: Purpose, wanted_bytes: usize) -> Refused {
        if let Some(process) = self.process.get() {
            process.refused(purpose, wanted_bytes);
        }
        Refused
    }

    /// Returns unused allocator pages to the OS if `bytes` are not free, before an allocation that cannot be refused.
    #[cold]
    pub fn prepare(&self, bytes: usize) {
        if bytes >= BYTES_MIN && bytes > self.free_bytes(Purpose::Write) {
            self.reclaim();
        }
    }

    /// Returns unused allocator pages to the OS, after a large temporary allocation.
    pub fn reclaim(&self) {
        if let Some(process) = self.process.get() {
            process.reclaim(BYTES_MIN);
            self.expire();
        }
    }

    #[cold]
    fn reserve_large(
        &self,
        purpose: Purpose,
        bytes: usize,
        is_data: bool,
    ) -> Result<Reservation<'_>, Refused> {
        let Some(process) = self.process.get() else { return Ok(Reservation::default()) };
        let after_reclaiming = |free| {
            process.reclaim(bytes - free);
            let is_request = purpose == Purpose::Request;
            if (is_request || is_data)
                && bytes <= memory_policy::EVICTING_RESERVATION.of_usize(self.limit_bytes())
                && bytes > self.free_bytes(purpose)
            {
                process.make_room(bytes + self.reserved_bytes(), !is_request);
            }
            self.take(purpose, bytes)
        };
        self.take(purpose, bytes).or_else(after_reclaiming).map_err(|_| self.refuse(purpose, bytes))
    }

    /// The error is the number of free bytes.
    fn take(&self, purpose: Purpose, bytes: usize) -> Result<Reservation<'_>, usize> {
        let check = |others| {
            let free = self.free_beside(purpose, others);
            if bytes <= free { Ok(()) } else { Err(free) }
        };
        // Check before reserving, so that a request that cannot fit does not make other requests fail, even briefly.
        check(self.reserved_bytes())?;
        let others = self.reserved.fetch_add(bytes, SeqCst);
        let reservation = Reservation(Some((self, bytes)));
        self.expire();
        // Measured after the addition: every earlier reservation is now either in `others` or resident.
        check(others).map(|()| reservation)
    }
}

/// Reserved memory. Dropping it releases the reservation.
#[derive(Debug, Default)]
#[must_use = "the memory is reserved only while this value exists"]
pub struct Reservation<'a>(Option<(&'a Budget, usize)>);

impl Drop for Reservation<'_> {
    #[inline]
    fn drop(&mut self) {
        if let Some((budget, bytes)) = self.0 {
            budget.reserved.fetch_sub(bytes, SeqCst);
            budget.expire();
        }
    }
}

/// The reservation of a buffer whose final size is unknown.
#[derive(Debug)]
pub struct Growth {
    granted: usize,
    reservation: Reservation<'static>,
}

impl Default for Growth {
    fn default() -> Self {
        Self { granted: BYTES_MIN, reservation: Reservation::default() }
    }
}

impl Growth {
    /// The size that the buffer may reach without another check.
    pub fn granted(&self) -> usize {
        self.granted
    }

    /// Reserves `more` bytes after the `used` ones, and room for `copies` of the whole buffer.
    #[inline]
    pub fn cover(
        &mut self,
        purpose: Purpose,
        used: usize,
        more: usize,
        copies: usize,
    ) -> Result<(), Refused> {
        let wanted = used.saturating_add(more);
        if wanted > self.granted {
            *self = Self::default();
            let granted = wanted.saturating_add((used / 2).min(STEP_BYTES_MAX));
            self.reservation = BUDGET.reserve(purpose, granted.saturating_mul(copies + 1) - used)?;
            self.granted = granted;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
