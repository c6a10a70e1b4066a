//! Commands that transfer pending entries between the consumers of a group.

mod options;
mod release;

use std::ops::Bound;

use hypercache_data::value::stream::consumer::ConsumerNumber;
use hypercache_data::value::stream::group::Pending;
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::log::Log;
use hypercache_data::value::stream::{Stream, group};
use hypercache_resp::{Args, ReplyWriter};

use crate::context::EventClass;
use crate::families::stream_claim::options::{AutoClaim, Claim};
use crate::families::stream_reply;
use crate::spec::{Access, Flags, Group, Spec, Tip, bind};
use crate::{Context, Outcome, ReplyError, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("XAUTOCLAIM", -6, Group::Stream, xautoclaim).with(Flags::FAST.and(Flags::RECORDS_TIME)).access(Access::DELETE)
        .propagate(propagate::nothing).tips(&[Tip::Nondeterministic]).doc(
        "6.2.0",
        "Changes, or acquires, ownership of idle messages in a consumer group, as if they were delivered \
         to the given consumer.",
        "key group consumer min-idle-time start [COUNT count] [JUSTID]",
        "O(1) if COUNT is small",
    ),
    Spec::write("XCLAIM", -6, Group::Stream, bind!(xclaim_with, Deleted::Drop)).with(Flags::FAST.and(Flags::RECORDS_TIME))
        .access(Access::UPDATE).propagate(propagate::nothing).tips(&[Tip::Nondeterministic]).doc(
        "5.0.0",
        "Changes, or acquires, ownership of a message in a consumer group, as if it were delivered to the \
         given consumer.",
        "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] \
         [JUSTID] [LASTID lastid]",
        "O(log N) where N is the number of messages pending with the group",
    ),
    Spec::write("XNACK", -7, Group::Stream, release::xnack).with(Flags::FAST).access(Access::UPDATE)
        .propagate(propagate::nothing).doc(
        "8.8.0",
        "Takes pending messages from their consumers, so that any consumer can claim them immediately.",
        "key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]",
        "O(log(N)) for each ID where N is the number of pending messages",
    ),
];

/// The number of pending entries that `XAUTOCLAIM` examines per entry that it may claim.
const ATTEMPTS_PER_CLAIM: usize = 10;

/// What a command changed, to be reported to the context.
#[derive(Default)]
struct Done {
    changes: usize,
    consumer_created: bool,
    /// The pending entries that the command claimed or dropped.
    touched: Vec<Id>,
}

/// The consumer that claims entries.
struct Claimant {
    consumer: ConsumerNumber,
    now: u64,
    /// The minimum idle time of a claimable entry, in milliseconds.
    idle_min: u64,
    /// `JUSTID`: only IDs are returned, and the claim does not count as a delivery.
    just_id: bool,
}

impl Claimant {
    fn may_take(&self, pending: Pending) -> bool {
        pending.is_idle(self.idle_min, self.now)
    }

    /// Assigns an existing entry to the consumer, and writes it to the reply.
    fn take(
        &self,
        group: &mut group::Group,
        log: &Log,
        id: Id,
        (delivered, deliveries): (u64, u64),
        reply: &mut ReplyWriter,
    ) {
        group.give(id, Pending { consumer: self.consumer, delivered, deliveries }, self.now);
        match log.get(id) {
            Some(entry) if !self.just_id => stream_reply::write_entry(reply, entry),
            _ => stream_reply::write_id(reply, id),
        }
    }

    /// The delivery count after this claim.
    fn deliveries(&self, before: u64) -> u64 {
        before.saturating_add((!self.just_id).into()).min(Pending::DELIVERIES_MAX)
    }
}

/// Runs `change` on an existing group with the claiming consumer, which is created if necessary. Then counts and
/// propagates the changes. `forced` lists the entries that `change` may make pending.
fn change_group(
    cx: &mut Context<'_>,
    args: Args<'_>,
    forced: &[Id],
    change: impl FnOnce(&mut group::Group, &Log, ConsumerNumber, &mut Done),
) -> Outcome {
    let (key, name, now) = (&args[1], &args[2], cx.now());
    let bytes = cx.seen_collection::<Stream>(key).and_then(|stream| stream.group(name)).map_or(0, |group| {
        let new = forced.iter().filter(|id| !group.pending().contains_key(id)).count();
        group.consumer_growth(&args[3]) + new * Pending::BYTES_MAX
    });
    let _reserved = cx.admit_group_change(key, name, bytes)?;
    let mut done = Done::default();
    cx.change_present_collection(key, |stream: &mut Stream| {
        stream.change_group(name, |group, log| {
            let consumer;
            (consumer, done.consumer_created) = group.enter(&args[3], now);
            change(group, log, consumer, &mut done);
        })
    })?;
    if done.consumer_created {
        cx.changed(1);
        cx.announce(EventClass::Stream, "xgroup-createconsumer", key);
    }
    cx.changed(done.changes);
    if (done.changes > 0 || done.consumer_created)
        && let Some(mut propagation) = cx.propagation(cx.store().index())
    {
        propagation.claims(key, name, &args[3], &done.touched);
    }
    Ok(())
}

fn has_group(cx: &mut Context<'_>, key: &[u8], name: &[u8]) -> Result<(), ReplyError> {
    let stream: Option<&Stream> = cx.read_collection(key)?;
    let group = stream.and_then(|stream| stream.group(name));
    group.map(|_| ()).ok_or_else(|| stream_reply::no_key_or_group(key, name, ""))
}

/// The largest reply to claiming these entries.
fn reply_bytes<'a>(log: &Log, ids: impl Iterator<Item = &'a Id>, just_id: bool) -> usize {
    let entries = ids.map(|id| if just_id { None } else { log.get(*id) });
    entries.map(|entry| entry.map_or(stream_reply::ID_BYTES, stream_reply::entry_bytes)).sum()
}

/// What `XCLAIM` does with a pending entry that was deleted from the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deleted {
    /// Acknowledges it, as Redis does since 7.0.
    Drop,
    /// Claims it, as Redis 6.2 does.
    Claim,
    /// For an unknown source: claims the entry, unless that changes nothing. Redis 7.0 propagates a drop as such a
    /// claim.
    ClaimIfChanged,
}

pub(crate) fn xclaim_with(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    deleted: Deleted,
) -> Outcome {
    let (key, name, now) = (&args[1], &args[2], cx.now());
    has_group(cx, key, name)?;
    let claim = Claim { deleted, ..Claim::read(args, now)? };
    if let Some(stream) = cx.seen_collection::<Stream>(key) {
        cx.memory().reply_of(reply, reply_bytes(stream.log(), claim.ids.iter(), claim.just_id))?;
    }
    change_group(cx, args, if claim.force { &claim.ids[..] } else { &[] }, |group, log, consumer, done| {
        let skipped = group.skip_to(claim.last_id);
        let claimant = Claimant { consumer, now, idle_min: claim.idle_min, just_id: claim.just_id };
        stream_reply::write_counted(reply, |reply| {
            let ids = claim.ids.iter();
            ids.filter(|id| claim_one(&claimant, &claim, **id, group, log, done, reply)).count()
        });
        // Redis propagates `LASTID` with each claim, so a new last ID counts as a change only if nothing else changed.
        done.changes += usize::from(skipped && done.changes == 0);
    })
}

/// Claims an entry if possible, and returns whether it did. An entry that was deleted from the stream is removed from
/// the pending entries, unless `claim.deleted` allows claiming it.
fn claim_one(
    claimant: &Claimant,
    claim: &Claim,
    id: Id,
    group: &mut group::Group,
    log: &Log,
    done: &mut Done,
    reply: &mut ReplyWriter,
) -> bool {
    let takes_deleted = |pending: &Pending| match claim.deleted {
        Deleted::Drop => false,
        Deleted::Claim => true,
        Deleted::ClaimIfChanged => {
            (pending.consumer, pending.delivered, Some(pending.deliveries))
                != (claimant.consumer, claim.delivered, claim.deliveries)
        }
    };
    if !log.contains(id) && !group.pending().get(&id).is_some_and(takes_deleted) {
        done.changes += usize::from(group.acknowledge(id));
        done.touched.push(id);
        return false;
    }
    let before = match group.pending().get(&id) {
        Some(pending) if !claimant.may_take(*pending) => return false,
        Some(pending) => pending.deliveries,
        // An entry that `FORCE` makes pending counts as delivered once already.
        None if claim.force => 1,
        None => return false,
    };
    let deliveries = claim.deliveries.unwrap_or_else(|| claimant.deliveries(before));
    claimant.take(group, log, id, (claim.delivered, deliveries), reply);
    done.changes += 1;
    done.touched.push(id);
    true
}

fn xautoclaim(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, name, now) = (&args[1], &args[2], cx.now());
    let claim = AutoClaim::read(args)?;
    has_group(cx, key, name)?;
    if let Some(stream) = cx.seen_collection::<Stream>(key)
        && let Some(group) = stream.group(name)
    {
        let seen = group.pending().range(claim.start..).take(claim.count.saturating_mul(ATTEMPTS_PER_CLAIM));
        let idle = seen.filter(|(_, pending)| pending.is_idle(claim.idle_min, now));
        let ids = idle.take(claim.count).map(|(id, _)| id);
        cx.memory().reply_of(reply, reply_bytes(stream.log(), ids, claim.just_id))?;
    }
    change_group(cx, args, &[], |group, log, consumer, done| {
        let claimant = Claimant { consumer, now, idle_min: claim.idle_min, just_id: claim.just_id };
        let (mut claimed, mut entries) = (0, reply.part());
        let (mut from, mut gone) = (Bound::Included(claim.start), Vec::new());
        for _ in 0..claim.count.saturating_mul(ATTEMPTS_PER_CLAIM) {
            if claimed + gone.len() == claim.count {
                break;
            }
            let Some((id, pending)) = group.next_pending(from) else { break };
            from = Bound::Excluded(id);
            if !log.contains(id) {
                group.acknowledge(id);
                gone.push(id);
                done.touched.push(id);
            } else if claimant.may_take(pending) {
                let delivery = (now, claimant.deliveries(pending.deliveries));
                claimant.take(group, log, id, delivery, &mut entries);
                claimed += 1;
                done.touched.push(id);
            }
        }
        done.changes += claimed + gone.len();
        reply.array(3);
        stream_reply::write_id(reply, group.next_pending(from).map_or(Id::ZERO, |(id, _)| id));
        reply.array(claimed);
        reply.append(&entries);
        reply.array(gone.len());
        gone.into_iter().for_each(|id| stream_reply::write_id(reply, id));
    })
}

#[cfg(test)]
mod tests;
