//! The settings that a test gets unless it states its own: no persistence, and sharded stores without replicas.
//!
//! They are variables, so flags override them. An empty variable counts as unset, and so selects the server's default.

use std::fs;
use std::process::Command;

use serde_json::Value;

/// Each variable, its value, and the keys of a configuration file that replace it. Only the first is for standalone nodes.
pub const BASELINE: [(&str, &str, &[&str]); 3] = [
    (
        "HYPERCACHE_PERSISTENCE",
        "disabled",
        &["/persistence/mode", "/persistence/aof_enabled", "/persistence/snapshot_enabled"],
    ),
    ("HYPERCACHE_CLUSTER_SHARDED", "true", &["/cluster/sharded"]),
    ("HYPERCACHE_REPLICATION_FACTOR", "1", &["/cluster/replication_factor"]),
];

/// Arguments that start a node like `redis-server`, whose defaults are Redis's.
const OF_REDIS: [&str; 6] = ["redis-server", ".conf", "--dir", "--port", "--maxmemory", "--maxmemory-policy"];

/// Adds the variables for the settings that a node's command does not state.
pub fn apply(command: &mut Command) {
    let arguments: Vec<String> = command.get_args().map(|it| it.to_string_lossy().into_owned()).collect();
    if arguments.iter().any(|argument| OF_REDIS.iter().any(|word| argument.ends_with(word))) {
        return;
    }
    let words = arguments.iter().flat_map(|argument| argument.splitn(2, '='));
    let path = words.skip_while(|word| *word != "--config").nth(1);
    let text = path.and_then(|path| fs::read_to_string(command.get_current_dir()?.join(path)).ok());
    let file: Value = text.and_then(|text| serde_saphyr::from_str(&text).ok()).unwrap_or_default();
    let count = if arguments.iter().any(|it| it == "--cluster-enabled") { BASELINE.len() } else { 1 };
    for (variable, value, keys) in &BASELINE[..count] {
        let has_variable = command.get_envs().any(|(name, _)| name == *variable);
        if !has_variable && keys.iter().all(|key| file.pointer(key).is_none()) {
            command.env(variable, value);
        }
    }
}
