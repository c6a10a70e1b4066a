//! Nodes that do not answer, and maps that change.

use super::*;

impl Cluster {
    /// The third node has from now on what the second had; the nodes have yet to see that.
    fn third_takes_over(&mut self) {
        self.map.version += 1;
        let partitions = self.map.placements.get_mut(&crate::config::PlacementGroup::sharded(1)).unwrap();
        for partition in partitions.iter_mut().filter(|partition| partition.leader == Some(NodeId(1))) {
            partition.leader = Some(NodeId(2));
        }
    }
}

impl Line {
    /// Until somebody waits for a key at this node.
    async fn until_one_waits(&mut self) {
        while !self.ask("INFO clients").await.contains("blocked_clients:1") {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_waits_for_whoever_takes_over() {
    let mut cluster = Cluster::start().await;
    let mut line = cluster.connect(0).await;
    let (key, other) = (key_of(1, "f", 0), key_of(2, "f", 0));
    cluster.wires.faults.lock().insert(NodeId(1), Fault::Unreachable);
    line.send(&[format!("INCR {key}"), format!("MGET {key} {other}")]).await;
    while cluster.wires.calls.lock().get(&NodeId(1)).is_none_or(|calls| *calls < 2) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    // The third node and the one that is asked take over what the second had.
    cluster.map.version += 1;
    let partitions = cluster.map.placements.get_mut(&crate::config::PlacementGroup::sharded(1)).unwrap();
    for (number, partition) in partitions.iter_mut().enumerate() {
        if partition.leader == Some(NodeId(1)) {
            partition.leader = Some(NodeId(if number % 2 == 0 { 0 } else { 2 }));
        }
    }
    cluster.show();
    assert_eq!((line.read().await, line.read().await), (":1".to_owned(), "*2 $1 1 $-1".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_begins_to_wait_is_served_by_who_takes_over() {
    let mut cluster = Cluster::start().await;
    let (mut line, mut other) = (cluster.connect(0).await, cluster.connect(2).await);
    let key = key_of(1, "w", 0);
    cluster.wires.faults.lock().insert(NodeId(1), Fault::Unreachable);
    line.send(&[format!("BLPOP {key} 0")]).await;
    while cluster.wires.calls.lock().get(&NodeId(1)).is_none() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.third_takes_over();
    cluster.show();
    other.until_one_waits().await;
    other.check(&[(&format!("RPUSH {key} a"), ":1")]).await;
    assert_eq!(line.read().await, format!("*2 ${} {key} $1 a", key.len()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_answers_what_it_has_run_and_lets_others_do_the_rest() {
    let mut cluster = Cluster::start().await;
    let (mut line, mut there, mut other) =
        (cluster.connect(0).await, cluster.connect(1).await, cluster.connect(2).await);
    let (counter, key) = (key_of(1, "c", 0), key_of(1, "w", 0));
    line.send(&[format!("INCR {counter}"), format!("BLPOP {key} 0")]).await;
    there.until_one_waits().await;
    let handler = Arc::clone(cluster.nodes[1].forward_handler().unwrap());
    let closing = handler.close(Duration::from_secs(600));
    tokio::time::timeout(Duration::from_secs(60), closing)
        .await
        .expect("nobody is waited for who may never come");
    cluster.third_takes_over();
    cluster.show();
    other.until_one_waits().await;
    other.check(&[(&format!("RPUSH {key} a"), ":1")]).await;
    assert_eq!(line.read().await, ":1");
    assert_eq!(line.read().await, format!("*2 ${} {key} $1 a", key.len()));
    // Who has taken over has not been asked to count once more.
    other.check(&[("DBSIZE", ":0")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_map_is_late_is_told_that_the_keys_are_elsewhere() {
    let mut cluster = Cluster::start().await;
    let mut line = cluster.connect(0).await;
    let key = key_of(1, "m", 0);
    cluster.third_takes_over();
    // The first node learns of it last, while it already asks.
    cluster.views[1].show(cluster.map.clone());
    cluster.views[2].show(cluster.map.clone());
    line.send(&[format!("SET {key} 1"), format!("APPEND {key} 2"), format!("GET {key}")]).await;
    while cluster.wires.calls.lock().get(&NodeId(1)).is_none() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.show();
    for wanted in ["+OK", ":2", "$2 12"] {
        assert_eq!(line.read().await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_may_have_run_is_not_repeated() {
    let cluster = Cluster::start().await;
    let (mut line, mut there) = (cluster.connect(0).await, cluster.connect(1).await);
    let key = key_of(1, "l", 0);
    there.check(&[(&format!("SET {key} 1"), "+OK")]).await;
    cluster.wires.faults.lock().insert(NodeId(1), Fault::Lost);
    let lost = line.ask(format!("INCR {key}")).await;
    assert!(lost.starts_with("-ERR the node that owns the key did not respond"), "{lost}");
    there.check(&[(&format!("GET {key}"), "$1 2")]).await;
    // What only reads is asked again until there is an answer.
    cluster.wires.calls.lock().clear();
    line.send(&[format!("GET {key}")]).await;
    while cluster.wires.calls.lock().get(&NodeId(1)).is_none_or(|calls| *calls < 2) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.wires.faults.lock().clear();
    assert_eq!(line.read().await, "$1 2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_cut_off_answers_for_no_key() {
    let cluster = Cluster::start().await;
    let (mut line, mut port) = (cluster.connect(0).await, cluster.connect_to_cluster_port(0).await);
    let (key, down) = (key_of(0, "o", 0), "-CLUSTERDOWN The cluster is down");
    cluster.views[0].end_lease();
    let get = format!("GET {key}");
    // Clients that know clusters ask elsewhere; the others wait for a while whether that changes.
    port.check(&[(&get, down)]).await;
    let began = std::time::Instant::now();
    let waited = line.ask(get.clone()).await;
    assert!(waited.starts_with("-CLUSTERDOWN") && began.elapsed().as_secs() >= 2, "{waited}");
    while cluster.views[0].held_within(Duration::from_secs(3)) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    line.check(&[(&get, down), ("DBSIZE", ":0"), ("PING", "+PONG"), ("MULTI", "+OK"), (&get, "+QUEUED")])
        .await;
    assert!(line.ask("EXEC").await.starts_with("-EXECABORT Transaction discarded because of: CLUSTERDOWN"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_will_soon_answer_again_lets_clients_wait() {
    let cluster = Cluster::start().await;
    let (mut line, mut other) = (cluster.connect(0).await, cluster.connect(1).await);
    let mut transaction = cluster.connect(0).await;
    let key = key_of(0, "o", 0);
    let get = format!("GET {key}");
    cluster.views[0].end_lease();
    other.send(std::slice::from_ref(&get)).await;
    line.send(&[format!("SET {key} 1"), format!("APPEND {key} 2"), get]).await;
    transaction.check(&[("MULTI", "+OK"), (&format!("EXISTS {key}"), "+QUEUED")]).await;
    transaction.send(&["EXEC".to_owned()]).await;
    while cluster.wires.calls.lock().get(&NodeId(0)).is_none() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    cluster.views[0].lease_until(std::time::Instant::now() + Duration::from_secs(3600));
    for wanted in ["+OK", ":2", "$2 12"] {
        assert_eq!(line.read().await, wanted);
    }
    assert!(other.read().await.starts_with('$'));
    assert!(transaction.read().await.starts_with("*1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_anybody_who_has_the_keys_the_cluster_is_down() {
    let mut cluster = Cluster::start().await;
    let mut line = cluster.connect(0).await;
    let (key, own) = (key_of(1, "d", 0), key_of(0, "d", 0));
    cluster.map.version += 1;
    for partition in cluster.map.placements.get_mut(&crate::config::PlacementGroup::sharded(1)).unwrap() {
        partition.leader = partition.leader.filter(|leader| *leader != NodeId(1));
    }
    cluster.show();
    line.check(&[
        (&format!("SET {key} 1"), "-CLUSTERDOWN Hash slot not served"),
        (&format!("SET {own} 1"), "+OK"),
        ("DBSIZE", "-CLUSTERDOWN The cluster is down"),
    ])
    .await;
    assert!(line.ask("CLUSTER INFO").await.contains("cluster_state:fail"));
}
