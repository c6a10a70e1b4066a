//! The parameter `value-compression`.

use hypercache_config::ValueCompression;

use crate::NodeState;
use crate::config::parameter::{Change, Parameter, text};
use crate::config::values::{DatabaseChange, word_of};

pub const PARAMETERS: &[Parameter] = &[text("cache.value_compression", get, Change::Databases(set))];

/// The setting of the numbered databases. Named stores have their own.
fn get(node: &NodeState) -> String {
    node.registry.get(0).map(|store| store.rules().value_compression).unwrap_or_default().word().to_owned()
}

fn set(_: &NodeState, value: &str) -> Result<DatabaseChange, String> {
    let setting: ValueCompression = word_of(value)?;
    Ok(Box::new(move |rules| rules.value_compression = setting))
}
