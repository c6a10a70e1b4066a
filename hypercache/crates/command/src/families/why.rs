//! `WHY`: a key's history, and the reason why it is missing.

use hypercache_data::keyspace::journal;
use hypercache_data::keyspace::journal::KeyEvent;
use hypercache_diagnosis_reports::resp::{Fields, Spelling};
use hypercache_diagnosis_reports::why::{Author, Event, Flush, Identity, Life, Usage};
use hypercache_diagnosis_workload::names::{CLIENTS, USERS};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::Past;
use crate::spec::{Flags, Group, ReadKind, Spec};
use crate::{Context, Outcome};

/// The command table entries.
pub const COMMANDS: &[Spec] =
    &[Spec::read("WHY", -2, Group::Generic, why).with(Flags::FAST).read_kind(ReadKind::Statistics).doc(
        "7.2.0",
        "Explains the state of a key: whether it exists, why it was removed, which client wrote it, and \
         its recent history. Only unrestricted users see other clients' identities. With TEXT, replies in at most \
         eight lines. A HyperCache extension.",
        "key [TEXT]",
        "O(N) where N is the number of history records in the key's shard",
    )];

/// The user of the link to a Redis primary. No other user's name can contain a space.
pub const PRIMARY_USER: &str = "(Redis primary)";

/// The name of the client that runs a bulk job. The name carries the job ID and the job's initiator to the keys'
/// leaders. No other client's name can contain a space.
pub fn job_client_name(job: &str, client: u64, name: Option<&str>) -> String {
    format!("bulk {job} {client} {}", name.unwrap_or_default()).trim_end().to_owned()
}

/// The inverse of `job_client_name`.
fn job_of(name: &str) -> Option<(&str, u64, Option<&str>)> {
    let mut words = name.strip_prefix("bulk ")?.splitn(3, ' ');
    Some((words.next()?, words.next()?.parse().ok()?, words.next()))
}

/// Writes the reply to the `TEXT` option. Its lines are simple strings, which `redis-cli` neither quotes nor escapes.
pub fn write_lines(lines: &[String], reply: &mut ReplyWriter) {
    reply.array(lines.len());
    lines.iter().for_each(|line| reply.simple(line));
}

fn why(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 2);
    let as_text = cursor.word("TEXT");
    cursor.end()?;
    let report = report(cx, &args[1]);
    if as_text {
        write_lines(&report.lines(&args[1], cx.now()), reply);
    } else {
        Fields::of(&report).write(Spelling::Underscores, 0, reply);
    }
    Ok(())
}

fn report(cx: &mut Context<'_>, key: &[u8]) -> Life {
    let now = cx.now();
    let shows_identity = cx.shows_authors;
    let by = |by: Option<journal::Author>| by.map(|by| author(by, shows_identity));
    let deadline = cx.deadline(key);
    let Past { departure, facts, flush } = cx.past(key);
    let (policy, limit_bytes) = (cx.store().policy_word().to_owned(), cx.store().limit_bytes());
    let entry = cx.peek(key);
    let state = if entry.is_some() { "present" } else { departure.map_or("never_seen", |why| why.word()) };
    let age_seconds = entry.map(|entry| entry.age_seconds(now));
    let written = facts.iter().find(|fact| fact.what.is_write());
    // The entry itself records when its value was last replaced, to the second.
    let about = age_seconds.map(|age| now.saturating_sub(1000 * age) / 1000 * 1000);
    let left = facts.iter().find(|fact| fact.departure().is_some()).filter(|_| entry.is_none());
    let event = |fact: &KeyEvent| Event {
        event: fact.what.word().to_owned(),
        at: fact.at,
        by: by(fact.author),
        size_bytes: fact.bytes,
        ttl_ms: fact.deadline().map(|deadline| deadline.saturating_sub(fact.at)),
        usage: fact.life().map(|it| Usage {
            age_seconds: it.age.into(),
            idle_seconds: it.idle.into(),
            hits: it.hits,
        }),
    };
    Life {
        state: state.to_owned(),
        kind: entry.map(|entry| entry.type_name().to_owned()),
        encoding: entry.map(|entry| entry.encoding().to_owned()),
        size_bytes: entry.map(|entry| entry.footprint() as u64),
        ttl_ms: deadline.map(|deadline| deadline.saturating_sub(now)),
        age_seconds,
        idle_seconds: entry.map(|entry| entry.idle_seconds(now)),
        hits: entry.map(|entry| entry.hits()),
        written_at: written.map(|fact| fact.at).or(about),
        written_by: by(written.and_then(|fact| fact.author)),
        left_at: left.map(|fact| fact.at),
        policy,
        limit_bytes,
        flushed: flush.map(|flush| Flush { at: flush.at, by: by(flush.author) }),
        events: facts.iter().map(event).collect(),
        uncompressed_bytes: entry.filter(|it| it.is_compressed()).map(|it| it.plain_footprint() as u64),
    }
}

fn author(author: journal::Author, shows_identity: bool) -> Author {
    let (name, user) = (CLIENTS.name(author.name), USERS.name(author.user));
    let job = name.as_deref().and_then(job_of);
    let (via, client, name) = match job {
        Some((_, client, name)) => ("bulk", client, name),
        None if user.as_deref() == Some(PRIMARY_USER) => ("replication", author.client, None),
        None => (author.via.word(), author.client, name.as_deref()),
    };
    Author {
        via: via.to_owned(),
        job: job.map(|(id, ..)| id.to_owned()),
        trace_id: author.trace().map(|trace| format!("{trace:032x}")),
        identity: shows_identity.then(|| Identity {
            client,
            name: name.map(str::to_owned),
            address: author.address().to_string(),
            user: user.map(|user| user.to_string()),
        }),
    }
}

#[cfg(test)]
mod tests;
