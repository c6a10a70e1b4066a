//! Snapshots: the keys of one store as they were at one moment, in a file.
//!
//! Nobody waits while one is taken. Its moment is when `Taking::begin` has seen all shards under their locks; from then on
//! whoever changes an entry hands over the old one first (`keyspace::capture`), and `Taking::run` collects all others in small
//! steps. The file has its name only once it is whole and on disk.

pub(crate) mod entry;
mod format;
pub mod large;
pub mod load;
pub mod parcel;
pub mod progress;
pub mod read;
pub mod take;
#[cfg(test)]
mod tests;
mod write;

pub use format::Head;
pub use format::Sums;
pub use format::VERSION;
pub use load::load;
pub use progress::Progress;
pub use read::Snapshot;
pub use take::Taking;
pub use write::EXTENSION;
pub use write::remove_unfinished;
