//! Deterministic simulation of whole clusters (turmoil). Time and the network are simulated, so an hour takes seconds
//! and a seed reproduces its failures. Everything above the sockets is real: framing, handshakes, gossip, Raft and
//! leases.

mod disks;
mod ledger;
mod links;
mod node;
mod seeded_random;
mod size;
mod traffic;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_fixtures::faulty_disk::Tear;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use turmoil::Sim;

use crate::metadata::USES_OLD_RULES;
use crate::simulation::disks::Damage;
use crate::simulation::ledger::Ledger;
use crate::simulation::node::{InjectedBug, NodeSetup, STEP, name};
use crate::simulation::traffic::Traffic;

/// How long faults are injected.
const FAULT_PERIOD: Duration = Duration::from_secs(60);
/// How long the cluster may then take to become healthy.
const RECOVERY: Duration = Duration::from_secs(60);
/// The largest clock jump, in milliseconds.
const JUMP: i64 = 7_200_000;
/// The initial time of all clocks.
const START_TIME: u64 = 1_700_000_000_000;

/// The values that `cluster.election_timeout` may change to while a node is down.
const TIMEOUTS: [Duration; 3] =
    [Duration::from_millis(400), Duration::from_millis(750), Duration::from_secs(3)];

/// An injected fault.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The process is killed.
    Killed,
    /// The machine loses power: unsynced writes are lost or torn.
    PowerLost,
    /// All machines lose power.
    AllPowerLost,
    /// One, two or all nodes shut down cleanly, together or one after the other.
    Stopped,
    /// The node is partitioned from all others.
    Alone,
    /// The node's outgoing messages are dropped.
    Mute,
    /// The node's incoming messages are dropped.
    Deaf,
    /// Two nodes are partitioned from each other.
    Apart,
    /// The node's messages are held until the fault ends.
    Stalled,
    /// The node's links have high latency.
    Slow,
}

const FAULTS: [Fault; 10] = [
    Fault::Killed,
    Fault::PowerLost,
    Fault::AllPowerLost,
    Fault::Stopped,
    Fault::Alone,
    Fault::Mute,
    Fault::Deaf,
    Fault::Apart,
    Fault::Stalled,
    Fault::Slow,
];

/// The parameters of a simulated cluster.
struct Plan {
    nodes: usize,
    /// The number of nodes that form the cluster.
    founders: usize,
    /// The maximum message latency.
    latency: Duration,
    factors: &'static [u8],
    partitions: usize,
    is_busy: bool,
    flaw: Option<InjectedBug>,
}

/// A simulated cluster and its fault injector.
struct Simulation<'a> {
    sim: Sim<'a>,
    setups: Vec<Arc<Mutex<NodeSetup>>>,
    ledger: Arc<Mutex<Ledger>>,
    traffic: Arc<Traffic>,
    rng: StdRng,
}

impl Simulation<'_> {
    fn new(seed: u64, flaw: Option<InjectedBug>) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let nodes = *[3, 3, 4, 5].choose(&mut rng).expect("the list is not empty");
        let latency = Duration::from_millis(rng.random_range(1..20));
        let founders = if nodes > 3 && rng.random_bool(0.5) { nodes - 1 } else { nodes };
        let factors: &[u8] = if founders == 5 { &[1, 2, 3, 5] } else { &[1, 2, 3] };
        let plan = Plan { nodes, founders, latency, factors, partitions: 8, is_busy: true, flaw };
        Self::of(plan, seed, rng)
    }

    fn of(plan: Plan, seed: u64, rng: StdRng) -> Self {
        let Plan { nodes, founders, latency, factors, partitions, is_busy, flaw } = plan;
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(STEP)
            .simulation_duration(Duration::MAX)
            .min_message_latency(Duration::ZERO)
            .max_message_latency(latency)
            .tcp_capacity(1 << 16)
            .udp_capacity(1 << 16)
            .enable_random_order()
            .build();
        let ledger = Arc::<Mutex<Ledger>>::default();
        let traffic = Arc::<Traffic>::default();
        let setup = |number| NodeSetup {
            number,
            nodes,
            founders,
            factors,
            partitions,
            is_busy,
            disk: Default::default(),
            clock: START_TIME,
            election_timeout: TIMEOUTS[1],
            flaw,
            must_stop: Arc::default(),
            is_healthy: Arc::default(),
            ledger: Arc::clone(&ledger),
            traffic: Arc::clone(&traffic),
        };
        let setups: Vec<_> = (1..=nodes).map(|number| Arc::new(Mutex::new(setup(number)))).collect();
        // Assign all addresses before any node resolves one.
        for number in 1..=nodes {
            sim.lookup(name(number));
        }
        for setup in &setups {
            let (number, setup) = (setup.lock().number, Arc::clone(setup));
            sim.host(name(number), move || setup.lock().clone().live());
        }
        Self { sim, setups, ledger, traffic, rng }
    }

    fn record(&self, what: &str) {
        self.ledger.lock().record(self.sim.elapsed(), what);
    }

    /// Runs until `is_over` returns true or the time has passed. Returns whether `is_over` ended the run.
    fn run(&mut self, time: Duration, is_over: impl Fn(&mut Self) -> bool) -> bool {
        let until = self.sim.elapsed() + time;
        while self.sim.elapsed() < until {
            self.sim.step().expect("no simulated node returns an error");
            let ledger = self.ledger.lock();
            if let Some(broken) = &ledger.broken {
                panic!("{broken}\n{}", ledger.recent_events());
            }
            drop(ledger);
            if is_over(self) {
                return true;
            }
        }
        false
    }

    /// Whether all nodes serve with the same map, and no replica is missing.
    fn is_healthy(&mut self) -> bool {
        let mut versions = self.setups.iter().map(|setup| *setup.lock().is_healthy.lock());
        let first = versions.next().flatten();
        first.is_some() && versions.all(|version| version == first)
    }

    fn kill(&mut self, node: usize, tear: Tear) {
        self.sim.crash(name(node));
        let mut setup = self.setups[node - 1].lock();
        setup.disk = setup.disk.crash(tear);
        if setup.flaw == Some(InjectedBug::Forgets) {
            setup.disk.edit(Path::new("/cluster/consensus.log"), Vec::clear);
            // With identity format 1, the node does not notice the loss of its log, and keeps its ID.
            setup.disk.edit(Path::new("/cluster/identity.json"), |bytes| {
                let mut identity: serde_json::Value =
                    serde_json::from_slice(bytes).expect("the identity file is JSON");
                identity["format"] = 1.into();
                *bytes = identity.to_string().into_bytes();
            });
        }
        let damage = [None, None, Some(Damage::Stale(self.rng.random_range(1..20))), Some(Damage::Wiped)];
        let damage = damage.choose(&mut self.rng).copied().flatten().filter(|_| tear != Tear::Nothing);
        self.ledger.lock().disks.stop(node, damage);
        let jump = if self.rng.random_bool(0.3) { self.rng.random_range(-JUMP..JUMP) } else { 1000 };
        setup.clock = setup.clock.saturating_add_signed(jump);
        if self.rng.random_bool(0.2) {
            setup.election_timeout = *TIMEOUTS.choose(&mut self.rng).expect("the list is not empty");
        }
        setup.must_stop = Arc::default();
        *setup.is_healthy.lock() = None;
    }

    fn stop(&mut self, nodes: &[usize]) {
        for node in nodes {
            self.setups[node - 1].lock().must_stop.store(true, Relaxed);
            let delay = Duration::from_millis(self.rng.random_range(0..8_u64).pow(3));
            self.run(delay, |_| false);
        }
        for &node in nodes {
            let has_stopped = self.run(Duration::from_secs(30), |all| !all.sim.is_host_running(name(node)));
            assert!(has_stopped, "node {node} does not stop\n{}", self.ledger.lock().recent_events());
            self.kill(node, Tear::Nothing);
        }
    }

    fn tear(&mut self) -> Tear {
        let seed = self.rng.random();
        *[Tear::All, Tear::Tails(seed), Tear::Sectors(seed)]
            .choose(&mut self.rng)
            .expect("the list is not empty")
    }

    /// Injects one fault and then repairs it.
    fn inject_fault(&mut self) {
        let fault = *FAULTS.choose(&mut self.rng).expect("the list is not empty");
        let nodes = self.setups.len();
        let node = self.rng.random_range(1..=nodes);
        let others: Vec<usize> = (1..=nodes).filter(|other| *other != node).collect();
        let other = *others.choose(&mut self.rng).expect("there are other nodes");
        let time = Duration::from_millis(self.rng.random_range(10..6000));
        self.record(&format!("{fault:?}: node {node} ({other}) for {time:?}"));
        let (me, them) = (name(node), others.iter().map(|other| name(*other)).collect::<Vec<_>>());
        match fault {
            Fault::Killed => self.kill(node, Tear::Nothing),
            Fault::PowerLost => {
                let tear = self.tear();
                self.kill(node, tear);
            }
            Fault::AllPowerLost => {
                let tear = self.tear();
                (1..=nodes).for_each(|node| self.kill(node, tear));
            }
            Fault::Stopped => {
                let mut stopped = [vec![node], others.clone()].concat();
                stopped.truncate(*[1, 1, 2, nodes].choose(&mut self.rng).expect("the list is not empty"));
                self.stop(&stopped);
            }
            Fault::Alone => them.iter().for_each(|other| self.sim.partition(me.clone(), other.clone())),
            Fault::Mute => them.iter().for_each(|other| self.sim.partition_oneway(me.clone(), other.clone())),
            Fault::Deaf => them.iter().for_each(|other| self.sim.partition_oneway(other.clone(), me.clone())),
            Fault::Apart => self.sim.partition(me.clone(), name(other)),
            Fault::Stalled => them.iter().for_each(|other| self.sim.hold(me.clone(), other.clone())),
            Fault::Slow => {
                let latency = Duration::from_millis(self.rng.random_range(20..400));
                them.iter().for_each(|other| self.sim.set_link_latency(me.clone(), other.clone(), latency));
            }
        }
        self.run(time, |_| false);
        self.record("the fault has ended");
        for other in &them {
            self.sim.release(me.clone(), other.clone());
            self.sim.repair(me.clone(), other.clone());
            self.sim.set_link_latency(me.clone(), other.clone(), Duration::from_millis(2));
        }
        let mut order: Vec<usize> = (1..=nodes).collect();
        order.shuffle(&mut self.rng);
        for node in order {
            if !self.sim.is_host_running(name(node)) {
                self.sim.bounce(name(node));
                // The random delay makes the nodes start in any order after a power loss, some long after the others.
                let delay = Duration::from_millis(self.rng.random_range(0..50_u64).pow(2));
                self.run(delay, |_| false);
            }
        }
        // This pause is often too short for a full recovery.
        let pause = Duration::from_millis(self.rng.random_range(0..4000));
        self.run(pause, |_| false);
    }
}

/// Runs one simulation and returns its statistics.
fn simulate(seed: u64, flaw: Option<InjectedBug>) -> String {
    USES_OLD_RULES.set(flaw == Some(InjectedBug::OldRecovery));
    let mut cluster = Simulation::new(seed, flaw);
    let has_formed = cluster.run(RECOVERY, Simulation::is_healthy);
    assert!(has_formed, "the cluster does not form\n{}", cluster.ledger.lock().recent_events());
    while cluster.sim.elapsed() < FAULT_PERIOD {
        cluster.inject_fault();
    }
    cluster.ledger.lock().is_settling = true;
    let is_healthy = cluster.run(RECOVERY, Simulation::is_healthy);
    if !is_healthy {
        cluster.ledger.lock().dumps_state = true;
        cluster.run(2 * STEP, |_| false);
    }
    assert!(is_healthy, "the cluster does not recover\n{}", cluster.ledger.lock().recent_events());
    let ledger = cluster.ledger.lock();
    ledger.counts()
}

/// One of the three stops is the Raft leader's. The time is simulated.
#[test]
fn a_stopping_node_is_marked_down_long_before_its_lease_would_expire() {
    let latency = Duration::from_millis(2);
    let plan =
        Plan { nodes: 3, founders: 3, latency, factors: &[3], partitions: 2, is_busy: false, flaw: None };
    let mut cluster = Simulation::of(plan, 1, StdRng::seed_from_u64(1));
    for node in 1..=3 {
        assert!(cluster.run(RECOVERY, Simulation::is_healthy));
        cluster.setups[node - 1].lock().must_stop.store(true, Relaxed);
        let is_down = cluster.run(TIMEOUTS[1] / 3, |all| all.ledger.lock().nodes_down() == 1);
        assert!(is_down, "node {node} is still up");
        cluster.stop(&[node]);
        cluster.sim.bounce(name(node));
    }
}

/// Needs its own process, so that nothing else consumes the seeded randomness.
/// `SIMULATION_SEED=7 cargo test -p hypercache-cluster one_simulation -- --ignored` reproduces seed 7.
#[test]
#[ignore = "the other simulations start it in its own process"]
fn one_simulation() {
    let Some(seed) = seeded_random::seed() else {
        return println!("{}", run_alone(1, None).unwrap_or_else(|output| panic!("{output}")));
    };
    if let Some(nodes) = size::nodes() {
        return println!("{SUMMARY}{}", size::measure(seed, nodes));
    }
    let flaw = std::env::var(FLAW).ok();
    let flaw = flaw.and_then(|word| InjectedBug::ALL.into_iter().find(|flaw| format!("{flaw:?}") == word));
    println!("{SUMMARY}{}", simulate(seed, flaw));
}

/// The environment variable that selects an injected bug.
const FLAW: &str = "SIMULATION_FLAW";
/// The prefix of a simulation's statistics in its output.
const SUMMARY: &str = "simulated: ";

/// Runs a seed in a child process. Returns its statistics, or its output if it fails.
fn run_alone(seed: u64, flaw: Option<InjectedBug>) -> Result<String, String> {
    run_with(seed, (FLAW, flaw.map_or_else(String::new, |flaw| format!("{flaw:?}"))))
}

/// Like `run_alone`, with any environment variable.
fn run_with(seed: u64, (variable, value): (&str, String)) -> Result<String, String> {
    let program = std::env::current_exe().expect("the test binary has a path");
    let test = concat!(module_path!(), "::one_simulation")
        .split_once("::")
        .expect("a module path starts with its crate")
        .1;
    let ended = Command::new(program)
        .args([test, "--exact", "--ignored", "--nocapture"])
        .env(seeded_random::SEED, seed.to_string())
        .env(variable, value)
        .output()
        .expect("the test binary starts");
    let output = String::from_utf8_lossy(&ended.stdout) + String::from_utf8_lossy(&ended.stderr);
    let summary =
        output.lines().find_map(|line| line.split_once(SUMMARY)).map(|(_, counts)| counts.to_owned());
    summary.filter(|_| ended.status.success()).ok_or_else(|| format!("SIMULATION_SEED={seed}\n{output}"))
}

/// The seeds in `SIMULATION_SEEDS`, such as `1-500`, or a few by default.
fn seeds() -> std::ops::RangeInclusive<u64> {
    let Ok(range) = std::env::var("SIMULATION_SEEDS") else { return 1..=4 };
    let (first, last) = range.split_once('-').expect("SIMULATION_SEEDS is FIRST-LAST");
    first.parse().expect("a number")..=last.parse().expect("a number")
}

#[test]
#[ignore = "too slow for `cargo test`"]
fn clusters_keep_their_guarantees_under_random_faults() {
    let seeds = Mutex::new(seeds());
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = { seeds.lock().next() } {
                    match run_alone(seed, None) {
                        Ok(counts) => println!("seed {seed}: {counts}"),
                        Err(output) => {
                            let reason =
                                output.lines().skip_while(|line| !line.contains("panicked at")).nth(1);
                            println!("seed {seed}: {}", reason.unwrap_or_default());
                            failures.lock().push(output);
                        }
                    }
                }
            });
        }
    });
    let failures = failures.into_inner();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A seed is reproducible only with getrandom(2).
#[test]
#[cfg(target_os = "linux")]
#[ignore = "too slow for `cargo test`"]
fn a_seed_is_reproducible() {
    assert_eq!(run_alone(1, None), run_alone(1, None));
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "too slow for `cargo test`"]
fn injected_bugs_are_detected() {
    for (flaw, found) in InjectedBug::ALL.into_iter().zip([
        "both serve",
        "ran 2 times",
        "has another version",
        "lacks acknowledged writes",
    ]) {
        // With some seeds, an assertion in openraft fails before the simulation's own check can.
        // Each run takes seconds, and the low seeds do not expose `Forgets`.
        let first = if matches!(flaw, InjectedBug::Forgets) { 13 } else { 1 };
        let mut failures = (first..first + 20).filter_map(|seed| run_alone(seed, Some(flaw)).err());
        assert!(failures.any(|output| output.contains(found)), "no seed reports {flaw:?} as {found:?}");
    }
}
