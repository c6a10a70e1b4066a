//! The tour: healthy traffic of every kind, and two groups of deliberate incidents.
//!
//! Only an incident may cause a finding. Each group ends with a recovery that is marked like an incident, and lasts
//! until the findings and their alerts have ended. `scripts/ci/demo_check.py` checks this against a cluster.

use std::time::Duration;

use super::{Draft, constant, errors, hot_key, page_cache, rate_limit, semantic_cache, steady, web_sessions};
use crate::keys::KeyChoice;
use crate::plan::Transport;

/// Pipeline depth of the preloads. Each command waits for its whole pipeline to be replicated, so deep pipelines would
/// miss the latency SLO.
const PRELOAD_PIPELINE: usize = 8;

/// The share of reads for absent keys, in every phase on the shared keys. If such reads began in a later phase, they
/// would look like a deployment that changed the key prefix.
const USUAL_MISSES: f64 = 0.05;

/// Settings of a store that is far smaller than its working set.
const PAGES: &[&str] = &["MAXMEMORY", "512kb", "EVICTION", "lru", "FILTER", "ON"];

/// Settings of a store that would evict whole sessions.
const SESSIONS: &[&str] = &["MAXMEMORY", "8mb", "EVICTION", "session"];

/// Settings of a store that is sharded even where the cluster's default is unsharded.
const SHARDED: &[&str] = &["SHARDED", "YES"];

const RECOVERY: &str = "Normal traffic, while the findings and alerts of the incidents end";

impl Draft {
    /// Makes this a phase of the tour, with a duration and a multiple of the tour's rate.
    fn phase(mut self, name: &'static str, seconds: u64, share: f64) -> Self {
        self.traced = 0.01;
        self.preload_pipeline = PRELOAD_PIPELINE;
        self.name = name;
        self.duration = Duration::from_secs(seconds);
        self.rate_share = share;
        self.phase_share = share;
        self
    }

    fn incident(self, description: &'static str) -> Self {
        Self { incident: Some(description), ..self }
    }

    fn mix(self, mix: &str) -> Self {
        Self { mix: constant(mix), ..self }
    }

    /// Uses the keys that the warm-up has preloaded.
    fn on_shared_keys(self) -> Self {
        self.misses(USUAL_MISSES).no_preload()
    }
}

pub fn phases() -> Vec<Draft> {
    let reads = Draft { snapshot: true, ..steady().mix("get=90,mget=4,exists=3,set=3") };
    let sessions = web_sessions().mix("getex=60,get=17,setex=20,expire=2,del=1");
    // Some sessions expire even in a shortened tour, but too few to lower the hit ratio.
    let sessions = sessions.keys("session:{#}:data", 2_000).ttl("1s..20m");
    // Deleting a popular key that many connections read and write would be a stampede.
    let sessions = sessions.choice(KeyChoice::Uniform);
    // In a cluster, MGET and MSET are split across the leaders.
    let sharded = steady().mix("get=65,set=25,mget=6,mset=4").keys("key:#", 2_000);
    let misses = steady().mix("get=79,mget=5,set=16").no_preload().misses(0.25);
    let http = Draft { transport: Transport::Http, ..steady().over_http("get=70,set=28,del=2") };
    let http = http.keys("item:#", 2_000).choice(KeyChoice::Uniform).ttl("5m..10m");
    vec![
        steady().misses(USUAL_MISSES).phase("warm-up", 10, 0.5),
        reads.on_shared_keys().phase("reads", 15, 1.0),
        sessions.in_store("tour-sessions", SESSIONS).phase("sessions", 15, 0.5),
        // This store's keys are idle between rounds, so at the full rate a slow machine would report a traffic surge.
        sharded.in_store("tour-sharded", SHARDED).phase("sharded", 15, 0.5),
        rate_limit().phase("counters", 10, 1.0),
        messages().phase("messages", 10, 0.1),
        errors().on_shared_keys().phase("errors", 10, 0.5).incident("A client sends invalid commands"),
        // Long enough for the WritesRefused alert to fire.
        refusals().phase("refusals", 30, 0.0017).incident("A full store rejects writes"),
        hot_key().on_shared_keys().phase("hot-key", 15, 2.0).incident("One key gets most of the traffic"),
        pause("recovery-1", 70).incident(RECOVERY),
        misses.phase("misses", 10, 1.0),
        // On a sharded store, every leader would run every search.
        semantic_cache().in_store("tour-search", &["SHARDED", "NO"]).phase("search", 15, 0.1),
        http.phase("http", 15, 0.5),
        pause("steady-1", 95),
        stampede().phase("expiry", 10, 0.1).incident("A popular key expires while many clients read it"),
        slow()
            .phase("slow-and-large", 20, 0.02)
            .incident("A client runs slow scripts and reads large values"),
        pages().phase("evictions", 15, 0.5).incident("A store is too small for its working set"),
        // Long enough for the finding to start, and to end in the history while the culprit still runs.
        remedy()
            .phase("remedy", 90, 0.5)
            .incident("A client runs a script in a loop, until the offered rule limits it"),
        pause("recovery-2", 55).incident(RECOVERY),
        pause("steady-2", 75),
    ]
}

fn pause(name: &'static str, seconds: u64) -> Draft {
    Draft { is_pause: true, ..steady().on_shared_keys().phase(name, seconds, 0.5) }
}

fn remedy() -> Draft {
    Draft { shows_remedy: true, ..steady().on_shared_keys() }
}

/// Leftover jobs are deleted, because they would look like a stalled queue after the consumers stop.
fn messages() -> Draft {
    let draft = Draft::new("messages", "blpop=20,rpush=18,publish=40,eval=22");
    Draft { leftovers: Some("queue:"), ..draft.keys("job:#", 8).choice(KeyChoice::Uniform).no_preload() }
}

/// A store without eviction that fills up quickly. The TTL empties the store, even if the tour is killed. The keys
/// expire only when `DIAGNOSE` no longer lists the rejected writes, which would otherwise become a finding of their
/// own.
fn refusals() -> Draft {
    let draft = Draft::new("refusals", "set=90,get=10").keys("row:#", 1_000).values("256KB").ttl("65s");
    let draft = draft.no_preload().in_store("tour-full", &["MAXMEMORY", "512kb"]);
    Draft { expected_error: Some("OOM"), leftovers: Some(""), ..draft }
}

/// The key expires at fixed times, whatever the rate, and about 30 reads miss it before the next write.
fn stampede() -> Draft {
    let draft = Draft::new("expiry", "get=92,ttl=5,set=3").keys("front-page:#", 1).ttl("until:1300ms");
    Draft { connections: 24, ..draft.no_preload() }
}

/// Scripts run one at a time. With more scripts, requests time out on a slow machine.
fn slow() -> Draft {
    let draft = Draft::new("slow-and-large", "get=52,set=10,mget=20,scan=10,slow=8");
    draft.keys("blob:#", 50).values("16KB..512KB")
}

fn pages() -> Draft {
    // The name marks the keys as a cache, so that evicting them is no data loss. The TTL is long, so that they still
    // exist when the user looks at the filter's statistics.
    let draft = page_cache().keys("cache:page:#", 2_000).ttl("5m..10m").no_preload();
    // Enough writes to fill the store even in a shortened tour.
    draft.mix("get=68,setex=30,mget=2").in_store("tour-pages", PAGES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a tour that repeats for an hour fires `BudgetShrinks`, and the alert never resolves. The first round
    /// must not turn the SLO tiles red either.
    #[test]
    fn the_incidents_use_at_most_half_of_each_error_budget() {
        let requests = |draft: &Draft| draft.duration.as_secs_f64() * draft.phase_share;
        let tour = phases();
        for (name, budget) in [("refusals", 0.001), ("slow-and-large", 0.01)] {
            let at = tour.iter().position(|draft| draft.name == name).unwrap();
            let end = at + tour[at..].iter().position(|draft| draft.incident.is_none()).unwrap();
            let total: f64 = tour[..end].iter().map(requests).sum();
            assert!(end > at && requests(&tour[at]) / total <= budget / 2.0, "{name}");
        }
    }

    /// A finding that starts three times in 15 minutes counts as flapping, and stays open for five more.
    #[test]
    fn a_round_is_too_long_for_its_findings_to_flap() {
        let round: Duration = phases().iter().map(|draft| draft.duration).sum();
        assert!(round * 2 > Duration::from_mins(15), "{round:?}");
    }

    #[test]
    fn each_group_of_incidents_ends_with_a_recovery() {
        for pair in phases().windows(2).filter(|pair| pair[1].incident.is_none()) {
            assert!(pair[0].incident.is_none_or(|it| it == RECOVERY), "{}", pair[0].name);
        }
    }
}
