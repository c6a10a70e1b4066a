//! Work on a data directory while no node is using it: import, export, going back to Redis, and repair. Also
//! the RDB file of a running node, which the import and going back must recognize.

pub mod first_import;
pub mod import_export;
pub mod repair;
pub mod settings;
