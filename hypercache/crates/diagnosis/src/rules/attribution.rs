//! Gives each finding its actor: the client whose behavior has changed, or else the client with most of the activity.

use hypercache_base::human::count;
use hypercache_diagnosis_workload::activity::Measure;

use crate::actor::Actor;
use crate::comparison::rows::{Row, sum};
use crate::comparison::shift::Pair;
use crate::history::totals::Labels;
use crate::kind::Kind;
use crate::prefixes::Pattern;
use crate::profile::Writes;
use crate::rules::past::Past;
use crate::rules::shifts::{is_deleted, is_pattern, listed};
use crate::rules::{Culprit, Finding};

const CHECK_PRODUCER: &str = "Check why that producer enqueues more than before, as with a retry loop or duplicate \
                              jobs. If the load is intended, add consumers.";
const CHECK_QUEUE_NAME: &str = "Check that the producer and the consumers use the same queue name and store.";
const CHECK_DELETER: &str = "Check why that client removes these keys, and stop it if that is not intended.";

impl Finding {
    /// The pattern of the culprit, or else of the actor.
    pub(super) fn keys<'a>(&self, patterns: &'a [Pattern]) -> Option<&'a Pattern> {
        listed(&self.culprit, patterns).or_else(|| self.actor.keys(patterns))
    }
}

impl Actor {
    pub(crate) fn keys<'a>(&self, patterns: &'a [Pattern]) -> Option<&'a Pattern> {
        patterns.iter().find(|it| it.store == self.store && it.text == self.pattern)
    }
}

pub(super) fn attribute(finding: &mut Finding, patterns: &[Pattern], past: &Past) {
    match (finding.keys(patterns), &finding.culprit) {
        (Some(pattern), _) if finding.kind != Kind::WrongStore => of_keys(finding, pattern, past),
        (_, Culprit::Client(_)) => of_client(finding, past),
        _ => {}
    }
}

/// The clients that write a pattern most.
pub(super) fn writers(pattern: &Pattern, writes: Writes, past: &Past) -> Actor {
    let writers = pattern.profile.writers_or_all(writes);
    let mut actor = Actor::common(writers.iter().map(|(writer, share)| {
        let client = writer.name.as_deref().unwrap_or_default();
        (Labels { client, host: &writer.host, ..Labels::default() }, *share)
    }));
    (actor.store, actor.pattern) = (pattern.store.clone(), pattern.text.clone());
    let more = past.main(Measure::Writes, |it| actor.has(it));
    actor.complete(more);
    actor
}

/// The writer of a pattern whose write rate or write size has risen, or else the pattern's main writers.
pub(super) fn changed_writer(pattern: &Pattern, pair: Option<Pair<'_>>, past: &Past) -> Actor {
    let riser = pair.and_then(|pair| {
        let writes = pair.parts(Measure::Writes);
        let is_write = |it: Labels<'_>| {
            is_pattern(it, pattern)
                && sum(&writes, |write| is_pattern(write, pattern) && write.command == it.command).1 > 0.0
        };
        pair.riser(Measure::Writes, is_write).or_else(|| pair.riser(Measure::Bytes, is_write))
    });
    riser.map(|it| it.actor).filter(Actor::has_sender).unwrap_or_else(|| writers(pattern, Writes::All, past))
}

fn of_keys(finding: &mut Finding, pattern: &Pattern, past: &Past) {
    let (pair, is_its) = (past.since(finding.since), |it: Labels<'_>| is_pattern(it, pattern));
    let riser = |measure| Some(pair?.riser(measure, is_its)?.actor).filter(Actor::has_sender);
    let user = |measure| riser(measure).unwrap_or_else(|| past.main(measure, is_its));
    let is_about_misses = matches!(finding.kind, Kind::PoorHitRatio | Kind::Stampede)
        || finding.measure == Some(Measure::Misses);
    let actor = match finding.kind {
        _ if is_about_misses && is_deleted(&past.lately, pattern) => {
            return blame_deleter(finding, user(Measure::Deletions));
        }
        // The evicted pattern is a victim.
        Kind::DataEvicted => return,
        Kind::QueueBacklog | Kind::QueueStalled | Kind::StreamEntriesLost => {
            return of_queue(finding, pattern, past);
        }
        Kind::HarmfulShift if finding.actor.has_sender() => return,
        Kind::StuckLock | Kind::UnacknowledgedEntries | Kind::EntriesRedelivered => {
            if finding.actor.has_sender() {
                return;
            }
            consumers(pattern, past)
        }
        Kind::MissingTtl => writers(pattern, Writes::WithoutTtl, past),
        Kind::ImplausibleTtl => writers(pattern, Writes::WithOddTtl, past),
        Kind::PoorHitRatio if pattern.shortened_ttl().is_some() => changed_writer(pattern, pair, past),
        _ if is_about_misses => user(Measure::Misses),
        Kind::HotKey | Kind::TrafficSurge | Kind::TransactionsAborting => user(Measure::Commands),
        Kind::BigValue => riser(Measure::Bytes).unwrap_or_else(|| writers(pattern, Writes::All, past)),
        _ => changed_writer(pattern, pair, past),
    };
    finding.actor = actor;
    let keys = Actor { store: pattern.store.clone(), pattern: pattern.text.clone(), ..Actor::default() };
    finding.actor.complete(keys);
}

fn blame_deleter(finding: &mut Finding, deleter: Actor) {
    if deleter.has_sender() {
        let effect = if finding.kind == Kind::Stampede { "causes stampedes" } else { "makes lookups miss" };
        finding.claim = format!("@who has been deleting @keys @with @since, which {effect}");
        (finding.actor, finding.is_notice) = (deleter, false);
        finding.action = format!("{CHECK_DELETER} {}", finding.action);
    }
}

pub(crate) fn produces(it: Labels<'_>) -> bool {
    ["LPUSH", "RPUSH", "LPUSHX", "RPUSHX", "XADD", "ZADD"].contains(&it.command)
}

fn consumers(pattern: &Pattern, past: &Past) -> Actor {
    let consumes =
        |command: &str| ["POP", "MOVE", "XREAD", "CLAIM"].iter().any(|part| command.contains(part));
    past.main(Measure::Commands, |it| is_pattern(it, pattern) && consumes(it.command))
}

/// The queue rule has set the actor to the last consumer, if any. A producer whose rate has risen replaces that actor.
fn of_queue(finding: &mut Finding, pattern: &Pattern, past: &Past) {
    let is_producer = |it: Labels<'_>| is_pattern(it, pattern) && produces(it);
    let (is_stalled, was_consumed) = (finding.kind == Kind::QueueStalled, finding.actor.has_sender());
    let riser = past.since(finding.since).and_then(|pair| pair.riser(Measure::Writes, is_producer));
    match riser.filter(|it| it.actor.has_sender()) {
        _ if is_stalled && !was_consumed => {
            finding.actor = past.main(Measure::Writes, is_producer);
            if !finding.actor.has_sender() {
                finding.actor = writers(pattern, Writes::All, past);
            }
            finding.action = format!("{CHECK_QUEUE_NAME} {}", finding.action);
        }
        Some(Row { actor, before, after, .. }) if !is_stalled && finding.measure == Some(Measure::Writes) => {
            let rates = format!("from {} to {} per second", count(before), count(after));
            let (who, is_lost) =
                (actor.sender(true).unwrap_or_default(), finding.kind == Kind::StreamEntriesLost);
            finding.evidence += &format!(" The entries of the producer {who} rose {rates}.");
            let effect = if is_lost { "loses unread entries" } else { "builds a backlog" };
            finding.claim =
                format!("@who has raised its entries for @culprit {rates} @since, which {effect}");
            finding.action = if is_lost {
                format!("{CHECK_PRODUCER} {}", finding.action)
            } else {
                CHECK_PRODUCER.to_owned()
            };
            finding.actor = actor;
        }
        _ if !is_stalled && finding.measure == Some(Measure::Writes) => {
            let consumers = consumers(pattern, past);
            if consumers.has_sender() {
                finding.actor = consumers;
            }
        }
        _ if !was_consumed => finding.actor = writers(pattern, Writes::All, past),
        _ => {}
    }
}

/// Adds the host, the command and the pattern of a client that a rule has named.
fn of_client(finding: &mut Finding, past: &Past) {
    if finding.actor.is_empty() && finding.kind != Kind::HarmfulShift {
        let named = Actor::parse(&finding.culprit.text());
        let Actor { client, clients, user, host, hosts, .. } =
            past.main(Measure::Commands, |it| named.has(it));
        finding.actor = Actor { client, clients, user, host, hosts, ..Actor::default() };
        finding.actor.complete(named);
    }
    let measure = match finding.kind {
        Kind::ExpensiveClient => Measure::Cpu,
        Kind::CommandsFailing => Measure::Errors,
        _ => return,
    };
    let more = past.main(measure, |it| finding.actor.has(it));
    finding.actor.complete(more);
    if finding.failures.iter().any(|(reason, _)| reason == "WRONGTYPE") {
        blame_new_writer(finding, past);
    }
}

/// If a client's commands used to succeed, blames the client that has begun to write the same keys in another way.
fn blame_new_writer(finding: &mut Finding, past: &Past) {
    let (Some(Pair { before, .. }), victim) = (past.since(finding.since), &finding.actor) else { return };
    let earlier = |measure, matches: &dyn Fn(Labels<'_>) -> bool| sum(&before.parts(measure), matches).0;
    let [commands, errors] =
        [Measure::Commands, Measure::Errors].map(|measure| earlier(measure, &|it| victim.has(it)));
    if victim.pattern.is_empty() || victim.command.is_empty() || errors * 10.0 >= commands {
        return;
    }
    let is_new = |it: Labels<'_>| {
        let is_alike = |other: Labels<'_>| {
            (other.store, other.pattern, other.command) == (it.store, it.pattern, it.command)
        };
        (it.store, it.pattern) == (&*victim.store, &*victim.pattern)
            && earlier(Measure::Writes, &is_alike) == 0.0
    };
    let writer = past.main(Measure::Writes, is_new);
    if writer.has_sender() && !writer.is_same_sender(victim) {
        let (who, command) = (writer.sender(true).unwrap_or_default(), &victim.command);
        finding.claim =
            format!("@who has changed the type of @keys @with @since, which makes {command} fail");
        finding.evidence += &format!(" The keys have a new writer: {who}.");
        (finding.actor, finding.is_due_to_writes) = (writer, true);
    }
}
