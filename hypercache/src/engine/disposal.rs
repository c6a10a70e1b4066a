//! Frees what commands have taken out of the stores, on a thread of its own: giving back millions of entries takes longer
//! than any client should wait.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;

use crate::background::Courtesy;
use crate::command::context::Garbage;

/// The way to the thread.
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
    /// Starts the thread; it ends when the last sender is gone and all is freed.
    pub fn start() -> io::Result<Self> {
        // Without a bound: what waits here is memory that is in use already, and waiting would only keep it longer.
        let (thread, garbage) = mpsc::channel();
        let objects = Arc::<Objects>::default();
        let counted = Arc::clone(&objects);
        std::thread::Builder::new().name("disposal".to_owned()).spawn(move || free(&garbage, &counted))?;
        Ok(Self { thread, objects })
    }

    /// Has `garbage` freed elsewhere.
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
        // Without the thread it is freed here: slower, but nothing is lost.
        if self.thread.send(garbage).is_err() {
            self.objects.pending.fetch_sub(count, Relaxed);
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
        // One for all that waits: if each piece could give way anew, more might come than is freed.
        let mut courtesy = Courtesy::begin();
        for garbage in std::iter::once(first).chain(queue.try_iter()) {
            let count = garbage.objects() as u64;
            garbage.dispose(|| courtesy.step());
            objects.freed.fetch_add(count, Relaxed);
            objects.pending.fetch_sub(count, Relaxed);
        }
    }
}
