//! Findings about clients: expensive commands and scripts, and connection churn.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hypercache_base::human::{count, duration, percent};
use hypercache_diagnosis_workload::usage::{Account, Expensive, Measure, Owner};

use crate::actor::Actor;
use crate::clients::{CLIENT, merge};
use crate::headline::share;
use crate::kind::Kind;
use crate::rules::{Culprit, Finding, Nodes, add};

/// A client is reported if its expensive commands use this share of a core.
const CORES_MAX: f64 = 0.05;
/// The finding is critical from this share of a core.
const CORES_CRITICAL: f64 = 0.5;
/// `KEYS` gets slower as the store grows, so a client is reported sooner if it runs `KEYS` this often per second.
const KEYS_RATE_MAX: f64 = 0.5;
/// The `KEYS` calls must also use this share of a core.
const KEYS_CORES_MAX: f64 = 0.015;
/// A single command with this much CPU time is reported. Shorter stalls are reported only if they repeat.
const STALL_SECONDS_MAX: f64 = 0.5;
/// How long a stall is reported after it occurred.
const STALL_REPORTED_SECONDS: f64 = 60.0;
const CONNECTIONS_PER_SECOND_MAX: f64 = 20.0;
/// Connections that run more commands than this on average are used well enough.
const COMMANDS_PER_CONNECTION: f64 = 10.0;

pub(super) fn judge(nodes: &Nodes) -> Vec<Finding> {
    let usage = merge(nodes.iter().flat_map(|(_, node)| &node.clients), CLIENT);
    let spenders = merge(nodes.iter().flat_map(|(_, node)| &node.expensive), CLIENT);
    let (mut found, mut scripts) = (Vec::new(), BTreeMap::<&str, Vec<(&Owner, &Expensive)>>::new());
    for (owner, script, lasting) in nodes.iter().filter_map(|(_, node)| node.vitals.running_script.as_ref()) {
        let (client, time) = (describe(owner, None), duration(lasting.seconds as f64));
        let evidence =
            format!("{client} has been running the script {script} for {time}, and it has not ended.");
        let action = "SCRIPT KILL or FUNCTION KILL ends it, unless it has written.";
        let finding = Finding::warning(Kind::ExpensiveClient, culprit(owner, None), 1.0, evidence, action);
        add(&mut found, finding.by(Actor::of(owner, None)).since(lasting.since).critical_if(true));
    }
    let mut named = Vec::new();
    for (owner, account) in &spenders {
        if let Some((finding, script)) = expensive(owner, account, nodes) {
            add(&mut found, finding);
            named.extend(script);
        }
        for (script, calls) in account.expensive.iter().filter_map(|it| Some((it.script.as_deref()?, it))) {
            scripts.entry(script).or_default().push((owner, calls));
        }
    }
    let unnamed = scripts.iter().filter(|(script, _)| !named.contains(*script));
    found.extend(unnamed.filter_map(|(script, callers)| shared_script(script, callers)));
    usage
        .iter()
        .filter_map(|(owner, account)| churn(owner, account))
        .for_each(|finding| add(&mut found, finding));
    found
}

/// The client's name, or else its host or the address at which it was last seen.
fn culprit(owner: &Owner, address: Option<IpAddr>) -> Culprit {
    let address = address.filter(|_| owner.label().is_empty());
    Culprit::Client(address.map_or_else(|| owner.label().to_owned(), |address| address.to_string()))
}

/// The client's name or host, with what distinguishes it from others. Empty if nothing is known.
pub(super) fn describe(owner: &Owner, address: Option<IpAddr>) -> String {
    let address = address.filter(|_| owner.host.is_empty()).map(|it| it.to_string()).unwrap_or_default();
    let known = [("user", &owner.user), ("library", &owner.library), ("last seen at", &address)];
    let known =
        known.iter().filter(|(_, text)| !text.is_empty()).map(|(what, text)| format!("{what} {text}"));
    match (owner.label(), known.collect::<Vec<_>>().join(", ")) {
        (label, details) if details.is_empty() => label.to_owned(),
        ("", details) => format!("An unnamed client ({details})"),
        (label, details) => format!("{label} ({details})"),
    }
}

/// The longest recent stall of a command, if its stalls are long or repeated.
fn stall(command: &Expensive) -> Option<f64> {
    let recent = command.stalls.iter().filter(|(age, _)| *age < STALL_REPORTED_SECONDS);
    let longest = recent.map(|(_, seconds)| *seconds).max_by(f64::total_cmp)?;
    (longest >= STALL_SECONDS_MAX || command.stalls.len() > 1).then_some(longest)
}

/// The finding about an expensive client, and the script that the finding names, if any.
fn expensive<'a>(owner: &Owner, account: &'a Account, nodes: &Nodes) -> Option<(Finding, Option<&'a str>)> {
    let cores = account.expensive.iter().map(|it| it.execution_rate).sum::<f64>() / 1e9;
    let name = |it: &Expensive| {
        it.script.as_ref().map_or(it.command.clone(), |script| format!("{} {script}", it.command))
    };
    let client = describe(owner, account.address);
    let polls_keys = |it: &Expensive| {
        it.command == "KEYS" && it.call_rate >= KEYS_RATE_MAX && it.execution_rate / 1e9 >= KEYS_CORES_MAX
    };
    let (worst, evidence, harm) = if cores >= CORES_MAX || account.expensive.iter().any(polls_keys) {
        let worst = account.expensive.iter().max_by(|a, b| a.execution_rate.total_cmp(&b.execution_rate))?;
        let evidence = format!(
            "{client} uses {} of a core for expensive commands. It runs {} {} times per second, for {} each.",
            percent(cores),
            name(worst),
            count(worst.call_rate),
            duration(worst.execution_rate / worst.call_rate / 1e9),
        );
        (worst, evidence, format!("using {} of a core", share(cores)))
    } else {
        let stalls = account.expensive.iter().filter_map(|it| Some((it, stall(it)?)));
        let (worst, longest) = stalls.max_by(|a, b| a.1.total_cmp(&b.1))?;
        let evidence = format!(
            "{client} ran {} for up to {} of CPU time, while other clients waited. Such runs in the last two minutes: {}.",
            name(worst),
            duration(longest),
            worst.stalls.len(),
        );
        (worst, evidence, format!("blocking other clients for up to {}", duration(longest)))
    };
    let action = match worst.command.as_str() {
        "KEYS" => "Replace KEYS with SCAN.",
        "HGETALL" | "HKEYS" | "HVALS" | "SMEMBERS" | "LRANGE" | "ZRANGE" | "XRANGE" => {
            "Read only the elements that are needed, or page through them with a range or a SCAN command."
        }
        _ if worst.script.is_some() => SCRIPT_ACTION,
        "EVAL" | "EVALSHA" | "FCALL" | "EXEC" => "Split the script or transaction into smaller steps.",
        _ => "Find the arguments with SLOWLOG GET, and give each command less work.",
    };
    let mut finding =
        Finding::warning(Kind::ExpensiveClient, culprit(owner, account.address), cores, evidence, action);
    (finding.since, finding.host) = (worst.since, account.address.map(|host| host.to_string()));
    finding.actor = Actor { command: worst.command.clone(), ..Actor::of(owner, account.address) };
    finding.claim = format!("@who has been {harm} with {} @on @since", name(worst));
    let finding = finding.traced(nodes, |trace| {
        let is_its_host = owner.host.is_empty() || trace.host == owner.host;
        trace.client_name == owner.name && is_its_host && trace.command == worst.command
    });
    Some((finding.critical_if(cores >= CORES_CRITICAL), worst.script.as_deref()))
}

const SCRIPT_ACTION: &str =
    "Split the script into smaller steps. SCRIPT SHOW returns the source for a digest.";

/// The finding about a script that is expensive only when all its callers are added up.
fn shared_script(script: &str, callers: &[(&Owner, &Expensive)]) -> Option<Finding> {
    let cores = callers.iter().map(|(_, it)| it.execution_rate).sum::<f64>() / 1e9;
    let calls: f64 = callers.iter().map(|(_, it)| it.call_rate).sum();
    let (busiest, _) = callers.iter().max_by(|a, b| a.1.execution_rate.total_cmp(&b.1.execution_rate))?;
    if cores < CORES_MAX {
        return None;
    }
    let evidence = format!(
        "The script uses {} of a core, for {} per call. Its busiest caller is {}.",
        percent(cores),
        duration(cores / calls),
        describe(busiest, None),
    );
    let mut finding = Finding::warning(
        Kind::ExpensiveScript,
        Culprit::Client(script.to_owned()),
        cores,
        evidence,
        SCRIPT_ACTION,
    );
    finding.since = callers.iter().filter_map(|(_, it)| it.since).min();
    Some(finding.by(Actor::of(busiest, None)).critical_if(cores >= CORES_CRITICAL))
}

fn churn(owner: &Owner, account: &Account) -> Option<Finding> {
    let opened = account.rates[Measure::Connections as usize];
    let commands = account.rates[Measure::Commands as usize] / opened;
    if opened < CONNECTIONS_PER_SECOND_MAX || commands > COMMANDS_PER_CONNECTION {
        return None;
    }
    let (culprit, client) = (culprit(owner, account.address), describe(owner, account.address));
    let evidence = format!(
        "{client} opens {} connections per second and runs {commands:.1} commands on each.",
        count(opened)
    );
    let action = "Reuse connections: create one client or pool per process, not one per request.";
    let claim = format!("@who has been opening {} connections per second @since", count(opened));
    let finding =
        Finding::warning(Kind::ConnectionChurn, culprit, (opened / 2000.0).min(1.0), evidence, action);
    Some(finding.by(Actor::of(owner, account.address)).claim(claim))
}
