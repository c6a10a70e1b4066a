//! ACL users, function libraries and `settings` in the cluster metadata.
//!
//! Users and libraries are each a table of opaque definitions. The proposing node parses ACL rules and runs Lua, and
//! proposes the result together with the revision that it started from. So applying an entry does not depend on the
//! build, and of two concurrent edits one is refused and computed again.

mod definition;
#[cfg(test)]
mod properties;
pub mod settings;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub use definition::Definition;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::ClusterMap;
use crate::metadata::{Change, Refused};

/// The most bytes of an edit in one Raft entry. An append must be answered within one heartbeat.
const PART_BYTES: usize = 32 << 10;
/// How many deleted names a table remembers.
const TOMBSTONES_MAX: usize = 10_000;
/// What a name counts towards the size limit in addition to its length.
const NAME_OVERHEAD: usize = 32;

/// Definitions by name.
pub type Definitions = BTreeMap<String, Definition>;
/// `Definition::digest` by name.
pub type Digests = BTreeMap<String, u64>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// ACL users. A definition has their rules, with passwords as hashes.
    Users,
    /// Function libraries. A definition is their source.
    Libraries,
}

impl Kind {
    /// The size limit of the table. Both tables and their unfinished uploads must fit into a Raft snapshot.
    pub fn bytes_max(self) -> usize {
        match self {
            Self::Users => 4 << 20,
            Self::Libraries => 8 << 20,
        }
    }

    /// The refusal of an edit that exceeds the limit.
    fn too_large(self) -> Refused {
        Refused::TooLarge { mebibytes: self.bytes_max() >> 20 }
    }
}

/// Both tables and the settings. Clones share the tables, because the metadata is cloned on every change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Shared {
    users: Arc<Table>,
    libraries: Arc<Table>,
    /// The cluster-wide settings of `CONFIG SET`.
    #[serde(default, skip_serializing_if = "settings::Settings::is_empty")]
    pub settings: settings::Settings,
}

/// The users or the libraries.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Table {
    /// The number of edits so far.
    pub revision: u64,
    /// The entries by name.
    pub entries: BTreeMap<String, Entry>,
    /// By node name, what that node's own files defined when it last read or wrote them.
    pub sources: BTreeMap<String, Digests>,
    /// Hashes of the most recently deleted names, oldest first.
    tombstones: VecDeque<u64>,
    /// The parts received so far of edits that need several Raft entries.
    uploads: BTreeMap<u64, Vec<Definition>>,
}

/// A user or a library.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its rules or its source.
    pub definition: Definition,
    /// The revision that created it, by which a node notices that a name was deleted and used again.
    pub created: u64,
}

/// An atomic change to a table.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Edit {
    /// Names to delete first.
    pub remove: BTreeSet<String>,
    /// Entries to create or replace.
    pub put: Definitions,
    /// A node's name and its new entry in `Table::sources`.
    pub source: Option<(String, Digests)>,
}

/// What one Raft entry has of an edit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// All of it.
    Whole(Edit),
    /// A part of its JSON text.
    Part {
        /// A random number that all parts share.
        upload: u64,
        /// Counts from 0.
        index: usize,
        /// The text.
        text: Definition,
        /// Whether this part completes the edit.
        is_last: bool,
    },
}

impl Edit {
    /// The changes to propose, in order, for an edit computed from `table`. `upload` is a random number.
    pub fn into_changes(self, kind: Kind, table: &Table, upload: u64) -> Result<Vec<Change>, Refused> {
        table.edited(kind, &self, |_| true)?;
        let change = |step| Change::EditShared { kind, revision: table.revision, step };
        let json = serde_json::to_vec(&self).expect("an edit has only strings as map keys");
        if json.len() <= PART_BYTES {
            return Ok(vec![change(Step::Whole(self))]);
        }
        let count = json.len().div_ceil(PART_BYTES);
        let part = |(index, text): (usize, &[u8])| {
            change(Step::Part { upload, index, text: text.into(), is_last: index + 1 == count })
        };
        Ok(json.chunks(PART_BYTES).enumerate().map(part).collect())
    }
}

impl Shared {
    pub fn table(&self, kind: Kind) -> &Arc<Table> {
        match kind {
            Kind::Users => &self.users,
            Kind::Libraries => &self.libraries,
        }
    }

    /// Applies a step of an edit that was computed from `revision`. A refusal changes nothing.
    pub(super) fn apply(
        &mut self,
        (kind, revision): (Kind, u64),
        step: &Step,
        map: &ClusterMap,
    ) -> Result<(), Refused> {
        let table = match kind {
            Kind::Users => &mut self.users,
            Kind::Libraries => &mut self.libraries,
        };
        if table.revision != revision {
            return Err(Refused::Superseded);
        }
        let is_member = |name: &str| map.members.values().any(|member| member.name == name);
        *table = Arc::new(match step {
            Step::Whole(edit) => table.edited(kind, edit, is_member)?,
            Step::Part { upload, index, text, is_last } => {
                let staged = table.with_part(kind, *upload, *index, text)?;
                if *is_last { table.edited(kind, &staged.uploaded(*upload)?, is_member)? } else { staged }
            }
        });
        Ok(())
    }
}

impl Table {
    pub fn get(&self, name: &str) -> Option<&Definition> {
        self.entries.get(name).map(|entry| &entry.definition)
    }

    /// Whether a name is among the most recently deleted.
    pub fn was_deleted(&self, name: &str) -> bool {
        self.tombstones.contains(&xxh3_64(name.as_bytes()))
    }

    /// The next revision. It has no uploads, because those in progress were computed from this one.
    fn edited(&self, kind: Kind, edit: &Edit, is_member: impl Fn(&str) -> bool) -> Result<Self, Refused> {
        let mut next = Self { revision: self.revision + 1, uploads: BTreeMap::new(), ..self.clone() };
        for name in &edit.remove {
            if next.entries.remove(name).is_some() && !edit.put.contains_key(name) && !next.was_deleted(name)
            {
                next.tombstones.push_back(xxh3_64(name.as_bytes()));
            }
        }
        next.tombstones.drain(..next.tombstones.len().saturating_sub(TOMBSTONES_MAX));
        for (name, definition) in &edit.put {
            let created = next.entries.get(name).map_or(next.revision, |entry| entry.created);
            next.entries.insert(name.clone(), Entry { definition: definition.clone(), created });
        }
        next.sources.retain(|node, _| is_member(node));
        next.sources.extend(edit.source.clone());
        if next.bytes() > kind.bytes_max() { Err(kind.too_large()) } else { Ok(next) }
    }

    /// What counts towards the size limit.
    fn bytes(&self) -> usize {
        let names = self.entries.keys().chain(self.sources.values().flat_map(Digests::keys));
        let definitions = self.entries.values().map(|entry| entry.definition.len());
        let name_bytes = |name: &String| hypercache_config::escape(name).chars().count().max(name.len());
        names.map(|name| name_bytes(name) + NAME_OVERHEAD).chain(definitions).sum()
    }

    /// The table with one more part. Other uploads are discarded if the limit is reached.
    fn with_part(&self, kind: Kind, upload: u64, index: usize, text: &Definition) -> Result<Self, Refused> {
        let mut next = self.clone();
        let parts = next.uploads.entry(upload).or_default();
        if parts.len() != index {
            return Err(Refused::Superseded);
        }
        parts.push(text.clone());
        let is_full = |table: &Self| {
            let staged: usize = table.uploads.values().flatten().map(|part| part.len()).sum();
            staged > kind.bytes_max() / 2 * 3
        };
        if is_full(&next) {
            next.uploads.retain(|other, _| *other == upload);
        }
        if is_full(&next) { Err(kind.too_large()) } else { Ok(next) }
    }

    fn uploaded(&self, upload: u64) -> Result<Edit, Refused> {
        let parts: Vec<&[u8]> = self.uploads.get(&upload).into_iter().flatten().map(|part| &**part).collect();
        serde_json::from_slice(&parts.concat()).map_err(|_| Refused::Superseded)
    }
}
