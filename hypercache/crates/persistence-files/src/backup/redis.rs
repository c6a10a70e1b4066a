//! Streams the keys of a Redis data file, without holding them in memory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use hypercache_base::epoch::since_epoch;
use hypercache_data::keyspace::entry::{Access, Entry};
use hypercache_data::rdb::file;
use hypercache_data::rdb::file::Item;
use hypercache_data::value::limits::Limits;

use crate::backup::{Contents, Dataset, Key, StoreInfo, Visit};
use crate::disk::RealDisk;
use crate::redis_files::{Progress, Record, RedisFiles, Report};

/// An RDB file, or an append-only file that consists of its RDB preamble.
pub struct RdbFile<'a> {
    path: PathBuf,
    /// Receives the progress of the first scan.
    progress: Option<Progress<'a>>,
    has_commands: bool,
}

impl<'a> RdbFile<'a> {
    /// The file or `appendonlydir` at this path.
    pub fn new(path: &Path, progress: Progress<'a>) -> Self {
        Self { path: path.to_owned(), progress: Some(progress), has_commands: false }
    }

    /// Whether a scan failed because the file has commands, which must be replayed instead.
    pub fn has_commands(&self) -> bool {
        self.has_commands
    }
}

impl Dataset for RdbFile<'_> {
    fn scan(&mut self, visit: Visit<'_>) -> Result<Contents, String> {
        let files = RedisFiles::open(&RealDisk, &self.path, &Limits::default());
        let (mut contents, mut databases, mut is_empty) = (Contents::default(), BTreeSet::new(), true);
        let (mut files, mut report) = (files.map_err(|error| error.to_string())?, Report::default());
        let progress = self.progress.take().unwrap_or(&|_, _, _| {});
        let now = since_epoch(SystemTime::now()).as_millis();
        while let Some(record) = files.next() {
            is_empty = false;
            files.report("checking", progress);
            match record.map_err(|error| error.to_string())? {
                Record::Rdb(Item::Entry(file::Entry { database, key, value, deadline, idle, frequency })) => {
                    databases.insert(database as usize);
                    let access = Access { touched: 0, written: 0, hits: 0 };
                    let entry = Entry::again(&key, value.into(), deadline, access);
                    visit(database as usize, Key { deadline, idle, frequency, ..Key::of(&entry, 0) })?;
                }
                Record::Rdb(Item::Function(source)) => contents.libraries.push(source),
                Record::Rdb(Item::Foreign(foreign)) => {
                    if foreign.deadline.is_none_or(|deadline| u128::from(deadline) > now) {
                        report.left_out.push(foreign.to_string());
                    }
                }
                Record::Rdb(Item::Loss { subject, loss }) => report.note(subject, loss),
                Record::Rdb(Item::Aux { .. } | Item::Sizes { .. }) => {}
                Record::Torn(torn) => contents.truncation = Some(torn.to_string()),
                Record::Command(_) | Record::Transaction(_) => {
                    self.has_commands = true;
                    return Err(format!("{}: the file contains commands", self.path.display()));
                }
            }
        }
        if is_empty {
            return Err(format!("{}: no data to import", self.path.display()));
        }
        files.report("checking", progress);
        contents.warnings = report.warnings();
        contents.skipped = report.left_out;
        contents.stores = databases.into_iter().map(StoreInfo::of_database).collect();
        Ok(contents)
    }
}
