//! The smallest node decides which budgets a cluster accepts.

use hypercache_test_support::Cluster;

use crate::support::databases::setting;

#[test]
fn budgets_must_fit_on_the_smallest_node() {
    let mut cluster = Cluster::builder().factor(3).build();
    for (index, limit) in ["100MB", "100MB", "20MB"].into_iter().enumerate() {
        cluster.start_with(index, |command| _ = command.args(["--max-memory", limit]));
    }
    cluster.wait_until_settled();
    let refusal = format!("on {}, the stores' budgets would be", Cluster::name(2));
    let created = std::thread::scope(|scope| {
        let create = |index: usize| {
            let node = &cluster[index % 3];
            scope.spawn(move || node.query(&format!("STORE CREATE s{index} MAXMEMORY 8mb")))
        };
        [0, 1, 2, 3, 4, 5].map(create).map(|thread| thread.join().unwrap())
    });
    assert_eq!(created.iter().filter(|reply| reply.contains(&refusal)).count(), 4, "{created:?}");
    for command in [
        "STORE ALTER default MAXMEMORY 5mb REPLICAS 2",
        "CONFIG SET maxmemory 40mb;STORE ALTER default MAXMEMORY 20mb;CONFIG UNSET maxmemory",
    ] {
        let reply = cluster[0].query(command);
        assert!(reply.contains(&refusal), "{command}: {reply}");
    }
    assert_eq!(cluster[1].query("SELECT 5"), "OK");
    assert_eq!(setting(&cluster[1], "5", "max-memory"), "0");
}
