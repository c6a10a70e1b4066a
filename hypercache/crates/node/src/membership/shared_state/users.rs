//! This node's replica of the cluster's users.

use std::io::ErrorKind;

use hypercache_admin::NodeState;
use hypercache_admin::shared_state::adoption::Adoption;
use hypercache_admin::shared_state::{adoption, own_users, users};
use hypercache_cluster::metadata::shared::{Definitions, Table};
use hypercache_security::acl::Account;
use hypercache_security::authenticator::DEFAULT_USER;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::UserNotAdopted;

use crate::membership::shared_state::{Replica, directory, write};

/// The users as the node last saw them. They only guard diagnostics until the node has caught up.
const LAST_KNOWN: &str = "users.json";

/// Restores the users of a standalone node. Refuses a cluster node whose password any host could bypass by joining.
pub fn open_users(state: &NodeState, has_data_dir: bool) -> Result<(), String> {
    if state.cluster.is_none() {
        return own_users::open(state, has_data_dir);
    }
    let configured = users::definitions_of(&state.authenticator.configured());
    let has_password =
        state.authenticator.required() || users::requires_password(configured.get(DEFAULT_USER));
    if has_password && state.config.cluster.secret.is_none() {
        return Err(users::NEEDS_SECRET.text.into_owned());
    }
    own_users::read(state).map(drop)
}

/// Follows `Kind::Users`.
pub struct Users {
    /// Whether the node has had the cluster's users before this start.
    has_history: bool,
}

impl Users {
    /// Starts to hold requests, and switches to the last known users.
    pub fn open(state: &NodeState) -> Self {
        let read = std::fs::read(directory(state).join(LAST_KNOWN));
        let has_history = !read.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound);
        state.authenticator.catch_up.begin(has_history);
        let known: Option<Option<Definitions>> = match has_history {
            true => read.ok().and_then(|json| serde_json::from_slice(&json).ok()).map(Some),
            false => own_users::read(state).ok(),
        };
        let locked = || [(DEFAULT_USER.to_owned(), Account::new(false).encode().as_slice().into())].into();
        if let Some(known) = known.unwrap_or_else(|| Some(locked())) {
            users::apply(state, &known, |_| false);
        }
        Self { has_history }
    }
}

impl Replica for Users {
    fn adopt(&self, state: &NodeState, table: &Table) -> Result<Adoption, String> {
        let node = &state.config.node.id;
        let configured = users::definitions_of(&state.authenticator.configured());
        let mut adoption = if table.sources.contains_key(node) {
            adoption::apply_changes(table, node, &configured, self.has_history)
        } else {
            adoption::add_users(table, &configured, own_users::read(state)?.as_ref().unwrap_or(&configured))
        };
        adoption.edit.source = Some((node.clone(), adoption::digests(&configured)));
        Ok(adoption)
    }

    fn adopted(&self, state: &NodeState, ignored: &[String]) -> Result<(), String> {
        ignored.iter().for_each(|target| UserNotAdopted { target }.emit());
        own_users::remove(&state.config.node.data_dir)
    }

    fn apply(&self, state: &NodeState, table: &Table, previous: Option<&Table>) -> Result<(), String> {
        let created = |table: &Table, name: &str| table.entries.get(name).map(|entry| entry.created);
        users::apply(state, &users::definitions_in(table), |name| {
            let before = previous.and_then(|previous| created(previous, name));
            before.is_some() && before != created(table, name)
        });
        Ok(())
    }

    fn persist(&self, state: &NodeState, table: &Table) -> Result<(), String> {
        let json = serde_json::to_vec(&users::definitions_in(table)).map_err(|error| error.to_string())?;
        write(state, LAST_KNOWN, &json)
    }
}
