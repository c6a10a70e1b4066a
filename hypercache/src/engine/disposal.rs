//! Frees what commands have taken out of the stores, on a thread of its own: giving back millions of entries takes longer
//! than any client should wait.

use std::hint::cold_path;
use std::io;
use std::sync::mpsc;

use crate::background::Courtesy;
use crate::command::context::Garbage;

/// The way to the thread.
#[derive(Debug, Clone)]
pub struct Disposal {
    thread: mpsc::Sender<Garbage>,
}

impl Disposal {
    /// Starts the thread; it ends when the last sender is gone and all is freed.
    pub fn start() -> io::Result<Self> {
        // Without a bound: what waits here is memory that is in use already, and waiting would only keep it longer.
        let (thread, garbage) = mpsc::channel();
        std::thread::Builder::new().name("disposal".to_owned()).spawn(move || free(&garbage))?;
        Ok(Self { thread })
    }

    /// Has `garbage` freed elsewhere.
    #[inline]
    pub fn discard(&self, garbage: Garbage) {
        if !garbage.is_empty() {
            cold_path();
            // Without the thread it is freed here: slower, but nothing is lost.
            drop(self.thread.send(garbage));
        }
    }
}

fn free(queue: &mpsc::Receiver<Garbage>) {
    for first in queue {
        // One for all that waits: if each piece could give way anew, more might come than is freed.
        let mut courtesy = Courtesy::begin();
        for garbage in std::iter::once(first).chain(queue.try_iter()) {
            garbage.dispose(|| courtesy.step());
        }
    }
}
