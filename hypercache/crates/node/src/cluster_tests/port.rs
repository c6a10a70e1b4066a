//! The port for cluster-aware clients.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_port_redirects_with_moved() {
    let cluster = Cluster::start().await;
    let mut client = cluster.connect_to_cluster_port(0).await;
    let (own, remote) = (key_of(0, "p", 0), key_of(1, "p", 0));
    let port = cluster.map.members[&NodeId(1)].endpoints.cluster.port;
    let moved = format!("-MOVED {} 127.0.0.1:{port}", slot_of(remote.as_bytes()));
    let crossed = "-CROSSSLOT Keys in request don't hash to the same slot";
    client
        .check(&[
            (&format!("SET {own} 1"), "+OK"),
            (&format!("SET {remote} 1"), &moved),
            (&format!("MGET {own} {remote}"), crossed),
            (&format!("WATCH {remote}"), &moved),
            ("MULTI", "+OK"),
            (&format!("GET {remote}"), &moved),
            ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
            ("ASKING", "+OK"),
            ("READONLY", "+OK"),
            ("READWRITE", "+OK"),
            ("DBSIZE", ":1"),
            // Clients cannot compute the slot of a key in a session store.
            ("SELECT logins", "+OK"),
            (&format!("SET {remote} 1"), "+OK"),
        ])
        .await;
    let hello = client.call("HELLO").await;
    assert!(hello.contains("$4 mode $7 cluster"), "{hello}");
    assert!(client.call("INFO server").await.contains("redis_mode:cluster"));
    assert!(client.call("INFO cluster").await.contains("cluster_enabled:1"));
    let mut plain = cluster.connect(0).await;
    assert!(plain.call("HELLO").await.contains("$4 mode $10 standalone"));
    assert!(plain.call("INFO").await.contains("cluster_enabled:0"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_commands_describe_the_map() {
    let cluster = Cluster::start().await;
    let tag = key_of(0, "c", 0);
    let mut client = cluster.connect_to_cluster_port(0).await;
    let slots = client.call("CLUSTER SLOTS").await;
    assert!(slots.starts_with("*16 *3 :0 :1023 *4 $9 127.0.0.1 :"), "{slots}");
    assert!(slots.contains("*3 :15360 :16383 *4"), "{slots}");
    let id = client.call("CLUSTER MYID").await.split(' ').nth(1).unwrap().to_owned();
    assert!(id.len() == 40 && slots.contains(&id));
    let nodes = client.call("CLUSTER NODES").await;
    assert!(
        nodes.contains(&format!("{id} 127.0.0.1:"))
            && nodes.contains(" myself,master - 0 0 1 connected 0-1023 ")
    );
    assert_eq!(nodes.matches("master").count(), 3);
    let info = client.call("CLUSTER INFO").await;
    assert!(info.contains("cluster_state:ok cluster_slots_assigned:16384 cluster_slots_ok:16384"), "{info}");
    let shards = client.call("CLUSTER SHARDS").await;
    assert!(shards.starts_with("*3 *4 $5 slots *12 :0 :1023"), "{shards}");
    client
        .check(&[
            ("CLUSTER KEYSLOT 123456789", ":12739"),
            (&format!("CLUSTER REPLICAS {id}"), "*0"),
            ("CLUSTER REPLICAS x", "-ERR Unknown node x"),
            (&format!("CLUSTER COUNT-FAILURE-REPORTS {id}"), ":0"),
            ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid or out of range slot"),
        ])
        .await;
    let slot = slot_of(tag.as_bytes());
    client
        .check(&[
            (&format!("SET {{{tag}}}1 v"), "+OK"),
            (&format!("SET {{{tag}}}2 v"), "+OK"),
            (&format!("CLUSTER COUNTKEYSINSLOT {slot}"), ":2"),
        ])
        .await;
    assert!(client.call(format!("CLUSTER GETKEYSINSLOT {slot} 1")).await.starts_with("*1 "));
    assert!(client.call(format!("CLUSTER GETKEYSINSLOT {slot} 9")).await.starts_with("*2 "));
}
