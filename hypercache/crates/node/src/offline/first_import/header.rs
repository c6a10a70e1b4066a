//! What the start of an RDB file says about the server that wrote it.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::window::Window;
use hypercache_data::rdb::file::{FileReader, Item};
use hypercache_data::value::limits::Limits;

/// The auxiliary field with the time of the save, in Unix seconds.
pub const CREATED: &[u8] = b"ctime";
/// The auxiliary field that marks a file written by a node. Its value is the format of the Redis that the node
/// has replaced, or empty if that format is unknown.
pub const SAVED_FOR: &[u8] = b"hypercache-saved-for";

pub struct Header {
    /// The RDB version of the user's Redis, if the file shows it.
    pub redis_version: Option<u16>,
    /// Unlike the modification time, this is the same in every copy of the file.
    pub created: Option<SystemTime>,
    pub is_saved_by_node: bool,
}

impl Header {
    /// None if the file is not an RDB file or an AOF with an RDB preamble.
    pub fn read(path: &Path) -> Option<Self> {
        let mut reader = FileReader::open(Window::new(File::open(path).ok()?), &Limits::default()).ok()?;
        let mut header =
            Self { redis_version: Some(reader.version()), created: None, is_saved_by_node: false };
        while let Some(Ok(Item::Aux { name, value })) = reader.next() {
            let value = String::from_utf8_lossy(&value);
            if name == CREATED {
                let seconds = value.parse().ok().map(Duration::from_secs);
                header.created = seconds.and_then(|seconds| UNIX_EPOCH.checked_add(seconds));
            } else if name == SAVED_FOR {
                header.redis_version = Format::named(&value).ok().map(Format::version);
                header.is_saved_by_node = true;
            }
        }
        Some(header)
    }
}

/// Whether any node has written this file.
pub fn is_saved_by_node(path: &Path) -> bool {
    Header::read(path).is_some_and(|header| header.is_saved_by_node)
}
