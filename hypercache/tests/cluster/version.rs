//! The version and the commit that a node reports.

use hypercache_test_support::{Cluster, wait_until};

#[test]
fn the_binary_info_and_cluster_status_report_the_same_commit() {
    let nodes = Cluster::builder().start();
    let (version, printed) = (env!("CARGO_PKG_VERSION"), nodes.cli(0, &["--version"]).success());
    let commit = printed
        .strip_prefix(&format!("hypercache {version} ("))
        .unwrap()
        .trim_end()
        .strip_suffix(')')
        .unwrap();
    wait_until("the status has each node's version and commit", || {
        let table = nodes[0].cli(&["cluster", "status"]).text();
        let rows = table.lines().filter(|row| row.split_whitespace().skip(6).eq([version, commit]));
        rows.count() == 3
    });
    let info = nodes[0].client().text("INFO server");
    assert!(
        info.contains(&format!("hypercache_version:{version}\r\nhypercache_commit:{commit}\r\n")),
        "{info}"
    );
}
