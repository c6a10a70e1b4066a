//! Node restarts, and stores that briefly differ between nodes.

use hypercache_cluster_replication::backlog::Position;

use super::*;

fn logged(config: &mut Config) {
    for store in &mut config.stores {
        store.persistence.mode = config::PersistenceMode::AofOnly;
        store.persistence.fsync = config::Fsync::Never;
        store.replication_factor = 2;
    }
}

impl Group {
    /// Stops a node gracefully, runs `meanwhile`, and restarts the node from its data directory. Returns its
    /// replication positions at the stop.
    async fn restart_after(
        &mut self,
        number: u32,
        meanwhile: impl AsyncFnOnce(&Self),
    ) -> Vec<(PartitionId, Position)> {
        self.isolate(number).await;
        let (map, replication) = (self.map(), self.replication(NodeId(number)));
        self.stop(number).await;
        let own = map.partitions().filter(|(_, partition)| partition.replicas.contains(&NodeId(number)));
        let positions =
            own.map(|(id, _)| (id, replication.stream(id).unwrap().state().backlog.last())).collect();
        meanwhile(self).await;
        self.restart(number).await;
        self.until_in_sync(2).await;
        positions
    }

    /// The number of these positions that are in the history of another replica. A leader that is cut off may keep a
    /// verification entry that no replica has received, and then needs a full sync.
    fn count_shared(&self, node: NodeId, positions: &[(PartitionId, Position)]) -> usize {
        let map = self.map();
        let is_shared = |(id, position): &&(PartitionId, Position)| {
            let other = map.get(*id).unwrap().replicas.iter().find(|replica| **replica != node).unwrap();
            self.replication(*other).stream(*id).unwrap().state().backlog.knows(*position)
        };
        positions.iter().filter(is_shared).count()
    }

    /// The number of partitions that a node resumed from these positions, without a full sync.
    fn count_resumed(&self, node: NodeId, positions: &[(PartitionId, Position)]) -> usize {
        let replication = self.replication(node);
        let has_resumed = |(id, position): &&(PartitionId, Position)| {
            replication.stream(*id).unwrap().state().backlog.can_resume_from(*position)
        };
        positions.iter().filter(has_resumed).count()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_resumes_replication_after_a_clean_restart() {
    let mut group = Group::start(2, logged).await;
    let mut client = group.cluster.connect(0).await;
    let sets: Vec<String> = (0..400).map(|number| format!("SET a{number} {number}")).collect();
    client.send(&sets).await;
    for _ in &sets {
        assert_eq!(client.read().await, "+OK");
    }
    for (node, is_noted) in [(1, true), (2, false)] {
        let file = group.configs[node as usize].node.data_dir.join("places.json");
        let meanwhile = async |_: &Group| {
            if !is_noted {
                std::fs::remove_file(file).unwrap();
            }
            client.send(&sets).await;
            for _ in &sets {
                assert_eq!(client.read().await, "+OK");
            }
        };
        group.until_settled().await;
        let before = group.map();
        let positions = group.restart_after(node, meanwhile).await;
        assert!(positions.len() > PARTITIONS / 2, "{positions:?}");
        let mut followed = positions.clone();
        followed.retain(|(id, _)| before.get(*id).unwrap().leader != Some(NodeId(node)));
        assert!(!followed.is_empty(), "{positions:?}");
        assert_eq!(group.count_shared(NodeId(node), &followed), followed.len());
        let shared = group.count_shared(NodeId(node), &positions);
        assert_eq!(group.count_resumed(NodeId(node), &positions), if is_noted { shared } else { 0 });
        assert_eq!(group.check_replicas(), 400);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_to_a_dropped_store_do_not_stall_replication() {
    let group = Group::start(3, |_| {}).await;
    let mut client = group.cluster.connect(0).await;
    client.check(&[("SELECT 1", "+OK"), ("SET a 1", "+OK")]).await;
    // One node drops the store before the others do.
    let key = (0..).map(|number| format!("b{number}")).find(|key| !group.is_led_by(key, NodeId(2))).unwrap();
    let registry = group.replication(NodeId(2));
    registry.registry().note_stores_applied(100);
    registry.registry().remove(b"1", |_| {}).unwrap();
    client
        .check(&[(&format!("SET {key} 1"), "+OK"), ("SELECT 0", "+OK"), (&format!("SET {key} 1"), "+OK")])
        .await;
    assert!(group.map().partitions().all(|(_, partition)| partition.in_sync.len() == 3));
    // A node that still has the store gets `NOSTORE` from the key's leader.
    let key = (0..).map(|number| format!("b{number}")).find(|key| group.is_led_by(key, NodeId(2))).unwrap();
    client.check(&[("SELECT 1", "+OK")]).await;
    assert!(client.call(format!("SET {key} 1")).await.starts_with("-NOSTORE "));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_applies_writes_once_it_has_created_their_store() {
    let group = Group::start(3, |_| {}).await;
    let store = || config::Store { replication_factor: 3, ..config::Store::named("new".to_owned()) };
    let make =
        |node| group.replication(NodeId(node)).registry().create_at(Some(3), Some(70), store(), |_, _| {});
    for node in [0, 1] {
        make(node).unwrap();
    }
    let key = (0..).map(|number| format!("b{number}")).find(|key| group.is_led_by(key, NodeId(0))).unwrap();
    let mut client = group.cluster.connect(0).await;
    client.check(&[("SELECT 3", "+OK")]).await;
    client.send(&[format!("SET {key} 1")]).await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    make(2).unwrap();
    assert_eq!(client.read().await, "+OK");
    group.until_in_sync(3).await;
    assert_eq!(group.check_replicas(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_waits_until_the_leader_has_taken_over() {
    let group = Group::start(2, |_| {}).await;
    let key = key_of(1, "watched", 0);
    assert_eq!(group.cluster.connect(1).await.call(format!("SET {key} 0")).await, "+OK");
    let leader = group.replication(NodeId(1));
    let led: Vec<_> = leader.streams().filter(|stream| stream.leads()).collect();
    for (node, expected) in [(0, "*1 :1"), (1, "*1 :2")] {
        let mut client = group.cluster.connect(node).await;
        led.iter().for_each(|stream| stream.set_leads(false));
        client.send(&[format!("WATCH {key}"), "MULTI".into(), format!("INCR {key}"), "EXEC".into()]).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        led.iter().for_each(|stream| stream.set_leads(true));
        for reply in ["+OK", "+OK", "+QUEUED", expected] {
            assert_eq!(client.read().await, reply, "through node {node}");
        }
    }
}
