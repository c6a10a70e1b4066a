//! The commands that move data into and out of a running cluster or standalone node, over its HTTP port.

pub mod args;
mod client;
pub(super) mod compression;
pub(super) mod estimate;
mod export;
mod indexes;
mod location;
mod merge;
mod pipeline;
pub(super) mod plan;
mod reservation;
mod restore;
pub(super) mod room;
mod settings;
pub(super) mod survey;

use std::path::Path;
use std::time::Duration;

use clap::Args;
use hypercache_backup::download::{Origin as _, download};
use hypercache_persistence_files::backup::{
    ArchiveFile, Catalog, Confined, Dataset, Destination, OutputFile, RdbFile, StoreInfo,
};
use hypercache_persistence_files::redis_files::Progress;
use hypercache_redis_link::parity::shell_line;
pub use location::Archive;
pub use merge::Merge;

use crate::backup_restore::args::{Backup, Export, Import, Restore};
use crate::backup_restore::client::Client;
use crate::backup_restore::survey::Survey;
use crate::http::AuthFlags;
use crate::{ProgressDisplay, positive_duration};

/// Replays an append-only file in memory.
pub type Replay = fn(&Path, Progress<'_>) -> Result<Box<dyn Dataset>, String>;

/// How to connect to a node.
#[derive(Debug, Clone, Args)]
pub struct Access {
    #[command(flatten)]
    pub(super) auth: AuthFlags,
    /// Time limit for each response from the node
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = positive_duration)]
    pub(super) timeout: Duration,
    /// How long to retry while a partition is unavailable, for example during a failover
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = positive_duration)]
    wait: Duration,
}

/// A running node.
#[derive(Debug, Clone, Args)]
pub struct Node {
    /// HTTP URL of any node. Defaults to the address in HYPERCACHE_HTTP_ADDR or in the HYPERCACHE_CONFIG
    /// file, otherwise http://127.0.0.1:9080
    #[arg(long, value_name = "URL")]
    pub(super) url: Option<String>,
    #[command(flatten)]
    pub(super) access: Access,
}

/// How to write into a running node.
#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Delete all keys and search indexes of the target first, and replace function libraries of the same name.
    /// A restore of one store deletes only those of that store
    #[arg(long)]
    pub replace: bool,
    /// Succeed even if the target cannot have some search indexes of the archive
    #[arg(long)]
    pub allow_partial: bool,
    #[command(flatten)]
    pub merge: Merge,
    /// Check the archive and the target, but change nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// Writes or lists archives. Like the next three functions, it returns the summary to print.
pub fn backup(Backup { file, list, store, node }: Backup) -> Result<String, String> {
    if list {
        return location::list(&file);
    }
    Ok(format!("backed up {} to {}", back_up(&file, &node, store.as_deref())?, file.display()))
}

/// Verifies an archive, or restores it into a running node.
pub fn restore(Restore { archive, options, verify_only, node }: Restore) -> Result<String, String> {
    let (location, mut archive, _scratch) = archive.open()?;
    if verify_only {
        return Ok(format!("{location} is intact: {}", Survey::of(&mut archive, None)?.summary()));
    }
    let only = match (&options.merge.stores[..], options.merge.is_requested) {
        ([_, _, ..], true) => None,
        ([_, _, ..], false) => return Err("without --merge, restore one --store at a time".to_owned()),
        (names, _) => only_store(&archive, names.first())?,
    };
    // A merge counts the keys that it leaves out.
    archive.only = only.as_ref().filter(|_| !options.merge.is_requested).map(|store| store.index);
    // The default store may have another name on the target.
    let name = only.as_ref().map(|store| if store.index == 0 { "0" } else { &store.name });
    let mut client = Client::new(&node, name)?;
    let target = client.inventory().or_else(|refusal| {
        // A node of 0.5.0 cannot limit a request to one store, and a merge does not depend on that.
        let is_optional = client.only.take_if(|_| options.merge.is_requested).is_some();
        if is_optional { client.inventory().map_err(|_| refusal) } else { Err(refusal) }
    })?;
    let survey = Survey::of(&mut archive, Some(&target))?;
    load(&mut client, &mut archive, survey, &options)
}

/// Imports a Redis data file into a running node.
pub fn import(args: Import, replay: Replay) -> Result<String, String> {
    let Import { file: path, url, replace, merge, dry_run, allow_partial, access, into, database, .. } = args;
    let options = Options { replace, merge, dry_run, allow_partial };
    let display = ProgressDisplay::default();
    let progress = |phase, done, total| display.show(phase, done, total);
    let (mut file, mut client) =
        (RdbFile::new(&path, &progress), Client::new(&Node { url, access }, into.as_deref())?);
    let target = client.inventory()?;
    let destination = |name: String| {
        let store = find_store(&target.catalog.stores, &name).map(|it| (it.index, it.name.clone()))?;
        target.catalog.functions.libraries().map(|libraries| Destination { database, store, libraries })
    };
    let into = into.map(destination).transpose()?;
    let survey = Survey::of(&mut Confined(&mut file, into.as_ref()), Some(&target));
    display.clear();
    match survey {
        Err(_) if file.has_commands() => {
            let mut replayed = replay(&path, &progress)?;
            display.clear();
            let mut replayed = Confined(&mut *replayed, into.as_ref());
            let survey = Survey::of(&mut replayed, Some(&target))?;
            load(&mut client, &mut replayed, survey, &options)
        }
        survey => load(&mut client, &mut Confined(&mut file, into.as_ref()), survey?, &options),
    }
}

/// The target's store that `--into` names.
pub(super) fn find_store<'a>(stores: &'a [StoreInfo], name: &str) -> Result<&'a StoreInfo, String> {
    StoreInfo::find(stores, name).map_err(|_| {
        format!("the target has no store {name}; create it with {}", shell_line(["STORE", "CREATE", name]))
    })
}

/// Writes the keys of an archive, or else of a running node and its cluster, to an RDB file.
pub fn export(args: Export) -> Result<String, String> {
    let Export { file: to, server, url, archive, store, allow_partial, access, .. } = args;
    if let Some(file) = archive {
        let (_, mut archive, _scratch) = Archive { file, latest: false }.open()?;
        return export::export(&mut archive, store.as_ref(), &to, server, allow_partial);
    }
    let mut archive = OutputFile::create(&to).map_err(about(&to))?;
    let mut client = Client::new(&Node { url, access }, store.as_deref())?;
    let layout = client.layout()?;
    download(&mut client, layout, &mut archive)?;
    export::export(&mut ArchiveFile::open(archive.path())?, None, &to, server, allow_partial)
}

/// Writes an archive and returns a summary of it.
pub(super) fn back_up(path: &Path, node: &Node, only: Option<&str>) -> Result<String, String> {
    let totals = location::write(path, &mut Client::new(node, only)?)?;
    Ok(summary(totals.keys, totals.stores, totals.libraries))
}

/// The store of an archive with this name or index, or else the store of a partial archive.
fn only_store(archive: &ArchiveFile, name: Option<&String>) -> Result<Option<StoreInfo>, String> {
    let Catalog { mut stores, is_partial, .. } = archive.catalog()?;
    match name {
        Some(name) => StoreInfo::find(&stores, name).map(|store| Some(store.clone())),
        None => Ok(stores.pop().filter(|_| is_partial)),
    }
}

fn load(
    client: &mut Client,
    dataset: &mut dyn Dataset,
    survey: Survey,
    options: &Options,
) -> Result<String, String> {
    if options.merge.is_requested {
        return options.merge.run(client, dataset, survey, options);
    }
    restore::restore(client, dataset, &survey, options)
}

/// Puts a file's name in front of an error.
pub(super) fn about(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

fn summary(keys: u64, stores: usize, libraries: usize) -> String {
    format!("{keys} keys in {stores} stores and {libraries} function libraries")
}
