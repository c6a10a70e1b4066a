//! The requests that nodes exchange for a resharding: one line of JSON, then the writes as a WAL record.

use std::time::Duration;

use bytes::Bytes;
use hypercache_cluster::metadata::resharding::Generations;
use hypercache_cluster::peers::{Kind, Request};
use serde::{Deserialize, Serialize};

/// How long a node may take to respond.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Serialize, Deserialize)]
pub enum Call {
    /// Applies writes to a shadow store, and responds when they are committed.
    Write(Batch),
    /// Returns the node's `Usage` for the stores with these IDs.
    Usage(Vec<u64>),
}

/// Describes a batch of writes to one slot range of a shadow store.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Batch {
    /// The ID of the shadow store.
    pub shadow: u64,
    pub range: u16,
    /// The generations of the sender and the receiver.
    pub generations: Generations,
    /// Increases with each batch that the sender's process makes.
    pub sequence: u64,
    /// The sequence of the batch before it. Without one, the receiver first removes all keys of the range.
    pub previous: Option<u64>,
}

impl Call {
    pub fn request(&self, record: &[u8]) -> Request {
        let mut body = serde_json::to_vec(self).expect("a call holds only numbers");
        body.push(b'\n');
        body.extend_from_slice(record);
        Request::new(Kind::Reshard, body, TIMEOUT)
    }

    /// The call and the record in the body of a request.
    pub fn read(body: &Bytes) -> Option<(Self, Bytes)> {
        let end = body.iter().position(|byte| *byte == b'\n')?;
        Some((serde_json::from_slice(&body[..end]).ok()?, body.slice(end + 1..)))
    }
}
