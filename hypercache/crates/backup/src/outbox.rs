//! Passes the pages of an image to their reader. If the capture has to end before the reader has taken all pages, the
//! remaining pages are spooled to disk.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_persistence_files::scratch::{Extent, SpoolFile, SpoolSpace};
use hypercache_store::captures::Captures;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use crate::ImageError;

/// A capture or a reader that makes no progress for this long ends the image.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The shortest time between two checks of a reader that is not ready.
const PAUSE_MIN: Duration = Duration::from_micros(200);
/// The longest time between two checks of a reader that is not ready.
const PAUSE_MAX: Duration = Duration::from_millis(50);

pub(super) type Sender = mpsc::Sender<Result<Bytes, ImageError>>;

/// All methods block the thread.
pub(super) struct Outbox {
    sender: Sender,
    captures: Captures,
    space: Arc<SpoolSpace>,
    /// Created for the first page that has to wait.
    spool: Option<SpoolFile>,
    spooled: VecDeque<Extent>,
    /// Cleared when the disk refuses a page. The capture then goes at the reader's speed.
    can_spool: bool,
    /// Since when the reader has not been ready.
    stalled_since: Option<Instant>,
}

impl Outbox {
    pub(super) fn new(sender: Sender, captures: Captures, directory: PathBuf) -> Self {
        let space = Arc::new(SpoolSpace::new(directory, u64::MAX));
        Self {
            sender,
            captures,
            space,
            spool: None,
            spooled: VecDeque::new(),
            can_spool: true,
            stalled_since: None,
        }
    }

    /// Waits until the reader takes a page, or spools it once `is_hurried` returns true.
    pub(super) fn send(
        &mut self,
        page: &Bytes,
        is_hurried: impl Fn() -> Result<bool, ImageError>,
    ) -> Result<(), ImageError> {
        loop {
            let is_hurried = is_hurried()?;
            if self.drain()? && self.offer(|| Ok(page.clone()))? {
                return Ok(());
            }
            if is_hurried && self.can_spool {
                self.can_spool = self.spool(page).is_ok();
                if self.can_spool {
                    return Ok(());
                }
            }
            self.pause()?;
        }
    }

    /// Waits until the reader has taken all spooled pages.
    pub(super) fn finish(mut self) -> Result<(), ImageError> {
        while !self.drain()? {
            self.pause()?;
        }
        Ok(())
    }

    fn spool(&mut self, page: &[u8]) -> io::Result<()> {
        let file = self.spool.take().map_or_else(|| SpoolFile::create(&self.space), Ok)?;
        self.spooled.push_back(self.spool.insert(file).append(page)?);
        Ok(())
    }

    /// Passes on spooled pages while the reader is ready. Returns whether none is left.
    fn drain(&mut self) -> Result<bool, ImageError> {
        while let Some(page) = self.spooled.front().cloned() {
            if !self.offer(|| page.read().map(Bytes::from).map_err(ImageError::failed))? {
                return Ok(false);
            }
            self.spooled.pop_front();
        }
        Ok(true)
    }

    /// Passes on one page if the reader is ready. Returns whether the reader was ready.
    fn offer(&mut self, page: impl FnOnce() -> Result<Bytes, ImageError>) -> Result<bool, ImageError> {
        match self.sender.try_reserve() {
            Ok(permit) => {
                permit.send(Ok(page()?));
                self.stalled_since = None;
                Ok(true)
            }
            Err(TrySendError::Full(())) => Ok(false),
            Err(TrySendError::Closed(())) => Err(ImageError::failed("the reader has disconnected")),
        }
    }

    fn pause(&mut self) -> Result<(), ImageError> {
        let stalled = self.stalled_since.get_or_insert_with(Instant::now).elapsed();
        if stalled > STALL_TIMEOUT {
            return Err(ImageError::failed("timed out waiting for the reader"));
        }
        if self.captures.is_closed() {
            return Err(ImageError::failed("the node is stopping"));
        }
        std::thread::sleep((stalled / 8).clamp(PAUSE_MIN, PAUSE_MAX));
        Ok(())
    }
}
