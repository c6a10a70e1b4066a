//! Records which placement groups have a persistent store on this node.
//!
//! After a crash, a node may have no files for a partition for two reasons: the files were lost, or the store was never
//! created. The record distinguishes the two cases. If the record lacks the partition's group, the store was never
//! created, so the node has acknowledged no persistent write to the partition.

use std::io;
use std::path::{Path, PathBuf};

use hypercache_config::PlacementGroup;
use hypercache_persistence_files::data_dir::{Origin, origin};
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::{layout, manifest};
use hypercache_store::{Registry, Store};
use serde::{Deserialize, Serialize};

const FILE: &str = "persistent-groups.json";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    groups: Vec<PlacementGroup>,
    /// Identifies the directory that the record was written in. A copy of the directory may be of any age, so its
    /// record is ignored. `Positions::is_unused` also ignores the record of a directory that was rolled back in place.
    origin: Origin,
}

pub struct PersistentGroups {
    directory: PathBuf,
    /// None if there is no valid record.
    pub groups: Option<Vec<PlacementGroup>>,
}

impl PersistentGroups {
    pub fn read(data_dir: &Path) -> Self {
        let directory = data_dir.join(layout::DEFINITIONS);
        let json = std::fs::read(directory.join(FILE)).ok();
        let content = json.and_then(|json| serde_json::from_slice::<Content>(&json).ok());
        let own = content.filter(|content| origin(&directory).is_ok_and(|it| it == content.origin));
        Self { groups: own.map(|content| content.groups), directory }
    }

    /// Records the groups of the current persistent stores, if those groups have changed.
    pub fn note(&mut self, registry: &Registry) -> io::Result<()> {
        let groups: Vec<_> = registry.all().filter(|store| store.disk_id() != 0).map(Store::group).collect();
        let groups: Vec<_> = PlacementGroup::all().filter(|group| groups.contains(group)).collect();
        if self.groups.as_ref() != Some(&groups) {
            RealDisk.create_dir(&self.directory)?;
            let content = Content { groups, origin: origin(&self.directory)? };
            manifest::replace(&RealDisk, &self.directory, FILE, &serde_json::to_vec(&content)?)?;
            self.groups = Some(content.groups);
        }
        Ok(())
    }
}
