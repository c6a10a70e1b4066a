//! Node names for log lines and error messages.
//!
//! The table is process-wide because errors are formatted far from the cluster map, and because the map lacks nodes
//! that have not joined yet or were removed. Node IDs are random, so several nodes in one process can share it.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::NodeId;

/// The table is cleared at this size. The controller then records the current nodes again.
const NAMES_MAX: usize = 4096;

static NAMES: Mutex<BTreeMap<NodeId, String>> = Mutex::new(BTreeMap::new());

impl NodeId {
    /// The node's name (`node.id`), or its number if the name is unknown.
    pub fn name(self) -> String {
        NAMES.lock().get(&self).cloned().unwrap_or_else(|| self.to_string())
    }

    pub fn record_name(self, name: &str) {
        let mut names = NAMES.lock();
        if names.len() >= NAMES_MAX {
            names.clear();
        }
        name.clone_into(names.entry(self).or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::CallError;

    #[test]
    fn errors_use_the_name_once_it_is_known() {
        let node = NodeId(3_141_592_653);
        assert_eq!(node.name(), "3141592653");
        node.record_name("cache-b");
        assert_eq!(CallError::Unreachable(node).to_string(), "node cache-b is unreachable");
    }
}
