//! File formats and disk I/O: the WAL, snapshots, the manifest, backup archives and Redis's data files. This crate does
//! not interpret commands.

pub mod backup;
pub mod block;
pub mod data_dir;
pub mod disk;
pub mod layout;
pub mod log;
pub mod manifest;
pub mod numbered;
pub mod position;
pub mod read_only;
pub mod record;
pub mod redis_files;
pub mod scratch;
pub mod snapshot;
pub mod survey;
mod window;

pub use data_dir::DataDir;
pub use log::Log;
pub use manifest::Manifest;
