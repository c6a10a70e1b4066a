//! Turns `ACL` commands into edits of the table of users, and that table into this node's users.

use std::collections::BTreeSet;
use std::sync::Arc;

use hypercache_cluster::metadata::shared::{Definition, Definitions, Digests, Edit, Kind, Table};
use hypercache_command::{Outcome, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_security::acl::Account;
use hypercache_security::acl::users::{Everyone, Update};
use hypercache_security::authenticator::DEFAULT_USER;
use hypercache_session::CloseReason;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::{SharedStateFailed, UserChanged, UserDeleted, UsersLoaded};

use crate::acl::revocation;
use crate::shared_state::adoption::digests;
use crate::shared_state::{Editor, own_users};
use crate::{NodeState, acl, shared_state};

/// The key of a cluster without a secret is public, so any host could join and add a user.
pub const NEEDS_SECRET: ReplyError = ReplyError::err(
    "a cluster with a password needs a secret, or any host could join it and read its data; set \
     cluster.secret_file on all nodes. To restart them one at a time, see \"Rotate the cluster secret\" in \
     docs/security.md",
);

/// Commits an edit to the cluster metadata, or to the data directory of a standalone node. There, `compute` sees only
/// the users with these `names`.
fn commit<T>(
    node: &NodeState,
    names: &[&str],
    mut compute: impl FnMut(&Table) -> Result<(Edit, T), ReplyError>,
) -> Result<T, ReplyError> {
    if node.cluster.is_none() {
        return own_users::commit(node, names, compute);
    }
    shared_state::commit(node, Kind::Users, |table| {
        let (edit, result) = compute(table)?;
        let is_unguarded =
            node.config.cluster.secret.is_none() && requires_password(edit.put.get(DEFAULT_USER));
        if is_unguarded { Err(NEEDS_SECRET) } else { Ok((edit, result)) }
    })
}

/// Whether clients must authenticate if this is the default user.
pub fn requires_password(default: Option<&Definition>) -> bool {
    default.map(|it| decode(DEFAULT_USER, it)).is_some_and(|it| !it.needs_no_password() || !it.is_enabled())
}

/// Encodes users as definitions, omitting an unmodified default user.
fn definitions<'a>(encoded: impl Iterator<Item = (&'a str, Definition)>) -> Definitions {
    let defined =
        encoded.filter(|(name, rules)| *name != DEFAULT_USER || **rules != Account::unrestricted().encode());
    defined.map(|(name, rules)| (name.to_owned(), rules)).collect()
}

pub fn definitions_of(everyone: &Everyone) -> Definitions {
    definitions(everyone.iter().map(|(name, user)| (&**name, user.encoded().into())))
}

pub fn set_user(args: Args<'_>, editor: &Editor, node: &NodeState, reply: &mut ReplyWriter) -> Outcome {
    let target = acl::user_name(&args[2])?;
    let created = set(node, target, &args.from(3).iter().collect::<Vec<_>>())?;
    UserChanged { target, created, user: &editor.user, client: editor.address }.emit();
    reply.ok();
    Ok(())
}

pub fn delete_users(args: Args<'_>, editor: &Editor, node: &NodeState, reply: &mut ReplyWriter) -> Outcome {
    let deleted = delete(node, acl::deletable(args)?)?;
    deleted
        .iter()
        .for_each(|target| UserDeleted { target, user: &editor.user, client: editor.address }.emit());
    reply.count(deleted.len());
    Ok(())
}

pub fn load_users(_: Args<'_>, editor: &Editor, node: &NodeState, reply: &mut ReplyWriter) -> Outcome {
    UsersLoaded { count: load(node, editor)?, user: &editor.user, client: editor.address }.emit();
    reply.ok();
    Ok(())
}

pub fn save_users(_: Args<'_>, editor: &Editor, node: &NodeState, reply: &mut ReplyWriter) -> Outcome {
    save(node, editor)?;
    reply.ok();
    Ok(())
}

/// Applies rules to a user. Returns whether that created it.
pub fn set(node: &NodeState, name: &str, rules: &[&[u8]]) -> Result<bool, ReplyError> {
    let all_channels = node.authenticator.users.all_channels();
    commit(node, &[name], |table| {
        let before = match table.get(name) {
            Some(definition) => Some(decode(name, definition)),
            None => (name == DEFAULT_USER).then(Account::unrestricted),
        };
        let created = before.is_none();
        let mut account = before.unwrap_or_else(|| Account::new(all_channels));
        account.apply_all(rules, all_channels).map_err(|error| ReplyError::text(error.text()))?;
        let put = [(name.to_owned(), account.encode().as_slice().into())].into();
        Ok((Edit { put, ..Edit::default() }, created))
    })
}

fn delete(node: &NodeState, names: Args<'_>) -> Result<BTreeSet<String>, ReplyError> {
    let names = Vec::from_iter(names.iter().filter_map(|name| std::str::from_utf8(name).ok()));
    commit(node, &names, |table| {
        let names = names.iter().copied();
        let remove: BTreeSet<String> =
            names.filter(|name| table.get(name).is_some()).map(str::to_owned).collect();
        Ok((Edit { remove: remove.clone(), ..Edit::default() }, remove))
    })
}

/// Replaces all users by those of this node's file. Returns their number.
fn load(node: &NodeState, editor: &Editor) -> Result<usize, ReplyError> {
    let put = read_file(node, editor, node.authenticator.users.all_channels())?;
    let source = Some(source(node, editor)?);
    commit(node, &[], |table| {
        let remove = table.entries.keys().cloned().collect();
        Ok((Edit { remove, put: put.clone(), source: source.clone() }, ()))
    })?;
    Ok(put.len() + usize::from(!put.contains_key(DEFAULT_USER)))
}

/// Writes this node's file and records its content, so that the next start does not take it for an operator's change.
fn save(node: &NodeState, editor: &Editor) -> Result<(), ReplyError> {
    // Without a quorum the content could not be recorded, so the file must stay as it is.
    if node.authenticator.file().is_some() {
        commit(node, &[], |_| Ok((Edit::default(), ())))?;
    }
    acl::write_file(editor, node)?;
    let source = Some(source(node, editor)?);
    commit(node, &[], |_| Ok((Edit { source: source.clone(), ..Edit::default() }, ())))
}

/// What this node would find in its configuration and ACL file if it restarted now.
fn source(node: &NodeState, editor: &Editor) -> Result<(String, Digests), ReplyError> {
    Ok((node.config.node.id.clone(), digests(&read_file(node, editor, false)?)))
}

fn read_file(node: &NodeState, editor: &Editor, all_channels: bool) -> Result<Definitions, ReplyError> {
    let accounts = acl::with_file(editor, node, || node.authenticator.read_file(all_channels))?;
    Ok(definitions(
        accounts.iter().map(|(name, account)| (name.as_str(), account.encode().as_slice().into())),
    ))
}

/// Rules that this build cannot parse give a disabled user without permissions.
fn decode(name: &str, definition: &Definition) -> Account {
    Account::decode(definition).unwrap_or_else(|error| {
        SharedStateFailed { message: &format!("user {name} is disabled on this node: {}", error.text()) }
            .emit();
        Account::new(false)
    })
}

/// Makes this node's users match `wanted`. `recreated` says whether a user was deleted since this node last saw it.
pub fn apply(node: &NodeState, wanted: &Definitions, recreated: impl Fn(&str) -> bool) {
    let mut wanted = wanted.clone();
    wanted
        .entry(DEFAULT_USER.to_owned())
        .or_insert_with(|| Account::unrestricted().encode().as_slice().into());
    let is_gone =
        |name: &&Arc<str>| ***name != *DEFAULT_USER && (!wanted.contains_key(&***name) || recreated(name));
    let gone = node.authenticator.users.everyone().keys().filter(is_gone).cloned().collect();
    apply_edit(node, &gone, &wanted);
}

/// Deletes the users that are `gone`, then defines those in `put`. Ends the connections and waits that this forbids.
pub(super) fn apply_edit(node: &NodeState, gone: &BTreeSet<Arc<str>>, put: &Definitions) {
    let (users, catch_up) = (&node.authenticator.users, &node.authenticator.catch_up);
    let (mut updates, is_provisional) = (Vec::new(), catch_up.users.borrow().is_behind);
    for (name, definition) in put {
        let before = users.find(name.as_bytes()).filter(|_| !gone.contains(name.as_str()));
        if before.as_ref().is_some_and(|before| *before.encoded() == **definition) {
            continue;
        }
        let account = decode(name, definition);
        // A login from before the node had caught up counts only if it would succeed now.
        let logs_out =
            is_provisional && before.is_some_and(|before| !account.admits_clients_of(&before.account));
        updates.push(Update { name: name.clone(), account, logs_out });
    }
    let changes = users.update(updates, gone);
    let mut closing = Vec::new();
    if !gone.is_empty() {
        closing = node.clients.matching(|client| client.has_user(|user| gone.contains(user)));
    }
    for changed in changes {
        let (Some(before), after) = (changed.before, changed.after) else { continue };
        revocation::fail_blocked(&after, &node.clients, &node.registry);
        closing.extend(revocation::subscribers(
            after.identity.name(),
            &before.account,
            &after.account,
            node.brokers(),
        ));
    }
    closing.sort_by_key(|client| client.id);
    closing.dedup_by_key(|client| client.id);
    for client in closing.iter().filter(|client| !catch_up.editors.lock().remove(&client.id)) {
        client.disconnect(CloseReason::Killed);
    }
}

pub fn definitions_in(table: &Table) -> Definitions {
    table.entries.iter().map(|(name, entry)| (name.clone(), entry.definition.clone())).collect()
}
