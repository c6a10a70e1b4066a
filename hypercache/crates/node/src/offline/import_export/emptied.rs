//! JSON documents that have lost their last member, in an append-only file that does not name its server.
//!
//! RedisJSON 2 keeps such a document, and Redis 8 deletes its key. The replay keeps the document until a later command
//! shows whether the source kept or deleted it.

use hypercache_command::Command;
use hypercache_command::spec::{Flags, Group, Usage};
use hypercache_resp::Args;

/// What a command shows about a key of an emptied document.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The command needs the key, so the source keeps all such documents.
    Kept,
    /// The command would have failed if the key existed, or replaces it anyway.
    Gone,
    /// The command replaces the document. The TTL survives only if the source still had the key.
    Open,
}

/// `at` is the position of the key.
pub(super) fn evidence(command: &Command, args: Args<'_>, at: usize) -> Evidence {
    let has = |option: &[u8]| args.iter().skip(4).any(|word| word.eq_ignore_ascii_case(option));
    let is_root = matches!(args.get(at + 1), Some(b"$" | b"."));
    match (command.spec.group, command.name.as_str()) {
        (_, "JSON.SET") if is_root && has(b"NX") => Evidence::Gone,
        (_, "JSON.SET" | "JSON.MSET" | "JSON.MERGE") if is_root && !has(b"XX") => Evidence::Open,
        _ if command.spec.usage == Usage::Delete || command.spec.flags.has(Flags::BUILDS_VALUE) => {
            Evidence::Gone
        }
        (Group::Json, _) => Evidence::Kept,
        (Group::Generic, _) if at == 1 => Evidence::Kept,
        _ => Evidence::Gone,
    }
}
