//! Backup, restore, import and export between clusters and standalone nodes.

use hypercache_test_support::{Cluster, STABLE_LEADERS, TestNode, temp_dir, wait_for, wait_until};

use crate::support::cluster::transfer::data::{DATABASES, image};
use crate::support::cluster::transfer::{assert_restored, fails, succeeds, url};

#[test]
fn a_cluster_is_restored_into_a_larger_cluster_and_into_a_standalone_node() {
    let work = temp_dir();
    let source = Cluster::builder().factor(2).persistence("aof+snapshot").yaml(STABLE_LEADERS).start();
    crate::support::cluster::transfer::data::fill(&mut source[0].client());
    let expected = image(&mut source[1].client(), &DATABASES);
    let output = succeeds(work.path(), &format!("backup all.hcb {}", url(&source[2])));
    assert!(output.contains(&format!("{} keys in 5 stores and 1 function", expected.len())), "{output}");
    wait_until("the backup is audited", || {
        let audit = source[2].lines("audit");
        let requests = audit.iter().filter(|line| line["event.action"] == "backup-partition-requested");
        requests.count() >= 16
    });
    drop(source);

    let standalone = TestNode::start();
    succeeds(work.path(), &format!("restore all.hcb {}", url(&standalone)));
    assert_restored(&standalone, &expected, "1");
    wait_for("the restore is audited", || {
        standalone.lines("audit").into_iter().find(|line| line["event.action"] == "restore-started")
    });

    let target =
        Cluster::builder().size(4).factor(3).yaml("cluster: {partitions: 4, election_timeout: 5s}").start();
    succeeds(work.path(), &format!("restore all.hcb {}", url(&target[3])));
    assert_restored(&target[0], &expected, "3");
}

#[test]
fn a_standalone_node_is_restored_into_a_cluster_and_survives_a_failover() {
    let (work, source) = (temp_dir(), TestNode::start());
    crate::support::cluster::transfer::data::fill(&mut source.client());
    let expected = image(&mut source.client(), &DATABASES);
    succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
    let mut target = Cluster::builder().factor(2).start();
    crate::support::cluster::transfer::data::run(&mut target[0].client(), &["SELECT 1", "SET stale 1"]);
    let restore = format!("restore all.hcb {}", url(&target[1]));
    let refusal = format!("the target already has 1 keys; if http://{} is the right --url", target[1].http);
    fails(work.path(), &restore, &refusal);
    succeeds(work.path(), &format!("{restore} --replace --dry-run"));
    assert_eq!(image(&mut target[0].client(), &[0, 1]).len(), 1);
    assert!(!target[0].client().text("STORE LIST").contains("pages"));
    succeeds(work.path(), &format!("{restore} --replace"));
    target.wait_until_in_sync();
    target.fail_over(1);
    assert_restored(&target[2], &expected, "2");
}
