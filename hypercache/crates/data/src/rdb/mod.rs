//! Redis's RDB format: how values are written as bytes, for `DUMP`, `RESTORE` and files
//! (<https://rdb.fnordig.de/file_format.html>; the types of Redis 7 as its source tells them).
//!
//! Bytes may come from anybody. No length is believed before there are so many bytes, and what is read is checked
//! element by element: nothing that has been read can be out of order later.

pub mod crc64;
mod exact;
pub mod file;
mod filter;
pub mod footprint;
mod format;
mod json;
mod kind;
mod listpack;
mod load;
mod loss;
mod lzf;
mod module;
pub mod part;
pub mod payload;
mod reader;
mod save;
mod sketch;
mod skip;
mod stream;
pub mod version;
mod writer;
mod ziplist;
mod zipmap;

pub use exact::Exact;
pub use exact::read_exact;
pub use format::Format;
pub use load::read_value;
pub use load::read_value_of;
pub use loss::Loss;
pub use reader::Reader;
pub use save::write_frozen;
pub use save::write_value;
pub use save::write_value_for;
pub use writer::Sink;
pub use writer::Writer;

/// Bytes that are not what they should be, and in which way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub &'static str);

const CUT_OFF: Malformed = Malformed("unexpected end of data");

#[cfg(test)]
mod tests;
