//! Eviction with replicas, strangers, and a damaged identity.

use hypercache_test_support::{Cluster, Outcome, STABLE_LEADERS, text, wait_until};

#[test]
fn an_evicting_store_accepts_every_write_although_replicas_use_memory() {
    let cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    let mut client = cluster[0].client();
    assert_eq!(
        client.text("STORE CREATE pages MAXMEMORY 512kb EVICTION lru REPLICAS 2 VALUECOMPRESSION no INDEX 1"),
        "1"
    );
    assert_eq!(client.text("SELECT 1"), "OK");
    wait_until("the store takes writes", || client.text("SET first 1") == "OK");
    let value = "v".repeat(2000);
    for number in 0..3000 {
        // Most keys go to one partition, so its leader fills the other nodes' memory with replica data.
        let key = if number % 3 == 0 { format!("page:{number}") } else { format!("{{one}}:{number}") };
        let reply = text(&client.command(&["SET", &key, &value]));
        assert_eq!(reply, "OK", "{key}");
    }
}

#[test]
fn a_node_with_another_cluster_name_or_secret_cannot_join() {
    let mut cluster = Cluster::builder().build();
    cluster.start(0);
    cluster.start_with(1, |command| _ = command.args(["--cluster-name", "others"]));
    cluster.configure(|options| options.secret("some secret that is not it"));
    cluster.start(2);
    wait_until("the foreign gossip is logged", || {
        cluster[0].events().iter().any(|action| action == "gossip-stranger-ignored")
    });
    for node in cluster.running() {
        assert_eq!(node.status()["sighted"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn a_damaged_identity_file_is_reported_with_advice() {
    let cluster = Cluster::builder().build();
    let directory = cluster.data_dir(0).join("cluster");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("identity.json"), "{").unwrap();
    let error = Outcome::of(&mut cluster.command(0)).failure();
    assert!(error.contains("remove this file"), "{error}");
}
