//! Nodes that are started anew, and stores that are not the same everywhere for a moment.

use super::copies::of;
use super::*;
use crate::replication::backlog::Position;

fn logged(config: &mut Config) {
    for store in &mut config.stores {
        store.persistence.mode = config::PersistenceMode::AofOnly;
        store.persistence.fsync = config::Fsync::Never;
        store.replication_factor = 2;
    }
}

impl Group {
    /// Stops a node in an orderly way, lets something happen, and starts it again from what it has on disk. Where its copies were.
    async fn restart(
        &mut self,
        number: u32,
        meanwhile: impl AsyncFnOnce(&Self),
    ) -> Vec<(PartitionId, Position)> {
        let (at, id) = (number as usize, NodeId(number));
        self.lose(number);
        let places = self.places_of(id);
        let node = self.cluster.nodes.remove(at);
        node.stop("test").await;
        meanwhile(self).await;
        let mut config = config(&self.cluster._folders[at]);
        logged(&mut config);
        let (telemetry, guard) = quiet_telemetry(&config);
        let membership = Membership {
            view: Arc::clone(&self.cluster.views[at]),
            peers: Arc::new(Wire { me: id, wires: Arc::clone(&self.cluster.wires) }),
            partitions: PARTITIONS,
            port: None,
            cluster: None,
        };
        let node = Node::start_in(config, None, telemetry, Some(membership)).await.unwrap();
        let replication = Arc::clone(node.replication().unwrap());
        self.cluster.wires.desks.lock().insert(id, Arc::clone(node.forward_handler().unwrap()));
        self.cluster.wires.replications.lock().insert(id, Arc::clone(&replication));
        self.cluster.nodes.insert(at, node);
        self.cluster._guards.push(guard);
        self.table.apply(Change::Returned { node: id, kept: true }).unwrap();
        self.find(number);
        replication.begin(Arc::new(Seat(Arc::clone(&self.table), id)));
        self.until_in_sync(2).await;
        places
    }

    fn places_of(&self, node: NodeId) -> Vec<(PartitionId, Position)> {
        let (map, replication) = (self.map(), self.replication(node));
        let has = map.partitions().filter(|(_, partition)| partition.replicas.contains(&node));
        has.map(|(id, _)| (id, replication.stream(of(id)).unwrap().state().backlog.last())).collect()
    }

    /// How many of these partitions a node has gone on with from there, without a copy.
    fn went_on(&self, node: NodeId, places: &[(PartitionId, Position)]) -> usize {
        let replication = self.replication(node);
        let goes_on = |(id, place): &&(PartitionId, Position)| {
            replication.stream(of(*id)).unwrap().state().backlog.leads_on_from(*place)
        };
        places.iter().filter(goes_on).count()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_stopped_in_order_goes_on_from_what_it_has_on_disk() {
    let mut group = Group::start(2, logged).await;
    let mut line = group.cluster.connect(0).await;
    let sets: Vec<String> = (0..400).map(|number| format!("SET a{number} {number}")).collect();
    line.send(&sets).await;
    for _ in &sets {
        assert_eq!(line.read().await, "+OK");
    }
    for (node, is_noted) in [(1, true), (2, false)] {
        let file = group.cluster._folders[node as usize].path().join("places.json");
        let meanwhile = async |_: &Group| {
            if !is_noted {
                std::fs::remove_file(file).unwrap();
            }
            line.send(&sets).await;
            for _ in &sets {
                assert_eq!(line.read().await, "+OK");
            }
        };
        let places = group.restart(node, meanwhile).await;
        assert!(places.len() > PARTITIONS / 2, "{places:?}");
        assert_eq!(group.went_on(NodeId(node), &places), if is_noted { places.len() } else { 0 });
        assert_eq!(group.check_copies(), 400);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_done_to_a_store_that_was_dropped_holds_nobody_up() {
    let group = Group::start(3, |_| {}).await;
    let mut line = group.cluster.connect(0).await;
    line.check(&[("SELECT 1", "+OK"), ("SET a 1", "+OK")]).await;
    // One node has heard before the others that the store is gone.
    let key = (0..).map(|number| format!("b{number}")).find(|key| !group.is_led_by(key, NodeId(2))).unwrap();
    let registry = group.replication(NodeId(2));
    registry.registry().note_followed(100);
    registry.registry().remove(b"1", |_| {}).unwrap();
    line.check(&[(&format!("SET {key} 1"), "+OK"), ("SELECT 0", "+OK"), (&format!("SET {key} 1"), "+OK")])
        .await;
    assert!(group.map().partitions().all(|(_, partition)| partition.in_sync.len() == 3));
    // Who still has it is told so by whoever leads the key.
    let key = (0..).map(|number| format!("b{number}")).find(|key| group.is_led_by(key, NodeId(2))).unwrap();
    line.check(&[("SELECT 1", "+OK")]).await;
    assert!(line.ask(format!("SET {key} 1")).await.starts_with("-NOSTORE "));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_is_yet_to_come_gets_what_was_done_to_it() {
    let group = Group::start(3, |_| {}).await;
    let store = || config::Store { replication_factor: 3, ..config::Store::named("new".to_owned()) };
    let make =
        |node| group.replication(NodeId(node)).registry().create_at(Some(3), Some(70), store(), |_, _| {});
    for node in [0, 1] {
        make(node).unwrap();
    }
    let key = (0..).map(|number| format!("b{number}")).find(|key| group.is_led_by(key, NodeId(0))).unwrap();
    let mut line = group.cluster.connect(0).await;
    line.check(&[("SELECT 3", "+OK")]).await;
    line.send(&[format!("SET {key} 1")]).await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    make(2).unwrap();
    assert_eq!(line.read().await, "+OK");
    group.until_in_sync(3).await;
    assert_eq!(group.check_copies(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_waits_until_the_leader_has_taken_over() {
    let group = Group::start(2, |_| {}).await;
    let key = key_of(1, "watched", 0);
    assert_eq!(group.cluster.connect(1).await.ask(format!("SET {key} 0")).await, "+OK");
    let leader = group.cluster.wires.replications.lock()[&NodeId(1)].clone();
    let led: Vec<_> = leader.streams().filter(|stream| stream.leads()).collect();
    for (node, expected) in [(0, "*1 :1"), (1, "*1 :2")] {
        let mut line = group.cluster.connect(node).await;
        led.iter().for_each(|stream| stream.set_leads(false));
        line.send(&[format!("WATCH {key}"), "MULTI".into(), format!("INCR {key}"), "EXEC".into()]).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        led.iter().for_each(|stream| stream.set_leads(true));
        for reply in ["+OK", "+OK", "+QUEUED", expected] {
            assert_eq!(line.read().await, reply, "through node {node}");
        }
    }
}
