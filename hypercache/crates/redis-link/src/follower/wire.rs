//! The framing of the replication protocol: the reply to `PSYNC`, and the RDB file that may follow it.

use std::io;
use std::io::Read;

use memchr::memmem;

use crate::follower::problem::PsyncRefused;

const LINE_BYTES_MAX: usize = 1024;
const MARK_BYTES: usize = 40;

/// The bytes that the primary sends.
pub(super) trait Input {
    /// What is received and not consumed.
    fn received(&self) -> &[u8];
    fn consume(&mut self, bytes: usize);
    /// Waits for more bytes.
    fn receive(&mut self) -> io::Result<()>;
}

/// The reply to `PSYNC`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// An RDB file follows, and then the stream from this offset.
    Full { id: String, offset: u64 },
    /// The stream follows, under a new replication ID if the primary has changed.
    Continue { id: Option<String> },
}

/// The next line that is not empty. The primary sends empty lines while it prepares a full sync.
fn line(input: &mut impl Input) -> io::Result<String> {
    loop {
        let received = input.received();
        let Some(end) = memchr::memchr(b'\n', &received[..received.len().min(LINE_BYTES_MAX)]) else {
            if received.len() >= LINE_BYTES_MAX {
                return Err(io::Error::other("the server does not speak the replication protocol"));
            }
            input.receive()?;
            continue;
        };
        let line = String::from_utf8_lossy(received[..end].trim_ascii_end()).into_owned();
        input.consume(end + 1);
        if !line.is_empty() {
            return Ok(line);
        }
    }
}

pub(super) fn start(input: &mut impl Input) -> io::Result<Start> {
    let line = line(input)?;
    if let Some(error) = line.strip_prefix('-') {
        return Err(io::Error::other(PsyncRefused(error.to_owned())));
    }
    let id = |id: &str| id.bytes().all(|byte| byte.is_ascii_alphanumeric()).then(|| id.to_owned());
    let start = match line.split(' ').collect::<Vec<_>>()[..] {
        ["+FULLRESYNC", name, offset] => {
            let offset = offset.parse().ok().filter(|offset| i64::try_from(*offset).is_ok());
            id(name).zip(offset).map(|(id, offset)| Start::Full { id, offset })
        }
        ["+CONTINUE", name] => id(name).map(|id| Start::Continue { id: Some(id) }),
        ["+CONTINUE"] => Some(Start::Continue { id: None }),
        _ => None,
    };
    start.ok_or_else(|| io::Error::other(format!("unexpected reply to PSYNC: {}", line.escape_debug())))
}

/// Reads the RDB file of a full sync, and nothing after it.
pub(super) struct RdbTransfer<'a, I> {
    input: &'a mut I,
    /// In a diskless sync, the end-of-file mark, until it is found.
    mark: Option<Vec<u8>>,
    /// The bytes that are known to belong to the file and are not read yet.
    left: u64,
    /// The number of bytes to skip after the end of the file.
    trailer: usize,
}

impl<'a, I: Input> RdbTransfer<'a, I> {
    /// Reads the header.
    pub(super) fn open(input: &'a mut I) -> io::Result<Self> {
        let line = line(input)?;
        let mark = line.strip_prefix("$EOF:").filter(|mark| mark.len() == MARK_BYTES).map(Vec::from);
        let length = line.strip_prefix('$').and_then(|length| length.parse().ok());
        if mark.is_none() && length.is_none() {
            return Err(io::Error::other(format!(
                "the primary has aborted the full sync: {}",
                line.escape_debug()
            )));
        }
        Ok(Self { input, mark, left: length.unwrap_or(0), trailer: 0 })
    }

    /// The size of the file, before anything is read. None in a diskless sync.
    pub(super) fn length(&self) -> Option<u64> {
        self.mark.is_none().then_some(self.left)
    }
}

impl<I: Input> Read for RdbTransfer<'_, I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let (0, Some(mark)) = (self.left, &self.mark) {
            let received = self.input.received();
            match memmem::find(received, mark) {
                Some(at) => (self.left, self.mark, self.trailer) = (at as u64, None, MARK_BYTES),
                None if received.len() >= MARK_BYTES => {
                    self.left = (received.len() - (MARK_BYTES - 1)) as u64
                }
                None => self.input.receive()?,
            }
        }
        if self.left == 0 {
            self.input.consume(std::mem::take(&mut self.trailer));
            return Ok(0);
        }
        if self.input.received().is_empty() {
            self.input.receive()?;
        }
        let received = self.input.received();
        let count = buffer.len().min(received.len()).min(usize::try_from(self.left).unwrap_or(usize::MAX));
        buffer[..count].copy_from_slice(&received[..count]);
        self.input.consume(count);
        self.left -= count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MARK: &str = "0123456789012345678901234567890123456789";

    /// Delivers `step` bytes at a time.
    struct Drip {
        bytes: Vec<u8>,
        range: std::ops::Range<usize>,
        step: usize,
    }

    impl Input for Drip {
        fn received(&self) -> &[u8] {
            &self.bytes[self.range.clone()]
        }

        fn consume(&mut self, bytes: usize) {
            self.range.start += bytes;
        }

        fn receive(&mut self) -> io::Result<()> {
            if self.range.end == self.bytes.len() {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            self.range.end = self.bytes.len().min(self.range.end + self.step);
            Ok(())
        }
    }

    fn full_sync(input: &mut Drip) -> io::Result<(Start, Vec<u8>)> {
        let (start, mut file) = (start(input)?, Vec::new());
        RdbTransfer::open(input)?.read_to_end(&mut file)?;
        Ok((start, file))
    }

    fn framed(file: &[u8], is_diskless: bool) -> Vec<u8> {
        let (head, tail) =
            if is_diskless { (format!("EOF:{MARK}"), MARK) } else { (file.len().to_string(), "") };
        [format!("\n\n+FULLRESYNC abc 7\r\n\n${head}\r\n").as_bytes(), file, tail.as_bytes()].concat()
    }

    proptest! {
        #[test]
        fn the_file_is_whole_and_the_stream_is_left(file: Vec<u8>, is_diskless: bool, step in 1..200_usize) {
            let bytes = [&framed(&file, is_diskless)[..], b"*1\r\n"].concat();
            let mut input = Drip { bytes, range: 0..0, step };
            prop_assert_eq!(full_sync(&mut input).unwrap(), (Start::Full { id: "abc".to_owned(), offset: 7 }, file));
            prop_assert_eq!(&input.bytes[input.range.start..], b"*1\r\n");
        }

        #[test]
        fn a_truncated_transfer_is_an_error(file: Vec<u8>, is_diskless: bool, cut: prop::sample::Index) {
            let mut bytes = framed(&file, is_diskless);
            bytes.truncate(cut.index(bytes.len()));
            let mut input = Drip { bytes, range: 0..0, step: 16 };
            prop_assert!(full_sync(&mut input).is_err());
        }

        #[test]
        fn damaged_input_yields_only_bytes_that_were_sent(
            file: Vec<u8>,
            is_diskless: bool,
            damage: Vec<(prop::sample::Index, u8)>,
        ) {
            let mut bytes = framed(&file, is_diskless);
            damage.iter().take(3).for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            let mut input = Drip { bytes, range: 0..0, step: 7 };
            if let Ok((_, read)) = full_sync(&mut input) {
                prop_assert!(memmem::find(&input.bytes, &read).is_some());
            }
        }
    }

    #[test]
    fn a_refusal_keeps_the_words_of_the_primary() {
        let mut input = Drip { bytes: b"-NOPERM no\r\n".to_vec(), range: 0..0, step: 1 };
        assert_eq!(start(&mut input).unwrap_err().to_string(), "the primary refuses PSYNC: NOPERM no");
    }
}
