//! Converts an archive to an RDB file.

use std::io::BufWriter;
use std::path::Path;

use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{EntryRef, FileWriter, WriteError, describe_key};
use hypercache_persistence_files::backup::catalog::{database_beyond_default, index_not_exported};
use hypercache_persistence_files::backup::{ArchiveFile, Dataset as _, Key, OutputFile};

use crate::backup_restore::{about, only_store};
use crate::process;

/// Writes the file, in which each store is the database of its index, and returns a summary. A store that is exported
/// alone is database 0.
pub fn export(
    archive: &mut ArchiveFile,
    name: Option<&String>,
    to: &Path,
    format: Format,
    allow_partial: bool,
) -> Result<String, String> {
    archive.only = only_store(archive, name)?.map(|store| store.index);
    let first = archive.only.unwrap_or(0);
    let output = OutputFile::create(to).map_err(about(to))?;
    let mut file = FileWriter::new(BufWriter::new(output.file()), format);
    let now = process::now();
    let (mut keys, mut expired, mut skipped, mut selected) = (0_u64, 0_u64, 0_u64, None);
    let mut highest = 0;
    let contents = archive.scan(&mut |store, key| {
        if key.deadline.is_some_and(|deadline| deadline <= now) {
            expired += 1;
            return Ok(());
        }
        let store = store - first;
        let database = u32::try_from(store).unwrap_or(u32::MAX);
        if selected.replace(store) != Some(store) {
            file.database(database, 0, 0).map_err(about(to))?;
        }
        let Key { name, value, deadline, idle, .. } = key;
        let entry = EntryRef { key: name, value, deadline, idle, frequency: None };
        if let Some(loss) = format.loses(entry.value) {
            eprintln!("warning: {}: {loss}", describe_key(database, entry.key));
        }
        match file.entry(&entry) {
            Ok(()) => (keys, highest) = (keys + 1, highest.max(store)),
            Err(WriteError::Target(error)) => return Err(about(to)(error)),
            Err(refused) => {
                eprintln!("skipped: {refused}");
                skipped += 1;
            }
        }
        Ok(())
    })?;
    for library in &contents.libraries {
        file.function(library).map_err(about(to))?;
    }
    for store in &contents.stores {
        store
            .indexes
            .iter()
            .for_each(|index| eprintln!("warning: {}", index_not_exported(&store.name, index)));
    }
    if let Some(warning) = database_beyond_default(highest) {
        eprintln!("warning: {warning}");
    }
    file.finish().map_err(about(to))?;
    output.commit().map_err(about(to))?;
    if skipped > 0 && !allow_partial {
        return Err(format!("{} lacks {skipped} keys; use --allow-partial to accept that", to.display()));
    }
    let libraries = contents.libraries.len();
    Ok(format!(
        "exported {keys} keys and {libraries} function libraries; skipped {expired} expired keys and {skipped} others"
    ))
}
