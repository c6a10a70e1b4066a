//! Lua 5.1 scripts and functions, with the semantics of Redis 8.8.
//!
//! `commands` is the entry point. It runs one script or function at a time, in one of two Lua states:
//! `scripts` for `EVAL` and `functions` for `FCALL`. Each state is a `sandbox` with the libraries of
//! `library` and the `redis` table of `api`. `machine` connects a state to the host that runs its commands,
//! and values pass through `stack`. `running` exposes the running script to other threads.

mod api;
mod arguments;
mod commands;
mod error_memory;
mod fault;
mod functions;
mod heap;
mod library;
mod machine;
mod payload;
mod reply;
mod running;
mod sandbox;
mod scripts;
mod shebang;
mod stack;
#[cfg(test)]
mod test_bench;
mod thread_stack;
mod track_record;
mod turns;
mod usage;
pub mod verbatim;

// Links the interpreter.
pub use api::Host;
pub use commands::{Census, Interpreters, LONG, Preview, Rules, Scripting, Sources, Stage};
pub use fault::Fault;
use hypercache_lua as _;
pub use running::Running;
pub use thread_stack::STACK_BYTES;
