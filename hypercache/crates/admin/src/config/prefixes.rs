//! Parameters of the statistics by key pattern.

use hypercache_config::{key_patterns, pattern_roles};
use hypercache_diagnosis::Viewer;

use crate::NodeState;
use crate::config::parameter::{Parameter, settable, setter};

pub const PARAMETERS: &[Parameter] = &[
    settable(
        "prefix-patterns",
        |node| node.registry.prefix_settings.pinned().join(" "),
        setter!(key_patterns, |node, patterns| node.registry.prefix_settings.pin(patterns)),
    ),
    settable(
        "prefix-roles",
        roles,
        setter!(pattern_roles, |node, roles| node.registry.prefix_settings.pin_roles(roles)),
    ),
];

/// A parameter's value without the key patterns that `viewer` may not see.
pub(super) fn visible(name: &str, value: String, viewer: &Viewer) -> String {
    let pattern: fn(&str) -> &str = match name {
        _ if viewer.sees_all_keys() => return value,
        "prefix-patterns" => |entry| entry,
        "prefix-roles" => |entry| entry.rsplit_once('=').map_or(entry, |(pattern, _)| pattern),
        _ if name == super::no_evict::NAME || name.ends_with(".no_evict_prefixes") => {
            return viewer.prefixes(&value);
        }
        _ => return value,
    };
    Vec::from_iter(value.split(' ').filter(|entry| viewer.sees_pattern_everywhere(pattern(entry)))).join(" ")
}

fn roles(node: &NodeState) -> String {
    let roles = node.registry.prefix_settings.roles();
    roles.iter().map(|(pattern, role)| format!("{pattern}={}", role.word())).collect::<Vec<_>>().join(" ")
}
