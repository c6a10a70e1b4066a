//! Search indexes over hashes and JSON documents. The crate uses no clock, random source, file or socket.

pub mod vector;
