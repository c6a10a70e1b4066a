//! Copies that are read, and copies that are wrong.

use super::*;
use crate::persistence::record;
use crate::persistence::record::Circumstances;
use crate::replication::backlog::Position;
use crate::replication::stream::Stream;
use crate::replication::verify::Verifier;
use crate::store::streams;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_agrees_to_copies_is_answered_where_it_has_connected() {
    let group = Group::start(3, |_| {}).await;
    let (mut line, mut port) =
        (group.cluster.connect(0).await, group.cluster.connect_to_cluster_port(0).await);
    let key = key_of(1, "r", 0);
    let (get, calls) = (format!("GET {key}"), || group.cluster.wires.calls.lock().clone());
    line.check(&[(&format!("SET {key} 1"), "+OK"), (&format!("HSET h{{{key}}} f 1"), ":1")]).await;
    assert!(port.ask(get.clone()).await.starts_with("-MOVED"));
    for line in [&mut line, &mut port] {
        line.check(&[("READONLY", "+OK")]).await;
        let before = calls();
        line.check(&[
            (&get, "$1 1"),
            (&format!("HGET h{{{key}}} f"), "$1 1"),
            (&format!("EXISTS {key}"), ":1"),
        ])
        .await;
        assert_eq!(calls(), before, "nobody else was asked");
    }
    // Whoever leads it answers what changes something, what comes after that, and what is over.
    line.check(&[(&format!("SET {key} 2"), "+OK"), (&get, "$1 2"), (&format!("PEXPIRE {key} 1"), ":1")])
        .await;
    while line.ask(get.clone()).await != "$-1" {}
    line.check(&[("MULTI", "+OK"), (&get, "+QUEUED"), ("EXEC", "*1 $-1")]).await;
    assert!(port.ask(format!("SET {key} 3")).await.starts_with("-MOVED"));
    // A node whose lease is over may have missed anything.
    line.check(&[(&format!("SET {key} 4"), "+OK")]).await;
    group.cluster.views[0].end_lease();
    let before = calls();
    line.check(&[(&get, "$1 4")]).await;
    assert_ne!(calls(), before);
    group.cluster.views[0].lease_until(Instant::now() + Duration::from_secs(3600));
    line.check(&[("READWRITE", "+OK")]).await;
    port.check(&[("RESET", "+RESET")]).await;
    assert!(port.ask(get).await.starts_with("-MOVED"));
}

impl Group {
    pub(super) fn replication(&self, node: NodeId) -> Arc<Replication> {
        self.cluster.wires.replications.lock()[&node].clone()
    }

    /// Has those who follow compare all keys, and waits until they have.
    async fn compare(&self) {
        for (id, partition) in self.map().partitions() {
            let replication = self.replication(partition.leader.unwrap());
            let stream = replication.stream(of(id)).unwrap();
            let mut comparison = Verifier::default();
            while !comparison.step(&replication, stream) {}
            until_confirmed(stream).await;
        }
    }

    /// Where each copy stands.
    fn places(&self) -> Vec<(NodeId, PartitionId, Position)> {
        let map = self.map();
        let copies = map
            .partitions()
            .flat_map(|(id, partition)| partition.in_sync.iter().map(move |node| (*node, id)));
        copies
            .map(|(node, id)| {
                (node, id, self.replication(node).stream(of(id)).unwrap().state().backlog.last())
            })
            .collect()
    }

    fn partition_of(&self, key: &str) -> PartitionId {
        let number = partition_of(slot_of(key.as_bytes()), 4);
        PartitionId {
            group: crate::config::PlacementGroup::sharded(self.factor),
            number: number.try_into().unwrap(),
        }
    }

    pub(super) fn is_led_by(&self, key: &str, node: NodeId) -> bool {
        self.map().get(self.partition_of(key)).unwrap().leader == Some(node)
    }

    /// Has those who follow the partition of a key do what its leader has not done.
    fn mislead(&self, key: &str, requests: &[&str]) {
        let id = self.partition_of(key);
        let replication = self.replication(self.map().get(id).unwrap().leader.unwrap());
        for request in requests {
            let (mut entry, with) = (Vec::new(), Circumstances { now: 1, ..Circumstances::default() });
            let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
            record::push(&mut entry, with, args.into_iter());
            replication.stream(of(id)).unwrap().push(&entry, []);
        }
    }
}

pub(super) fn of(id: PartitionId) -> streams::Partition {
    streams::Partition { group: id.group, number: id.number }
}

async fn until_confirmed(stream: &Stream) {
    let began = Instant::now();
    while stream.confirmed() < stream.last() {
        assert!(began.elapsed() < Duration::from_secs(30));
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_that_are_right_stay() {
    let group = Group::start(3, |_| {}).await;
    let places = group.places();
    let (mut random, mut line) = (StdRng::seed_from_u64(11), group.cluster.connect(0).await);
    for round in 0..20 {
        let mut commands: Vec<String> = (0..40).flat_map(|_| change(&mut random)).collect();
        let number = round % 7;
        commands.extend([
            format!("SET p{number} 1 PX {}", random.random_range(1..30)),
            format!("HSET q{number} a 1 b 2 c 3"),
            format!("HPEXPIRE q{number} {} FIELDS 1 a", random.random_range(1..30)),
            format!("HPEXPIRE q{number} 20 FIELDS 2 b c"),
            format!("BF.ADD b{number} {round}"),
            format!("CF.ADD f{number} {round}"),
            format!("CF.DEL f{number} {}", round - 7),
            format!("GET p{}", (number + 1) % 7),
            format!("HGETALL q{}", (number + 1) % 7),
        ]);
        line.send(&commands).await;
        group.compare().await;
        for _ in &commands {
            line.read().await;
        }
    }
    group.compare().await;
    for (node, id, place) in places {
        let stream = group.replication(node);
        let stream = stream.stream(of(id)).unwrap();
        assert!(stream.state().backlog.leads_on_from(place), "{id} was copied to node {node} again");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_that_are_wrong_are_made_anew() {
    let group = Group::start(3, |_| {}).await;
    let mut line = group.cluster.connect(0).await;
    line.check(&[("SET a 1", "+OK"), ("SET b 1", "+OK"), ("SET c 1", "+OK")]).await;
    // The last one cannot be done: whoever follows must not pass for having done it, nor what came before.
    group.mislead("a", &["SET a 2", "SET {a}more 2", "INCR {a}more x"]);
    let began = Instant::now();
    while let Err(difference) = group.compare_copies() {
        assert!(began.elapsed() < Duration::from_secs(30), "{difference}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // These are done, and only a comparison finds out.
    group.mislead("b", &["SET b 2"]);
    group.mislead("c", &["SET {c}more 2"]);
    group.compare().await;
    while let Err(difference) = group.compare_copies() {
        assert!(began.elapsed() < Duration::from_secs(30), "{difference}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    group.until_in_sync(3).await;
    assert_eq!(group.check_copies(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_hold_identical_sketches() {
    let group = Group::start(3, |_| {}).await;
    let (mut random, mut line) = (StdRng::seed_from_u64(12), group.cluster.connect(0).await);
    line.check(&[
        ("CMS.INITBYDIM {c}1 20 3", "+OK"),
        ("CMS.INITBYDIM {c}2 20 3", "+OK"),
        ("TOPK.RESERVE k 5", "+OK"),
        ("TDIGEST.CREATE {t}1 COMPRESSION 2", "+OK"),
    ])
    .await;
    for _ in 0..10 {
        let numbers = (0..20).map(|_| random.random_range(1..30).to_string()).collect::<Vec<_>>().join(" ");
        let commands =
            ["CMS.INCRBY {c}1", "TOPK.INCRBY k", "TOPK.ADD k", "TDIGEST.ADD {t}1", "TDIGEST.CDF {t}1"];
        for command in commands {
            let reply = line.ask(format!("{command} {numbers}")).await;
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
        line.check(&[
            ("CMS.MERGE {c}2 2 {c}1 {c}2 WEIGHTS 3 1", "+OK"),
            ("TDIGEST.MERGE {t}2 1 {t}1", "+OK"),
        ])
        .await;
    }
    assert_eq!(group.check_copies(), 5);
}
