//! Builds the plan of an incident scenario.

use std::time::Duration;

use super::names::Names;
use super::services::Service;
use super::{ALL, CulpritType, HEALTHY, Incident, PREFIX, Planted, services};
use crate::args::{ProtocolArg, RunArgs};
use crate::plan;
use crate::plan::Plan;
use crate::scenario::Draft;
use crate::schedule::Pace;

/// Long enough for the slowest finding to appear, and for the user to read it.
const DURATION: Duration = Duration::from_secs(90);

/// The plan of the scenario `name`; `None` if it is not an incident scenario.
///
/// The result is an error if a flag does not apply to these scenarios.
pub fn resolve(name: &str, args: &RunArgs) -> Option<Result<Plan, String>> {
    let &(name, incident, about) = ALL.iter().find(|(known, ..)| *known == name)?;
    Some(build(name, incident, about, args))
}

fn build(
    name: &'static str,
    incident: Option<Incident>,
    about: &'static str,
    args: &RunArgs,
) -> Result<Plan, String> {
    let mut fixed = fixed_flags(args);
    fixed.extend([
        ("--connections", args.connections.is_some()),
        ("--traced", args.traced.is_some()),
        ("--http-target", !args.http_target.is_empty()),
    ]);
    plan::refuse(&fixed, &format!("with --scenario {name}, which defines its own clients"))?;
    let rate = args.rate.map_or(services::BACKGROUND_RATE, |pace| pace.after(0.0));
    // The background depends on the seed alone, so that an incident can follow a healthy run of the same services.
    let mut all = services::background(args.seed.map(|seed| Names::new(seed, HEALTHY)), rate);
    let mut planted = None;
    if let Some(incident) = incident {
        let offender = match args.seed {
            Some(seed) => services::random_offender(Names::new(seed, name), incident),
            None => services::shop_offender(incident),
        };
        planted = Some(describe(name.trim_start_matches(PREFIX), incident, &offender, args));
        all.push(offender);
    }
    let connections = all.iter().map(|service| service.connections).sum();
    let mut plan = plan::build_plan(Draft::simulated(name, connections, DURATION), args.clone(), Vec::new())?;
    plan.phase.simulate(all);
    plan.phase.incident = incident.map(|_| about);
    plan.phase.planted = planted;
    Ok(plan)
}

/// The flags that no scenario with services accepts, and whether each was given.
pub(super) fn fixed_flags(args: &RunArgs) -> Vec<(&'static str, bool)> {
    let mut flags = plan::request_flags(args);
    flags.extend([
        ("--requests", args.requests.is_some()),
        ("--pipeline", args.pipeline.is_some()),
        ("--cluster", args.cluster),
        ("--protocol http", args.protocol == ProtocolArg::Http),
        ("--rate max", args.rate == Some(Pace::Max)),
        ("a --rate ramp", matches!(args.rate, Some(Pace::Ramp(..)))),
    ]);
    flags
}

fn describe(kind: &'static str, incident: Incident, offender: &Service, args: &RunArgs) -> Planted {
    let store = offender.store().or(args.store.as_deref()).unwrap_or("default").to_owned();
    let (client, pattern) = (offender.client.clone(), offender.pattern());
    let (culprit_type, culprit) = match incident {
        Incident::ExpensiveClient | Incident::ConnectionChurn => (CulpritType::Client, Some(client.clone())),
        Incident::MemoryGrowth | Incident::MissingTtl | Incident::PoorHitRatio | Incident::UnreadKeys => {
            (CulpritType::Pattern, Some(pattern.clone()))
        }
        Incident::HotKey | Incident::BigValue | Incident::Stampede => {
            (CulpritType::Key, Some(offender.key(offender.first_id)))
        }
        Incident::NeedsMemory => (CulpritType::Store, Some(store.clone())),
        Incident::SlowDisk | Incident::SlowReplica => (CulpritType::Node, None),
    };
    Planted { kind, culprit_type, culprit, store, client, pattern }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Arc;

    use super::*;
    use crate::plan::Phase;

    fn phase(line: &str) -> Result<Phase, String> {
        Ok(plan::tests::plan(line)?.phase)
    }

    fn names(services: &[Arc<Service>]) -> Vec<String> {
        services.iter().flat_map(|service| [service.client.clone(), service.prefix.clone()]).collect()
    }

    #[test]
    fn names_are_distinct_words_that_follow_from_the_seed() {
        let mut seen = HashSet::new();
        for seed in [0, 1, 2, u64::MAX] {
            let healthy = phase(&format!("--scenario healthy --seed {seed}")).unwrap();
            assert_eq!(healthy.planted, None);
            let mut new_names = names(&healthy.services);
            for (name, ..) in &ALL[1..] {
                let line = format!("--scenario {name} --seed {seed}");
                let Phase { services, planted, .. } = phase(&line).unwrap();
                assert_eq!(planted, phase(&line).unwrap().planted);
                assert_eq!(format!("incident-{}", planted.unwrap().kind), *name);
                let (background, offender) = services.split_at(healthy.services.len());
                assert_eq!(names(background), names(&healthy.services));
                new_names.extend(names(offender));
            }
            for name in new_names {
                for word in name.split([':', '-']) {
                    assert!(word.bytes().all(|byte| byte.is_ascii_lowercase()), "{name}");
                    assert!(!word.bytes().all(|byte| byte.is_ascii_hexdigit()), "{name}");
                }
                assert!(seen.insert(name));
            }
        }
    }

    #[test]
    fn without_a_seed_the_culprit_is_a_service_of_a_shop_that_shares_no_name_with_the_others() {
        let planted = phase("--scenario incident-expensive-client").unwrap().planted.unwrap();
        assert_eq!((&*planted.client, &*planted.pattern), ("report-exporter", "orders:*"));
        for (name, ..) in &ALL[1..] {
            let names = names(&phase(&format!("--scenario {name}")).unwrap().services);
            let (background, offender) = names.split_at(names.len() - 2);
            assert!(offender.iter().all(|name| !background.contains(name)), "{names:?}");
        }
    }

    #[test]
    fn the_rate_applies_to_the_background_only() {
        let rates = |flags: &str| -> Vec<u64> {
            let phase = phase(&format!("--scenario incident-hot-key {flags}")).unwrap();
            phase.services.iter().map(|service| service.rate).collect()
        };
        assert_eq!(rates(""), [80, 80, 20, 20, 1500]);
        assert_eq!(rates("--rate 1"), [1, 1, 1, 1, 1500]);
    }

    #[test]
    fn flags_that_would_change_the_incident_are_refused() {
        for flag in
            ["--keys 5", "--connections 2", "--rate max", "--rate 1..9", "--cluster", "--protocol http"]
        {
            let error = phase(&format!("--scenario incident-stampede {flag}")).unwrap_err();
            assert!(error.contains(flag.split(' ').next().unwrap()), "{error}");
            assert!(error.contains("cannot be used with --scenario incident-stampede"), "{error}");
        }
        assert!(phase("--scenario incident-other").unwrap_err().contains("incident-stampede"));
    }
}
