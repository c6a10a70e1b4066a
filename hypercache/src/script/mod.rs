//! Scripts and functions in Lua 5.1, with the semantics of Redis 8.8.
//!
//! `commands` is the way in: it runs one script or function at a time in one of two Lua states, `scripts` for `EVAL` and
//! `functions` for `FCALL`. A state is a `sandbox` with the libraries of `library` and with `api`, the table `redis`;
//! `machine` connects it with whoever runs commands for it, and values go in and out by its `stack`. `running` is what others may know of the script that runs.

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

// Links the interpreter.
use hypercache_lua as _;

pub use api::Host;
pub use commands::Census;
pub use commands::LONG;
pub use commands::Preview;
pub use commands::Rules;
pub use commands::Scripting;
pub use commands::Sources;
pub use commands::Stage;
pub use commands::World;
pub use fault::Fault;
pub use running::Running;
pub use thread_stack::STACK_BYTES;
