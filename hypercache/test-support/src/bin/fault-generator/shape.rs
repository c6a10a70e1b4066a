//! The deployment, its data and its load.

use std::collections::BTreeMap;
use std::fmt;

use crate::options::number;
use crate::random::Random;
use crate::values::RATIO_MAX;

pub const MB: u64 = 1 << 20;
pub const PAGE_BYTES: u64 = 28_000;

const TOPOLOGIES: &[&str] = &["standalone", "sharded", "sharded", "unsharded", "unsharded", "unsharded"];
const LARGE_TOPOLOGIES: &[&str] = &[
    "standalone",
    "standalone",
    "standalone",
    "standalone",
    "standalone",
    "sharded",
    "unsharded",
    "unsharded",
];
const MODES: &[&str] = &["disabled", "snapshot_only", "aof_only", "aof+snapshot", "aof+snapshot"];
pub const POLICIES: &[&str] = &[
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

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Size {
    /// Fixed overhead outweighs the data.
    #[default]
    Small,
    /// The data outweighs the overhead, and the nodes derive their limits from their cgroups.
    Large,
    /// The limits and the load of the compose file.
    Compose,
}

impl Size {
    pub fn parse(name: &str) -> Result<Self, String> {
        let sizes = [Self::Small, Self::Large, Self::Compose];
        sizes.into_iter().find(|size| size.name() == name).ok_or(format!("unknown size {name}"))
    }

    pub fn name(self) -> &'static str {
        self.choose("small", "large", "compose")
    }

    pub fn choose<T>(self, small: T, large: T, compose: T) -> T {
        match self {
            Self::Small => small,
            Self::Large => large,
            Self::Compose => compose,
        }
    }
}

#[derive(Clone)]
pub struct Shape {
    pub size: Size,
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
    /// Whether `loadgen history` and the transfers run too. The named store then exists, and is unsharded.
    pub has_history: bool,
    /// Whether a part of `max_memory` is the budget of another store. `fill` is then a percentage of the rest.
    pub has_budget: bool,
    pub spool_mb: u64,
    /// Written while each fault lasts, in addition to the steady rate.
    pub burst_mb: u64,
    pub rate_kb: u64,
    pub value_bytes: u64,
    pub memory_mb: u64,
    pub limit_mb: u64,
    /// `random` bytes, or `compressible` by about `ratio`.
    pub values: &'static str,
    pub ratio: u64,
    /// The setting `value_compression`, or `forced`.
    pub compression: &'static str,
    /// The numbered databases that the strings are spread over.
    pub databases: u64,
    /// The cgroup limit of one more start at the end, or 0.
    pub lowered_mb: u64,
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
    /// `forced` has the syntax that `Display` writes, and may leave out any setting. If it has any, then the values,
    /// their compression, the databases and the lowered limit are not drawn but have defaults. `history` and
    /// `budget` are never drawn.
    pub fn draw(random: &mut Random, size: Size, forced: &str) -> Result<Self, String> {
        let items = forced.split(',').filter(|item| !item.is_empty());
        let items: Vec<_> = items.map(|item| item.split_once('=').unwrap_or(("topology", item))).collect();
        let values = size.choose("random", "compressible", "random");
        let defaults = [
            ("values", values),
            ("ratio", "3"),
            ("compression", "auto"),
            ("databases", "1"),
            ("lowered", "0"),
        ];
        let defaults = defaults.into_iter().filter(|_| !items.is_empty());
        let mut choose = Chooser { random, forced: defaults.chain(items.iter().copied()).collect() };
        let shape = Self::choose(&mut choose, size)?;
        if let Some(key) = choose.forced.keys().next() {
            return Err(format!("a shape has no setting {key}"));
        }
        if shape.is_valid() { Ok(shape) } else { Err(format!("the shape {shape} is not valid")) }
    }

    /// The large size draws the shapes that take the most CPU time least often.
    fn choose(choose: &mut Chooser<'_>, size: Size) -> Result<Self, String> {
        let sized =
            |small: &'static [u64], large: &'static [u64], compose| size.choose(small, large, compose);
        let topology = choose.word("topology", size.choose(TOPOLOGIES, LARGE_TOPOLOGIES, TOPOLOGIES))?;
        let is_standalone = topology == "standalone";
        let factors: &[u64] = &[1, 1, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 5];
        let factors = if is_standalone { &[1] } else { sized(factors, &[1, 2, 2, 3, 3, 3], factors) };
        let factor = choose.number("factor", factors)?;
        let nodes = choose.number("nodes", &[if is_standalone { 1 } else { factor.max(3) }])?;
        let persistence = choose.word("persistence", MODES)?;
        let intervals = match persistence {
            "snapshot_only" => sized(&[1], &[10], &[10]),
            _ => sized(&[2, 300], &[20, 300, 300], &[20, 300]),
        };
        let fills: &[u64] = &[10, 30, 30, 60, 90, 100, 100, 100];
        let fill = choose.number("fill", sized(fills, &[30, 60, 90, 90, 100, 100, 100, 100], fills))?;
        let partitions = choose.number("partitions", sized(&[4, 4, 16], &[4, 16], &[16]))?;
        let fsync = choose.word("fsync", &["always", "always", "periodic", "periodic", "never"])?;
        let snapshot_seconds = choose.number("snapshots", intervals)?;
        let eviction = choose.word("eviction", &[POLICIES, size.choose(&[], &["none"; 4], &[])].concat())?;
        let orders: &[u64] = if fill <= 60 { &[0, 1] } else { &[0] };
        let has_history = choose.forced.remove("history").map_or(Ok(0), number)? != 0;
        let has_orders = choose.number("orders", sized(orders, &[0], orders))? != 0 || has_history;
        let spool_mb = choose.number("spool", &[0, 2, 4096])?;
        let burst_mb = choose.number("burst", sized(&[0, 0, 5], &[0, 0, 6], &[0, 6, 40]))?;
        // A cluster member's overhead outweighs its data in 128 MB.
        let limits: &[u64] =
            if is_standalone { &[128, 128, 128, 128, 128, 256, 256, 256, 256, 512] } else { &[256] };
        let limit_mb = choose.number("limit", sized(&[256], limits, &[512]))?;
        let ratios: &[u64] = match (limit_mb, is_standalone) {
            (..=128, true) => &[3, 5, 10],
            (..=256, true) => &[3, 3, 5],
            _ => &[3],
        };
        let can_lower = size == Size::Large && is_standalone && persistence != "disabled";
        let values = size.choose(1, 7, 1);
        Ok(Self {
            size,
            topology,
            nodes: nodes as usize,
            factor: factor as usize,
            partitions,
            persistence,
            fsync,
            snapshot_seconds,
            eviction,
            fill,
            has_orders,
            has_history,
            has_budget: choose.forced.remove("budget").map_or(Ok(0), number)? != 0,
            spool_mb,
            burst_mb,
            rate_kb: choose.number("rate", sized(&[200], &[1000], &[1000, 7000]))?,
            value_bytes: choose.number("value", sized(&[32_000], &[400, 800, PAGE_BYTES], &[1000]))?,
            memory_mb: choose.number("memory", &[size.choose(6, default_memory_mb(limit_mb), 320)])?,
            limit_mb,
            values: choose.word("values", &[vec!["random"], vec!["compressible"; values]].concat())?,
            compression: choose.word("compression", &["auto", "auto", "auto", "yes", "forced"])?,
            ratio: choose.number("ratio", sized(&[3], ratios, &[3]))?,
            databases: choose.number("databases", sized(&[1], &[1, 1, 4, 16], &[1]))?,
            lowered_mb: choose.number("lowered", &[0, if can_lower { (limit_mb / 2).max(96) } else { 0 }])?,
        })
    }

    fn is_valid(&self) -> bool {
        let has_default_limits = self.size == Size::Large && self.memory_mb == self.default_memory_mb();
        let can_lower = has_default_limits && !self.is_clustered() && self.is_persistent();
        (1..=self.nodes).contains(&self.factor)
            && if self.is_clustered() { self.nodes >= 3 } else { self.nodes == 1 }
            && (1..=100).contains(&self.fill)
            && (1..=MB).contains(&self.value_bytes)
            && self.memory_mb > 0
            && (2..=RATIO_MAX).contains(&self.ratio)
            // `orders` has the index of database 1.
            && (1..=if self.has_orders { 1 } else { 16 }).contains(&self.databases)
            && (self.lowered_mb == 0 || can_lower && self.lowered_mb < self.limit_mb)
    }

    /// The `max_memory` that a node derives from its cgroup.
    pub fn default_memory_mb(&self) -> u64 {
        default_memory_mb(self.limit_mb)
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

    /// Whether only keys with a TTL can be evicted.
    pub fn needs_ttls(&self) -> bool {
        self.eviction.starts_with("volatile")
    }

    /// Whether new keys cause evictions.
    pub fn evicts(&self) -> bool {
        self.fill == 100 && self.eviction != "none"
    }

    /// Whether keys without a TTL can be evicted.
    pub fn evicts_any_key(&self) -> bool {
        self.evicts() && !self.needs_ttls()
    }

    /// Whether `-OOM` is a correct reply.
    pub fn refuses(&self) -> bool {
        self.fill == 100 && self.eviction == "none"
    }
}

pub fn default_memory_mb(limit_mb: u64) -> u64 {
    (limit_mb * 3 / 4).saturating_sub(64).max(limit_mb / 4)
}

impl fmt::Display for Shape {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topology, nodes, factor, partitions, persistence, fsync, eviction, fill, .. } = self;
        let Self { snapshot_seconds, spool_mb, burst_mb, rate_kb, value_bytes, memory_mb, limit_mb, .. } =
            self;
        let Self { values, ratio, compression, databases, lowered_mb, .. } = self;
        let (orders, history) = (u8::from(self.has_orders), if self.has_history { ",history=1" } else { "" });
        let budget = if self.has_budget { ",budget=1" } else { "" };
        write!(
            formatter,
            "{topology},nodes={nodes},factor={factor},partitions={partitions},persistence={persistence},\
             fsync={fsync},snapshots={snapshot_seconds},eviction={eviction},fill={fill},orders={orders},\
             spool={spool_mb},burst={burst_mb},rate={rate_kb},value={value_bytes},memory={memory_mb},\
             limit={limit_mb},values={values},ratio={ratio},compression={compression},\
             databases={databases},lowered={lowered_mb}{history}{budget}"
        )
    }
}
