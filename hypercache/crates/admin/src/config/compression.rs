//! The parameter `value-compression`.

use hypercache_cluster::features;
use hypercache_cluster::metadata::Refused;
use hypercache_config::ValueCompression;

use crate::NodeState;
use crate::config::parameter::{Parameter, settable};
use crate::config::values::{Apply, word_of};

pub const PARAMETERS: &[Parameter] = &[settable("cache.value_compression", get, set)];

/// Whether the cluster allows a non-default value. Older builds cannot parse such a value.
pub fn is_settable(node: &NodeState) -> bool {
    let is_upgraded = |level| level >= features::VALUE_COMPRESSION;
    node.cluster.as_ref().is_none_or(|cluster| is_upgraded(cluster.metadata_updates().borrow().feature_level))
}

/// The setting of the numbered databases. Named stores have their own.
fn get(node: &NodeState) -> String {
    node.registry.get(0).map(|store| store.rules().value_compression).unwrap_or_default().word().to_owned()
}

fn set<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    let setting: ValueCompression = word_of(value)?;
    if setting != ValueCompression::default() && !is_settable(node) {
        return Err(Refused::CompressionOutdated.to_string());
    }
    Ok(Box::new(move || drop(node.registry.alter_databases(|rules| rules.value_compression = setting))))
}
