//! The parameter `no-evict-prefixes`.

use std::sync::Arc;

use hypercache_config as config;
use hypercache_config::NoEvictPrefixes;
use hypercache_diagnosis::Viewer;
use hypercache_session::identity::Identity;
use hypercache_store::Store;

use crate::NodeState;
use crate::config::parameter::{Parameter, settable};
use crate::config::values::Apply;
use crate::shared_state::Editor;

pub const NAME: &str = "no-evict-prefixes";

pub const PARAMETERS: &[Parameter] = &[settable("cache.no_evict_prefixes", get, set)];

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

fn set<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    let prefixes: NoEvictPrefixes = value.parse()?;
    let change = move |rules: &mut config::Store| rules.no_evict_prefixes.clone_from(&prefixes);
    for store in node.registry.databases() {
        let mut rules = config::Store::clone(&store.rules());
        change(&mut rules);
        config::check_store(&rules).map_err(|reason| format!("store {}: {reason}", rules.name))?;
    }
    Ok(Box::new(move || {
        drop(node.registry.alter_databases(change));
        node.registry.eviction.wake();
    }))
}
