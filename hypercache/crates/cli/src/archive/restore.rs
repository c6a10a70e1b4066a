//! Restores a tar archive. Every node in it is verified, locked and staged before the first one changes.

use std::collections::BTreeSet;
use std::env::temp_dir;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use hypercache_cluster::identity::Identity;
use hypercache_cluster::raft::stored;
use hypercache_persistence_files::backup::ArchiveFile;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::layout;
use hypercache_persistence_files::layout::CLUSTER;

use crate::archive::data_dir::{OPTIONAL, Target};
use crate::archive::scratch::Scratch;
use crate::archive::{Result, format, scratch, verify_data};
use crate::backup_restore::about;

#[derive(Debug, Clone, Args)]
#[command(group = clap::ArgGroup::new("target").required(true))]
pub struct Restore {
    /// An archive of `hypercache archive create`, or of `tar -czf FILE data/` while the nodes were stopped
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Restore an archive of one node into this directory, which is created if necessary
    #[arg(long, value_name = "DIR", group = "target")]
    data_dir: Option<PathBuf>,
    /// Restore every node, each into this path with the name of its original data directory in place of {node}. Existing data is moved to replaced-<time>
    #[arg(long, value_name = "PATTERN", group = "target")]
    data_dirs: Option<String>,
    /// Refuse an archive that has other nodes than these
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    expect: Vec<String>,
    /// Delete the existing data
    #[arg(long)]
    force: bool,
    /// Go ahead even though the files lack the keys of stores without persistence
    #[arg(long)]
    persistent_only: bool,
    /// Verify the archive and list what would be replaced
    #[arg(long)]
    dry_run: bool,
}

/// A node's name, and the directory with its unpacked files.
type Unpacked = (String, PathBuf);

impl Restore {
    pub(super) fn run(&self) -> Result {
        let unchanged = |error| format!("{error}; nothing was changed");
        let targets = self.prepare().map_err(unchanged)?;
        let _signals = scratch::DIRECTORIES.lock();
        for target in &targets {
            let path = target.path.display();
            if self.dry_run {
                target.parts().iter().for_each(|part| println!("would be replaced: {path}/{part}"));
                println!("The backup is valid and would be restored into {path}.");
                continue;
            }
            target.commit(!self.force).map_err(|error| {
                format!("cannot restore {path}: {error}; run the restore again before starting any node")
            })?;
            println!("Restored {path}.");
        }
        Ok(())
    }

    fn prepare(&self) -> Result<Vec<Target>> {
        let file = self.file.display();
        let archive = format::open(&self.file).map_err(about(&self.file))?;
        let archive = archive.ok_or_else(|| format!("{file} is not a gzip or zstd archive"))?;
        let mut targets = Vec::from_iter(self.data_dir.as_deref().map(|path| self.open(path)).transpose()?);
        // One node is unpacked in its own directory, because a container may have little temporary space.
        let own = targets.first().and_then(|target| target.scratch.as_ref());
        let work = Scratch::create_in(&own.map_or_else(temp_dir, |scratch| scratch.0.clone()))?;
        let links = format::unpack(archive, &work.0, |_| true);
        let links = links.map_err(|error| format!("cannot unpack {file}: {error}"))?;
        let info = fs::read_to_string(work.0.join(format::INFO)).unwrap_or_default();
        let nodes = self.find_nodes(&work.0, &info)?;
        for (name, directory) in &nodes {
            let needs_checksums = !info.is_empty() || (*directory == work.0 && self.data_dir.is_some());
            let verified = self.verify(directory, &links, needs_checksums);
            verified.map_err(|error| format!("cannot restore {name}: {error}"))?;
        }
        if let Some(pattern) = &self.data_dirs {
            let advice = "to restore one node, use --data-dir";
            ensure!(is_whole_cluster(&nodes)?, "{file} contains only part of a cluster; {advice}");
            for (name, _) in &nodes {
                targets.push(self.open(pattern.replace("{node}", name).as_ref())?);
            }
        }
        for (target, (_, directory)) in targets.iter().zip(&nodes) {
            let (has_metadata, is_single) = (directory.join(CLUSTER).exists(), self.data_dir.is_some());
            if has_metadata && is_single {
                eprintln!(
                    "note: this is one node of a cluster; to bring back the archived data, restore them all before starting any"
                );
            } else if !has_metadata && target.parts().contains(&CLUSTER) {
                // With the old metadata, a full sync could replace the restored keys.
                let (path, fact) = (target.path.display(), "the archive has no cluster metadata");
                ensure!(self.force || !is_single, "{path} belongs to a cluster, but {fact}; use --force");
                eprintln!("note: {fact}, so {path} leaves its cluster; restore every node to form a new one");
            }
            if !self.dry_run {
                target.stage(directory).map_err(about(&target.path))?;
            }
        }
        Ok(targets)
    }

    fn open(&self, path: &Path) -> Result<Target> {
        let target = Target::open(path, self.dry_run)?;
        let is_empty = target.parts().iter().all(|part| OPTIONAL.contains(part));
        let may_replace = self.force || self.data_dir.is_none();
        ensure!(
            is_empty || may_replace,
            "{} already contains data; use --force to replace it",
            path.display()
        );
        Ok(target)
    }

    fn find_nodes(&self, top: &Path, info: &str) -> Result<Vec<Unpacked>> {
        let (file, data) = (self.file.display(), top.join("data"));
        let parts = [layout::MANIFEST, layout::WAL, layout::SNAPSHOTS, CLUSTER];
        let has_data = |path: &Path| parts.iter().any(|part| path.join(part).exists());
        let mut nodes: Vec<Unpacked> = if has_data(top) {
            vec![("node-1".to_owned(), top.to_owned())]
        } else if data.join(layout::MANIFEST).exists() {
            vec![("node-1".to_owned(), data)]
        } else {
            let entries = fs::read_dir(data).into_iter().flatten().collect::<Result<Vec<_>, _>>()?;
            entries.iter().map(|entry| (entry.file_name().to_string_lossy().into(), entry.path())).collect()
        };
        nodes.retain(|(name, directory)| !name.starts_with('.') && has_data(directory));
        nodes.sort();
        let names: Vec<&str> = nodes.iter().map(|(name, _)| name.as_str()).collect();
        ensure!(!names.is_empty(), "{file} contains no persisted data");
        let is_single = self.data_dir.is_some();
        ensure!(!is_single || names.len() == 1, "{file} contains several nodes; omit --data-dir");
        let listed = info.lines().find_map(|line| line.strip_prefix("nodes=")).unwrap_or_default();
        for name in listed.split_whitespace() {
            ensure!(is_single || names.contains(&name), "{name} is missing from {file}");
        }
        for (name, _) in nodes.iter().filter(|_| !self.expect.is_empty()) {
            ensure!(self.expect.contains(name), "{name} is not one of {}", self.expect.join(", "));
        }
        Ok(nodes)
    }

    /// An archive made by tar has no checksums, and may have other files, which are not restored.
    fn verify(&self, directory: &Path, links: &[PathBuf], needs_checksums: bool) -> Result {
        let file = self.file.display();
        let checksums = fs::read(directory.join(format::CHECKSUMS)).ok();
        for name in links.iter().filter_map(|link| link.strip_prefix(directory).ok()) {
            let is_data = layout::DATA.iter().any(|part| name.starts_with(part));
            let is_harmless = checksums.is_none() && (!is_data || directory.join(name).exists());
            ensure!(is_harmless, "{file} contains entries that are not regular files: {}", name.display());
        }
        for name in format::files(directory)?.iter().filter(|name| !format::is_member(name)) {
            ensure!(checksums.is_none(), "{file} contains {name}, which is not a node's data file");
            fs::remove_file(directory.join(name))?;
        }
        let cause = "the archive is incomplete, or persistence was disabled";
        ensure!(directory.join(layout::MANIFEST).exists(), "it has no manifest.json in {file}: {cause}");
        if needs_checksums || checksums.is_some() {
            let actual = format::checksums(directory)?.into_bytes();
            ensure!(checksums == Some(actual), "{file} is corrupt or incomplete");
        }
        let stores = fs::read_to_string(directory.join(format::MEMORY_ONLY)).unwrap_or_default();
        ensure!(
            stores.is_empty() || self.persistent_only,
            "the data files lack the keys of store {}, which has no persistence. Start the nodes and use --running \
             or --url to restore everything, or use --persistent-only",
            stores.trim_end().replace('\n', " ")
        );
        verify_data(directory)
    }
}

/// Whether every member that a node's cluster metadata names is among the nodes.
fn is_whole_cluster(nodes: &[Unpacked]) -> Result<bool> {
    let (mut present, mut members) = (BTreeSet::new(), BTreeSet::new());
    for directory in nodes.iter().map(|(_, directory)| directory.join(CLUSTER)) {
        if let Some(metadata) = stored::metadata(&RealDisk, &directory)? {
            members.extend(metadata.map.members.keys().copied());
            present.insert(Identity::open(Arc::new(RealDisk), &directory, rand::random)?.node());
        }
    }
    Ok(members.is_subset(&present))
}

/// Opens an archive of `hypercache backup`, or the one inside a tar archive. That one has its own checksums.
pub fn open_backup(path: &Path) -> Result<(ArchiveFile, Option<Scratch>), String> {
    let Some(archive) =
        path.is_file().then(|| format::open(path)).transpose().map_err(about(path))?.flatten()
    else {
        return Ok((ArchiveFile::open(path)?, None));
    };
    let (file, work) = (path.display(), Scratch::create_in(&temp_dir()).map_err(about(path))?);
    format::unpack(archive, &work.0, |name| name.ends_with(format::BACKUP))
        .map_err(|error| format!("{file} is compressed, but cannot be unpacked as a tar archive: {error}"))?;
    match &format::files(&work.0).map_err(about(path))?[..] {
        [name] => Ok((ArchiveFile::open(&work.0.join(name))?, Some(work))),
        [] => Err(format!("{file} has only data files, which are restored into stopped nodes")),
        _ => Err(format!(
            "{file} contains independent nodes; unpack it and restore each backup.hcb with --url"
        )),
    }
}
