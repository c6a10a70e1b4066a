//! A node whose disk keeps it from applying a cluster-wide change.

use hypercache_test_support::{Cluster, Disk, wait_for, wait_until};

#[cfg(target_os = "linux")]
use crate::support::cluster::reachability::raft_roles;
#[cfg(target_os = "linux")]
use crate::support::cluster::routine::unsharded;

/// Repeats an idempotent change until a quorum has accepted it.
fn change(cluster: &Cluster, node: usize, command: &str) {
    wait_until(command, || {
        let reply = cluster[node].client().try_text(command).unwrap_or_default();
        reply == "OK" || reply.contains("already exists")
    });
}

fn await_refusal(cluster: &Cluster, node: usize) {
    wait_until("the node is out of service", || {
        cluster[node].get("/health/ready").json()["status"] == "behind the cluster"
    });
}

#[test]
fn a_revoked_password_does_not_work_on_a_node_with_a_broken_disk() {
    for (disk, leads_raft) in
        [(Disk::StalledFsync, false), (Disk::StalledFsync, true), (Disk::Full, false), (Disk::Full, true)]
    {
        // A node without a lease keeps only the connections to sharded stores open.
        let cluster = Cluster::builder().factor(3).persistence("disabled").faults().start();
        let [raft_leader, follower, other] = raft_roles(&cluster);
        let broken = if leads_raft { raft_leader } else { follower };
        change(&cluster, other, "ACL SETUSER app on >old +@all ~*");
        change(&cluster, other, "SET key before");
        let mut open = cluster[broken].client();
        assert_eq!([open.text("MULTI"), open.text("SET key lost")], ["OK", "QUEUED"]);

        cluster.set_disk(broken, disk);
        change(&cluster, other, "ACL SETUSER app resetpass >new");
        await_refusal(&cluster, broken);
        for command in ["EXEC", "AUTH app old", "GET key"] {
            let reply = open.text(command);
            assert!(reply.starts_with("CLUSTERDOWN this node cannot apply"), "{command}: {reply}");
        }
        assert_eq!(open.text("PING"), "PONG", "the transaction has ended");
        let mut selecting = cluster[broken].client();
        assert!(selecting.try_text("SELECT 1").is_none_or(|reply| reply.starts_with("CLUSTERDOWN")));
        assert_eq!(selecting.try_text("PING"), None, "it must not go on in database 0");
        assert_eq!(cluster[broken].get("/api/cache/key").status, 503);
        assert_eq!(cluster[broken].get("/metrics").status, 200);
        cluster.wait_for_event("metadata-not-applied");
        wait_until("other nodes lead all partitions", || cluster[other].query("DBSIZE") == "1");
        assert_eq!(cluster[other].client().text_when_served("GET key"), "before");

        cluster.set_disk(broken, Disk::Healthy);
        let reply = wait_for("the node has caught up", || {
            Some(open.text("AUTH app old")).filter(|reply| !reply.starts_with("CLUSTERDOWN"))
        });
        assert!(reply.starts_with("WRONGPASS"), "{reply}");
        cluster.wait_until_settled();
        assert_eq!([open.text("AUTH app new"), open.text_when_served("GET key")], ["OK", "before"]);
    }
}

#[test]
fn a_node_with_a_stalled_disk_does_not_deny_that_a_new_index_exists() {
    let cluster = unsharded("aof_only").faults().start();
    // One of them is the Raft leader.
    for stalled in 0..3 {
        cluster.set_disk(stalled, Disk::StalledFsync);
        change(&cluster, (stalled + 1) % 3, &format!("FT.CREATE index{stalled} SCHEMA name TAG"));
        await_refusal(&cluster, stalled);
        let search = || cluster[stalled].client().try_text(&format!("FT.SEARCH index{stalled} *"));
        assert!(wait_for("a reply", search).starts_with("CLUSTERDOWN"));

        cluster.set_disk(stalled, Disk::Healthy);
        let reply =
            wait_for("the node has caught up", || search().filter(|it| !it.starts_with("CLUSTERDOWN")));
        assert!(!reply.contains("no such index"), "{reply}");
        cluster.wait_until_settled();
    }
}
