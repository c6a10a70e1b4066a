//! A bounded queue of messages on disk, for the writes that a leader accepts during a full sync.
//!
//! The files are unlinked as soon as they are open, so a crash leaves nothing behind. They are never synced.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use crate::persistence::disk::Disk;
use crate::persistence::disk::RealDisk;

/// The most that a spool holds.
const BYTES_MAX: u64 = 4 << 30;
/// Disk space is released in files of this size.
const SEGMENT_BYTES: u64 = 16 << 20;
/// The spool may take this fraction of the free disk space. The WAL and the snapshots need the rest.
const FREE_SPACE_DIVISOR: u64 = 4;

#[derive(Debug)]
struct Segment {
    file: File,
    /// The offset and length of each unread message.
    messages: VecDeque<(u64, usize)>,
    length: u64,
}

/// A first-in, first-out queue of messages.
#[derive(Debug)]
pub struct Spool {
    directory: PathBuf,
    segments: VecDeque<Segment>,
    segment_bytes: u64,
    bytes_max: u64,
}

impl Spool {
    /// Creates no file before the first message.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, segments: VecDeque::new(), segment_bytes: SEGMENT_BYTES, bytes_max: BYTES_MAX }
    }

    /// Appends a message.
    ///
    /// # Errors
    /// The spool is full, or the disk fails. Earlier messages can still be read.
    pub fn push(&mut self, message: &[u8]) -> io::Result<()> {
        let bytes = self.segments.iter().map(|segment| segment.length).sum::<u64>() + message.len() as u64;
        if bytes > self.bytes_max.min(RealDisk.space(&self.directory)?.free / FREE_SPACE_DIVISOR) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the spool is full"));
        }
        if self.segments.back().is_none_or(|segment| segment.length >= self.segment_bytes) {
            let path = self.directory.join(format!("spool-{:016x}.tmp", rand::random::<u64>()));
            let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
            std::fs::remove_file(&path)?;
            self.segments.push_back(Segment { file, messages: VecDeque::new(), length: 0 });
        }
        let segment = self.segments.back_mut().expect("a segment was just added if there was none");
        segment.file.write_all_at(message, segment.length)?;
        segment.messages.push_back((segment.length, message.len()));
        segment.length += message.len() as u64;
        Ok(())
    }

    /// Removes the oldest message.
    ///
    /// # Errors
    /// The disk fails.
    pub fn pop(&mut self) -> io::Result<Option<Vec<u8>>> {
        while let Some(segment) = self.segments.front_mut() {
            if let Some((offset, length)) = segment.messages.pop_front() {
                let mut message = vec![0; length];
                segment.file.read_exact_at(&mut message, offset)?;
                return Ok(Some(message));
            }
            self.segments.pop_front();
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn is_a_bounded_queue_that_leaves_no_files(
            steps in vec(proptest::option::weighted(0.7, vec(any::<u8>(), 0..40)), 0..100),
        ) {
            let directory = tempfile::tempdir().unwrap();
            let mut spool = Spool { segment_bytes: 50, bytes_max: 300, ..Spool::new(directory.path().to_owned()) };
            let mut model = VecDeque::<Vec<u8>>::new();
            for step in steps {
                let Some(message) = step else {
                    prop_assert_eq!(spool.pop().unwrap(), model.pop_front());
                    continue;
                };
                let bytes = model.iter().map(Vec::len).sum::<usize>() + message.len();
                if spool.push(&message).is_ok() {
                    prop_assert!(bytes <= 300);
                    model.push_back(message);
                } else {
                    // Only the oldest segment can hold messages that were read.
                    prop_assert!(bytes + 90 > 300);
                }
            }
            prop_assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
            prop_assert_eq!(std::iter::from_fn(|| spool.pop().unwrap()).collect::<VecDeque<_>>(), model);
        }
    }
}
