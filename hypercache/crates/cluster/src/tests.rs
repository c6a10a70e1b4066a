//! Tests of whole clusters in one process, with real sockets and in-memory disks.

use std::path::Path;

use hypercache_config::Secret;
use hypercache_fixtures::faulty_disk::{FaultyDisk, Tear};

use super::*;
use crate::map::MemberStatus;
use crate::metadata::Refused;
use crate::recovery::{Integrity, Report};
use crate::stores::Rules;

/// The sockets of a node that has not started yet.
struct Sockets {
    rpc: TcpListener,
    gossip: UdpSocket,
}

impl Sockets {
    fn bind() -> Self {
        Self::at([0, 0])
    }

    fn at([rpc, gossip]: [u16; 2]) -> Self {
        Self {
            rpc: TcpListener::bind(("127.0.0.1", rpc)).unwrap(),
            gossip: UdpSocket::bind(("127.0.0.1", gossip)).unwrap(),
        }
    }

    fn ports(&self) -> [u16; 2] {
        [self.rpc.local_addr().unwrap().port(), self.gossip.local_addr().unwrap().port()]
    }
}

fn at(port: u16) -> Endpoint {
    Endpoint { host: "127.0.0.1".to_owned(), port }
}

struct Plan {
    seeds: Vec<String>,
    expect: usize,
    secret: &'static str,
    stores: Vec<&'static str>,
    partitions: usize,
}

impl Plan {
    fn start(&self, name: &str, sockets: Sockets, disk: &FaultyDisk) -> Arc<Cluster> {
        let [rpc, gossip] = sockets.ports();
        let stores = self.stores.iter().map(|name| Rules::of(&config::Store::named((*name).to_owned())));
        let setup = Setup {
            tls: Arc::default(),
            config: config::Cluster {
                enabled: true,
                seeds: self.seeds.clone(),
                expect: self.expect,
                secret: Some(Secret(self.secret.to_owned())),
                heartbeat: Duration::from_millis(100),
                election_timeout: Duration::from_millis(1000),
                ..config::Cluster::default()
            },
            common: FoundingConfig { partitions: self.partitions, stores: stores.collect() },
            can_persist: true,
            name: name.to_owned(),
            version: "1",
            commit: "unknown",
            generation: std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64,
            endpoints: Endpoints { resp: at(1), cluster: at(2), http: at(3), rpc: at(rpc) },
            gossip_endpoint: at(gossip),
            disk: Arc::new(disk.clone()),
            directory: Path::new("/cluster").to_owned(),
        };
        let cluster = Cluster::start(setup, sockets.rpc, sockets.gossip).unwrap();
        cluster.ready();
        cluster
    }
}

fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let until = Instant::now() + Duration::from_secs(60);
    while Instant::now() < until {
        if let Some(found) = check() {
            return found;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    panic!("timed out waiting until {what}");
}

fn stop(cluster: &Cluster) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(cluster.stop());
}

fn make_store(name: &str) -> Change {
    Change::MakeStore(Rules::of(&config::Store::named(name.to_owned())))
}

/// Reports for a restarted node that it has all its data, as replication does in a real node.
fn report_complete(node: &Cluster) {
    wait_for("it has a lease", || node.view().may_serve_at(std::time::Instant::now()).then_some(()));
    let (map, report) =
        (Arc::clone(&node.view().map()), Report { integrity: Integrity::Complete, ..Report::default() });
    let leaderless = map.partitions().filter(|(_, partition)| partition.leader.is_none());
    let reports = leaderless.map(|(id, partition)| (id, partition.generation, report)).collect();
    node.note_stores_applied(u64::MAX);
    node.change(Change::Report { node: node.me(), reports }, Duration::from_secs(20)).unwrap();
}

const SECRET: &str = "a secret of tests";

#[test]
#[ignore = "too slow for `cargo test`"]
fn nodes_form_a_cluster_lose_one_and_get_it_back() {
    let sockets: Vec<Sockets> = (0..3).map(|_| Sockets::bind()).collect();
    let ports: Vec<[u16; 2]> = sockets.iter().map(Sockets::ports).collect();
    let seeds = ports.iter().map(|[_, gossip]| format!("127.0.0.1:{gossip}")).collect();
    let plan = Plan { seeds, expect: 3, secret: SECRET, stores: vec!["default"], partitions: 16 };
    let disks: Vec<FaultyDisk> = (0..3).map(|_| FaultyDisk::default()).collect();
    let names = ["node-1", "node-2", "node-3"];
    let mut nodes: Vec<Arc<Cluster>> = Vec::new();
    for ((name, sockets), disk) in names.into_iter().zip(sockets).zip(&disks) {
        nodes.push(plan.start(name, sockets, disk));
    }
    wait_for("all nodes are healthy", || {
        nodes.iter().all(|node| node.status().fault.is_none()).then_some(())
    });
    let map = ClusterMap::clone(&nodes[0].view().map());
    wait_for("all have the same map", || nodes.iter().all(|node| **node.view().map() == map).then_some(()));
    assert_eq!(
        (map.members.len(), map.placements[&hypercache_config::PlacementGroup::sharded(1)].len()),
        (3, 16)
    );
    for node in &nodes {
        let own = map.placements[&hypercache_config::PlacementGroup::sharded(1)]
            .iter()
            .filter(|partition| partition.leader == Some(node.me()))
            .count();
        assert!((1..=6).contains(&own), "{own} of 16 partitions");
        wait_for("the node has a lease", || {
            node.view().may_serve_at(std::time::Instant::now()).then_some(())
        });
    }

    // A change proposed on any node applies to all.
    for (index, node) in nodes.iter().enumerate() {
        node.note_stores_applied(u64::MAX);
        node.change(make_store(&format!("store-{index}")), Duration::from_secs(20)).unwrap();
    }
    let again = nodes[1].change(make_store("store-0"), Duration::from_secs(20));
    assert_eq!(again, Err(ProposeError::Refused(Refused::StoreExists)));

    // One node crashes. Its partitions have no leader until it restarts from its disk.
    let lost = nodes.pop().unwrap();
    let lost_id = lost.me();
    lost.runtime.lock().take().unwrap().shutdown_timeout(Duration::from_secs(5));
    drop(lost);
    wait_for("the node is marked down", || {
        let map = nodes[0].view().map();
        (map.members[&lost_id].standing == MemberStatus::Down && map.unserved() > 0).then_some(())
    });
    nodes[0].change(make_store("meanwhile"), Duration::from_secs(20)).unwrap();
    let disk = disks[2].crash(Tear::All);
    wait_for("its ports are free", || {
        let is_free = TcpListener::bind(("127.0.0.1", ports[2][0])).is_ok();
        (is_free && UdpSocket::bind(("127.0.0.1", ports[2][1])).is_ok()).then_some(())
    });
    nodes.push(plan.start("node-3", Sockets::at(ports[2]), &disk));
    assert_eq!(nodes[2].me(), lost_id);
    report_complete(&nodes[2]);
    wait_for("all nodes are healthy again", || {
        nodes.iter().all(|node| node.status().fault.is_none()).then_some(())
    });
    wait_for("the node has the changes that it missed", || {
        let metadata = nodes[2].metadata();
        metadata.stores.values().any(|store| store.name == "meanwhile").then_some(())
    });

    // A node without a quorum changes nothing and stops serving.
    stop(&nodes[1]);
    stop(&nodes[2]);
    wait_for("the lease expires", || {
        (!nodes[0].view().may_serve_at(std::time::Instant::now())).then_some(())
    });
    assert_eq!(nodes[0].status().fault, Some("a quorum is unreachable"));
    let refused = nodes[0].change(make_store("alone"), Duration::from_secs(2));
    assert_eq!(refused, Err(ProposeError::NoLeader));
    assert_eq!(nodes[0].metadata().stores.len(), 5);
    stop(&nodes[0]);
}

#[test]
fn a_new_node_is_admitted_unless_its_secret_or_partition_count_differs() {
    let sockets = Sockets::bind();
    let seeds = vec![format!("127.0.0.1:{}", sockets.ports()[1])];
    let plan = Plan { seeds, expect: 1, secret: SECRET, stores: vec!["default"], partitions: 16 };
    let first = plan.start("node-1", sockets, &FaultyDisk::default());
    wait_for("one forms a cluster by itself", || first.status().fault.is_none().then_some(()));

    let outsider = Plan {
        seeds: plan.seeds.clone(),
        expect: 2,
        secret: "another secret of tests",
        stores: vec![],
        partitions: 16,
    };
    let outsider = outsider.start("node-9", Sockets::bind(), &FaultyDisk::default());
    wait_for("its datagrams are dropped", || (first.datagrams()[2] > 0).then_some(()));

    let other =
        Plan { seeds: plan.seeds.clone(), expect: 2, secret: SECRET, stores: vec!["default"], partitions: 8 };
    let other = other.start("node-8", Sockets::bind(), &FaultyDisk::default());
    wait_for("they see each other", || (other.status().live_nodes.len() == 2).then_some(()));

    let second = plan.clone_with_expect(2).start("node-2", Sockets::bind(), &FaultyDisk::default());
    wait_for("the node is admitted", || second.status().fault.is_none().then_some(()));
    let map = ClusterMap::clone(&second.view().map());
    assert_eq!(map.members.len(), 2);
    assert!(
        map.placements[&hypercache_config::PlacementGroup::sharded(1)]
            .iter()
            .all(|partition| partition.leader == Some(first.me())),
        "the new node leads nothing yet"
    );
    for refused in [&outsider, &other] {
        assert!(!refused.view().map().has_formed() && refused.status().join_promise.is_none());
    }
    assert_eq!(outsider.status().live_nodes.len(), 1);
    [&outsider, &other, &second, &first].into_iter().for_each(|node| stop(node));
}

#[test]
fn a_node_that_hears_an_older_release_advises_the_upgrade() {
    let sockets = Sockets::bind();
    let older = UdpSocket::bind("127.0.0.1:0").unwrap();
    let gossip = sockets.gossip.local_addr().unwrap();
    let address = older.local_addr().unwrap();
    let plan = Plan {
        seeds: vec![address.to_string()],
        expect: 3,
        secret: SECRET,
        stores: vec!["default"],
        partitions: 16,
    };
    let node = plan.start("node-1", sockets, &FaultyDisk::default());
    let key = secret::Key::new(&config::Cluster::default().name, Some(&Secret(SECRET.to_owned())));
    let step = wait_for("the upgrade is advised", || {
        older.send_to(&gossip::datagrams::without_label(&key), gossip).unwrap();
        node.next_step().filter(|step| step.kind == next_step::Kind::UpgradeNodes)
    });
    assert!(step.problem.contains(&address.to_string()), "{step:?}");
    assert!(step.action.contains(wire::hello::UPGRADE_STEP), "{step:?}");
    assert_eq!(node.live_nodes().len(), 1);
    stop(&node);
}

impl Plan {
    fn clone_with_expect(&self, expect: usize) -> Self {
        Self {
            seeds: self.seeds.clone(),
            expect,
            secret: self.secret,
            stores: self.stores.clone(),
            partitions: 16,
        }
    }
}
