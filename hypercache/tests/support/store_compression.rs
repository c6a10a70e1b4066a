//! The store setting `value_compression`: how it is set, inherited, persisted and restored.

use hypercache_test_support::TestNode;

use crate::support::databases::setting;

pub fn settings(node: &TestNode, stores: &str) -> String {
    let values: Vec<_> = stores.split(' ').map(|store| setting(node, store, "value-compression")).collect();
    values.join(" ")
}
