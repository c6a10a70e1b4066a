//! Findings about queues and streams. Their entries are work that is not done, so no action suggests removing them.

use std::collections::BTreeMap;

use hypercache_base::human::{count, duration};
use hypercache_diagnosis_workload::activity::Measure;
use hypercache_diagnosis_workload::queues::Name;
use hypercache_telemetry::may_be_private;

use crate::actor::Actor;
use crate::history::entry::HIDDEN;
use crate::kind::Kind;
use crate::queues::{Fault, Problem, Role, family};
use crate::rules::{Culprit, Finding, Nodes};

pub(super) fn judge(nodes: &Nodes) -> Vec<Finding> {
    // Celery has a list for each priority of a queue. During a handover, two nodes can report one key.
    let mut by_key = BTreeMap::<(&str, &[u8]), BTreeMap<&[u8], &Problem>>::new();
    for problem in nodes.iter().flat_map(|(_, node)| &node.queues.problems) {
        let key = (&*problem.queue.store, Name::without_priority(&problem.key));
        by_key.entry(key).or_default().insert(&problem.key, problem);
    }
    let problems: Vec<_> = by_key.into_iter().filter_map(|((_, key), parts)| sum(key, parts)).collect();
    let findings =
        problems.iter().filter(|it| !problems.iter().any(|main| follows_from(it, main))).map(|main| {
            let more: u64 =
                problems.iter().filter(|it| follows_from(it, main)).map(|it| it.queue.backlog).sum();
            describe(&without_private_groups(main), more)
        });
    findings.collect()
}

/// Whether `symptom` is about the memory that the jobs of the queue in `root` take.
pub(super) fn explains(root: &Finding, symptom: &Finding) -> bool {
    let (Kind::QueueStalled | Kind::QueueBacklog, Culprit::Key(store, key)) = (root.kind, &root.culprit)
    else {
        return false;
    };
    match (symptom.kind, &symptom.culprit) {
        (Kind::BigValue, culprit) => *culprit == root.culprit,
        (Kind::MemoryGrowth | Kind::MissingTtl | Kind::UnreadKeys, Culprit::Pattern(other, pattern)) => {
            let fixed = pattern.split('*').next().unwrap_or_default();
            let has_jobs = pattern.starts_with("rq:job:") && key.starts_with(b"rq:");
            store == other && (has_jobs || (!fixed.is_empty() && key.starts_with(fixed.as_bytes())))
        }
        _ => false,
    }
}

fn sum(key: &[u8], parts: BTreeMap<&[u8], &Problem>) -> Option<Problem> {
    let mut parts: Vec<_> = parts.into_values().collect();
    parts.sort_by_key(|part| (part.fault, part.since));
    let mut sum = Problem { key: key.into(), ..(*parts.first()?).clone() };
    for part in &parts[1..] {
        sum.queue.depth += part.queue.depth;
        sum.queue.backlog += part.queue.backlog;
        sum.queue.in_per_second += part.queue.in_per_second;
        sum.queue.out_per_second += part.queue.out_per_second;
        sum.growth_per_second += part.growth_per_second;
        let ago = |it: &Problem| it.queue.seconds_since_consumed.unwrap_or(f64::INFINITY);
        if ago(part) < ago(&sum) {
            sum.queue.seconds_since_consumed = part.queue.seconds_since_consumed;
            sum.queue.last_consumer.clone_from(&part.queue.last_consumer);
        }
    }
    Some(sum)
}

/// The workers of a queue also move its delayed and prioritized jobs.
fn follows_from(problem: &Problem, main: &Problem) -> bool {
    let is_auxiliary =
        |it: &Problem| matches!(it.role, Role::Delay | Role::Retry) || family::is_prioritized(&it.key);
    is_auxiliary(problem)
        && !is_auxiliary(main)
        && matches!(main.fault, Fault::Stalled | Fault::Backlog)
        && problem.fault != Fault::Pile
        && main.role == Role::Work
        && problem.queue.store == main.queue.store
        && family::belongs_to(&problem.key, &main.key)
}

/// Findings are logged, and an application may name a group after a person or a session. `QUEUES` has the names.
fn without_private_groups(problem: &Problem) -> Problem {
    let mut problem = problem.clone();
    let names = problem.group.iter_mut().map(|group| &mut group.name).chain(&mut problem.other_groups);
    names.filter(|name| may_be_private(name)).for_each(|name| HIDDEN.clone_into(name));
    problem
}

/// `more` jobs wait in the queue's other keys.
fn describe(problem: &Problem, more: u64) -> Finding {
    let (kind, (mut evidence, action)) = match problem.fault {
        // A consumer that retries one entry forever also stalls its group.
        Fault::Stalled | Fault::Unacknowledged if problem.redelivers => {
            (Kind::EntriesRedelivered, redelivered(problem))
        }
        Fault::Stalled => (Kind::QueueStalled, stalled(problem)),
        Fault::Backlog => (Kind::QueueBacklog, backlog(problem)),
        Fault::Pile => (Kind::QueueBacklog, pile(problem)),
        Fault::Lost => (Kind::StreamEntriesLost, lost(problem)),
        Fault::Unacknowledged => (Kind::UnacknowledgedEntries, unacknowledged(problem)),
    };
    if more > 0 {
        evidence += &format!(" {more} delayed or prioritized jobs are waiting too.");
    }
    if !problem.other_groups.is_empty() {
        evidence += &format!(" Other groups with a problem: {}.", problem.other_groups.join(", "));
    }
    let size = (problem.queue.backlog as f64 / 1e5).min(0.3);
    let impact = size + if problem.fault <= Fault::Stalled { 0.7 } else { 0.4 };
    let culprit = Culprit::Key(problem.queue.store.clone(), problem.key.clone());
    let consumer = problem.queue.last_consumer.as_deref();
    let holder = problem
        .holder
        .as_ref()
        .filter(|_| kind == Kind::UnacknowledgedEntries)
        .map(|(name, ..)| name.as_str());
    let claim = match problem.fault {
        Fault::Stalled if consumer.is_none() && kind == Kind::QueueStalled => {
            "@who has been filling the queue @culprit @since, which no consumer reads"
        }
        Fault::Pile if problem.role == Role::Processing => {
            "@who has been leaving jobs unfinished in @culprit @since"
        }
        Fault::Pile => "@who has been piling up failed jobs in @culprit @since",
        _ => "",
    };
    let is_outpaced = matches!(problem.fault, Fault::Backlog | Fault::Lost);
    let finding = Finding::warning(kind, culprit, impact, evidence, action)
        .by(holder
            .or(consumer)
            .filter(|_| problem.fault != Fault::Pile)
            .map(Actor::parse)
            .unwrap_or_default())
        .claim(claim.to_owned())
        .critical_if(problem.fault == Fault::Lost)
        .since(problem.since);
    Finding { measure: is_outpaced.then_some(Measure::Writes), ..finding }
}

fn seconds(seconds: f64) -> String {
    duration(seconds.round().max(1.0))
}

/// What is waiting, and its trend.
fn waiting(problem: &Problem) -> String {
    let Problem { queue, growth_per_second: growth, .. } = problem;
    let trend =
        if *growth > 0.0 { format!(", growing by {} per second", count(*growth)) } else { String::new() };
    match (&problem.group, problem.role) {
        (Some(group), _) => format!("Group {} has a lag of {} entries{trend}.", group.name, group.lag),
        (None, Role::Delay | Role::Retry) => {
            let oldest =
                problem.overdue_seconds.map(|late| format!(" The oldest is {} overdue.", seconds(late)));
            format!(
                "{} of {} entries are due{trend}.{}",
                queue.backlog,
                queue.depth,
                oldest.unwrap_or_default()
            )
        }
        (None, _) => format!("The queue has a depth of {} entries{trend}.", queue.backlog),
    }
}

fn last_consumption(problem: &Problem) -> String {
    match (problem.queue.seconds_since_consumed, &problem.queue.last_consumer) {
        (Some(ago), Some(client)) => format!("It was last consumed {} ago, by {client}.", seconds(ago)),
        (Some(ago), None) => format!("It was last consumed {} ago.", seconds(ago)),
        (None, _) => {
            format!("No consumer has taken an entry for at least {}.", seconds(problem.waited_seconds))
        }
    }
}

/// Empty if nothing is pending.
fn pending(problem: &Problem) -> String {
    let Some((group, (consumer, count, idle))) = problem.group.as_ref().zip(problem.holder.as_ref()) else {
        return String::new();
    };
    let age = group.oldest_pending_seconds.unwrap_or(0.0);
    format!(
        " Consumer {consumer} holds {count} pending entries, the oldest delivered {} ago, and was last seen {} ago.",
        seconds(age),
        seconds(*idle),
    )
}

fn stalled(problem: &Problem) -> (String, &'static str) {
    let action = match problem.role {
        Role::Delay | Role::Retry => {
            "Start or restart the scheduler or worker that takes due jobs, and compare its clock with this node's."
        }
        Role::Presumed => {
            "If this is a job queue, start its consumer and check that it uses this key and store. Nothing reads the \
             key, so it may also be a log; mute the finding then."
        }
        _ => {
            "Start or restart the consumer. If it is running, check whether it hangs on a job, is paused, or uses \
             another queue or store. The jobs are still in the queue."
        }
    };
    (format!("{} {}{}", waiting(problem), last_consumption(problem), pending(problem)), action)
}

fn backlog(problem: &Problem) -> (String, &'static str) {
    let queue = &problem.queue;
    let evidence = format!(
        "{} {} entries arrive per second, and consumers take {}, so a new one waits about {}. {}",
        waiting(problem),
        count(queue.in_per_second),
        count(queue.out_per_second),
        seconds(queue.backlog as f64 / queue.out_per_second.max(0.01)),
        last_consumption(problem),
    );
    (
        evidence,
        "The consumers do not keep up. Add consumers, find what slows their jobs, or slow the producers down.",
    )
}

fn pile(problem: &Problem) -> (String, &'static str) {
    let (what, action) = if problem.role == Role::Processing {
        (
            "Jobs in progress",
            "Workers take jobs and do not finish or acknowledge them. Check them for crashes and hangs.",
        )
    } else {
        (
            "Failed jobs",
            "Read the errors of the newest jobs and the workers' logs. Fix the cause, then retry the jobs.",
        )
    };
    let queue = &problem.queue;
    let evidence = format!(
        "{what} pile up: the key holds {} entries. {} arrive per second, and {} leave.",
        queue.depth,
        count(queue.in_per_second),
        count(queue.out_per_second),
    );
    (evidence, action)
}

fn lost(problem: &Problem) -> (String, &'static str) {
    let (name, lost) = problem.group.as_ref().map_or(("", 0), |group| (&group.name, group.lost));
    let evidence = format!(
        "At least {lost} entries were trimmed before group {name} read them. {} more are unread, and {} arrive per \
         second. {}{}",
        problem.queue.backlog,
        count(problem.queue.in_per_second),
        last_consumption(problem),
        pending(problem),
    );
    let action = "Restart the group's consumers or add some, and raise the stream's MAXLEN until they have caught up. \
                  Recover the lost entries from their source.";
    (evidence, action)
}

fn unacknowledged(problem: &Problem) -> (String, &'static str) {
    let (name, count) = problem.group.as_ref().map_or(("", 0), |group| (&group.name, group.pending));
    let evidence =
        format!("Group {name} has {count} entries that were read and not acknowledged.{}", pending(problem));
    let action = if problem.holder.as_ref().is_some_and(|(_, _, idle)| *idle >= 30.0) {
        "The consumer has died or hangs. Restart it under the same name, or let another take over its entries with \
         XAUTOCLAIM."
    } else {
        "Make the consumer send XACK after it has processed an entry, and check its log for entries that keep failing."
    };
    (evidence, action)
}

fn redelivered(problem: &Problem) -> (String, &'static str) {
    let group = problem.group.clone().unwrap_or_default();
    let evidence = format!(
        "Group {} has had an entry delivered {} times without acknowledging it. {} entries are pending, and {} are \
         unread.{}",
        group.name,
        group.max_deliveries,
        group.pending,
        group.lag,
        pending(problem),
    );
    let action = "Find the entries with XPENDING, and their error in the consumer's log. After a few deliveries, let \
                  the consumer copy an entry to a dead-letter stream and then acknowledge it.";
    (evidence, action)
}
