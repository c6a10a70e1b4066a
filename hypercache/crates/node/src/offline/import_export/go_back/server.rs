//! Infers what the user's Redis can load from the files that it has left.

use std::cmp::Reverse;
use std::path::Path;

use hypercache_config::redis_conf::DataFiles;
use hypercache_config::{STORES_MAX, database};
use hypercache_data::rdb::file::Item;
use hypercache_data::rdb::{Format, Loss, version};
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::redis_files::{Record, RedisFiles};
use hypercache_store::Store;

use crate::offline::first_import::header::Header;
use crate::offline::first_import::{aof, header, receipt};
use crate::offline::import_export::stopped::StoppedNode;

/// The oldest format that suits the data.
pub fn oldest_format(node: &StoppedNode) -> Format {
    if node.libraries.is_empty() && !has_streams(node) { Format::Redis5 } else { Format::Redis7_0 }
}

/// The format of the server that wrote the latest RDB file. Of two files with the same time, the older format counts.
pub fn known_format(files: &DataFiles) -> Option<Format> {
    let previous = aof::previous_files(files);
    let base = |source: &Path| receipt::data_files(source).into_iter().next();
    let versions =
        files.existing().into_iter().chain(previous.existing()).filter_map(base).filter_map(|base| {
            let header = Header::read(&base)?;
            Some((header.created.or_else(|| receipt::modified(&base)), Reverse(header.redis_version?)))
        });
    // The base of a multi-part AOF may be older than the server, but only Redis 7.0 and later have one.
    let least = (files.aof_directory.is_dir() || previous.manifest.exists()).then_some(version::REDIS_7_0);
    versions.max().map(|(_, Reverse(version))| version).max(least).map(Format::readable_by)
}

/// The database number in a store's name, if that number is beyond the store limit. The import puts each such database
/// in a store named after it.
pub fn high_number(store: &Store, databases: usize) -> Option<usize> {
    database::number_in(&store.name()).filter(|number| databases == STORES_MAX && *number >= STORES_MAX)
}

fn has_streams(node: &StoppedNode) -> bool {
    let mut found = false;
    for store in node.registry.all() {
        store.keyspace().scan(0, usize::MAX, |seen| {
            found = found || seen.with_value(|value| value.as_stream().is_some()).unwrap_or(false);
        });
    }
    found
}

/// Whether Redis loads the JSON module, or its files have JSON documents or data of the search module, which is
/// distributed with the JSON module.
pub fn has_json(files: &DataFiles) -> bool {
    let previous = aof::previous_files(files);
    // A node saves every document.
    let is_evidence =
        |source: &&Path| !receipt::data_files(source).iter().any(|it| header::is_saved_by_node(it));
    let sources = files.existing().into_iter().chain(previous.existing()).filter(is_evidence);
    let opened = sources.filter_map(|source| RedisFiles::open(&RealDisk, source, &Limits::default()).ok());
    files.has_json
        || opened.flatten().flatten().any(|record| match record {
            Record::Rdb(Item::Entry(entry)) => entry.value.view().as_json().is_some(),
            Record::Rdb(Item::Loss { loss, .. }) => loss == Loss::SearchIndex,
            Record::Command(command) => {
                command.args.view().get(0).is_some_and(|name| name.eq_ignore_ascii_case(b"JSON.SET"))
            }
            _ => false,
        })
}
