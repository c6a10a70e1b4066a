//! No command or route shows a restricted user the names of other keys, unless Redis does.

use hypercache_test_support::Cluster;

use crate::support::key_privacy::{check_history, start};

#[test]
fn recorded_findings_show_no_foreign_key() {
    let cluster = start(Cluster::builder().standalone(), "plain");
    check_history(&[&cluster[0]]);
}
