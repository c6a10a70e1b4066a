//! This node's replica of the cluster's function libraries.

use hypercache_admin::NodeState;
use hypercache_admin::shared_state::adoption;
use hypercache_admin::shared_state::adoption::Adoption;
use hypercache_cluster::metadata::shared::{Definitions, Digests, Kind, Table};
use hypercache_command_script::Sources;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::LibraryNotAdopted;

use crate::membership::shared_state::{Replica, directory, write};

/// Exists once the libraries in the data directory are only a mirror of the cluster's.
const ADOPTED: &str = "libraries-adopted";

/// Follows `Kind::Libraries`.
pub struct Libraries;

fn sources(table: &Table) -> Sources<'_> {
    table.entries.iter().map(|(name, entry)| (name.as_str(), &*entry.definition)).collect()
}

impl Replica for Libraries {
    fn adopt(&self, state: &NodeState, table: &Table) -> Result<Adoption, String> {
        let node = &state.config.node.id;
        // Without the record, the marker is from another cluster.
        if directory(state).join(ADOPTED).is_file() && table.sources.contains_key(node) {
            return Ok(Adoption::default());
        }
        let (own, _) = state.scripting.sources_and_dump().map_err(|error| error.to_string())?;
        let own: Definitions =
            own.into_iter().map(|(name, source)| (name, source.as_slice().into())).collect();
        let Adoption { mut edit, mut ignored } = adoption::add_unknown(table, &own);
        if !edit.put.is_empty() {
            let candidates = edit.put.iter().map(|(name, source)| (name.as_str(), &**source)).collect();
            let conflicts = state.scripting.conflicts(&sources(table), &candidates);
            ignored.extend(conflicts.map_err(|error| error.to_string())?);
            edit.put.retain(|name, _| !ignored.contains(name));
        }
        while edit.clone().into_changes(Kind::Libraries, table, 0).is_err() {
            let largest = edit.put.iter().max_by_key(|(_, source)| source.len());
            let Some(name) = largest.map(|(name, _)| name.clone()) else { break };
            edit.put.remove(&name);
            ignored.push(name);
        }
        edit.source = Some((node.clone(), Digests::new()));
        Ok(Adoption { edit, ignored })
    }

    fn adopted(&self, state: &NodeState, ignored: &[String]) -> Result<(), String> {
        if !ignored.is_empty() {
            let (_, dump) = state.scripting.sources_and_dump().map_err(|error| error.to_string())?;
            let name = format!("libraries-set-aside-{}", unix_millis());
            write(state, &name, &dump)?;
            let path = directory(state).join(name).display().to_string();
            ignored.iter().for_each(|library| LibraryNotAdopted { library, path: &path }.emit());
        }
        if directory(state).join(ADOPTED).is_file() { Ok(()) } else { write(state, ADOPTED, &[]) }
    }

    fn apply(&self, state: &NodeState, table: &Table, _: Option<&Table>) -> Result<(), String> {
        state.scripting.set_libraries(&sources(table)).map_err(|error| error.to_string())
    }

    fn persist(&self, state: &NodeState, _: &Table) -> Result<(), String> {
        state.scripting.persist_libraries().map_err(|error| error.to_string())
    }
}
