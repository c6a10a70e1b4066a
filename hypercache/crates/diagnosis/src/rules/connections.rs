//! Findings about what connections hold: the connection limit, a pause, and `MONITOR`.

use hypercache_base::human::{count, duration};
use hypercache_diagnosis_workload::failures::PAUSE_SECONDS_MAX;
use hypercache_diagnosis_workload::usage::{Measure, Owner};

use crate::actor::Actor;
use crate::kind::Kind;
use crate::rules::clients::describe;
use crate::rules::{Culprit, Finding, Nodes, add};
use crate::vitals::Vitals;
use crate::vitals::connections::{Connections, Holder, NEAR_LIMIT};

/// A host is blamed if it holds this share of the connection limit.
const HOLDER_SHARE: f64 = 0.4;
/// A leak that needs longer to reach the limit is not urgent.
const LEAK_SECONDS_MAX: f64 = 86_400.0;
/// A shorter pause is part of a planned switch-over.
const PAUSE_SECONDS_MIN: u64 = 10;
const MONITOR_SECONDS_MIN: u64 = 30;
const MONITORED_COMMANDS_PER_SECOND_MIN: f64 = 20.0;

const LEAK_ACTION: &str = "Make the application reuse or close its connections. Restarting it frees them; so does \
                           CLIENT KILL, or an idle `timeout`.";

pub(super) fn judge(nodes: &Nodes, found: &mut Vec<Finding>) {
    let clients = nodes.iter().flat_map(|(_, node)| &node.clients);
    let load: f64 = clients.map(|(_, account)| account.rates[Measure::Commands as usize]).sum();
    for (name, node) in nodes {
        let vitals = &node.vitals;
        let crowded = crowded(name, vitals);
        let is_new = |leak: &Finding| crowded.as_ref().is_none_or(|it| it.culprit != leak.culprit);
        let leaks = vitals.connections.leaks.iter().filter_map(|it| leak(name, &vitals.connections, it));
        let leaks: Vec<_> = leaks.filter(is_new).collect();
        let findings =
            crowded.into_iter().chain(leaks).chain(pause(name, vitals)).chain(monitors(name, vitals, load));
        findings.for_each(|finding| add(found, finding));
    }
}

fn holds(node: &str, Holder { owner, open, idle, .. }: &Holder, limit: usize) -> String {
    let client = describe(&Owner { name: String::new(), ..owner.clone() }, None);
    let example =
        if owner.name.is_empty() { String::new() } else { format!(" One is named {}.", owner.name) };
    format!(
        "{client} holds {open} connections to {node}, which allows {limit}; {idle} of them are idle.{example}"
    )
}

/// The node is near its limit, or refuses connections.
fn crowded(node: &str, vitals: &Vitals) -> Option<Finding> {
    let Connections { open, limit, lacks_descriptors, largest, leaks, .. } = &vitals.connections;
    let largest = largest.as_ref()?;
    let refuses =
        vitals.failures.iter().any(|it| it.reason == "max_connections" && it.age <= PAUSE_SECONDS_MAX);
    if !refuses && *open as f64 <= *limit as f64 * NEAR_LIMIT {
        return None;
    }
    let is_to_blame = largest.open as f64 >= *limit as f64 * HOLDER_SHARE;
    let mut evidence = holds(node, largest, *limit);
    let (culprit, kind, action) = if is_to_blame {
        (Culprit::Client(largest.owner.host.clone()), Kind::ConnectionLeak, LEAK_ACTION)
    } else {
        evidence = format!("{open} connections are open. No host has more than this: {evidence}");
        (
            Culprit::Node(node.to_owned()),
            Kind::ConnectionsNearLimit,
            "Raise maxclients, or make the clients' pools smaller.",
        )
    };
    if *lacks_descriptors {
        evidence += " The process's open file limit (ulimit -n) allows no higher maxclients.";
    }
    let kind = if refuses { Kind::ConnectionsRefused } else { kind };
    let mut finding = Finding::warning(kind, culprit, 1.0, evidence, action);
    finding.since = leaks.iter().find(|it| it.owner.host == largest.owner.host).and_then(|it| it.since);
    if is_to_blame {
        let effect = if refuses { ", which locks other clients out" } else { "" };
        finding.claim = format!("@who has taken {} of {limit} connections @since{effect}", largest.open);
        finding.actor = Actor::of(&largest.owner, None);
    }
    Some(finding.critical_if(refuses))
}

fn leak(node: &str, connections: &Connections, holder: &Holder) -> Option<Finding> {
    let seconds = connections.limit.saturating_sub(connections.open) as f64 / holder.growth;
    let evidence = format!(
        "{} It adds {} per second, which reaches the limit in {}.",
        holds(node, holder, connections.limit),
        count(holder.growth),
        duration(seconds.max(1.0)),
    );
    let culprit = Culprit::Client(holder.owner.host.clone());
    let finding = Finding::warning(Kind::ConnectionLeak, culprit, 0.5, evidence, LEAK_ACTION);
    (seconds <= LEAK_SECONDS_MAX)
        .then_some(Finding { since: holder.since, ..finding.by(Actor::of(&holder.owner, None)) })
}

fn pause(node: &str, vitals: &Vitals) -> Option<Finding> {
    let (pause, since) = vitals.pause.as_ref()?;
    let is_long = pause.seconds >= PAUSE_SECONDS_MIN
        || pause.held_clients > 0 && pause.seconds_left > 3 * PAUSE_SECONDS_MIN;
    let evidence = format!(
        "CLIENT PAUSE from {} has held {} on {node} for {}, and ends in {}. Waiting clients: {}.",
        describe(&pause.owner, None),
        if pause.holds_reads { "all commands" } else { "writes" },
        duration(pause.seconds.max(1) as f64),
        duration(pause.seconds_left.max(1) as f64),
        pause.held_clients,
    );
    let (culprit, action) = (
        Culprit::Client(pause.owner.label().to_owned()),
        "If it is not intended, run CLIENT UNPAUSE on that node.",
    );
    is_long.then(|| {
        Finding::warning(Kind::ClientsPaused, culprit, 1.5, evidence, action)
            .by(Actor::of(&pause.owner, None))
            .since(*since)
            .critical_if(true)
    })
}

fn monitors<'a>(node: &'a str, vitals: &'a Vitals, load: f64) -> impl Iterator<Item = Finding> + 'a {
    let is_loaded = load >= MONITORED_COMMANDS_PER_SECOND_MIN;
    let forgotten =
        vitals.monitors.iter().filter(move |(_, it)| is_loaded && it.seconds >= MONITOR_SECONDS_MIN);
    forgotten.map(move |(owner, lasting)| {
        let evidence = format!(
            "{} has run MONITOR on {node} for {}, under {} commands per second. Each is formatted and sent to it, with its values.",
            describe(owner, None),
            duration(lasting.seconds as f64),
            count(load),
        );
        let action = "End the MONITOR session. CLIENT LIST shows it with the flag O, and CLIENT KILL closes it.";
        Finding::warning(Kind::MonitorRunning, Culprit::Client(owner.label().to_owned()), 0.2, evidence, action)
            .by(Actor::of(owner, None))
            .since(lasting.since)
    })
}
