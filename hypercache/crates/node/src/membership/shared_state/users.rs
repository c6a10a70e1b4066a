//! This node's replica of the cluster's users.

use std::io::ErrorKind;

use hypercache_admin::NodeState;
use hypercache_admin::shared_state::adoption::Adoption;
use hypercache_admin::shared_state::{adoption, users};
use hypercache_cluster::metadata::shared::{Definitions, Table};
use hypercache_security::acl::Account;
use hypercache_security::authenticator::DEFAULT_USER;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::UserNotAdopted;

use crate::membership::shared_state::{Replica, directory, write};

/// The users as the node last saw them. They only guard diagnostics until the node has caught up.
const LAST_KNOWN: &str = "users.json";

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
        if has_history {
            let last_known: Option<Definitions> =
                read.ok().and_then(|json| serde_json::from_slice(&json).ok());
            let locked =
                || [(DEFAULT_USER.to_owned(), Account::new(false).encode().as_slice().into())].into();
            users::apply(state, &last_known.unwrap_or_else(locked), |_| false);
        }
        Self { has_history }
    }
}

impl Replica for Users {
    fn adopt(&self, state: &NodeState, table: &Table) -> Result<Adoption, String> {
        let node = &state.config.node.id;
        let configured = users::definitions_of(&state.authenticator.configured());
        let mut adoption = adoption::apply_changes(table, node, &configured, self.has_history);
        adoption.edit.source = Some((node.clone(), adoption::digests(&configured)));
        Ok(adoption)
    }

    fn adopted(&self, _: &NodeState, ignored: &[String]) -> Result<(), String> {
        ignored.iter().for_each(|target| UserNotAdopted { target }.emit());
        Ok(())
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
