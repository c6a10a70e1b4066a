//! Snapshots: point-in-time files of one store's keys.
//!
//! Taking a snapshot does not block clients. `SnapshotTask::begin` fixes the point in time while all shards are locked. After
//! that, a write first hands over the old entry (`keyspace::capture`), and `SnapshotTask::run` collects the other entries in
//! small steps. The file gets its final name only when it is complete and fsynced.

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

pub use format::{Head, Sums, VERSION};
pub use load::{Admission, load};
pub use progress::Progress;
pub use read::Snapshot;
pub use take::SnapshotTask;
pub use write::{EXTENSION, remove_unfinished};
