//! Derives a script's memory limit from the memory budget.
//!
//! Lua's allocator takes a fixed limit and cannot ask for more. A call may therefore grow its state by half
//! of the free memory; the other half covers reallocation and the reply. The limit drops when other requests
//! take memory.

use std::cell::Cell;

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose};
use hypercache_base::memory_policy::FREE_FOR_SCRIPT;
use hypercache_command::ReplyError;
use mlua::{Lua, Result};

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

/// Reserves `more` bytes in a library's output buffer, which is outside the state.
#[inline]
pub fn reserve(buffer: &mut Vec<u8>, more: usize) -> Result<()> {
    let more = more + TOKEN_BYTES_MAX;
    if buffer.capacity() - buffer.len() < more {
        // The doubled buffer, and the Lua string that it becomes.
        BUDGET.check(Purpose::Script, 3 * buffer.len() + 2 * more).map_err(|_| out_of_memory())?;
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
