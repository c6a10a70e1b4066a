//! Persists the users of a standalone node, and hands them to the cluster that it becomes a part of.
//!
//! With an ACL file, only `ACL SAVE` persists a change, as in Redis.

use std::path::Path;

use hypercache_cluster::metadata::shared::{Definitions, Edit, Entry, Table};
use hypercache_command::ReplyError;
use hypercache_command::error::Cause;
use hypercache_persistence_files::disk::{Disk as _, RealDisk, if_found};
use hypercache_persistence_files::manifest;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;

use crate::NodeState;
use crate::shared_state::adoption::{apply_changes, digests};
use crate::shared_state::users::{apply, definitions_in, definitions_of};

/// A `Table` whose only source is `ITSELF`, so that the node may be renamed.
const FILE: &str = "users.json";
const ITSELF: &str = "";

/// Restores the users of a standalone node. With `is_writable`, it persists later changes.
pub fn open(node: &NodeState, is_writable: bool) -> Result<(), String> {
    let stored = read(node)?;
    stored.iter().for_each(|users| apply(node, users, |_| false));
    if !is_writable {
        return Ok(());
    }
    let directory = node.authenticator.directory.get_or_init(|| node.config.node.data_dir.clone());
    // This only records the configuration for the next start. A full disk must not prevent this one.
    if let Some(Err(message)) = stored.map(|users| write(node, directory, &users)) {
        ConfigWarned { name: "node.data_dir", message: &message }.emit();
    }
    Ok(())
}

/// The users as commands have left them, except those whose configuration has changed since. None if no command has
/// changed any.
pub fn read(node: &NodeState) -> Result<Option<Definitions>, String> {
    let path = node.config.node.data_dir.join(FILE);
    let failed = |error: &dyn std::fmt::Display| {
        format!(
            "{}: {error}; restore the file, or delete it to start with the configured users",
            path.display()
        )
    };
    let Some(json) = if_found(std::fs::read(&path)).map_err(|error| failed(&error))? else { return Ok(None) };
    let table: Table = serde_json::from_slice(&json).map_err(|error| failed(&error))?;
    let configured = definitions_of(&node.authenticator.configured());
    Ok(Some(edited(&table, apply_changes(&table, ITSELF, &configured, true).edit)))
}

/// Deletes the file, once the cluster or the ACL file has the users.
pub fn remove(directory: &Path) -> Result<(), String> {
    let path = directory.join(FILE);
    let removed = if_found(RealDisk.remove(&path).and_then(|()| RealDisk.sync_dir(directory)));
    removed.map(drop).map_err(|error| format!("{}: {error}", path.display()))
}

/// Persists the edit that `compute` derives from the users, and then applies it.
pub(super) fn commit<T>(
    node: &NodeState,
    compute: impl FnOnce(&Table) -> Result<(Edit, T), ReplyError>,
) -> Result<T, ReplyError> {
    let authenticator = &node.authenticator;
    let _editing = authenticator.catch_up.editing.lock();
    let table = table(node, &definitions_of(&authenticator.users.everyone()));
    let (edit, result) = compute(&table)?;
    let users = edited(&table, edit);
    if let Some(directory) = authenticator.directory.get().filter(|_| authenticator.file().is_none()) {
        write(node, directory, &users).map_err(not_persisted)?;
    }
    apply(node, &users, |_| false);
    Ok(result)
}

/// Forgets the users that the node has persisted before it had an ACL file.
pub(crate) fn yield_to_acl_file(node: &NodeState) -> Result<(), ReplyError> {
    node.authenticator.directory.get().map_or(Ok(()), |it| remove(it)).map_err(not_persisted)
}

fn not_persisted(message: String) -> ReplyError {
    ReplyError::text(format!("the users cannot be persisted: {message}")).caused_by(Cause::Server)
}

fn write(node: &NodeState, directory: &Path, users: &Definitions) -> Result<(), String> {
    let json = serde_json::to_vec(&table(node, users)).map_err(std::io::Error::other);
    let written = json.and_then(|json| manifest::replace(&RealDisk, directory, FILE, &json));
    written.map_err(|error| format!("{}: {error}", directory.join(FILE).display()))
}

fn table(node: &NodeState, users: &Definitions) -> Table {
    let mut table = Table::default();
    let entries =
        users.clone().into_iter().map(|(name, definition)| (name, Entry { definition, created: 0 }));
    table.entries.extend(entries);
    table.sources.insert(ITSELF.to_owned(), digests(&definitions_of(&node.authenticator.configured())));
    table
}

fn edited(table: &Table, edit: Edit) -> Definitions {
    let mut users = definitions_in(table);
    users.retain(|name, _| !edit.remove.contains(name));
    users.extend(edit.put);
    users
}
