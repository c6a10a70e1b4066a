//! Prevents deadlocks between scripts and other users of shard locks.
//!
//! Shards are locked in ascending order, but a script discovers its keys as it runs. Only one script runs at a time, so
//! it can announce that it needs a lock out of order (`escalate`). A thread that waits for a lock while holding others
//! then releases them, and waits until the script has its lock. Once a script exceeds its time limit, waiting for a
//! lock fails with `Denied::Busy`.
//!
//! A thread that serves many clients must not wait long for one of them. With `Impatience`, it gets `Denied::Held`.

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::thread;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use hypercache_data::keyspace::{Keyspace, LockedShard};
use parking_lot::{Condvar, Mutex};

use crate::Registry;

/// How long a thread waits for a lock before it checks the script's state again.
const SLICE: Duration = Duration::from_micros(500);
/// Lock attempts before sleeping. They take a few microseconds, about as long as a pipeline's prefetch holds a shard.
const SPINS: u32 = 128;

/// The kind of script that has exceeded its time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overdue {
    /// `EVAL` or a variant. `SCRIPT KILL` stops it.
    Script = 1,
    /// `FCALL`. `FUNCTION KILL` stops it.
    Function = 2,
}

/// Why a lock was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denied {
    /// A script has exceeded its time limit.
    Busy(Overdue),
    /// A script needs a lock out of order. Release all locks, call `wait` and retry.
    GiveWay,
    /// The caller has `Impatience`, and the lock is not about to be released.
    Held,
}

thread_local! {
    static IS_IMPATIENT: Cell<bool> = const { Cell::new(false) };
    /// The address of the keyspace, and the shard, of the last `Denied::Held`.
    static REFUSED: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

/// While it exists, this thread waits only briefly for a shard lock.
pub struct Impatience {
    was_impatient: bool,
    stays_on_thread: PhantomData<*const ()>,
}

impl Impatience {
    #[inline]
    pub fn begin() -> Self {
        Self { was_impatient: IS_IMPATIENT.replace(true), stays_on_thread: PhantomData }
    }

    /// The store and shard indexes of this thread's last `Denied::Held`. The store is 0 if it has been dropped.
    pub fn refused(registry: &Registry) -> (usize, usize) {
        let (address, shard) = REFUSED.get();
        let store = registry.all().find(|store| std::ptr::from_ref(store.keyspace()).addr() == address);
        store.map_or((0, 0), |store| (store.index(), shard))
    }
}

impl Drop for Impatience {
    #[inline]
    fn drop(&mut self) {
        IS_IMPATIENT.set(self.was_impatient);
    }
}

#[derive(Default, derive_more::Debug)]
#[debug("ScriptGate(overdue: {:?})", self.overdue())]
pub struct ScriptGate {
    escalating: AtomicBool,
    /// An `Overdue`, or 0 for none.
    overdue: AtomicU8,
    /// The thread of the last overdue script.
    thread: Mutex<Option<ThreadId>>,
    passed: Mutex<()>,
    changed: Condvar,
    /// Work that waits until a script has ended.
    deferred: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
    observer: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl ScriptGate {
    /// The running script, if it has exceeded its time limit.
    #[inline]
    pub fn overdue(&self) -> Option<Overdue> {
        match self.overdue.load(Acquire) {
            0 => None,
            1 => Some(Overdue::Script),
            _ => Some(Overdue::Function),
        }
    }

    /// The thread of the overdue script, if any.
    pub fn held_thread(&self) -> Option<ThreadId> {
        self.overdue().and_then(|_| *self.thread.lock())
    }

    /// Announces that the calling thread's script has exceeded its time limit, or with `None` that it has ended.
    pub fn set_overdue(&self, overdue: Option<Overdue>) {
        if overdue.is_some() {
            *self.thread.lock() = Some(thread::current().id());
        }
        let code = overdue.map_or(0, |overdue| overdue as u8);
        if self.overdue.swap(code, AcqRel) != code
            && let Some(changed) = self.observer.get()
        {
            changed();
        }
    }

    /// Calls `changed` on the script's thread after each change of `overdue`. Only the first observer is kept.
    pub fn observe(&self, changed: impl Fn() + Send + Sync + 'static) {
        self.observer.get_or_init(|| Box::new(changed));
    }

    /// Locks a shard. `holding` means that the caller holds other shard locks, and so must yield to a script.
    pub fn lock<'a>(
        &self,
        keyspace: &'a Keyspace,
        shard: usize,
        holding: bool,
    ) -> Result<LockedShard<'a>, Denied> {
        let mut waited = Duration::ZERO;
        self.lock_timed(keyspace, shard, holding, &mut waited)
    }

    /// As `lock`; adds the time that it waited to `waited`.
    pub fn lock_timed<'a>(
        &self,
        keyspace: &'a Keyspace,
        shard: usize,
        holding: bool,
        waited: &mut Duration,
    ) -> Result<LockedShard<'a>, Denied> {
        if let Some(locked) = keyspace.try_lock_for(shard, Duration::ZERO) {
            return Ok(locked);
        }
        let began = Instant::now();
        let locked = self.wait_for_lock(keyspace, shard, holding);
        *waited += began.elapsed();
        locked
    }

    #[cold]
    fn wait_for_lock<'a>(
        &self,
        keyspace: &'a Keyspace,
        shard: usize,
        holding: bool,
    ) -> Result<LockedShard<'a>, Denied> {
        let mut is_futile = keyspace.is_lent(shard) || keyspace.is_stuck(shard);
        for _ in 0..if is_futile { 0 } else { SPINS } {
            std::hint::spin_loop();
            if let Some(locked) = keyspace.try_lock_for(shard, Duration::ZERO) {
                return Ok(locked);
            }
        }
        loop {
            if let Some(overdue) = self.overdue() {
                return Err(Denied::Busy(overdue));
            }
            if is_futile && IS_IMPATIENT.get() {
                REFUSED.set((std::ptr::from_ref(keyspace).addr(), shard));
                return Err(Denied::Held);
            }
            if holding && self.escalating.load(Acquire) {
                return Err(Denied::GiveWay);
            }
            if let Some(locked) = keyspace.try_lock_for(shard, SLICE) {
                return Ok(locked);
            }
            is_futile = true;
        }
    }

    /// Runs `work` when the overdue script ends, or immediately if there is none. This is for work that needs the
    /// script's locks.
    pub fn defer(&self, work: Box<dyn FnOnce() + Send>) {
        let mut deferred = self.deferred.lock();
        if self.overdue().is_some() {
            deferred.push(work);
        } else {
            drop(deferred);
            work();
        }
    }

    /// Runs the deferred work. Call it after a script has released all its locks.
    pub fn do_deferred(&self) {
        let deferred = std::mem::take(&mut *self.deferred.lock());
        deferred.into_iter().for_each(|work| work());
    }

    /// Waits until no script wants a lock out of order.
    pub fn wait(&self) {
        let mut passed = self.passed.lock();
        while self.escalating.load(Acquire) {
            self.changed.wait_for(&mut passed, SLICE);
        }
    }

    /// Lets `lock` take locks in any order, on behalf of the one script that is running.
    pub fn escalate<R>(&self, lock: impl FnOnce() -> R) -> R {
        let before = self.escalating.swap(true, AcqRel);
        debug_assert!(!before, "only one script runs at a time");
        let result = lock();
        self.escalating.store(false, Release);
        self.changed.notify_all();
        result
    }
}
