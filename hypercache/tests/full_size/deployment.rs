//! Runs nodes in memory cgroups, and checks what must hold in every test.

use std::io::ErrorKind::{TimedOut, WouldBlock};
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use hypercache_test_support::{Client, Cluster, ClusterBuilder, StopOnDrop, TestNode, poll, text, wire};
use parking_lot::Mutex;

use crate::support::reservations::MB;
use crate::support::telemetry::value_of;
use crate::writes::{Writes, connect};

pub const LIMIT: usize = 512 * MB;
/// What a node derives from `LIMIT`, and what the compose file sets.
pub const MAX_MEMORY: usize = 320 * MB;

/// Snapshots and full syncs pace themselves, and can take minutes.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(300);

/// How long `PING` may take. `$PING_TIMEOUT_SECONDS` can raise the timeout for a busy machine.
static PING_TIMEOUT: LazyLock<Duration> = LazyLock::new(|| {
    Duration::from_secs(std::env::var("PING_TIMEOUT_SECONDS").map_or(5, |seconds| seconds.parse().unwrap()))
});

/// Runs one deployment at a time, because deployments that compete for the CPU would miss `PING_TIMEOUT`.
pub static MACHINE: Mutex<()> = Mutex::new(());

pub struct Deployment {
    pub cluster: Cluster,
    /// The evictions of the processes that have ended.
    evicted: usize,
}

#[track_caller]
pub fn wait_long(what: &str, mut holds: impl FnMut() -> bool) {
    assert!(poll(LONG_TIMEOUT, || holds().then_some(())).is_some(), "timed out waiting until {what}");
}

pub fn metric(node: &TestNode, series: &str) -> usize {
    value_of(&node.metrics(), series) as usize
}

pub fn save(node: &TestNode) {
    wait_long("the running snapshot has ended", || {
        let reply = connect(node).text("SAVE");
        assert!(reply == "OK" || reply.contains("in progress"), "{reply}");
        reply == "OK"
    });
}

fn evicted_keys(node: &TestNode) -> usize {
    node.query("INFO stats")
        .lines()
        .find_map(|line| line.strip_prefix("evicted_keys:")?.parse().ok())
        .unwrap()
}

impl Deployment {
    /// Waits until every node is ready, no partition has to move, and all placed replicas are in sync.
    pub fn settle(&self) {
        let is_settled = |node: &TestNode| {
            let is_complete = |it: &serde_json::Value| {
                it["in_sync"].as_array().map(Vec::len) == it["replicas"].as_array().map(Vec::len)
            };
            node.healthy_status().is_some_and(|status| {
                status["misplaced"] == 0 && status["partitions"].as_array().unwrap().iter().all(is_complete)
            })
        };
        wait_long("the nodes have settled", || {
            self.cluster.running().all(|node| {
                node.get("/health/ready").status == 200 && (self.cluster.size() == 1 || is_settled(node))
            })
        });
    }

    pub fn crash(&mut self, index: usize) {
        self.evicted += evicted_keys(&self.cluster[index]);
        self.cluster.fail_over(index);
    }

    pub fn revive(&mut self, index: usize) {
        self.cluster.start(index);
        self.settle();
    }

    pub fn remove(&mut self, index: usize) {
        self.crash(index);
        self.cluster.any().cli(&["cluster", "remove", &Cluster::name(index)]).success();
        self.settle();
    }

    fn oom_kills(&self) -> Vec<u64> {
        (0..self.cluster.size()).map(|index| self.cluster.cgroup(index).oom_kills()).collect()
    }
}

impl Drop for Deployment {
    /// An OOM kill is the cause of whatever else has failed.
    fn drop(&mut self) {
        if thread::panicking() {
            println!("OOM kills of each node: {:?}", self.oom_kills());
        }
    }
}

/// Sends `PING` until `stop`, and fails on a timeout. A node that is down closes or refuses the connection instead.
fn ping_until(stop: &AtomicBool, address: SocketAddr) {
    while !stop.load(Relaxed) {
        thread::sleep(Duration::from_millis(100));
        let Ok(mut client) = Client::try_connect(address) else { continue };
        client.set_timeout(*PING_TIMEOUT);
        client.try_send(&wire(&["PING"]));
        match client.read_reply().as_ref().map(text) {
            Ok(reply) => assert!(reply == "PONG" || reply.starts_with("LOADING"), "{reply}"),
            Err(error) => {
                assert!(!matches!(error.kind(), WouldBlock | TimedOut), "PING to {address} timed out")
            }
        }
    }
}

/// Starts the nodes with an eviction policy, runs `steps`, and then checks the data and the memory.
pub fn deploy(options: ClusterBuilder, policy: &str, steps: impl FnOnce(&mut Deployment, &Writes)) {
    let _machine = MACHINE.lock();
    // The nodes share a machine, so they can stall. A longer election timeout keeps such stalls from causing a
    // failover.
    let election = (*PING_TIMEOUT * 2 / 5).as_millis().min(10_000);
    let yaml = format!("cluster: {{election_timeout: {election}ms}}\npersistence: {{snapshot_interval: 1m}}");
    let options = options.persistence("aof+snapshot").yaml(&yaml);
    let mut cluster = options.env("HYPERCACHE_EVICTION_POLICY", policy).build();
    (0..cluster.size()).for_each(|index| cluster.limit_memory(index, LIMIT as u64));
    cluster.start_all();
    cluster.wait_until_settled();
    assert_eq!(metric(&cluster[0], "hypercache_memory_limit_bytes"), MAX_MEMORY);

    let (mut nodes, writes) = (Deployment { cluster, evicted: 0 }, Writes::new());
    let stop = &AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopOnDrop(stop);
        for address in nodes.cluster.running().map(|node| node.resp) {
            scope.spawn(move || ping_until(stop, address));
        }
        steps(&mut nodes, &writes);
        let missing = writes.verify(nodes.cluster.any());
        let evicted = nodes.evicted + nodes.cluster.running().map(evicted_keys).sum::<usize>();
        let allowed = if policy == "none" { 0 } else { evicted };
        assert!(missing <= allowed, "{missing} acknowledged keys are missing, and {evicted} were evicted");
    });
    for node in nodes.cluster.running() {
        let held = metric(node, "hypercache_memory_used_bytes");
        assert!(held <= MAX_MEMORY * 17 / 16, "a node holds {} MiB of data", held / MB);
    }
    assert!(nodes.oom_kills().iter().all(|kills| *kills == 0), "a node was OOM-killed");
}
