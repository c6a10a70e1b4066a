//! Replaces `lru` 0.17, which has the advisory RUSTSEC-2026-0253, through `[patch]` in the workspace's manifest.
//!
//! chitchat 0.11 asks for that version. The workspace's manifest says why chitchat stays at 0.11. Remove this crate when
//! chitchat is updated.

pub use current::*;
