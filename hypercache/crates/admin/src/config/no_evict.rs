//! The parameter `no-evict-prefixes`.

use std::sync::Arc;

use hypercache_config::NoEvictPrefixes;
use hypercache_diagnosis::Viewer;
use hypercache_session::identity::Identity;
use hypercache_store::Store;

use crate::NodeState;
use crate::config::parameter::{Change, Parameter, text};
use crate::config::values::DatabaseChange;
use crate::shared_state::Editor;

pub const NAME: &str = "no-evict-prefixes";

pub const PARAMETERS: &[Parameter] = &[text("cache.no_evict_prefixes", get, Change::Databases(set))];

/// Refuses to replace a list that the user sees only in part, because the new list would lack the hidden prefixes.
pub fn check_replaceable(store: &Store, editor: &Editor, node: &NodeState) -> Result<(), &'static str> {
    let user = Arc::new(Identity::new(&editor.user));
    let prefixes = store.rules().no_evict_prefixes.to_string();
    if Viewer::new(&node.authenticator, Some(&user), &node.registry).prefixes(&prefixes) == prefixes {
        Ok(())
    } else {
        Err("no-evict-prefixes protects keys that this user may not read, so the user cannot replace it")
    }
}

/// The setting of the numbered databases. Named stores have their own.
fn get(node: &NodeState) -> String {
    node.registry.get(0).map(|store| store.rules().no_evict_prefixes.to_string()).unwrap_or_default()
}

fn set(_: &NodeState, value: &str) -> Result<DatabaseChange, String> {
    let prefixes: NoEvictPrefixes = value.parse()?;
    Ok(Box::new(move |rules| rules.no_evict_prefixes.clone_from(&prefixes)))
}
