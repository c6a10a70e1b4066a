//! Carries captured entries from the shards to the thread that writes or sends them.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender};
use hypercache_data::keyspace::capture::{Buffer, Control};
use hypercache_data::keyspace::shard::Shard;

use crate::snapshot::progress::Progress;
use crate::snapshot::take::Busy;
use crate::snapshot::take::encoder::{Part, ShardEncoder};

/// The parts of one capture. Dropping it ends the capture.
#[derive(Debug)]
pub(in crate::snapshot) struct Queue {
    pub(in crate::snapshot) progress: Arc<Progress>,
    sender: Sender<Part>,
    parts: Receiver<Part>,
}

impl Queue {
    pub(in crate::snapshot) fn new(control: &Arc<Control>) -> Arc<Self> {
        let (sender, parts) = crossbeam_channel::unbounded();
        let progress = Arc::new(Progress::under(Arc::clone(control)));
        let queue = Arc::new(Self { progress, sender, parts });
        control.add_buffer(Arc::<Self>::downgrade(&queue));
        queue
    }

    /// Starts the capture `id` in a shard, whose parts will carry `number`.
    pub(in crate::snapshot) fn begin(&self, id: u64, number: u32, shard: &mut Shard) -> Result<(), Busy> {
        let encoder = ShardEncoder::new(number, Arc::clone(&self.progress), self.sender.clone());
        if shard.begin_capture(id, Box::new(encoder)) { Ok(()) } else { Err(Busy) }
    }

    /// The next part, waiting for up to `timeout`. After a cancellation it is always `Part::Lost`.
    pub(in crate::snapshot) fn next(&self, timeout: Duration) -> Option<Part> {
        let part = if timeout.is_zero() {
            self.parts.try_recv().ok()
        } else {
            self.parts.recv_timeout(timeout).ok()
        };
        part.iter().for_each(|part| self.progress.unqueue(part.bytes()));
        // Checked after receiving, because `discard` may have taken the parts before this one.
        if self.progress.is_cancelled() { Some(Part::Lost(0)) } else { part }
    }
}

impl Buffer for Queue {
    fn bytes(&self) -> u64 {
        self.progress.waiting_bytes()
    }

    fn discard(&self) {
        self.parts.try_iter().for_each(|part| self.progress.unqueue(part.bytes()));
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.progress.cancel();
    }
}
