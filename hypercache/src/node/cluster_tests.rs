//! Three nodes of a cluster, whose wires are function calls and whose map is made by hand.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::net::TcpStream;

use crate::admin::fixture::quiet_telemetry;
use crate::cluster::ClusterMap;
use crate::cluster::NodeId;
use crate::cluster::Peers;
use crate::cluster::View;
use crate::cluster::map::Endpoint;
use crate::cluster::map::Endpoints;
use crate::cluster::map::Member;
use crate::cluster::map::Partition;
use crate::cluster::map::Standing;
use crate::cluster::peers::Answer;
use crate::cluster::peers::CallError;
use crate::cluster::peers::Kind;
use crate::cluster::peers::Request;
use crate::cluster::peers::Respond;
use crate::config;
use crate::config::Config;
use crate::keyspace::slot::partition_of;
use crate::keyspace::slot::slot_of;
use crate::node::Membership;
use crate::node::Node;
use crate::replication::Replication;
use crate::resp::frame::FrameLimits;
use crate::resp::frame::skip;
use crate::routing::ForwardHandler;
use crate::telemetry::TelemetryGuard;

mod failures;
mod keys;
mod port;
mod replicas;
mod sessions;

const PARTITIONS: usize = 16;
const NODES: u32 = 3;

/// What becomes of requests to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// They do not arrive.
    Unreachable,
    /// They do, and the answer does not.
    Lost,
}

#[derive(Default)]
struct Wires {
    desks: Mutex<BTreeMap<NodeId, Arc<ForwardHandler>>>,
    replications: Mutex<BTreeMap<NodeId, Arc<Replication>>>,
    faults: Mutex<BTreeMap<NodeId, Fault>>,
    calls: Mutex<BTreeMap<NodeId, usize>>,
}

struct Wire {
    me: NodeId,
    wires: Arc<Wires>,
}

impl Debug for Wire {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "wires of node {}", self.me)
    }
}

impl Peers for Wire {
    fn call(&self, to: NodeId, request: Request) -> Answer<CallError> {
        let handler = self.wires.desks.lock().get(&to).cloned();
        let fault = self.wires.faults.lock().get(&to).copied();
        if request.kind == Kind::Forward {
            *self.wires.calls.lock().entry(to).or_default() += 1;
        }
        let from = self.me;
        let is_cut = fault == Some(Fault::Unreachable)
            || self.wires.faults.lock().get(&from) == Some(&Fault::Unreachable);
        let (Some(handler), false) = (handler, is_cut) else {
            return Box::pin(std::future::ready(Err(CallError::Unreachable(to))));
        };
        let replication = self.wires.replications.lock().get(&to).cloned();
        let answer = match (request.kind, replication) {
            (Kind::Replicate | Kind::Copy, Some(replication)) => replication.respond(from, request),
            _ => handler.respond(from, request),
        };
        Box::pin(async move {
            let answer = answer.await.map_err(CallError::Refused);
            if fault == Some(Fault::Lost) { Err(CallError::Lost(to)) } else { answer }
        })
    }
}

struct Cluster {
    nodes: Vec<Node>,
    views: Vec<Arc<View>>,
    wires: Arc<Wires>,
    map: ClusterMap,
    _guards: Vec<TelemetryGuard>,
    _folders: Vec<tempfile::TempDir>,
}

fn config(folder: &tempfile::TempDir) -> Config {
    let mut config = Config::default();
    config.stores.push(config::Store { name: "other".to_owned(), ..config.stores[0].clone() });
    let by_session = config::Eviction::Session;
    config.stores.push(config::Store {
        name: "logins".to_owned(),
        eviction: by_session,
        ..config.stores[0].clone()
    });
    (config.telemetry.log.stdout, config.telemetry.log.files) = (false, false);
    config.node.data_dir = folder.path().to_owned();
    config.network.resp_addr.set_port(0);
    config.network.http_addr.set_port(0);
    config.network.io_threads = 1;
    config.cache.keyspace_events = "KEA".to_owned();
    config.cache.shards = 16;
    config
}

fn member(id: NodeId, cluster: &TcpListener) -> Member {
    let unused = Endpoint { host: "127.0.0.1".to_owned(), port: 1 };
    let port = cluster.local_addr().unwrap().port();
    Member {
        id,
        name: format!("node-{id}"),
        zone: String::new(),
        endpoints: Endpoints {
            resp: unused.clone(),
            cluster: Endpoint { port, ..unused.clone() },
            http: unused.clone(),
            rpc: unused,
        },
        standing: Standing::Up,
    }
}

impl Cluster {
    async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// With another configuration than usual.
    async fn start_with(change: impl Fn(&mut Config)) -> Self {
        let (wires, mut map) = (Arc::<Wires>::default(), ClusterMap { version: 1, ..ClusterMap::default() });
        let (mut nodes, mut views, mut guards, mut folders) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for number in 0..NODES {
            let (id, view, folder) =
                (NodeId(number), Arc::new(View::default()), tempfile::tempdir().unwrap());
            view.join(id);
            let mut config = config(&folder);
            change(&mut config);
            let (telemetry, guard) = quiet_telemetry(&config);
            let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
            map.members.insert(id, member(id, &port));
            let membership = Membership {
                view: Arc::clone(&view),
                peers: Arc::new(Wire { me: id, wires: Arc::clone(&wires) }),
                partitions: PARTITIONS,
                port: Some(port),
                cluster: None,
            };
            let node = Node::start_in(config, None, telemetry, Some(membership)).await.unwrap();
            wires.desks.lock().insert(id, Arc::clone(node.forward_handler().unwrap()));
            wires.replications.lock().insert(id, Arc::clone(node.replication().unwrap()));
            nodes.push(node);
            views.push(view);
            guards.push(guard);
            folders.push(folder);
        }
        let partition = |number: usize| Partition { leader: Some(home(number)), ..Partition::default() };
        map.placements
            .insert(crate::config::PlacementGroup::sharded(1), (0..PARTITIONS).map(partition).collect());
        let cluster = Self { nodes, views, wires, map, _guards: guards, _folders: folders };
        cluster.show();
        cluster
    }

    /// Lets all nodes see the map.
    fn show(&self) {
        self.views.iter().for_each(|view| view.show(self.map.clone()));
    }

    async fn connect(&self, node: usize) -> Line {
        Line::to(self.nodes[node].resp_address().port()).await
    }

    async fn connect_to_cluster_port(&self, node: u32) -> Line {
        Line::to(self.map.members[&NodeId(node)].endpoints.cluster.port).await
    }
}

/// Who leads a partition at first.
fn home(partition: usize) -> NodeId {
    NodeId(u32::try_from(partition).unwrap() % NODES)
}

/// A key with this beginning that belongs to a node at first; others have other numbers.
fn key_of(node: u32, beginning: &str, number: usize) -> String {
    let keys = (0..).map(|number| format!("{beginning}{number}"));
    let is_there = |key: &String| home(partition_of(slot_of(key.as_bytes()), 4)) == NodeId(node);
    keys.filter(is_there).nth(number).unwrap()
}

/// A client's connection.
struct Line {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Line {
    async fn to(port: u16) -> Self {
        Self { stream: TcpStream::connect(("127.0.0.1", port)).await.unwrap(), received: Vec::new() }
    }

    /// Sends commands in one write, each split at blanks.
    async fn send(&mut self, lines: &[String]) {
        let mut bytes = Vec::new();
        for line in lines {
            let parts: Vec<&str> = line.split(' ').collect();
            bytes.extend_from_slice(format!("*{}\r\n", parts.len()).as_bytes());
            for part in parts {
                bytes.extend_from_slice(format!("${}\r\n{part}\r\n", part.len()).as_bytes());
            }
        }
        self.stream.write_all(&bytes).await.unwrap();
    }

    /// The next reply or message, its lines parted by blanks.
    async fn read(&mut self) -> String {
        let reading = async {
            loop {
                if let Some((end, _)) = skip(&self.received, &FrameLimits::default()).unwrap() {
                    let reply: Vec<u8> = self.received.drain(..end).collect();
                    return String::from_utf8(reply).unwrap().trim_end().replace("\r\n", " ");
                }
                assert!(self.stream.read_buf(&mut self.received).await.unwrap() > 0, "the node has hung up");
            }
        };
        tokio::time::timeout(Duration::from_secs(20), reading).await.expect("a reply comes in time")
    }

    async fn ask(&mut self, line: impl AsRef<str>) -> String {
        self.send(&[line.as_ref().to_owned()]).await;
        self.read().await
    }

    async fn check(&mut self, table: &[(&str, &str)]) {
        for (line, wanted) in table {
            assert_eq!(self.ask(line).await, *wanted, "{line}");
        }
    }
}
