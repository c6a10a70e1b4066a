//! Records when the cluster's stores, function libraries and members have changed, for point-in-time recovery.
//!
//! A state is recorded before the node applies it, so the node's files are never ahead of the record.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use hypercache_cluster::NodeId;
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::metadata::rewind::Catalog;
use hypercache_cluster::metadata::shared::{Definitions, Kind};
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::{layout, manifest, numbered};
use hypercache_store::clock::unix_millis;
use serde::{Deserialize, Serialize};

/// The number of states that are retained.
const STATES_MAX: usize = 256;

#[derive(Debug, Serialize, Deserialize)]
pub struct State {
    /// The metadata version.
    pub version: u64,
    pub catalog: Catalog,
    pub libraries: Definitions,
    /// The names of the members.
    pub members: BTreeMap<NodeId, String>,
}

impl State {
    pub fn has_libraries_of(&self, metadata: &ClusterMetadata) -> bool {
        let entries = &metadata.shared.table(Kind::Libraries).entries;
        entries.iter().map(|(name, entry)| (name, &entry.definition)).eq(&self.libraries)
    }
}

/// The recorded states. Each is a file that is named by its number and its time.
pub struct Catalogs {
    directory: PathBuf,
    last: Option<State>,
}

impl Catalogs {
    pub fn of(data_dir: &Path) -> Self {
        Self { directory: data_dir.join(layout::DEFINITIONS).join("cluster"), last: None }
    }

    /// The number, the time and the path of each state, oldest first.
    fn list(&self) -> io::Result<Vec<(u64, u64, PathBuf)>> {
        let parse = |(number, path): (u64, PathBuf)| {
            let (_, time) = path.file_name()?.to_str()?.strip_suffix(".json")?.split_once('-')?;
            Some((number, time.parse::<u64>().ok()?, path))
        };
        Ok(numbered::list(&RealDisk, &self.directory)?.into_iter().filter_map(parse).collect())
    }

    /// Records the state in `metadata`, unless it is the last one.
    pub fn note(&mut self, metadata: &ClusterMetadata) -> io::Result<()> {
        if self.last.is_none() {
            self.last = self.list()?.last().and_then(|(.., path)| read(path).ok());
        }
        let catalog = metadata.catalog();
        let is_same = |last: &State| {
            last.catalog == catalog
                && last.has_libraries_of(metadata)
                && last.members.keys().eq(metadata.map.members.keys())
        };
        if self.last.as_ref().is_some_and(is_same) {
            return Ok(());
        }
        let entries = metadata.shared.table(Kind::Libraries).entries.iter();
        let libraries = entries.map(|(name, entry)| (name.clone(), entry.definition.clone())).collect();
        let members = metadata.map.members.iter().map(|(id, member)| (*id, member.name.clone())).collect();
        let (state, states) =
            (State { version: metadata.version, catalog, libraries, members }, self.list()?);
        let name =
            format!("{:020}-{}.json", states.last().map_or(0, |(number, ..)| number + 1), unix_millis());
        if states.is_empty() {
            numbered::create(&RealDisk, &self.directory)?;
        }
        manifest::replace(&RealDisk, &self.directory, &name, &serde_json::to_vec(&state)?)?;
        self.last = Some(state);
        states.iter().rev().skip(STATES_MAX).try_for_each(|(.., path)| RealDisk.remove(path))
    }

    /// The oldest state.
    pub fn first(&self) -> Option<State> {
        read(&self.list().ok()?.first()?.2).ok()
    }

    /// The state at a time, or none if the node had recorded none by then.
    pub fn at(&self, target: u64) -> io::Result<Option<State>> {
        let states = self.list()?;
        match states.iter().take_while(|(_, time, _)| *time <= target).last() {
            Some((.., path)) => read(path).map(Some),
            None if states.first().is_some_and(|(number, ..)| *number > 0) => {
                Err(io::Error::other(format!("they have changed more than {STATES_MAX} times since")))
            }
            None => Ok(None),
        }
    }
}

fn read(path: &Path) -> io::Result<State> {
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}
