//! For the tests of clusters.

pub mod founding;
#[cfg(target_os = "linux")]
pub mod reachability;
#[cfg(target_os = "linux")]
pub mod routine;
pub mod sentinel;
pub mod transfer;
pub mod unsharded;
pub mod users;

use hypercache_test_support::TestNode;

/// Runs `hypercache cluster …` against a node. Returns its output and whether it succeeded.
pub fn cluster_cli(node: &TestNode, task: &[&str]) -> (String, bool) {
    let outcome = node.cli(&[&["cluster"], task].concat());
    (outcome.text(), outcome.is_success())
}
