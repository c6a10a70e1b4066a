//! Writes the data of a stopped node as an RDB file.

use std::io;
use std::io::BufWriter;
use std::path::Path;

use hypercache_config::Config;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{EntryRef, FileWriter, WriteError, describe_key};
use hypercache_data::value::view::ValueRef;
use hypercache_persistence_files::backup::OutputFile;
use hypercache_persistence_files::backup::catalog::{database_beyond_default, index_not_exported};
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Telemetry;

use crate::offline::first_import::header;
use crate::offline::import_export::stopped::StoppedNode;
use crate::offline::import_export::{Transfer, TransferError};

type Selector<'a> = &'a mut dyn FnMut(Seen<'_>, ValueRef<'_>) -> bool;

/// The server that a file is written for.
pub(super) struct Target<'a> {
    pub(super) format: Format,
    /// The value of `header::SAVED_FOR`, if the file replaces one of Redis's.
    pub(super) saved_for: Option<&'a str>,
    /// The number of the database that gets a store's keys; none leaves the store out.
    pub(super) database: &'a dyn Fn(&Store) -> Option<usize>,
    /// Why the server cannot load a key, apart from the limits of the format.
    pub(super) refuses: &'a dyn Fn(&Store, ValueRef<'_>) -> Option<String>,
    /// An optional filter that selects among the keys that the server can load.
    pub(super) selects: Option<Selector<'a>>,
    /// Receives each key that was written, with its database.
    pub(super) written: &'a mut dyn FnMut(u32, &EntryRef<'_>),
}

/// Exports a data directory to an RDB file in the given format. Each store becomes the database with its index, or
/// the store `only` becomes database 0. After an error, no partial file appears at `to`.
pub fn export(
    config: &Config,
    telemetry: &Telemetry,
    to: &Path,
    format: Format,
    only: Option<&str>,
) -> Result<Transfer, TransferError> {
    let mut node = StoppedNode::load(config, telemetry)?;
    let find =
        |name: &str| node.registry.find(name.as_bytes()).ok_or(TransferError::NoStore(name.to_owned()));
    let only = only.map(find).transpose()?.map(Store::index);
    node.libraries.retain(|_| only.is_none());
    let database =
        |store: &Store| only.map_or(Some(store.index()), |only| (only == store.index()).then_some(0));
    let written = OutputFile::create(to).and_then(|output| {
        let target = Target {
            format,
            saved_for: None,
            database: &database,
            refuses: &|_, _| None,
            selects: None,
            written: &mut |_, _| {},
        };
        let transfer = write(&node, BufWriter::new(output.file()), target)?;
        output.commit().map(|()| transfer)
    });
    let mut transfer = written.map_err(|error| TransferError::Target { path: to.to_owned(), error })?;
    let highest = node.registry.all().filter(|store| store.census().keys > 0).filter_map(database).max();
    transfer.warnings.extend(highest.and_then(database_beyond_default));
    if node.is_member {
        let warning = "this is one node of a cluster, so the file has only the partitions that it holds; to export \
                       the whole cluster, start it and use --url";
        transfer.warnings.push(warning.to_owned());
    }
    Ok(transfer)
}

pub(super) fn write(node: &StoppedNode, output: impl io::Write, target: Target<'_>) -> io::Result<Transfer> {
    let Target { format, saved_for, database, refuses, mut selects, written } = target;
    let mut file = FileWriter::new(output, format);
    saved_for.into_iter().try_for_each(|name| file.aux(header::SAVED_FOR, name.as_bytes()))?;
    let (mut transfer, now) = (Transfer::default(), unix_millis());
    for code in &node.libraries {
        if let Some(reason) = format.refuses_functions() {
            let header = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
            transfer.left_out.push(format!("library \"{}\": {reason}", header.escape_ascii()));
            continue;
        }
        file.function(code)?;
        transfer.functions += 1;
    }
    for (store, number) in node.registry.all().filter_map(|store| Some((store, database(store)?))) {
        let number = u32::try_from(number).unwrap_or(u32::MAX);
        // Redis refuses a file that selects a database which it lacks, even if no key follows.
        let census = store.census();
        // Redis sizes its tables by these numbers.
        let mut unselected = Some(if selects.is_some() { (0, 0) } else { (census.keys, census.expiring) });
        transfer
            .warnings
            .extend(store.indexes().iter().map(|index| index_not_exported(&store.name(), index)));
        let mut outcome = Ok(());
        store.keyspace().scan(0, usize::MAX, |seen| {
            if outcome.is_err() {
                return;
            }
            if seen.expired(now) {
                transfer.expired += 1;
                return;
            }
            let (key, deadline, idle) = (seen.key(), seen.deadline(), Some(seen.idle_seconds(now)));
            let refusal = seen.with_value(|value| -> Result<Option<String>, WriteError> {
                if let Some(reason) = refuses(store, value) {
                    return Ok(Some(reason));
                }
                if format.refuses(value).is_none()
                    && selects.as_mut().is_some_and(|selects| !selects(seen, value))
                {
                    return Ok(None);
                }
                if let Some(loss) = format.loses(value) {
                    transfer.warnings.push(format!("{}: {loss}", describe_key(number, key)));
                }
                if let Some((keys, expiring)) = unselected.take() {
                    file.database(number, keys as u64, expiring as u64)?;
                }
                let entry = EntryRef { key, value, deadline, idle, frequency: None };
                file.entry(&entry)?;
                written(number, &entry);
                transfer.keys += 1;
                Ok(None)
            });
            match refusal.unwrap_or_else(|damaged| Ok(Some(damaged.to_string()))) {
                Ok(None) => {}
                Ok(Some(reason)) => {
                    transfer.left_out.push(format!("{}: {reason}", describe_key(number, key)))
                }
                Err(error @ WriteError::Refused { .. }) => transfer.left_out.push(error.to_string()),
                Err(WriteError::Target(error)) => outcome = Err(error),
            }
        });
        outcome?;
    }
    file.finish()?;
    Ok(transfer)
}
