//! The tour: a shop whose healthy traffic never pauses, and five incidents that happen one at a time.
//!
//! Only an incident may cause a finding, and the finding must end before its act does. `scripts/ci/demo_check.py`
//! checks this against a cluster.

use std::time::{Duration, Instant};

use super::Incident;
use super::services::{self, Behaviour, Hours, READS, SMALL_STORE, Service, seconds, updates};
use crate::args::{Length, RunArgs};
use crate::keys::KeyChoice;
use crate::plan::{self, Plan};
use crate::scenario::{Draft, RATE_DEFAULT};
use crate::semantic;
use crate::values::{Ttl, ValueSize};

pub const NAME: &str = "tour";

/// A finding that starts three times in 15 minutes counts as flapping, so a round must be longer than half of that.
const ROUND: Duration = Duration::from_mins(12);

/// Connections of the healthy services whose traffic follows `--rate`, unless `--connections` is given.
const CONNECTIONS: u32 = 24;

/// Without `--traced`, about this many pipelines per second carry a trace context.
const TRACES_PER_SECOND: f64 = 2.0;

/// With more lookups per second, `pages` would evict keys that are young enough for an alert.
const PAGE_RATE_MAX: u64 = 100;

const UNSHARDED: &[&str] = &["SHARDED", "NO"];

const EMAILS: &str = "queue:emails";

/// One incident of the tour.
#[derive(Debug, Clone)]
pub struct Act {
    /// The kind of the expected finding.
    pub kind: &'static str,
    /// What goes wrong, for a viewer.
    pub problem: &'static str,
    /// What ends it, for a viewer.
    pub remedy: &'static str,
    /// If the remedy is the rule that `DIAGNOSE` offers, the client that it limits. The client continues until the act
    /// ends, so that only the rule ends the harm.
    pub limited_client: Option<&'static str>,
    /// The times of the problem, the remedy and the end, from the start of the round.
    pub times: [Duration; 3],
}

/// The acts of a round of this length.
///
/// The first finding fires an alert, and its act lasts until that has resolved. The others are in the metrics for about
/// 50 seconds: long enough for three refreshes of a dashboard, and too short for an alert, which would outlast them.
fn acts(round: Duration) -> [Act; 5] {
    let act = |kind, times: [u32; 3], problem, remedy, limited_client| {
        let times = times.map(|second| round.mul_f64(f64::from(second) / ROUND.as_secs_f64()));
        Act { kind, problem, remedy, limited_client, times }
    };
    [
        act(
            "expensive-client",
            [60, 125, 230],
            "report-exporter sorts all orders in a loop",
            "Remedy: a client rule limits report-exporter",
            Some("report-exporter"),
        ),
        act(
            "queue-stalled",
            [255, 340, 370],
            "mailer hangs, and emails pile up in its queue",
            "Remedy: mailer is restarted, and drains the queue",
            None,
        ),
        act(
            "hot-key",
            [390, 437, 490],
            "flash-sale reads one deal 1,000 times per second",
            "Remedy: a client rule limits flash-sale",
            Some("flash-sale"),
        ),
        act(
            "commands-failing",
            [510, 533, 585],
            "A new release of coupons reads carts with the wrong command",
            "Remedy: coupons is rolled back",
            None,
        ),
        act(
            "missing-ttl",
            [605, 681, 715],
            "recommender writes recommendations without a TTL",
            "Remedy: recommender deploys a fix, and deletes its keys",
            None,
        ),
    ]
}

/// Builds the plan of the tour, or explains which flag does not apply.
pub fn plan(args: &RunArgs) -> Result<Plan, String> {
    let mut fixed = super::scenario::fixed_flags(args);
    fixed.extend([
        ("--warmup", args.warmup.is_some()),
        ("--duration forever", args.duration == Some(Length::Forever)),
    ]);
    let reason =
        "with --scenario tour, which defines its own clients (use --repeat forever for an endless run)";
    plan::refuse(&fixed, reason)?;
    let rate = args.rate.map_or(RATE_DEFAULT, |pace| pace.after(0.0));
    let connections = args.connections.unwrap_or(CONNECTIONS) as usize;
    let mut notes = Vec::new();
    if args.http_target.is_empty() {
        notes.push("skipping the HTTP traffic; pass --http-target HOST:PORT to send it".to_owned());
    }
    let draft = Draft::simulated(NAME, connections, ROUND);
    let mut plan = plan::build_plan(draft, args.clone(), notes)?;
    plan.options.name = Some("operator".to_owned());
    let phase = &mut plan.phase;
    let acts = acts(phase.stop.duration().unwrap_or(ROUND));
    let mut all = shop(rate, connections, &args.http_target, phase.workload.began);
    all.extend(cast(&acts));
    if args.store.is_some() {
        all.iter_mut().for_each(|service| service.own_store = None);
    }
    phase.simulate(all);
    phase.traced = args.traced.unwrap_or((TRACES_PER_SECOND / rate as f64).min(0.01));
    // With one on each node, the channel keeps a subscriber when the user stops a node.
    phase.subscribers = phase.targets.len();
    phase.acts = acts.into();
    Ok(plan)
}

/// The services that stay healthy. Together they send about `rate` requests per second.
fn shop(rate: u64, connections: usize, http_targets: &[String], began: Instant) -> Vec<Service> {
    let service = |client, prefix, behaviour, percent: u64, keys: u64| Service {
        behaviour,
        rate: (rate * percent / 100).max(1),
        // Less traffic uses fewer keys, so that the hit ratio stays high.
        keys: (keys * rate / RATE_DEFAULT).clamp(5, keys),
        connections: (connections * percent as usize / 100).max(1),
        ..Service::named(client, prefix)
    };
    let page = ValueSize::Uniform { min: 1024, max: 2048 };
    let pages =
        service("page-renderer", "cache:page", Behaviour::Cache { updates: 0.0, unique: 0.03 }, 10, 100);
    let answers = semantic::PREFIX.trim_end_matches(':');
    let mut all = vec![
        Service {
            value_size: ValueSize::LogNormal { median: 600, sigma: 0.5, max: 4096 },
            ttl: seconds(10, 240),
            pipeline: 4,
            ..service("storefront", "product", READS, 40, 1500)
        },
        Service { choice: KeyChoice::Zipf(0.6), ..service("login", "session", updates(0.15), 20, 800) }
            .in_store("sessions", &["SHARDED", "YES"]),
        Service { ttl: seconds(1800, 3600), ..service("cart", "cart", Behaviour::Records, 13, 300) },
        // Pages that are requested only once fill the store, which evicts them without harm.
        Service { value_size: page, rate: pages.rate.min(PAGE_RATE_MAX), ..pages }
            .in_store("pages", SMALL_STORE),
        Service {
            ttl: seconds(60, 60),
            pipeline: 2,
            ..service("gateway", "ratelimit", Behaviour::Counters, 6, 100)
        },
        Service { ttl: Ttl::None, ..service("inventory", "reserved", Behaviour::Scripts, 2, 50) },
        Service { keys: 0, ..service("pricing", "price-changes", Behaviour::Publishes(began), 1, 5) },
        // On a sharded store, every leader would run every search.
        Service { ttl: Ttl::None, ..service("search", answers, Behaviour::Searches, 1, 100) }
            .in_store("search", UNSHARDED),
        Service {
            behaviour: Behaviour::Produces,
            keys: 0,
            rate: 2,
            connections: 1,
            ..Service::named("checkout", EMAILS)
        },
    ];
    if !http_targets.is_empty() {
        let http_targets = Some(http_targets.into());
        all.push(Service { http_targets, ..service("mobile-app", "review", updates(0.1), 4, 200) });
    }
    all
}

/// The service behind each act.
fn cast([sorts, stall, sale, failures, leak]: &[Act; 5]) -> [Service; 5] {
    let until_remedy = |act: &Act| act.times[0]..act.times[1];
    let until_end = |act: &Act| Hours::During(act.times[0]..act.times[2]);
    [
        // Shorter sorts than the incident scenario's, so that they do not use up the latency SLO's budget.
        Service {
            behaviour: Behaviour::Sorts(16_000),
            hours: until_end(sorts),
            ..services::shop_offender(Incident::ExpensiveClient)
        },
        // A faster consumer would make its queue a hot key.
        Service {
            behaviour: Behaviour::Consumes,
            hours: Hours::Except(until_remedy(stall)),
            keys: 0,
            rate: 12,
            connections: 1,
            ..Service::named("mailer", EMAILS)
        },
        // In a store with other traffic, the node would warn of the hot key for minutes after the act.
        Service {
            hours: until_end(sale),
            rate: 1000,
            pipeline: 20,
            connections: 2,
            ..services::shop_offender(Incident::HotKey)
        }
        .in_store("deals", UNSHARDED),
        Service {
            behaviour: Behaviour::WrongType,
            hours: Hours::During(until_remedy(failures)),
            keys: 0,
            rate: 12,
            ..Service::named("coupons", "cart")
        },
        Service {
            hours: Hours::During(until_remedy(leak)),
            pipeline: 8,
            ..services::shop_offender(Incident::MissingTtl)
        },
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::plan::tests::plan;

    #[test]
    fn one_service_misbehaves_at_a_time_and_only_in_its_own_act() {
        for (flags, round) in [("", ROUND), ("--duration 36s", ROUND / 20)] {
            let phase = plan(&format!("--scenario tour {flags}")).unwrap().phase;
            assert!(phase.acts.iter().flat_map(|act| act.times).is_sorted_by(|a, b| a < b));
            assert!(phase.acts[4].times[2] <= round);
            let mut culprits = HashSet::new();
            for now in (0..1000).map(|step| round * step / 1000) {
                let misbehaving = phase.services.iter().filter(|service| match &service.hours {
                    Hours::Always => false,
                    Hours::During(period) | Hours::Except(period) => period.contains(&now),
                });
                for service in misbehaving {
                    let act =
                        phase.acts.iter().find(|act| (act.times[0]..act.times[2]).contains(&now)).unwrap();
                    assert!(act.problem.contains(&service.client) && act.remedy.contains(&service.client));
                    assert!(act.limited_client.is_none_or(|client| client == service.client));
                    culprits.insert(&service.client);
                }
            }
            assert_eq!(culprits.len(), phase.acts.len());
        }
    }

    #[test]
    fn flags_scale_the_healthy_traffic_but_not_the_traces() {
        for rate in [1000, 3000] {
            let line = format!("--scenario tour --rate {rate} --connections 48 --http-target h:1");
            let phase = plan(&line).unwrap().phase;
            assert!(phase.pace.after(0.0).abs_diff(rate) < rate / 8, "{:?}", phase.pace);
            assert!((48..64).contains(&phase.connections), "{}", phase.connections);
            assert!(phase.traced * rate as f64 <= 3.0);
            assert!(phase.services.iter().any(|service| service.http_targets.is_some()));
        }
        let plain = plan("--scenario tour --store 3").unwrap();
        assert!(plain.notes[0].contains("--http-target"));
        assert!(plain.phase.services.iter().all(|it| it.http_targets.is_none() && it.own_store.is_none()));
    }
}
