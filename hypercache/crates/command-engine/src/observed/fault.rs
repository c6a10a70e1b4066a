//! Classifies error replies as client errors or server-side failures.

use hypercache_command::spec::Flags;
use hypercache_command::{Command, ReplyError};
use hypercache_telemetry::Fault;

/// Which side caused `command` to fail with this error.
pub fn of(command: &Command, error: &ReplyError) -> Fault {
    let writes_files = command.has_or_inherits(Flags::WRITES_FILES);
    if writes_files && error.has_os_error() { Fault::Server } else { error.cause().fault() }
}

/// Whether an error is a server-side failure of any command.
pub fn is_server_side(error: &ReplyError) -> bool {
    error.cause().fault() == Fault::Server
}
