//! `BULK` jobs.

use hypercache_test_support::Cluster;
use serde_json::json;

use crate::support::bulk::{assert_fails, ended, fill, start, under_way};

#[test]
fn a_job_survives_resharding_and_a_failover_and_reports_the_loss_of_its_node() {
    let mut cluster = Cluster::builder().factor(3).sharded(true).yaml("cache: {max_memory: 32MB}").start();
    cluster.wait_until_in_sync();
    let memory = &cluster[0].get("/stats?scope=cluster").json()["memory"];
    assert_eq!(memory["usable_bytes"].as_u64().map(|bytes| 3 * bytes), memory["limit_bytes"].as_u64());

    let mut client = cluster[0].client();
    fill(&mut client, "kept", 100);
    fill(&mut client, "a", 2000);
    let id = start(&mut client, "DELETE MATCH a:* RATE 1000");
    under_way(&cluster[1], &id);
    assert_eq!(client.text("STORE ALTER default SHARDED NO"), "OK");
    assert_eq!(ended(&cluster[2], &id)["state"], "done");
    assert_eq!(client.text_when_served("DBSIZE"), "100");
    cluster.wait_for_partitions("the store is unsharded", |it| {
        it["sharded"] == false || it["stores"] == json!([])
    });
    cluster.wait_until_settled();

    let leader = cluster.leader_of("default", 0);
    let [entry, third] = [1, 2].map(|offset| (leader + offset) % 3);
    let mut client = cluster[entry].client();
    fill(&mut client, "b", 2000);
    let id = start(&mut client, "DELETE MATCH b:* RATE 1000");
    let lost = start(&mut cluster[leader].client(), "EXPIRE 9000 MATCH kept:* RATE 1");
    under_way(&cluster[third], &lost);
    under_way(&cluster[third], &id);
    let cancelled = start(&mut client, "DELETE MATCH kept:* DRYRUN RATE 1");
    cluster[third].client().run(&format!("BULK CANCEL {cancelled}"));
    assert_eq!(ended(&cluster[leader], &cancelled)["state"], "cancelled");
    cluster.fail_over(leader);
    assert_fails(&cluster[third], &lost, "interrupted");
    let job = ended(&cluster[third], &id);
    assert_eq!(job["state"], "done", "{job}");
    assert_eq!(client.text_when_served("DBSIZE"), "100");
}
