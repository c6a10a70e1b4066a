//! The parameter `value-compression`.

use hypercache_config::ValueCompression;

use crate::NodeState;
use crate::config::parameter::{Parameter, settable};
use crate::config::values::{Apply, word_of};

pub const PARAMETERS: &[Parameter] = &[settable("cache.value_compression", get, set)];

/// The setting of the numbered databases. Named stores have their own.
fn get(node: &NodeState) -> String {
    node.registry.get(0).map(|store| store.rules().value_compression).unwrap_or_default().word().to_owned()
}

fn set<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    let setting: ValueCompression = word_of(value)?;
    Ok(Box::new(move || drop(node.registry.alter_databases(|rules| rules.value_compression = setting))))
}
