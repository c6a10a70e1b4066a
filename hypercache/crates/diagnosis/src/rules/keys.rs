//! Findings about single keys: hot keys, big values, stampedes and aborted transactions.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_base::human::{bytes, count, percent};
use hypercache_diagnosis_workload::prefixes::Figure;
use hypercache_store::clock::unix_millis;

use crate::evidence::{Conflict, Stampede};
use crate::kind::Kind;
use crate::prefixes::Pattern;
use crate::profile::Writes;
use crate::role::Role;
use crate::rules::patterns::{pattern_of, written_by};
use crate::rules::{Culprit, Finding, Nodes, parts_of};

/// A hot key has at least this share of its store's accesses.
const HOT_SHARE: f64 = 0.2;
/// A hot key has at least this many accesses per second.
const HOT_RATE: f64 = 500.0;
/// A string is big from this size.
const BIG_STRING_BYTES: u64 = 1 << 20;
/// A collection is big from this size, which is larger because a collection is usually read in parts.
const BIG_COLLECTION_BYTES: u64 = 4 << 20;
/// A big collection does harm if its pattern takes this share of a core.
const BIG_COLLECTION_CPU: f64 = 0.01;
/// A big collection also does harm if its pattern transfers this many bytes per second.
const BIG_COLLECTION_RATE: f64 = (256 << 10) as f64;

pub(super) fn judge(nodes: &Nodes, patterns: &[Pattern]) -> Vec<Finding> {
    let stores: BTreeSet<_> = nodes.iter().flat_map(|(_, node)| &node.stores).map(|it| &*it.name).collect();
    let judge = |store| {
        [
            hot(nodes, patterns, store),
            big(nodes, patterns, store),
            stampedes(nodes, patterns, store),
            conflicts(nodes, store),
        ]
    };
    stores.into_iter().flat_map(judge).flatten().collect()
}

fn role_of(patterns: &[Pattern], store: &str, key: &[u8]) -> Role {
    pattern_of(patterns, store, key).map_or(Role::Unknown, |pattern| pattern.role)
}

fn finding(
    nodes: &Nodes,
    kind: Kind,
    (store, key): (&str, &[u8]),
    impact: f64,
    text: (String, &str),
) -> Finding {
    let culprit = Culprit::Key(store.to_owned(), key.into());
    Finding::warning(kind, culprit, impact, text.0, text.1)
        .traced(nodes, |trace| *trace.first_argument == *key)
}

fn hot(nodes: &Nodes, patterns: &[Pattern], store: &str) -> Vec<Finding> {
    let (mut total, mut rates) = (0.0, BTreeMap::<&[u8], f64>::new());
    for part in parts_of(nodes, store) {
        total += part.hot_keys.total;
        part.hot_keys.keys.iter().for_each(|(key, rate)| *rates.entry(key).or_default() += rate);
    }
    let hot = rates.into_iter().filter(|(_, rate)| *rate >= HOT_RATE && *rate >= total * HOT_SHARE);
    hot.map(|(key, rate)| {
        let share = (rate / total).min(1.0);
        let evidence =
            format!("The key gets {} accesses per second, {} of its store's.", count(rate), percent(share));
        let action = match role_of(patterns, store, key) {
            Role::Cache => "Cache the value in the application (CLIENT TRACKING), or spread it over several keys.",
            Role::Queue | Role::Stream => {
                "Let consumers block instead of polling, move several elements per command, or use several queues."
            }
            Role::Lock => "Let waiting clients back off between attempts, or use locks of a finer grain.",
            Role::Counter => "Add up increments in the application, or spread the counter over several keys.",
            _ => "Find the client with CLIENT COSTS. If it only reads, it can keep a copy (CLIENT TRACKING).",
        };
        let claim = format!("@who has driven the key @culprit to {} accesses per second @with @since", count(rate));
        finding(nodes, Kind::HotKey, (store, key), share, (evidence, action)).claim(claim)
    })
    .collect()
}

fn big(nodes: &Nodes, patterns: &[Pattern], store: &str) -> Vec<Finding> {
    // During a handover, two nodes can report one key.
    let keys = parts_of(nodes, store).flat_map(|part| &part.big_keys);
    let keys: BTreeMap<_, _> = keys.map(|(key, kind, size)| (key, (kind.as_str(), *size))).collect();
    let limit = |kind: &str| if kind == "string" { BIG_STRING_BYTES } else { BIG_COLLECTION_BYTES };
    let big = keys.into_iter().filter(|(_, (kind, size))| *size >= limit(kind));
    big.filter_map(|(key, (kind, size))| {
        let pattern = pattern_of(patterns, store, key);
        let evidence = format!(
            "The {kind} takes {}. A command on all of it delays others.{}",
            bytes(size as f64),
            pattern.map(|it| written_by(it, Writes::All)).unwrap_or_default()
        );
        let action = match (pattern.map_or(Role::Unknown, |it| it.role), kind) {
            // A long queue is a backlog, which has its own finding.
            (Role::Queue, _) => return None,
            (_, "string") => "Compress or split the value, or store it elsewhere and keep a reference here.",
            (Role::Cache, _) => "Trim the value or split it over several keys, and avoid commands that read all of it.",
            _ => {
                "Avoid commands that read all of it, or split it over several keys. It is not known to be a cache, so \
                 it may be the only copy."
            }
        };
        let is_cheap = |it: &Pattern| it.rates[Figure::Cpu] < BIG_COLLECTION_CPU && it.rates[Figure::Bytes] < BIG_COLLECTION_RATE;
        let is_notice = kind != "string" && pattern.is_some_and(is_cheap);
        let claim = format!("@who has been using the {kind} @culprit of {} @with @since", bytes(size as f64));
        let found = finding(nodes, Kind::BigValue, (store, key), (size as f64 / 256e6).min(1.0), (evidence, action));
        Some(Finding { claim, is_notice, ..found })
    })
    .collect()
}

fn stampedes(nodes: &Nodes, patterns: &[Pattern], store: &str) -> Vec<Finding> {
    let all = parts_of(nodes, store).flat_map(|part| &part.stampedes);
    let by_key: BTreeMap<_, _> = all.map(|stampede| (&stampede.key, stampede)).collect();
    let describe = |Stampede { key, bursts, misses, clients, seconds_ago, was_removed }: &Stampede| {
        let (event, remedy) = if *was_removed {
            ("was deleted or evicted", "overwrite it instead of deleting it")
        } else {
            ("expired", "refresh it before it expires")
        };
        let evidence = format!(
            "When the key {event}, at least {clients} connections missed it before it was written again. Bursts: \
             {bursts}, with at least {misses} misses, the last {seconds_ago} s ago."
        );
        let action = &*format!("Let one client recompute the value under a lock (SET NX), or {remedy}.");
        finding(nodes, Kind::Stampede, (store, key), (*misses as f64 / 2000.0).min(0.5), (evidence, action))
            .since(unix_millis().saturating_sub(seconds_ago * 1000))
    };
    // It is normal for many clients to miss a lock or a rate limiter's window that has ended.
    let is_value = |it: &&Stampede| !matches!(role_of(patterns, store, &it.key), Role::Lock | Role::Counter);
    by_key.into_values().filter(is_value).map(describe).collect()
}

fn conflicts(nodes: &Nodes, store: &str) -> Vec<Finding> {
    let all = parts_of(nodes, store).flat_map(|part| &part.conflicts);
    let by_key: BTreeMap<_, _> = all.map(|conflict| (&conflict.key, conflict)).collect();
    let describe = |Conflict { key, aborts, commits, host }: &Conflict| {
        let total = aborts + commits;
        let share = *aborts as f64 / total as f64;
        let evidence = format!(
            "{} of the transactions that watch the key abort because it has changed: {aborts} of {total} in the last \
             30 seconds. The last one came from {host}.",
            percent(share),
        );
        let action = "Replace WATCH with an atomic command or a script, or spread the data over several keys. Let \
                      clients back off before they retry.";
        finding(nodes, Kind::TransactionsAborting, (store, key), share, (evidence, action))
    };
    by_key.into_values().map(describe).collect()
}
