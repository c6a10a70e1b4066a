//! Unresponsive nodes and cluster map changes.

use super::*;

impl Cluster {
    /// Moves the partitions of node 1 to node 2, without publishing the map.
    fn third_takes_over(&mut self) {
        self.map.version += 1;
        let partitions = self.map.placements.get_mut(&hypercache_config::PlacementGroup::sharded(1)).unwrap();
        for partition in partitions.iter_mut().filter(|partition| partition.leader == Some(NodeId(1))) {
            partition.leader = Some(NodeId(2));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_waits_for_the_new_leader() {
    let mut cluster = Cluster::start().await;
    let mut client = cluster.connect(0).await;
    let (key, other) = (key_of(1, "f", 0), key_of(2, "f", 0));
    cluster.network.faults.lock().insert(NodeId(1), Fault::Unreachable);
    client.send(&[format!("INCR {key}"), format!("MGET {key} {other}")]).await;
    while cluster.network.calls.lock().get(&NodeId(1)).is_none_or(|calls| *calls < 2) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    // Nodes 0 and 2 take over the partitions of node 1.
    cluster.map.version += 1;
    let partitions = cluster.map.placements.get_mut(&hypercache_config::PlacementGroup::sharded(1)).unwrap();
    for (number, partition) in partitions.iter_mut().enumerate() {
        if partition.leader == Some(NodeId(1)) {
            partition.leader = Some(NodeId(if number % 2 == 0 { 0 } else { 2 }));
        }
    }
    cluster.publish_map();
    assert_eq!((client.read().await, client.read().await), (":1".to_owned(), "*2 $1 1 $-1".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocking_command_is_served_by_the_new_leader() {
    let mut cluster = Cluster::start().await;
    let (mut client, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let key = key_of(1, "w", 0);
    cluster.network.faults.lock().insert(NodeId(1), Fault::Unreachable);
    client.send(&[format!("BLPOP {key} 0")]).await;
    while cluster.network.calls.lock().get(&NodeId(1)).is_none() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.third_takes_over();
    cluster.publish_map();
    other.until_blocked(1).await;
    other.check(&[(&format!("RPUSH {key} a"), ":1")]).await;
    assert_eq!(client.read().await, format!("*2 ${} {key} $1 a", key.len()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_replies_to_executed_commands_and_returns_blocked_ones() {
    let mut cluster = Cluster::start().await;
    let (mut client, mut there, mut other) =
        (cluster.connect(0).await, cluster.connect(1).await, cluster.connect(2).await);
    let (counter, key) = (key_of(1, "c", 0), key_of(1, "w", 0));
    client.send(&[format!("INCR {counter}"), format!("BLPOP {key} 0")]).await;
    there.until_blocked(1).await;
    let handler = Arc::clone(cluster.node(1).forward_handler().unwrap());
    let closing = handler.close(Duration::from_secs(600));
    tokio::time::timeout(Duration::from_secs(60), closing)
        .await
        .expect("close does not wait for a blocked command");
    cluster.third_takes_over();
    cluster.publish_map();
    other.until_blocked(1).await;
    other.check(&[(&format!("RPUSH {key} a"), ":1")]).await;
    assert_eq!(client.read().await, ":1");
    assert_eq!(client.read().await, format!("*2 ${} {key} $1 a", key.len()));
    // The `INCR` was not repeated on the new leader.
    other.check(&[("DBSIZE", ":0")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_stale_map_retries_on_the_new_leader() {
    let mut cluster = Cluster::start().await;
    let mut client = cluster.connect(0).await;
    let key = key_of(1, "m", 0);
    cluster.third_takes_over();
    // Node 0 gets the new map last, after it has forwarded the commands.
    cluster.views[1].show(cluster.map.clone());
    cluster.views[2].show(cluster.map.clone());
    client.send(&[format!("SET {key} 1"), format!("APPEND {key} 2"), format!("GET {key}")]).await;
    while cluster.network.calls.lock().get(&NodeId(1)).is_none() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.publish_map();
    for wanted in ["+OK", ":2", "$2 12"] {
        assert_eq!(client.read().await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_with_an_unknown_outcome_is_not_retried() {
    let cluster = Cluster::start().await;
    let (mut client, mut there) = (cluster.connect(0).await, cluster.connect(1).await);
    let key = key_of(1, "l", 0);
    there.check(&[(&format!("SET {key} 1"), "+OK")]).await;
    cluster.network.faults.lock().insert(NodeId(1), Fault::Lost);
    let lost = client.call(format!("INCR {key}")).await;
    assert!(lost.starts_with("-ERR the node that owns the key did not respond"), "{lost}");
    there.check(&[(&format!("GET {key}"), "$1 2")]).await;
    // A read is retried until it succeeds.
    cluster.network.calls.lock().clear();
    client.send(&[format!("GET {key}")]).await;
    while cluster.network.calls.lock().get(&NodeId(1)).is_none_or(|calls| *calls < 2) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.network.faults.lock().clear();
    assert_eq!(client.read().await, "$1 2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_lease_serves_no_keys() {
    let cluster = Cluster::start().await;
    let (mut client, mut port) = (cluster.connect(0).await, cluster.connect_to_cluster_port(0).await);
    let (key, down) = (key_of(0, "o", 0), "-CLUSTERDOWN The cluster is down");
    cluster.views[0].end_lease();
    let get = format!("GET {key}");
    // The cluster port fails immediately, so that clients try another node. The plain port waits for the lease first.
    port.check(&[(&get, down)]).await;
    let began = std::time::Instant::now();
    let waited = client.call(get.clone()).await;
    assert!(waited.starts_with("-CLUSTERDOWN") && began.elapsed().as_secs() >= 2, "{waited}");
    while cluster.views[0].held_within(Duration::from_secs(3)) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    client
        .check(&[(&get, down), ("DBSIZE", ":0"), ("PING", "+PONG"), ("MULTI", "+OK"), (&get, "+QUEUED")])
        .await;
    assert!(
        client.call("EXEC").await.starts_with("-EXECABORT Transaction discarded because of: CLUSTERDOWN")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_wait_out_a_brief_loss_of_the_lease() {
    let cluster = Cluster::start().await;
    let (mut client, mut other) = (cluster.connect(0).await, cluster.connect(1).await);
    let mut transaction = cluster.connect(0).await;
    let key = key_of(0, "o", 0);
    let get = format!("GET {key}");
    cluster.views[0].end_lease();
    other.send(std::slice::from_ref(&get)).await;
    client.send(&[format!("SET {key} 1"), format!("APPEND {key} 2"), get]).await;
    transaction.check(&[("MULTI", "+OK"), (&format!("EXISTS {key}"), "+QUEUED")]).await;
    transaction.send(&["EXEC".to_owned()]).await;
    while cluster.network.calls.lock().get(&NodeId(0)).is_none() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.views[0].lease_until(std::time::Instant::now() + Duration::from_secs(3600));
    for wanted in ["+OK", ":2", "$2 12"] {
        assert_eq!(client.read().await, wanted);
    }
    assert!(other.read().await.starts_with('$'));
    assert!(transaction.read().await.starts_with("*1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_without_a_leader_returns_clusterdown() {
    let mut cluster = Cluster::start().await;
    let mut client = cluster.connect(0).await;
    let (key, own) = (key_of(1, "d", 0), key_of(0, "d", 0));
    cluster.map.version += 1;
    for partition in cluster.map.placements.get_mut(&hypercache_config::PlacementGroup::sharded(1)).unwrap() {
        partition.leader = partition.leader.filter(|leader| *leader != NodeId(1));
    }
    cluster.publish_map();
    client
        .check(&[
            (&format!("SET {key} 1"), "-CLUSTERDOWN Hash slot not served"),
            (&format!("SET {own} 1"), "+OK"),
            ("DBSIZE", "-CLUSTERDOWN The cluster is down"),
        ])
        .await;
    assert!(
        cluster.connect_to_cluster_port(0).await.call("CLUSTER INFO").await.contains("cluster_state:fail")
    );
}
