//! Whole clusters in a simulation (turmoil), in which time and the network are nothing but numbers: an hour takes seconds, and the same seed
//! leads to the same failures. All between the nodes is real but for the sockets: frames, greetings, gossip, consensus, leases.

mod chance;
mod disks;
mod ledger;
mod links;
mod node;
mod size;
mod traffic;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_persistence::disk::faulty::Tear;
use parking_lot::Mutex;
use rand::RngExt;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::seq::SliceRandom;
use turmoil::Sim;

use crate::metadata::USES_OLD_RULES;
use crate::simulation::disks::Damage;
use crate::simulation::ledger::Ledger;
use crate::simulation::node::Flaw;
use crate::simulation::node::Place;
use crate::simulation::node::STEP;
use crate::simulation::node::name;
use crate::simulation::traffic::Traffic;

/// How long clusters are tormented,
const TORMENT: Duration = Duration::from_secs(60);
/// and how long they may then take until all is well.
const RECOVERY: Duration = Duration::from_secs(60);
/// Clocks jump by so much at the most, in milliseconds.
const JUMP: i64 = 7_200_000;
/// The time at which clocks begin.
const NOON: u64 = 1_700_000_000_000;

/// What somebody may set `cluster.election_timeout` to while a node is down.
const TIMEOUTS: [Duration; 3] =
    [Duration::from_millis(400), Duration::from_millis(750), Duration::from_secs(3)];

/// What befalls a cluster.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The process ends.
    Killed,
    /// The machine loses its power: what was not synced is lost or torn.
    PowerLost,
    /// All machines do.
    AllPowerLost,
    /// It stops in order.
    Stopped,
    /// Nothing reaches the others, and nothing of them reaches it.
    Alone,
    /// Nothing reaches the others.
    Mute,
    /// Nothing of the others reaches it.
    Deaf,
    /// Nothing gets through between two nodes.
    Apart,
    /// What is sent arrives when the fault is over.
    Stalled,
    /// What it sends, and what is sent to it, takes long.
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

/// How a cluster is made.
struct Plan {
    nodes: usize,
    /// How many of them are there from the beginning.
    founders: usize,
    /// Longest time that a message takes.
    latency: Duration,
    factors: &'static [u8],
    partitions: usize,
    is_busy: bool,
    flaw: Option<Flaw>,
}

/// A cluster, and who torments it.
struct Tormentor<'a> {
    sim: Sim<'a>,
    places: Vec<Arc<Mutex<Place>>>,
    ledger: Arc<Mutex<Ledger>>,
    traffic: Arc<Traffic>,
    chance: StdRng,
}

impl Tormentor<'_> {
    fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut chance = StdRng::seed_from_u64(seed);
        let nodes = *[3, 3, 4, 5].choose(&mut chance).expect("there are several");
        let latency = Duration::from_millis(chance.random_range(1..20));
        let founders = if nodes > 3 && chance.random_bool(0.5) { nodes - 1 } else { nodes };
        let factors: &[u8] = if founders == 5 { &[1, 2, 3, 5] } else { &[1, 2, 3] };
        let plan = Plan { nodes, founders, latency, factors, partitions: 8, is_busy: true, flaw };
        Self::of(plan, seed, chance)
    }

    fn of(plan: Plan, seed: u64, chance: StdRng) -> Self {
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
        let place = |number| Place {
            number,
            nodes,
            founders,
            factors,
            partitions,
            is_busy,
            disk: Default::default(),
            clock: NOON,
            election_timeout: TIMEOUTS[1],
            flaw,
            is_to_stop: Arc::default(),
            is_well: Arc::default(),
            ledger: Arc::clone(&ledger),
            traffic: Arc::clone(&traffic),
        };
        let places: Vec<_> = (1..=nodes).map(|number| Arc::new(Mutex::new(place(number)))).collect();
        // All have their addresses before the first one looks for another.
        for number in 1..=nodes {
            sim.lookup(name(number));
        }
        for place in &places {
            let (number, place) = (place.lock().number, Arc::clone(place));
            sim.host(name(number), move || place.lock().clone().live());
        }
        Self { sim, places, ledger, traffic, chance }
    }

    fn tell(&self, what: &str) {
        self.ledger.lock().tell(self.sim.elapsed(), what);
    }

    /// Goes on until something is the case, or this time is over; whether it is.
    fn run(&mut self, time: Duration, is_over: impl Fn(&mut Self) -> bool) -> bool {
        let until = self.sim.elapsed() + time;
        while self.sim.elapsed() < until {
            self.sim.step().expect("no node fails by itself");
            let ledger = self.ledger.lock();
            if let Some(broken) = &ledger.broken {
                panic!("{broken}\n{}", ledger.story());
            }
            drop(ledger);
            if is_over(self) {
                return true;
            }
        }
        false
    }

    /// Whether all nodes serve, with all copies and by the same map.
    fn is_well(&mut self) -> bool {
        let mut versions = self.places.iter().map(|place| *place.lock().is_well.lock());
        let first = versions.next().flatten();
        first.is_some() && versions.all(|version| version == first)
    }

    fn kill(&mut self, node: usize, tear: Tear) {
        self.sim.crash(name(node));
        let mut place = self.places[node - 1].lock();
        place.disk = place.disk.crash(tear);
        if place.flaw == Some(Flaw::Forgets) {
            place.disk.edit(Path::new("/cluster/consensus.log"), Vec::clear);
            // With format 1 the node does not notice, and keeps its identity.
            place.disk.edit(Path::new("/cluster/identity.json"), |bytes| {
                let mut identity: serde_json::Value = serde_json::from_slice(bytes).expect("it is JSON");
                identity["format"] = 1.into();
                *bytes = identity.to_string().into_bytes();
            });
        }
        let damage = [None, None, Some(Damage::Stale(self.chance.random_range(1..20))), Some(Damage::Wiped)];
        let damage = damage.choose(&mut self.chance).copied().flatten().filter(|_| tear != Tear::Nothing);
        self.ledger.lock().disks.stop(node, damage);
        let jump = if self.chance.random_bool(0.3) { self.chance.random_range(-JUMP..JUMP) } else { 1000 };
        place.clock = place.clock.saturating_add_signed(jump);
        if self.chance.random_bool(0.2) {
            place.election_timeout = *TIMEOUTS.choose(&mut self.chance).expect("there are several");
        }
        place.is_to_stop = Arc::default();
        *place.is_well.lock() = None;
    }

    fn tear(&mut self) -> Tear {
        let seed = self.chance.random();
        *[Tear::All, Tear::Tails(seed), Tear::Sectors(seed)]
            .choose(&mut self.chance)
            .expect("there are several")
    }

    /// Lets something fail, and go on.
    fn torment(&mut self) {
        let fault = *FAULTS.choose(&mut self.chance).expect("there are several");
        let nodes = self.places.len();
        let node = self.chance.random_range(1..=nodes);
        let others: Vec<usize> = (1..=nodes).filter(|other| *other != node).collect();
        let other = *others.choose(&mut self.chance).expect("there are others");
        let time = Duration::from_millis(self.chance.random_range(10..6000));
        self.tell(&format!("{fault:?}: node {node} ({other}) for {time:?}"));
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
                let is_to_stop = Arc::<AtomicBool>::clone(&self.places[node - 1].lock().is_to_stop);
                is_to_stop.store(true, Relaxed);
                let has_stopped = self.run(Duration::from_secs(30), {
                    let me = me.clone();
                    move |all| !all.sim.is_host_running(me.clone())
                });
                assert!(has_stopped, "node {node} does not stop\n{}", self.ledger.lock().story());
                self.kill(node, Tear::Nothing);
            }
            Fault::Alone => them.iter().for_each(|other| self.sim.partition(me.clone(), other.clone())),
            Fault::Mute => them.iter().for_each(|other| self.sim.partition_oneway(me.clone(), other.clone())),
            Fault::Deaf => them.iter().for_each(|other| self.sim.partition_oneway(other.clone(), me.clone())),
            Fault::Apart => self.sim.partition(me.clone(), name(other)),
            Fault::Stalled => them.iter().for_each(|other| self.sim.hold(me.clone(), other.clone())),
            Fault::Slow => {
                let latency = Duration::from_millis(self.chance.random_range(20..400));
                them.iter().for_each(|other| self.sim.set_link_latency(me.clone(), other.clone(), latency));
            }
        }
        self.run(time, |_| false);
        self.tell("it is over");
        for other in &them {
            self.sim.release(me.clone(), other.clone());
            self.sim.repair(me.clone(), other.clone());
            self.sim.set_link_latency(me.clone(), other.clone(), Duration::from_millis(2));
        }
        let mut order: Vec<usize> = (1..=nodes).collect();
        order.shuffle(&mut self.chance);
        for node in order {
            if !self.sim.is_host_running(name(node)) {
                self.sim.bounce(name(node));
                // So that after a power cut the nodes start in any order, some of them long after the others.
                let delay = Duration::from_millis(self.chance.random_range(0..50_u64).pow(2));
                self.run(delay, |_| false);
            }
        }
        // Often before all is well.
        let pause = Duration::from_millis(self.chance.random_range(0..4000));
        self.run(pause, |_| false);
    }
}

/// Torments a cluster by a seed; how much there was to look at.
fn simulate(seed: u64, flaw: Option<Flaw>) -> String {
    USES_OLD_RULES.set(flaw == Some(Flaw::OldRecovery));
    let mut cluster = Tormentor::new(seed, flaw);
    let has_formed = cluster.run(RECOVERY, Tormentor::is_well);
    assert!(has_formed, "it does not form\n{}", cluster.ledger.lock().story());
    while cluster.sim.elapsed() < TORMENT {
        cluster.torment();
    }
    cluster.ledger.lock().is_calm = true;
    let is_well = cluster.run(RECOVERY, Tormentor::is_well);
    if !is_well {
        cluster.ledger.lock().is_asked = true;
        cluster.run(2 * STEP, |_| false);
    }
    assert!(is_well, "it does not recover\n{}", cluster.ledger.lock().story());
    let ledger = cluster.ledger.lock();
    ledger.counts()
}

/// Runs by itself, so that nothing else draws from the same chance. `SIMULATION_SEED=7 cargo test -p hypercache-cluster one_simulation -- --ignored`
/// does again what the seed 7 has done.
#[test]
#[ignore = "it needs a seed, and a process of its own"]
fn one_simulation() {
    let seed = chance::seed().expect("SIMULATION_SEED has a number");
    if let Some(nodes) = size::nodes() {
        return println!("{SUMMARY}{}", size::measure(seed, nodes));
    }
    let flaw = std::env::var(FLAW).ok();
    let flaw = flaw.and_then(|word| Flaw::ALL.into_iter().find(|flaw| format!("{flaw:?}") == word));
    println!("{SUMMARY}{}", simulate(seed, flaw));
}

/// The variable that has what nodes do wrong.
const FLAW: &str = "SIMULATION_FLAW";
/// What comes before the counts in what a simulation prints.
const SUMMARY: &str = "simulated: ";

/// What a process has told that went through this seed.
fn run_alone(seed: u64, flaw: Option<Flaw>) -> Result<String, String> {
    run_with(seed, (FLAW, flaw.map_or_else(String::new, |flaw| format!("{flaw:?}"))))
}

/// As `run_alone`, with something else in a variable.
fn run_with(seed: u64, (variable, value): (&str, String)) -> Result<String, String> {
    let program = std::env::current_exe().expect("the system knows it");
    let test = concat!(module_path!(), "::one_simulation").split_once("::").expect("it is in a crate").1;
    let ended = Command::new(program)
        .args([test, "--exact", "--ignored", "--nocapture"])
        .env(chance::SEED, seed.to_string())
        .env(variable, value)
        .output()
        .expect("the program can be started");
    let told = String::from_utf8_lossy(&ended.stdout) + String::from_utf8_lossy(&ended.stderr);
    let summary = told.lines().find_map(|line| line.split_once(SUMMARY)).map(|(_, counts)| counts.to_owned());
    summary.filter(|_| ended.status.success()).ok_or_else(|| format!("SIMULATION_SEED={seed}\n{told}"))
}

/// The seeds that are tried: those of `SIMULATION_SEEDS`, such as `1-500`, or a few.
fn seeds() -> std::ops::RangeInclusive<u64> {
    let Ok(range) = std::env::var("SIMULATION_SEEDS") else { return 1..=4 };
    let (first, last) = range.split_once('-').expect("the first seed, -, the last one");
    first.parse().expect("a number")..=last.parse().expect("a number")
}

#[test]
fn clusters_keep_their_word_whatever_befalls_them() {
    let seeds = Mutex::new(seeds());
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = { seeds.lock().next() } {
                    match run_alone(seed, None) {
                        Ok(counts) => println!("seed {seed}: {counts}"),
                        Err(told) => {
                            let reason = told.lines().skip_while(|line| !line.contains("panicked at")).nth(1);
                            println!("seed {seed}: {}", reason.unwrap_or_default());
                            failures.lock().push(told);
                        }
                    }
                }
            });
        }
    });
    let failures = failures.into_inner();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "a seed is reproducible only with getrandom(2)")]
fn the_same_seed_leads_to_the_same() {
    assert_eq!(run_alone(1, None), run_alone(1, None));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "a seed is reproducible only with getrandom(2)")]
fn what_nodes_do_wrong_is_found() {
    for (flaw, found) in Flaw::ALL.into_iter().zip([
        "answer for",
        "was done 2 times",
        "has another version",
        "lacks acknowledged writes",
    ]) {
        // With some seeds, an assertion in openraft fails before the simulation's own check can.
        // Each run takes seconds, and the low seeds do not expose `Forgets`.
        let first = if matches!(flaw, Flaw::Forgets) { 13 } else { 1 };
        let mut failures = (first..first + 20).filter_map(|seed| run_alone(seed, Some(flaw)).err());
        assert!(failures.any(|output| output.contains(found)), "no seed reports {flaw:?} as {found:?}");
    }
}
