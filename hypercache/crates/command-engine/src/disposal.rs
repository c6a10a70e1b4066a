//! Frees removed values on a background thread, because freeing millions of entries would stall clients.

use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};

use hypercache_command::context::Garbage;
use hypercache_system::background::Yielder;

/// The batches of garbage that wait to be freed in this process.
static BATCHES: AtomicU64 = AtomicU64::new(0);

/// Whether the process still holds the memory of values that have been removed.
pub fn is_freeing() -> bool {
    BATCHES.load(Relaxed) > 0
}

/// A handle to the disposal thread.
#[derive(Debug, Clone)]
pub struct Disposal {
    thread: mpsc::Sender<Garbage>,
    objects: Arc<Objects>,
}

#[derive(Debug, Default)]
struct Objects {
    pending: AtomicU64,
    freed: AtomicU64,
}

impl Disposal {
    /// Starts the thread. It exits when all handles are dropped and the queue is empty.
    pub fn start() -> io::Result<Self> {
        // Unbounded: the queued memory is already allocated, and blocking the sender would only free it later.
        let (thread, garbage) = mpsc::channel();
        let objects = Arc::<Objects>::default();
        let counted = Arc::clone(&objects);
        std::thread::Builder::new().name("disposal".to_owned()).spawn(move || free(&garbage, &counted))?;
        Ok(Self { thread, objects })
    }

    #[inline]
    pub fn discard(&self, garbage: Garbage) {
        if !garbage.is_empty() {
            self.send(garbage);
        }
    }

    #[cold]
    fn send(&self, garbage: Garbage) {
        let count = garbage.objects() as u64;
        self.objects.pending.fetch_add(count, Relaxed);
        BATCHES.fetch_add(1, Relaxed);
        // If the thread has exited, the garbage is freed here.
        if self.thread.send(garbage).is_err() {
            self.objects.pending.fetch_sub(count, Relaxed);
            BATCHES.fetch_sub(1, Relaxed);
        }
    }

    /// The number of values that wait to be freed.
    pub fn pending_objects(&self) -> u64 {
        self.objects.pending.load(Relaxed)
    }

    /// The number of values that the thread has freed.
    pub fn freed_objects(&self) -> u64 {
        self.objects.freed.load(Relaxed)
    }
}

fn free(queue: &mpsc::Receiver<Garbage>, objects: &Objects) {
    for first in queue {
        // One `Yielder` covers the whole backlog. With a new `Yielder` for each item, garbage could arrive faster than
        // it is freed.
        let mut yielder = Yielder::begin();
        for garbage in std::iter::once(first).chain(queue.try_iter()) {
            let count = garbage.objects() as u64;
            garbage.dispose(|| yielder.step());
            objects.freed.fetch_add(count, Relaxed);
            objects.pending.fetch_sub(count, Relaxed);
            BATCHES.fetch_sub(1, Relaxed);
        }
    }
}
