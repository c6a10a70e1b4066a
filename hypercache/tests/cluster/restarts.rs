//! All nodes are killed under write load, and start in turn with damaged data directories.

mod writes;

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use hypercache_test_support::{Client, Cluster, Outcome, TestNode, poll, wait_for, wait_until};
use serde_json::Value;

use self::Directory::*;
use self::writes::{Key, Keys, Writes, find_versions, value};

const WRITES_PER_PHASE: usize = 300;

/// How long to wait for a recovery that the cluster is not required to make.
const OPTIONAL_RECOVERY: Duration = Duration::from_secs(2);

/// The state of a data directory at the restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Directory {
    Intact,
    /// An earlier copy, including its Raft state.
    Stale,
    NoWal,
    /// Only the Raft state remains.
    NoData,
    Wiped,
}

struct Trial {
    cluster: Cluster,
    factor: usize,
    directories: BTreeMap<usize, Directory>,
    keys: Keys,
    /// The partitions at the crash.
    placement: Vec<Value>,
    started: Vec<usize>,
    /// The newest version of each key that a started node had on its disk.
    surviving: BTreeMap<String, u64>,
    has_forced_quorum: bool,
    has_accepted_loss: bool,
}

/// `order` has the index and the directory of each node.
fn restart(factor: usize, fsync: &str, order: &[(usize, Directory)]) {
    let yaml = format!("persistence: {{mode: aof+snapshot, fsync: {fsync}, compression: none}}");
    let mut cluster = Cluster::builder().size(order.len()).factor(factor).yaml(&yaml).start();
    let directories = order.iter().copied().collect();
    let (keys, placement) = crash(&mut cluster, &directories);
    directories.iter().for_each(|(node, directory)| damage(&cluster, *node, *directory));
    let mut trial = Trial {
        cluster,
        factor,
        directories,
        keys,
        placement,
        started: Vec::new(),
        surviving: BTreeMap::new(),
        has_forced_quorum: false,
        has_accepted_loss: false,
    };
    for (node, _) in order {
        find_versions(&trial.cluster.data_dir(*node), &mut trial.surviving);
        trial.started.push(*node);
        trial.start(*node);
        if trial.has_quorum() {
            trial.check();
        }
    }
    if !trial.has_quorum() {
        trial.force_quorum();
        trial.check();
    }
    if !trial.serves_all() {
        trial.accept_loss();
        trial.check();
    }
    // The damaged nodes are rebuilt, and must not bring back older data.
    trial.cluster.wait_until_in_sync();
    trial.check();
    for event in trial.cluster.running().flat_map(TestNode::events) {
        assert!(event != "replication-differs" && event != "replication-entry-refused", "{event}");
    }
}

/// Leaves a third of the writes in snapshots, and the last third out of stale directories.
fn crash(cluster: &mut Cluster, directories: &BTreeMap<usize, Directory>) -> (Keys, Vec<Value>) {
    // The threads are not scoped: they end when the nodes do, also after a failure.
    let writes = Arc::new(Writes::default());
    let spawn = |node: &TestNode| {
        let (writes, address) = (Arc::clone(&writes), node.resp);
        thread::spawn(move || writes.write(address))
    };
    let writers: Vec<_> = cluster.running().map(spawn).collect();
    writes.wait_for(WRITES_PER_PHASE);
    cluster.running().for_each(|node| assert_eq!(node.query("SAVE"), "OK"));
    writes.wait_for(WRITES_PER_PHASE);
    for (node, _) in directories.iter().filter(|(_, directory)| **directory == Stale) {
        cluster[*node].freeze();
        let mut copy = Command::new("cp");
        Outcome::of(copy.args(["-a", "data", "earlier"]).current_dir(cluster.directory(*node))).success();
        cluster[*node].resume();
    }
    cluster.wait_until_in_sync();
    writes.wait_for(WRITES_PER_PHASE);
    let placement = partitions(&cluster[0]);
    cluster.kill_all();

    let keys: Keys = writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect();
    let mut on_disks = BTreeMap::new();
    directories.keys().for_each(|node| find_versions(&cluster.data_dir(*node), &mut on_disks));
    for (name, key) in &keys {
        let version = on_disks.get(name).copied().unwrap_or(0);
        assert!(version >= key.acknowledged, "version {} of {name} is on no disk", key.acknowledged);
    }
    (keys, placement)
}

fn damage(cluster: &Cluster, node: usize, directory: Directory) {
    match directory {
        Intact => {}
        Stale => cluster.copy_data_from(node, &cluster.directory(node).join("earlier")),
        NoWal => fs::remove_dir_all(cluster.data_dir(node).join("log")).unwrap(),
        NoData => cluster.wipe_stores(node),
        Wiped => cluster.wipe(node),
    }
}

fn partitions(node: &TestNode) -> Vec<Value> {
    node.status()["partitions"].as_array().cloned().unwrap_or_default()
}

fn partition_of<'a, T>(key: &Key, partitions: &'a [T]) -> &'a T {
    &partitions[key.slot * partitions.len() / 16_384]
}

impl Trial {
    /// Starts a node, and waits until it has loaded its data. Without its WAL, it needs permission to repair.
    fn start(&mut self, node: usize) {
        let count_starts = |node: &TestNode| node.events().iter().filter(|it| *it == "node-ready").count();
        let before = count_starts(&self.cluster[node]);
        let flags: &[&str] = if self.directories[&node] == NoWal { &["--recovery", "repair"] } else { &[] };
        self.cluster.start_with(node, |command| _ = command.args(flags));
        wait_until("the node has loaded its data", || count_starts(&self.cluster[node]) > before);
    }

    /// The started nodes that still have their Raft state.
    fn voters(&self) -> impl Iterator<Item = usize> {
        self.started.iter().copied().filter(|node| self.directories[node] != Wiped)
    }

    fn has_quorum(&self) -> bool {
        self.has_forced_quorum || 2 * self.voters().count() > self.directories.len()
    }

    /// The node that is asked: an intact one, if there is any.
    fn entry(&self) -> &TestNode {
        &self.cluster[self.voters().min_by_key(|node| self.directories[node] != Intact).unwrap()]
    }

    /// Whether each partition has a leader. A node that has not started may still be listed as one.
    fn served(&self) -> Vec<bool> {
        let is_served = |it: &Value| self.started.iter().any(|node| it["leader"] == Cluster::name(*node));
        let partitions =
            wait_for("the node has a map", || Some(partitions(self.entry())).filter(|it| !it.is_empty()));
        partitions.iter().map(is_served).collect()
    }

    fn serves_all(&self) -> bool {
        !self.served().contains(&false)
    }

    fn must_serve_all(&self) -> bool {
        let intact = self.started.iter().filter(|node| self.directories[*node] == Intact).count();
        self.directories.len() - intact <= usize::from(self.factor >= 3) || self.has_accepted_loss
    }

    /// Reads every key whose partition has a leader.
    fn check(&self) {
        // A node with a lease has the current partition map.
        self.cluster.wait_for_status("the started nodes have a lease", |status| {
            // An empty node waits for the operator if its predecessor may have had the only copy of some data.
            let is_wiped =
                |node: &usize| self.directories[node] == Wiped && status["node"] == Cluster::name(*node);
            status["state"] == "ok"
                || status["reason"] == "some partitions have no leader"
                || !self.must_serve_all() && self.started.iter().any(is_wiped)
        });
        if self.must_serve_all() {
            wait_until("every partition has a leader", || self.serves_all());
        }
        poll(OPTIONAL_RECOVERY, || self.serves_all().then_some(()));
        let (mut client, mut served) = (self.entry().client(), self.served());
        for (name, key) in &self.keys {
            if *partition_of(key, &served) && !self.read(&mut client, name, key) {
                // The map may have listed a leader from before the crash, and each refused read takes seconds.
                served = self.served();
            }
        }
    }

    /// Checks the value of a key. Returns false if the read was refused.
    fn read(&self, client: &mut Client, name: &str, key: &Key) -> bool {
        let command = format!("GET {name}");
        let reply =
            if self.must_serve_all() { client.text_when_served(&command) } else { client.text(&command) };
        let is_served = !reply.starts_with("CLUSTERDOWN");
        if is_served {
            self.judge(name, key, &reply);
        }
        is_served
    }

    fn judge(&self, name: &str, key: &Key, reply: &str) {
        let replicas = partition_of(key, &self.placement)["replicas"].as_array().unwrap();
        let has = |wanted| {
            let mut nodes = self.directories.iter().filter(|(_, directory)| **directory == wanted);
            nodes.any(|(node, _)| replicas.contains(&Cluster::name(*node).into()))
        };
        // If no other replica survives, nothing distinguishes a stale directory from one that was current at the crash.
        let may_lose = self.has_accepted_loss || has(Stale) && !has(Intact);
        let surviving = self.surviving.get(name).copied().unwrap_or(0);
        let oldest = if may_lose { surviving.min(key.acknowledged) } else { key.acknowledged };
        assert!(
            (oldest..=key.sent)
                .any(|version| reply == if version == 0 { "(nil)".into() } else { value(name, version) }),
            "after the start of {:?}, {name} on {replicas:?} is {reply}, not a version from {oldest} to {}",
            self.started,
            key.sent
        );
    }

    /// Accepts the data loss. First checks that a partition without a leader rejects its keys, and that `/health`
    /// reports the problem.
    fn accept_loss(&mut self) {
        let (mut client, served) = (self.entry().client(), self.served());
        for (name, key) in self.keys.iter().filter(|(_, key)| !partition_of(key, &served)).take(20) {
            self.read(&mut client, name, key);
        }
        assert!(self.entry().get("/health").json()["status"] != "ok" || self.serves_all());
        self.entry().cli(&["cluster", "recover", "--accept-data-loss"]).success();
        self.has_accepted_loss = true;
    }

    /// Follows the procedure for a lost majority of voters, with the survivor whose Raft log is the longest.
    fn force_quorum(&mut self) {
        const FORCE: [&str; 4] = ["cluster", "force-quorum", "--data-dir", "data"];
        self.cluster.running().for_each(|node| assert_ne!(node.get("/health/ready").status, 200));
        self.cluster.stop_all();
        let last_entry = |node: &usize| {
            let report = self.cluster.cli(*node, &[&FORCE[..], &["--dry-run"]].concat()).success();
            ["term ", "index "].map(|label| {
                let rest = report.split_once(label).expect(&report).1;
                rest.split(|it: char| !it.is_ascii_digit()).next().unwrap().parse::<u64>().expect(&report)
            })
        };
        self.cluster.cli(self.voters().max_by_key(last_entry).unwrap(), &FORCE).success();
        self.has_forced_quorum = true;
        self.started.clone().into_iter().for_each(|node| self.start(node));
    }
}

#[test]
fn two_intact_nodes_serve_all_keys_before_a_wiped_one_starts() {
    restart(3, "always", &[(0, Intact), (1, Intact), (2, Wiped)]);
}

#[test]
fn a_stale_node_that_starts_first_takes_no_write_back() {
    restart(3, "periodic", &[(1, Stale), (2, Intact), (0, Intact)]);
}

#[test]
fn a_node_without_data_that_starts_last_erases_nothing() {
    restart(2, "periodic", &[(2, Intact), (0, Intact), (1, NoData)]);
}

#[test]
fn partitions_that_lost_both_replicas_wait_for_the_operator() {
    restart(2, "always", &[(0, NoWal), (1, NoData), (2, Intact)]);
}

#[test]
fn one_intact_node_has_all_keys_after_a_forced_quorum() {
    restart(3, "periodic", &[(0, Wiped), (1, Intact), (2, Wiped)]);
}

#[test]
fn five_nodes_lose_nothing_if_the_first_has_no_data() {
    restart(5, "always", &[(3, NoData), (1, Intact), (4, Intact), (0, Intact), (2, Intact)]);
}

/// Half of the directories are intact, because most guarantees concern clusters with little damage.
#[test]
#[ignore = "the suite endurance runs it; RESTART_SEEDS selects the sequences, such as 1-30"]
fn random_sequences() {
    let seeds = env::var("RESTART_SEEDS").unwrap_or_else(|_| "1-30".to_owned());
    let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
    for seed in first.parse::<usize>().unwrap()..=last.parse().unwrap() {
        let mut hasher = DefaultHasher::new();
        let mut random = || {
            seed.hash(&mut hasher);
            hasher.finish() as usize
        };
        let (factor, fsync) = ([2, 3, 5][seed % 3], ["always", "periodic"][seed % 2]);
        let draw = |node| (node, *[Stale, NoWal, NoData, Wiped].get(random() % 8).unwrap_or(&Intact));
        let mut order: Vec<_> = (0..factor.max(3)).map(draw).collect();
        order.sort_by_cached_key(|_| random());
        println!("seed {seed}: factor {factor}, fsync {fsync}, {order:?}");
        // If every directory is wiped, the nodes form a new cluster.
        if order.iter().any(|(_, directory)| *directory != Wiped) {
            restart(factor, fsync, &order);
        }
    }
}
