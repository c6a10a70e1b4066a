//! The built-in scenarios. Flags override their settings.

use std::sync::Arc;
use std::time::Duration;

use crate::incident;
use crate::keys::{KeyChoice, KeyPattern};
use crate::ledger::Strictness;
use crate::operation::Mix;
use crate::prepare::DedicatedStore;
use crate::recording::Recording;
use crate::values::{Ttl, ValueSize};

/// The requests per second of a scenario with `rate_share` 1, unless `--rate` is given.
pub const RATE_DEFAULT: u64 = 1_000;

/// The most connections that a replay uses, unless `--connections` is given.
const REPLAY_CONNECTIONS_MAX: usize = 50;

/// Each scenario's name and description.
pub const ALL: &[(&str, &str)] = &[
    ("steady", "reads and writes of small values with skewed key popularity (default)"),
    ("web-sessions", "sessions of about 1 KB; every read refreshes the TTL"),
    ("page-cache", "pages of about 8 KB with a TTL, highly skewed popularity and some misses"),
    ("rate-limit", "expiring counters: increments and TTL lookups"),
    ("leaderboard", "sorted sets: score updates, top-10 queries and rank lookups"),
    ("queue", "job queues on lists: producers push, consumers block"),
    ("pubsub", "pub/sub with 10 subscribers; measures delivery latency"),
    ("semantic-cache", "answers with vectors, and searches for the nearest one"),
    ("hot-key", "90% of requests go to one key"),
    ("expiry-storm", "all keys expire at the same moment, every 10 seconds"),
    ("eviction-pressure", "a 16 MB store with a working set 10 times that size"),
    ("big-values", "values from 64 KB to 1 MB"),
    ("scan", "full keyspace scans alongside reads and writes"),
    ("failover", "verified reads and writes; stop a node during the run to measure failover"),
    ("write-heavy", "mostly writes: single and batched sets, appends, increments and deletes"),
    (
        "errors",
        "normal traffic with deliberate errors: wrong type, not a number, unknown command, script or user",
    ),
    (incident::tour::NAME, "twelve minutes of a shop's traffic, with five incidents and their remedies"),
];

/// The scenario names, for error messages.
pub fn names() -> String {
    let incidents = incident::ALL.iter().map(|(name, ..)| *name);
    ALL.iter().map(|(name, _)| *name).chain(incidents).collect::<Vec<_>>().join(", ")
}

/// A scenario's defaults, before flags are applied.
#[derive(Debug, Clone)]
pub struct Draft {
    pub name: &'static str,
    pub mix: Mix,
    /// `None` if the scenario is not available over HTTP.
    pub http_mix: Option<Mix>,
    pub key_pattern: KeyPattern,
    pub keys: u64,
    pub key_dist: KeyChoice,
    pub miss_ratio: f64,
    pub value_size: ValueSize,
    pub ttl: Ttl,
    /// Keys per `MGET` or `MSET`.
    pub batch: usize,
    pub connections: usize,
    pub pipeline: usize,
    /// The multiple of [`RATE_DEFAULT`] to use without `--rate`.
    pub rate_share: f64,
    pub duration: Duration,
    pub preload: bool,
    pub store: Option<DedicatedStore>,
    pub verify: Option<Strictness>,
    pub subscribers: usize,
    /// Commands to replay instead of the mix.
    pub recording: Option<Arc<Recording>>,
}

impl Draft {
    fn new(name: &'static str, mix: &str) -> Self {
        Self {
            name,
            mix: constant(mix),
            http_mix: None,
            key_pattern: constant("key:#"),
            keys: 10_000,
            key_dist: KeyChoice::Zipf(0.99),
            miss_ratio: 0.0,
            value_size: ValueSize::Fixed(128),
            ttl: Ttl::None,
            batch: 10,
            connections: 10,
            pipeline: 1,
            rate_share: 1.0,
            duration: Duration::from_secs(30),
            preload: true,
            store: None,
            verify: None,
            subscribers: 1,
            recording: None,
        }
    }

    /// Replays a recording with one connection per recorded client, up to [`REPLAY_CONNECTIONS_MAX`].
    pub fn replay(recording: Arc<Recording>) -> Self {
        let connections = recording.clients().clamp(1, REPLAY_CONNECTIONS_MAX);
        Self { connections, recording: Some(recording), ..Self::new("replay", "ping").no_preload() }
    }

    /// A phase whose commands come from simulated services.
    pub fn simulated(name: &'static str, connections: usize, duration: Duration) -> Self {
        Self { connections, duration, ..Self::new(name, "ping").keys("#", 1).no_preload() }
    }

    fn keys(mut self, pattern: &str, count: u64) -> Self {
        self.key_pattern = constant(pattern);
        self.keys = count;
        self
    }

    fn choice(mut self, choice: KeyChoice) -> Self {
        self.key_dist = choice;
        self
    }

    fn misses(mut self, ratio: f64) -> Self {
        self.miss_ratio = ratio;
        self
    }

    fn values(mut self, size: &str) -> Self {
        self.value_size = constant(size);
        self
    }

    fn ttl(mut self, ttl: &str) -> Self {
        self.ttl = constant(ttl);
        self
    }

    fn over_http(mut self, mix: &str) -> Self {
        self.http_mix = Some(constant(mix));
        self
    }

    /// Uses a dedicated store.
    fn in_store(mut self, name: &'static str, settings: &'static [&'static str]) -> Self {
        self.store = Some(DedicatedStore { name, settings });
        self
    }

    fn rate(mut self, share: f64) -> Self {
        self.rate_share = share;
        self
    }

    fn no_preload(mut self) -> Self {
        self.preload = false;
        self
    }
}

fn constant<T: std::str::FromStr<Err = String>>(text: &str) -> T {
    text.parse().expect("scenarios are constants, and a test resolves each of them")
}

/// The defaults of a scenario that has no services, or `None` for any other name.
pub fn draft(name: &str) -> Option<Draft> {
    let &(name, _) = ALL.iter().find(|(known, _)| *known == name)?;
    let mix = |mix| Draft::new(name, mix);
    Some(match name {
        "steady" => mix("get=80,set=20").over_http("get=80,set=20"),
        "web-sessions" => mix("getex=60,get=15,setex=20,expire=2,del=3")
            .keys("session:{#}:data", 20_000)
            .values("lognormal:1KB,0.5,16KB")
            .ttl("5m..30m")
            .over_http("get=75,set=22,del=3"),
        "page-cache" => mix("get=90,setex=8,mget=2")
            .keys("page:#", 5_000)
            .choice(KeyChoice::Zipf(1.0))
            .misses(0.1)
            .values("lognormal:8KB,0.8,256KB")
            .ttl("exp:60s")
            .over_http("get=90,set=8,mget=2"),
        "rate-limit" => mix("incr=80,expire=15,ttl=5")
            .keys("client:#", 2_000)
            .ttl("60s")
            .no_preload()
            .over_http("get=50,set=50"),
        "leaderboard" => mix("zincrby=60,zrevrank=25,zrevrange=15").keys("player:#", 100_000).no_preload(),
        // Pushes outnumber pops, so consumers rarely block. `LTRIM` removes the surplus.
        "queue" => mix("rpush=55,blpop=42,ltrim=3").keys("job:#", 8).choice(KeyChoice::Uniform).no_preload(),
        "pubsub" => Draft { subscribers: 10, ..mix("publish").no_preload() },
        "semantic-cache" => mix("knn=70,answer=30")
            .keys("#", 1_000)
            .values("1KB")
            .misses(0.2)
            .no_preload()
            .in_store("loadgen-search", &[]),
        "hot-key" => {
            mix("get=95,set=5").choice(KeyChoice::Hot { keys: 1, share: 0.9 }).over_http("get=95,set=5")
        }
        "expiry-storm" => mix("set=60,get=35,ttl=5")
            .keys("brief:#", 50_000)
            .choice(KeyChoice::Uniform)
            .ttl("until:10s")
            .rate(10.0)
            .over_http("set=60,get=40"),
        "eviction-pressure" => mix("get=70,set=30")
            .keys("item:#", 40_000)
            .values("lognormal:4KB,0.5,64KB")
            .choice(KeyChoice::Zipf(0.8))
            .rate(5.0)
            .no_preload()
            .in_store("loadgen-pressure", PRESSURE),
        "big-values" => mix("get=70,set=30")
            .keys("blob:#", 200)
            .choice(KeyChoice::Uniform)
            .values("64KB..1MB")
            .rate(0.1)
            .over_http("get=70,set=30"),
        "scan" => mix("scan=50,get=40,set=10").keys("key:#", 100_000),
        "failover" => Draft {
            duration: Duration::from_secs(60),
            verify: Some(Strictness::All),
            ..mix("get=50,set=45,del=5").choice(KeyChoice::Uniform)
        },
        "write-heavy" => mix("set=60,mset=10,append=5,incr=15,del=10")
            .keys("row:#", 50_000)
            .values("64..1KB")
            .over_http("set=80,mset=10,del=10"),
        "errors" => mix("get=60,set=20,wrongtype=5,notinteger=5,unknown=4,arity=4,noscript=1,wrongpass=1")
            .over_http("get=80,set=20"),
        _ => return None,
    })
}

/// Settings of a store that evicts constantly.
const PRESSURE: &[&str] = &["MAXMEMORY", "16mb", "EVICTION", "lru"];
