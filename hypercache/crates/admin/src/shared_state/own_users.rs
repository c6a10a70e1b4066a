//! Persists the users of a standalone node, and hands them to the cluster that it becomes a part of.
//!
//! With an ACL file, only `ACL SAVE` persists a change, as in Redis.

use std::path::Path;

use hypercache_cluster::metadata::shared::{Definition, Definitions, Edit, Entry, Table};
use hypercache_command::ReplyError;
use hypercache_command::error::Cause;
use hypercache_persistence_files::disk::{Disk as _, RealDisk, append_all, if_found};
use hypercache_persistence_files::manifest;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use serde::Deserialize as _;

use crate::NodeState;
use crate::shared_state::adoption::{apply_changes, digests};
use crate::shared_state::users::{apply, apply_edit, definitions_in, definitions_of};

/// A `Table`, followed by the `Edit`s since it was written. Its only source is `ITSELF`, so that the node may be renamed.
const FILE: &str = "users.json";
const ITSELF: &str = "";
const APPENDS_MIN: usize = 16;

/// Restores the users of a standalone node. With `is_writable`, it persists later changes.
pub fn open(node: &NodeState, is_writable: bool) -> Result<(), String> {
    let stored = read(node)?;
    stored.iter().for_each(|users| apply(node, users, |_| false));
    if !is_writable {
        return Ok(());
    }
    let directory = node.authenticator.directory.get_or_init(|| node.config.node.data_dir.clone());
    // This only records the configuration for the next start. A full disk must not prevent this one.
    if let Some(Err(message)) = stored.map(|users| write(directory, &table(node, users))) {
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
    let mut table = parse(&json).map_err(|error| failed(&error))?;
    let configured = definitions_of(&node.authenticator.configured());
    let edit = apply_changes(&table, ITSELF, &configured, true).edit;
    change(&mut table, &edit);
    Ok(Some(definitions_in(&table)))
}

fn parse(json: &[u8]) -> serde_json::Result<Table> {
    // A crash can leave the last edit incomplete, or any of its pages filled with zeros. Its command has had no reply.
    // Another edit after the zeros shows other damage, which is reported.
    let begins_edit = |at: usize| json[at] == b'{' && matches!(json[at - 1], b'}' | 0);
    let zeros = json.iter().position(|byte| *byte == 0);
    let end = zeros.filter(|first| !(first + 1..json.len()).any(begins_edit)).unwrap_or(json.len());
    let mut parts = serde_json::Deserializer::from_slice(&json[..end]);
    let mut table = Table::deserialize(&mut parts)?;
    for edit in parts.into_iter().take_while(|edit| !edit.as_ref().is_err_and(serde_json::Error::is_eof)) {
        change(&mut table, &edit?);
    }
    Ok(table)
}

/// Deletes the file, once the cluster or the ACL file has the users.
pub fn remove(directory: &Path) -> Result<(), String> {
    let path = directory.join(FILE);
    let removed = if_found(RealDisk.remove(&path).and_then(|()| RealDisk.sync_dir(directory)));
    removed.map(drop).map_err(|error| format!("{}: {error}", path.display()))
}

/// Persists the edit that `compute` derives from the users with these names, and then applies it.
pub(super) fn commit<T>(
    node: &NodeState,
    names: &[&str],
    compute: impl FnOnce(&Table) -> Result<(Edit, T), ReplyError>,
) -> Result<T, ReplyError> {
    let authenticator = &node.authenticator;
    let _editing = authenticator.catch_up.editing.lock();
    let found =
        names.iter().filter_map(|name| Some((name.to_string(), authenticator.users.find(name.as_bytes())?)));
    let mut named = Table::default();
    change(
        &mut named,
        &Edit { put: found.map(|(name, user)| (name, user.encoded().into())).collect(), ..Edit::default() },
    );
    let (edit, result) = compute(&named)?;
    let changes =
        !edit.remove.is_empty() || edit.put.iter().any(|(name, rules)| named.get(name) != Some(rules));
    if let Some(directory) = authenticator.directory.get().filter(|_| authenticator.file().is_none()) {
        persist(node, directory, &edit, changes).map_err(not_persisted)?;
    }
    apply_edit(node, &edit.remove.iter().map(|name| name.as_str().into()).collect(), &edit.put);
    Ok(result)
}

/// Appends an edit that `changes` something. The file is rewritten first after a start or a failure, and whenever its
/// edits outnumber its users, so the cost of an edit does not grow with their number.
fn persist(node: &NodeState, directory: &Path, edit: &Edit, changes: bool) -> Result<(), String> {
    let mut appends = node.overrides.user_appends.lock();
    if *appends > 0 && (!changes || append(directory, edit).is_ok()) {
        *appends -= usize::from(changes);
        return Ok(());
    }
    *appends = 0;
    let mut table = table(node, definitions_of(&node.authenticator.users.everyone()));
    change(&mut table, edit);
    write(directory, &table)?;
    *appends = table.entries.len().max(APPENDS_MIN);
    Ok(())
}

fn append(directory: &Path, edit: &Edit) -> std::io::Result<()> {
    let file = RealDisk.open(&directory.join(FILE))?;
    let length = file.length()?;
    let appended = append_all(&*file, &serde_json::to_vec(edit)?).and_then(|()| file.sync_data());
    appended.inspect_err(|_| drop(file.truncate(length)))
}

/// Forgets the users that the node has persisted before it had an ACL file.
pub(crate) fn yield_to_acl_file(node: &NodeState) -> Result<(), ReplyError> {
    node.authenticator.directory.get().map_or(Ok(()), |it| remove(it)).map_err(not_persisted)
}

fn not_persisted(message: String) -> ReplyError {
    ReplyError::text(format!("the users cannot be persisted: {message}")).caused_by(Cause::Server)
}

fn write(directory: &Path, table: &Table) -> Result<(), String> {
    let json = serde_json::to_vec(table).map_err(std::io::Error::other);
    let written = json.and_then(|json| manifest::replace(&RealDisk, directory, FILE, &json));
    written.map_err(|error| format!("{}: {error}", directory.join(FILE).display()))
}

fn table(node: &NodeState, put: Definitions) -> Table {
    let mut table = Table::default();
    change(&mut table, &Edit { put, ..Edit::default() });
    table.sources.insert(ITSELF.to_owned(), digests(&definitions_of(&node.authenticator.configured())));
    table
}

fn change(table: &mut Table, edit: &Edit) {
    edit.remove.iter().for_each(|name| drop(table.entries.remove(name)));
    let entry = |definition: &Definition| Entry { definition: definition.clone(), created: 0 };
    table.entries.extend(edit.put.iter().map(|(name, definition)| (name.clone(), entry(definition))));
}
