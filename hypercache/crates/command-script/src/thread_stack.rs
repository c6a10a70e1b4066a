//! The stack that a thread needs to run Lua.

use std::panic::resume_unwind;
use std::thread;

use hypercache_command::{Outcome, ReplyError};

/// The stack size of a thread that runs scripts, in bytes. It covers 200 nested C calls with a string buffer
/// each, plus the deepest pattern or the most deeply nested data.
pub const STACK_BYTES: usize = 32 << 20;

/// Runs `work` on a temporary thread with that stack, for callers whose own stack may be smaller.
pub fn run(work: impl FnOnce() -> Outcome + Send) -> Outcome {
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("function-load".to_owned()).stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, work).map_err(|error| {
            ReplyError::text(format!("cannot start a thread to load function libraries: {error}"))
        })?;
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}
