//! Derives a script's memory limit from the memory budget.
//!
//! A call may grow its state by half of the free memory; the other half covers reallocation and the reply. The limit
//! drops when other requests take memory. It rises if the node evicts keys for the script.

use std::cell::Cell;

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose, Refused};
use hypercache_base::memory_policy::FREE_FOR_SCRIPT;
use hypercache_command::ReplyError;
use mlua::{Lua, Result};
use scoped_tls_hkt::scoped_thread_local;

use crate::api::ask_for_memory;
use crate::sandbox::MEMORY_BYTES_MAX;
use crate::stack::out_of_memory;

/// A call can always allocate this much, so that small scripts run on a full node.
const GROWTH_BYTES_MIN: usize = 2 << 20;
/// How many times its own size an error message needs on its way to the client. Invalid UTF-8 triples the size of each
/// copy.
const MESSAGE_COPIES: usize = 10;
/// The longest output of an encoder between two calls of `reserve`, apart from strings.
const TOKEN_BYTES_MAX: usize = 128;
/// Lua's message for a failed allocation.
const NO_MEMORY: &str = "not enough memory";

thread_local! {
    /// The lowest and the highest limit of the current call.
    static BOUNDS: Cell<(usize, usize)> = const { Cell::new((MEMORY_BYTES_MAX, MEMORY_BYTES_MAX)) };
}

scoped_thread_local!(static RUNNING: Lua);

/// The size of a Lua state when the node last had free memory. Functions can retain values between calls, so
/// `GROWTH_BYTES_MIN` counts from this size. Otherwise each call could add that much on a full node.
#[derive(Debug, Default)]
pub struct Baseline(Cell<Option<usize>>);

impl Baseline {
    /// The baseline of a call that starts with `used` bytes.
    pub fn follow(&self, used: usize) -> usize {
        let mut baseline = self.0.get().map_or(used, |known| known.min(used));
        if used - baseline >= BYTES_MIN {
            BUDGET.expire();
            if FREE_FOR_SCRIPT.of_usize(BUDGET.recent_free_bytes()) >= GROWTH_BYTES_MIN {
                baseline = used;
            }
        }
        self.0.set(Some(baseline));
        baseline
    }

    /// Makes the state's size at the next call the new baseline.
    pub fn reset(&self) {
        self.0.set(None);
    }
}

/// Starts a compilation in a state that uses `used` bytes, and returns its limit.
pub fn begin_compilation(used: usize, is_refusable: bool) -> usize {
    BUDGET.expire();
    begin(used, if is_refusable { used } else { MEMORY_BYTES_MAX })
}

/// Starts a call in a state that uses `used` bytes, and returns its limit. The state can always grow to `baseline` plus
/// `GROWTH_BYTES_MIN`, within `MEMORY_BYTES_MAX`.
#[inline]
pub fn begin(used: usize, baseline: usize) -> usize {
    let lowest = MEMORY_BYTES_MAX.min(baseline + GROWTH_BYTES_MIN);
    let highest =
        (used + FREE_FOR_SCRIPT.of_usize(BUDGET.recent_free_bytes())).clamp(lowest, MEMORY_BYTES_MAX);
    BOUNDS.set((lowest, highest));
    highest
}

/// The limit of the current call, now that its state uses `used` bytes.
#[inline]
pub fn limit(used: usize) -> usize {
    let (lowest, highest) = BOUNDS.get();
    (used + FREE_FOR_SCRIPT.of_usize(BUDGET.recent_free_bytes())).clamp(lowest, highest)
}

/// Applies the result of `limit` to a state, unless the state currently has no memory limit.
pub fn adjust(lua: &Lua) -> Result<()> {
    let used = lua.used_memory();
    if used > BOUNDS.get().0 {
        BUDGET.expire();
    }
    if lua.set_memory_limit(0)? != 0 {
        lua.set_memory_limit(limit(used))?;
    }
    Ok(())
}

/// Runs a call in `lua`, whose limit `on_limit` may raise meanwhile.
#[inline]
pub fn while_growing<R>(lua: &Lua, call: impl FnOnce() -> R) -> R {
    RUNNING.set(lua, call)
}

/// Called by Lua's allocator when the limit refuses `bytes`. Returns whether the limit has risen.
pub extern "C" fn on_limit(bytes: usize) -> bool {
    RUNNING.is_set()
        && RUNNING.with(|lua| grow(lua, bytes).is_some_and(|it| lua.set_memory_limit(it).is_ok()))
}

/// Evicts keys so that the state of the current call can grow by at least `bytes`. Returns the new limit.
#[cold]
pub fn grow(lua: &Lua, bytes: usize) -> Option<usize> {
    let (used, (lowest, highest)) = (lua.used_memory(), BOUNDS.get());
    let step = bytes.max(used / 4).min(MEMORY_BYTES_MAX.saturating_sub(used));
    (step >= bytes && ask_for_memory(|host| host.make_room(2 * step))).then(|| {
        BUDGET.expire();
        BOUNDS.set((lowest, highest.max(used + step)));
        used + step
    })
}

/// Checks that memory outside the state is free, and evicts keys if it is not.
pub fn check(bytes: usize) -> std::result::Result<(), Refused> {
    if bytes >= BYTES_MIN && ask_for_memory(|host| host.make_room(bytes)) {
        return Ok(());
    }
    BUDGET.check(Purpose::Script, bytes)
}

/// Reserves `more` bytes in a library's output buffer, which is outside the state.
#[inline]
pub fn reserve(buffer: &mut Vec<u8>, more: usize) -> Result<()> {
    let more = more + TOKEN_BYTES_MAX;
    if buffer.capacity() - buffer.len() < more {
        // The doubled buffer, and the Lua string that it becomes.
        check(3 * buffer.len() + 2 * more).map_err(|_| out_of_memory())?;
        buffer.reserve(more);
    }
    Ok(())
}

/// An error message that a script has built, or a substitute if it is too large to deliver.
pub fn message(text: &[u8]) -> &[u8] {
    if BUDGET.check(Purpose::Script, MESSAGE_COPIES * text.len()).is_ok() {
        text
    } else {
        NO_MEMORY.as_bytes()
    }
}

/// Turns Lua's allocation failure into `OOM` if the budget set the limit, and frees the script's garbage.
#[cold]
pub fn explain(lua: &Lua, error: ReplyError) -> ReplyError {
    let (_, highest) = BOUNDS.get();
    if highest == MEMORY_BYTES_MAX || !error.text.contains(NO_MEMORY) {
        return error;
    }
    // The script has failed already.
    drop(lua.gc_collect());
    BUDGET.reclaim();
    BUDGET.refuse(Purpose::Script, highest);
    ReplyError::relayed("OOM", error.text)
}
