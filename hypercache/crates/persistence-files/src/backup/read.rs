//! Reads and verifies an archive.

use std::fs::File;
use std::io;
use std::io::{BufReader, Read, Seek as _};
use std::path::Path;

use hypercache_data::rdb;

use crate::backup::frame::{Decoder, FrameError, KeyBlock, Kind};
use crate::backup::{Catalog, Contents, Dataset, Visit, frame};

pub const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
pub const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";

/// An open archive.
pub struct ArchiveFile {
    name: String,
    /// Returns a reader at the first byte.
    rewind: Box<dyn Fn() -> io::Result<Box<dyn Read>>>,
    /// The index of the only store that a scan visits. The whole archive is verified in any case.
    pub only: Option<usize>,
}

enum ScanError {
    /// A problem with the file, which is reported with the file's name.
    File(String),
    Visitor(String),
}

impl From<FrameError> for ScanError {
    fn from(error: FrameError) -> Self {
        Self::File(error.to_string())
    }
}

fn corrupt(reason: impl ToString) -> ScanError {
    FrameError::Corrupt(reason.to_string()).into()
}

impl ArchiveFile {
    /// Opens a file. `scan` verifies it.
    pub fn open(path: &Path) -> Result<Self, String> {
        let file = File::open(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let rewind = move || -> io::Result<Box<dyn Read>> {
            let mut file = file.try_clone()?;
            file.rewind()?;
            Ok(Box::new(file))
        };
        Ok(Self { name: path.display().to_string(), rewind: Box::new(rewind), only: None })
    }

    /// An archive that is not a file. Each scan reads a clone of `stream`.
    pub fn of_stream(name: String, stream: impl Read + Clone + 'static) -> Self {
        let rewind = move || -> io::Result<Box<dyn Read>> { Ok(Box::new(stream.clone())) };
        Self { name, rewind: Box::new(rewind), only: None }
    }

    /// Reads only the beginning of the archive.
    pub fn catalog(&self) -> Result<Catalog, String> {
        self.begin().map(|(catalog, ..)| catalog).map_err(|error| self.describe(error))
    }

    fn describe(&self, error: ScanError) -> String {
        match error {
            ScanError::File(reason) => format!("{}: {reason}", self.name),
            ScanError::Visitor(reason) => reason,
        }
    }

    fn begin(&self) -> Result<(Catalog, impl Read + use<>, Decoder), ScanError> {
        let (mut source, mut decoder) =
            (BufReader::new((self.rewind)().map_err(FrameError::Io)?), Decoder::default());
        check_header(&mut source)?;
        match decoder.read(&mut source)? {
            (Kind::Catalog, json) => Ok((serde_json::from_slice(json).map_err(corrupt)?, source, decoder)),
            _ => Err(corrupt("the catalog is missing")),
        }
    }

    fn read(&self, visit: Visit<'_>) -> Result<Contents, ScanError> {
        let (mut catalog, mut source, mut decoder) = self.begin()?;
        loop {
            let mut frame = decoder.open(&mut source)?;
            let block = match frame.kind {
                Kind::Keys => KeyBlock::parse(&mut frame),
                Kind::End => break frame.finish()?,
                Kind::Catalog => return Err(corrupt("there is a second catalog")),
            };
            let block = frame.finish().and(block)?;
            let store = catalog.stores.iter().find(|store| store.id == block.store);
            let index = store.ok_or_else(|| corrupt("keys belong to an unknown store"))?.index;
            if self.only.is_none_or(|only| only == index) {
                block.for_each(|key| visit(index, key).map_err(ScanError::Visitor))?;
            }
        }
        check_end(&mut source)?;
        self.only.into_iter().for_each(|index| catalog.keep_only(index));
        let libraries = catalog.functions.libraries().map_err(ScanError::File)?;
        Ok(Contents {
            stores: catalog.stores,
            libraries,
            fullest_node: catalog.fullest_node,
            settings: catalog.settings,
            ..Contents::default()
        })
    }
}

impl Dataset for ArchiveFile {
    fn scan(&mut self, visit: Visit<'_>) -> Result<Contents, String> {
        self.read(visit).map_err(|error| self.describe(error))
    }
}

/// Checks that an archive is complete and unchanged. It decodes no value, so it needs almost no memory.
pub fn verify_checksums(source: impl Read) -> Result<(), String> {
    let (mut source, mut decoder) = (BufReader::with_capacity(64 << 10, source), Decoder::default());
    let mut verify = || -> Result<(), ScanError> {
        check_header(&mut source)?;
        loop {
            let frame = decoder.open(&mut source)?;
            let kind = frame.kind;
            frame.finish()?;
            if kind == Kind::End {
                return check_end(&mut source);
            }
        }
    };
    verify().map_err(|(ScanError::File(reason) | ScanError::Visitor(reason))| reason)
}

fn check_end(source: &mut impl Read) -> Result<(), ScanError> {
    match source.read(&mut [0]).map_err(FrameError::Io)? {
        0 => Ok(()),
        _ => Err(corrupt("bytes follow the end of the archive")),
    }
}

fn check_header(source: &mut impl Read) -> Result<(), ScanError> {
    let mut header = Vec::new();
    source.take(frame::MAGIC.len() as u64 + 2).read_to_end(&mut header).map_err(FrameError::Io)?;
    let problem = match header.strip_prefix(&frame::MAGIC).and_then(|rest| rest.first_chunk()) {
        Some(version) if matches!(u16::from_le_bytes(*version), frame::VERSION | frame::PARTIAL_VERSION) => {
            return Ok(());
        }
        Some(version) => format!(
            "the archive has format version {}, but this build reads only up to version {}",
            u16::from_le_bytes(*version),
            frame::PARTIAL_VERSION
        ),
        None if rdb::file::is_rdb(&header) => "this is an RDB file; use hypercache import".to_owned(),
        None if header.starts_with(GZIP_MAGIC) || header.starts_with(ZSTD_MAGIC) => {
            "the file is compressed; decompress it".to_owned()
        }
        None => "not an archive of hypercache backup".to_owned(),
    };
    Err(ScanError::File(problem))
}
