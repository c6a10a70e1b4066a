//! The deployment, its data and its load.

use std::collections::BTreeMap;
use std::fmt;

use crate::options::number;
use crate::random::Random;

pub const MB: u64 = 1 << 20;

const TOPOLOGIES: &[&str] = &["standalone", "sharded", "sharded", "unsharded", "unsharded", "unsharded"];
const MODES: &[&str] = &["disabled", "snapshot_only", "aof_only", "aof+snapshot", "aof+snapshot"];
const POLICIES: &[&str] = &[
    "none",
    "none",
    "lru",
    "lru",
    "lru",
    "lfu",
    "random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
];

#[derive(Clone)]
pub struct Shape {
    pub topology: &'static str,
    pub nodes: usize,
    pub factor: usize,
    pub partitions: u64,
    pub persistence: &'static str,
    pub fsync: &'static str,
    pub snapshot_seconds: u64,
    pub eviction: &'static str,
    /// The data, in percent of `max_memory`. At 100, the fill goes on until the store evicts or refuses.
    pub fill: u64,
    /// Whether there is a second, named store.
    pub has_orders: bool,
    pub spool_mb: u64,
    /// Written while each fault lasts, in addition to the steady rate.
    pub burst_mb: u64,
    pub rate_kb: u64,
    pub value_bytes: u64,
    pub memory_mb: u64,
    pub limit_mb: u64,
    /// `random` bytes, or `compressible` to about a third.
    pub values: &'static str,
    /// The setting `value_compression`, or `forced`.
    pub compression: &'static str,
}

/// Takes each setting from the command line, or else at random.
struct Chooser<'a> {
    random: &'a mut Random,
    forced: BTreeMap<&'a str, &'a str>,
}

impl Chooser<'_> {
    fn word(&mut self, key: &str, choices: &[&'static str]) -> Result<&'static str, String> {
        let drawn = self.random.pick(choices);
        let Some(forced) = self.forced.remove(key) else { return Ok(drawn) };
        choices.iter().copied().find(|choice| *choice == forced).ok_or(format!("unknown {key} {forced}"))
    }

    fn number(&mut self, key: &str, choices: &[u64]) -> Result<u64, String> {
        let drawn = self.random.pick(choices);
        self.forced.remove(key).map_or(Ok(drawn), number)
    }
}

impl Shape {
    /// `forced` has the syntax that `Display` writes, and may leave out any setting. Unless it is empty, it gets
    /// random values and the default compression if it names no others.
    pub fn draw(random: &mut Random, is_compose: bool, forced: &str) -> Result<Self, String> {
        let items = forced.split(',').filter(|item| !item.is_empty());
        let items = items.map(|item| item.split_once('=').unwrap_or(("topology", item)));
        let defaults =
            [("values", "random"), ("compression", "auto")].into_iter().filter(|_| !forced.is_empty());
        let forced = defaults.chain(items).collect();
        let mut choose = Chooser { random, forced };
        let sized = |small: &'static [u64], compose: &'static [u64]| if is_compose { compose } else { small };

        let topology = choose.word("topology", TOPOLOGIES)?;
        let is_standalone = topology == "standalone";
        let factors: &[u64] = if is_standalone { &[1] } else { &[1, 1, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 5] };
        let factor = choose.number("factor", factors)?;
        let nodes = choose.number("nodes", &[if is_standalone { 1 } else { factor.max(3) }])?;
        let persistence = choose.word("persistence", MODES)?;
        let intervals: &[u64] =
            if persistence == "snapshot_only" { sized(&[1], &[10]) } else { sized(&[2, 300], &[20, 300]) };
        let fill = choose.number("fill", &[10, 30, 30, 60, 90, 100, 100, 100])?;
        let shape = Self {
            topology,
            nodes: nodes as usize,
            factor: factor as usize,
            partitions: choose.number("partitions", sized(&[4, 4, 16], &[16]))?,
            persistence,
            fsync: choose.word("fsync", &["always", "always", "periodic", "periodic", "never"])?,
            snapshot_seconds: choose.number("snapshots", intervals)?,
            eviction: choose.word("eviction", POLICIES)?,
            fill,
            has_orders: choose.number("orders", if fill <= 60 { &[0, 1] } else { &[0] })? != 0,
            spool_mb: choose.number("spool", &[0, 2, 4096])?,
            burst_mb: choose.number("burst", sized(&[0, 0, 5], &[0, 6, 40]))?,
            rate_kb: choose.number("rate", sized(&[200], &[1000, 7000]))?,
            value_bytes: choose.number("value", sized(&[32_000], &[1000]))?,
            memory_mb: choose.number("memory", sized(&[6], &[320]))?,
            limit_mb: choose.number("limit", sized(&[256], &[512]))?,
            values: choose.word("values", &["random", "compressible"])?,
            compression: choose.word("compression", &["auto", "auto", "auto", "yes", "forced"])?,
        };
        if let Some(key) = choose.forced.keys().next() {
            return Err(format!("a shape has no setting {key}"));
        }
        let is_valid = (1..=nodes).contains(&factor)
            && if is_standalone { nodes == 1 } else { nodes >= 3 }
            && (1..=100).contains(&fill)
            && (1..=MB).contains(&shape.value_bytes)
            && shape.memory_mb > 0;
        if is_valid { Ok(shape) } else { Err(format!("the shape {shape} is not valid")) }
    }

    pub fn is_clustered(&self) -> bool {
        self.topology != "standalone"
    }

    pub fn is_sharded(&self) -> bool {
        self.topology == "sharded"
    }

    pub fn has_wal(&self) -> bool {
        self.persistence.starts_with("aof")
    }

    pub fn is_persistent(&self) -> bool {
        self.persistence != "disabled"
    }

    pub fn is_compressible(&self) -> bool {
        self.values == "compressible"
    }

    /// Whether new keys cause evictions.
    pub fn evicts(&self) -> bool {
        self.fill == 100 && self.eviction != "none"
    }

    /// Whether keys without a TTL can be evicted.
    pub fn evicts_any_key(&self) -> bool {
        self.evicts() && !self.eviction.starts_with("volatile")
    }

    /// Whether `-OOM` is a correct reply.
    pub fn refuses(&self) -> bool {
        self.fill == 100 && self.eviction == "none"
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topology, nodes, factor, partitions, persistence, fsync, eviction, fill, .. } = self;
        let Self { snapshot_seconds, spool_mb, burst_mb, rate_kb, value_bytes, memory_mb, limit_mb, .. } =
            self;
        let (orders, values, compression) = (u8::from(self.has_orders), self.values, self.compression);
        write!(
            formatter,
            "{topology},nodes={nodes},factor={factor},partitions={partitions},persistence={persistence},\
             fsync={fsync},snapshots={snapshot_seconds},eviction={eviction},fill={fill},orders={orders},\
             spool={spool_mb},burst={burst_mb},rate={rate_kb},value={value_bytes},memory={memory_mb},\
             limit={limit_mb},values={values},compression={compression}"
        )
    }
}
