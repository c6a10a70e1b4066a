//! Reads the data files of Redis and Valkey for an import: an RDB file, an AOF with or without an RDB preamble, or the
//! multi-part AOF directory of Redis 7.0 and later.

pub mod commands;
mod manifest;
mod report;

use std::collections::VecDeque;
use std::io;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_base::text_file::{Kind, mistaken_data};
use hypercache_data::rdb::file;
use hypercache_data::rdb::file::window::Window;
use hypercache_data::rdb::file::{FileReader, Item};
use hypercache_data::value::limits::Limits;

use crate::disk::{Disk, DiskFile};
pub use crate::redis_files::commands::Command;
use crate::redis_files::commands::{Commands, Fault, Step};
use crate::redis_files::manifest::Manifest;
pub use crate::redis_files::report::Report;

/// The most that is read between two checks of the memory budget.
const READ_BYTES_MAX: usize = 64 << 10;
/// Memory that must be free before a read: compressed input expands up to 88 times.
const HEADROOM_BYTES: usize = 88 * READ_BYTES_MAX;

/// Receives the name of a phase, its finished bytes and its total bytes. A total of 0 is unknown.
pub type Progress<'a> = &'a dyn Fn(&'static str, u64, u64);

/// An item to import. Items must be applied in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Record {
    Rdb(Item),
    /// A write command.
    Command(Command),
    /// The commands between `MULTI` and `EXEC`.
    Transaction(Vec<Command>),
    /// The file is truncated, as after a crash. Redis ignores the incomplete end by default (`aof-load-truncated`).
    Torn(Torn),
}

/// An AOF that ends inside a command or a transaction.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: the last command or transaction is truncated ({bytes} bytes starting at byte {offset})")]
pub struct Torn {
    pub path: PathBuf,
    /// The length of the valid part.
    pub offset: u64,
    /// The number of bytes after the valid part.
    pub bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    /// A directory has no manifest, or several.
    #[error("{path}: the directory contains {found} manifests; specify the file to import")]
    Directory { path: PathBuf, found: usize },
    /// A manifest is malformed.
    #[error("{path}: line {line}: {reason}")]
    Manifest {
        path: PathBuf,
        /// Starts at 1.
        line: usize,
        reason: &'static str,
    },
    #[error("{path}: byte {offset}: {error}")]
    Rdb {
        path: PathBuf,
        /// How far the file was read.
        offset: u64,
        error: file::ReadError,
    },
    /// An AOF contains something other than a command.
    #[error("{path}: byte {offset}: {reason}")]
    Commands {
        path: PathBuf,
        /// The length of the valid part.
        offset: u64,
        reason: &'static str,
    },
    /// The file is neither an RDB file nor an AOF.
    #[error("{path} {problem}")]
    Kind { path: PathBuf, problem: String },
    /// A file other than the last is truncated.
    #[error("{0}, and it is not the last file")]
    TornBetween(Torn),
}

impl ReadError {
    /// Whether the memory budget has stopped the reading.
    pub fn is_out_of_memory(&self) -> bool {
        matches!(
            self,
            Self::Disk { error, .. } | Self::Rdb { error: file::ReadError::Source(error), .. }
                if error.kind() == io::ErrorKind::OutOfMemory
        )
    }
}

/// Fails unless the process's memory budget has this much free.
fn check_memory(bytes: usize) -> io::Result<()> {
    let refused = |_| io::Error::new(io::ErrorKind::OutOfMemory, "the data exceeds the memory limit");
    BUDGET.check(Purpose::Write, bytes).map_err(refused)
}

/// Iterates over the records of all files. It ends after the first error.
#[derive(Debug)]
pub struct RedisFiles {
    /// The files that have not been started.
    files: VecDeque<(PathBuf, Arc<dyn DiskFile>, u64)>,
    total_bytes: u64,
    is_multi_part: bool,
    /// The total size of the finished files.
    finished_bytes: u64,
    path: PathBuf,
    /// What the current file seems to be, in case its first command cannot be read.
    other_kind: Option<String>,
    stage: Stage,
    limits: Limits,
}

/// The part of the current file that is being read.
#[derive(Debug)]
enum Stage {
    Between,
    Rdb(Box<FileReader<Source>>),
    Commands(Commands<Source>),
}

fn fail(path: &Path, error: io::Error) -> ReadError {
    ReadError::Disk { path: path.to_owned(), error }
}

impl RedisFiles {
    /// The data files that `open` reads, in order, and whether they belong to a multi-part AOF.
    pub fn list(disk: &dyn Disk, path: &Path) -> Result<(Vec<PathBuf>, bool), ReadError> {
        let is_manifest = |path: &Path| path.extension().is_some_and(|extension| extension == "manifest");
        let path = match disk.list(path) {
            Ok(mut found) => {
                found.retain(|path| is_manifest(path));
                match <[PathBuf; 1]>::try_from(found) {
                    Ok([manifest]) => manifest,
                    Err(found) => {
                        return Err(ReadError::Directory { path: path.to_owned(), found: found.len() });
                    }
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => path.to_owned(),
            Err(error) => return Err(fail(path, error)),
        };
        let is_part = |suffix: &str| path.to_string_lossy().ends_with(suffix);
        let is_multi_part = is_manifest(&path) || is_part(".base.aof") || is_part(".incr.aof");
        let paths = if is_manifest(&path) {
            let text = disk.read(&path, manifest::BYTES_MAX).map_err(|error| fail(&path, error))?;
            let manifest = Manifest::read(&text).map_err(|(line, reason)| ReadError::Manifest {
                path: path.clone(),
                line,
                reason,
            })?;
            manifest.files().map(|name| path.with_file_name(name)).collect()
        } else {
            vec![path]
        };
        Ok((paths, is_multi_part))
    }

    /// Opens a file, a manifest or a directory with a manifest. All listed files are opened immediately, so none can
    /// disappear later.
    pub fn open(disk: &dyn Disk, path: &Path, limits: &Limits) -> Result<Self, ReadError> {
        let (paths, is_multi_part) = Self::list(disk, path)?;
        let open = |path: PathBuf| match disk.open_to_read(&path).and_then(|file| Ok((file.length()?, file)))
        {
            Ok((bytes, file)) => Ok((path, file, bytes)),
            Err(error) => Err(fail(&path, error)),
        };
        let files: VecDeque<_> = paths.into_iter().map(open).collect::<Result<_, _>>()?;
        let total_bytes = files.iter().map(|(_, _, bytes)| bytes).sum();
        let (path, stage) = (PathBuf::new(), Stage::Between);
        Ok(Self {
            files,
            total_bytes,
            is_multi_part,
            finished_bytes: 0,
            path,
            other_kind: None,
            stage,
            limits: *limits,
        })
    }

    /// Whether the files belong to a multi-part AOF, which Redis writes since 7.0.
    pub fn is_multi_part(&self) -> bool {
        self.is_multi_part
    }

    /// Reports how much of the files has been read.
    pub fn report(&self, phase: &'static str, progress: Progress<'_>) {
        let done = match &self.stage {
            Stage::Between => self.total_bytes - self.unopened_bytes(),
            Stage::Rdb(reader) => self.finished_bytes + reader.offset(),
            Stage::Commands(commands) => self.finished_bytes + commands.valid_bytes(),
        };
        progress(phase, done.min(self.total_bytes), self.total_bytes);
    }

    fn unopened_bytes(&self) -> u64 {
        self.files.iter().map(|(_, _, bytes)| bytes).sum()
    }

    fn record(&mut self) -> Result<Option<Record>, ReadError> {
        loop {
            self.stage = match std::mem::replace(&mut self.stage, Stage::Between) {
                Stage::Between => {
                    self.finished_bytes = self.total_bytes - self.unopened_bytes();
                    let Some((path, file, _)) = self.files.pop_front() else { return Ok(None) };
                    self.path = path;
                    self.begin(Window::new(Source { file, offset: 0 }))?
                }
                Stage::Rdb(mut reader) => match reader.next() {
                    Some(Ok(item)) => {
                        self.stage = Stage::Rdb(reader);
                        return Ok(Some(Record::Rdb(item)));
                    }
                    Some(Err(error)) => {
                        let (path, offset) = (self.path.clone(), reader.offset());
                        return Err(ReadError::Rdb { path, offset, error });
                    }
                    None => Stage::Commands(Commands::new(reader.into_window())),
                },
                Stage::Commands(mut commands) => match commands.next_step() {
                    Ok(Some(step)) => {
                        self.stage = Stage::Commands(commands);
                        return Ok(Some(match step {
                            Step::Command(command) => Record::Command(command),
                            Step::Transaction(commands) => Record::Transaction(commands),
                        }));
                    }
                    Ok(None) => Stage::Between,
                    Err(fault) => return self.ended_by(fault, &commands).map(Some),
                },
            }
        }
    }

    fn begin(&mut self, mut window: Window<Source>) -> Result<Stage, ReadError> {
        let ahead = window.ahead(file::HEADER_BYTES).map_err(|error| fail(&self.path, error))?;
        self.other_kind = None;
        if !file::is_rdb(ahead) {
            if !ahead.starts_with(b"*") {
                self.other_kind = mistaken_data(ahead, "an RDB file or an AOF", &[Kind::Aof]);
            }
            return Ok(Stage::Commands(Commands::new(window)));
        }
        match FileReader::open(window, &self.limits) {
            Ok(reader) => Ok(Stage::Rdb(Box::new(reader))),
            Err(error) => Err(ReadError::Rdb { path: self.path.clone(), offset: 0, error }),
        }
    }

    fn ended_by(&self, fault: Fault, commands: &Commands<Source>) -> Result<Record, ReadError> {
        let (path, offset) = (self.path.clone(), commands.valid_bytes());
        match fault {
            Fault::CutOff { end } => {
                let torn = Torn { path, offset, bytes: end - offset };
                if self.files.is_empty() { Ok(Record::Torn(torn)) } else { Err(ReadError::TornBetween(torn)) }
            }
            Fault::Damaged(reason) => Err(match self.other_kind.clone().filter(|_| offset == 0) {
                Some(problem) => ReadError::Kind { path, problem },
                None => ReadError::Commands { path, offset, reason },
            }),
            Fault::Source(error) => Err(ReadError::Disk { path, error }),
        }
    }
}

impl Iterator for RedisFiles {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let record = self.record().transpose();
        if matches!(record, Some(Err(_))) {
            self.files.clear();
        }
        record
    }
}

/// Reads a file sequentially, within the memory budget.
#[derive(Debug)]
struct Source {
    file: Arc<dyn DiskFile>,
    offset: u64,
}

impl Read for Source {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        check_memory(HEADROOM_BYTES)?;
        let count = bytes.len().min(READ_BYTES_MAX);
        let read = self.file.read_at(self.offset, &mut bytes[..count])?;
        self.offset += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests;
