//! `XREAD` and `XREADGROUP`.

mod request;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use hypercache_base::budget::Reservation;
use hypercache_data::value::stream::block::Entry;
use hypercache_data::value::stream::consumer::ConsumerNumber;
use hypercache_data::value::stream::group::Pending;
use hypercache_data::value::stream::id::Id;
use hypercache_data::value::stream::log::Log;
use hypercache_data::value::stream::{Stream, group};
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use smallvec::SmallVec;

use crate::context::wait::Awaited;
use crate::context::{EventClass, QueueEvent};
use crate::families::stream_read::request::Request;
use crate::families::{stream_id, stream_reply};
use crate::spec::{Access, Flags, Group, Keys, Spec, Timeout, Usage};
use crate::{Context, Outcome, ReplyError, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::read("XREAD", -4, Group::Stream, xread)
        .keys(Keys::AfterStreams)
        .usage(Usage::Pop).blocks(Timeout::BlockOption)
        .doc(
            "5.0.0",
            "Returns messages from multiple streams with IDs greater than the ones requested. Blocks until a message is \
             available otherwise.",
            "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
            "O(M) for each stream where M is the number of entries returned",
        ),
    Spec::write("XREADGROUP", -7, Group::Stream, xreadgroup).with(Flags::RECORDS_TIME)
        .keys(Keys::AfterStreams).access(Access::READ).propagate(propagate::nothing)
        .usage(Usage::Pop).blocks(Timeout::BlockOption).doc(
            "5.0.0",
            "Returns new or historical messages from a stream for a consumer in a group. Blocks until a message is \
             available otherwise.",
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] \
             STREAMS key [key ...] id [id ...]",
            "O(M) for each stream where M is the number of entries returned",
        ),
];

const NEW_ALONE: ReplyError = ReplyError::err(
    "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
);

/// The error for `$` or `+` in `XREADGROUP`, which would never match anything.
fn meaningless(id: char) -> ReplyError {
    ReplyError::text(format!(
        "The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
         specifying a proper ID, or use the > ID to get new messages. The {id} ID would just return an empty result set."
    ))
}

/// Writes the reply. `found` holds the key and the entries of each of the `streams`.
fn write_found(reply: &mut ReplyWriter, found: &ReplyWriter, streams: usize) {
    match reply.protocol() {
        Protocol::Resp2 => reply.array(streams),
        Protocol::Resp3 => reply.map(streams),
    }
    reply.append(found);
}

fn write_key(reply: &mut ReplyWriter, key: &[u8]) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(2);
    }
    reply.bulk(key);
}

fn xread(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let request = Request::read(args, false)?;
    let mut after = Vec::with_capacity(request.keys.len());
    for (key, id) in request.keys.iter().zip(request.ids.iter()) {
        let log = cx.read_collection(key)?.map(Stream::log);
        after.push(match id {
            b"$" => log.map_or(Id::ZERO, Log::last_id),
            // To return the last entry, read after the ID that precedes it.
            b"+" => log.and_then(Log::last_present_id).and_then(Id::previous).unwrap_or(Id::ZERO),
            b">" => return Err(NEW_ALONE),
            id => stream_id::strict(id)?,
        });
    }
    let (mut found, mut streams) = (reply.part(), 0);
    // Redis looks each key up a second time, so a hit or miss counts twice and `keymiss` is emitted twice.
    for (key, after) in request.keys.iter().zip(&after) {
        let Some(log) = cx.read_collection(key)?.map(Stream::log) else { continue };
        let mut count = 0;
        if let Some(start) = after.next().filter(|start| log.last_present_id() >= Some(*start)) {
            write_key(&mut found, key);
            let entries = log.range(start..=Id::MAX).take(request.count).inspect(|_| count += 1);
            stream_reply::write_entries(&mut found, entries);
            streams += 1;
        }
        cx.note_followed(key, count);
    }
    if streams > 0 {
        write_found(reply, &found, streams);
        return Ok(());
    }
    let line = line_of((request.keys.iter().collect::<SmallVec<_, 4>>().as_slice(), &after));
    match request.wait(Awaited::Stream { line }, since(args, request.ids, &after)) {
        Some(wait) => cx.wait(wait, reply),
        None => reply.null_array(),
    }
    Ok(())
}

/// The line of the blocked reads that share `wanted`.
fn line_of(wanted: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(wanted)
}

/// The arguments with each `$` replaced by the ID that it resolved to, or `None` if there is no `$`. A
/// blocked command must return the entries after that ID, and not resolve `$` again when it wakes.
fn since(args: Args<'_>, ids: Args<'_>, after: &[Id]) -> Option<OwnedArgs> {
    ids.iter().find(|id| *id == b"$")?;
    let before = args.first(args.len() - ids.len()).iter().map(SmallVec::from);
    let resolved = ids.iter().zip(after).map(|(id, after)| match id {
        b"$" => after.text(),
        id => SmallVec::from(id),
    });
    Some(OwnedArgs::new(before.chain(resolved)))
}

/// What a consumer reads from a stream.
#[derive(Clone, Copy)]
enum Start {
    /// The entries that were never delivered to its group.
    New,
    /// The consumer's own pending entries after this ID.
    History(Id),
}

/// A consumer during one read.
struct Reader<'a> {
    consumer: ConsumerNumber,
    request: &'a Request<'a>,
    now: u64,
    /// The pending entries that the read has changed, if a Redis replica needs them.
    touched: Option<Vec<Id>>,
}

fn xreadgroup(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let request = Request::read(args, true)?;
    let mut wanted = Vec::with_capacity(request.keys.len());
    for (key, id) in request.keys.iter().zip(request.ids.iter()) {
        let stream: Option<&Stream> = cx.read_collection(key)?;
        if stream.and_then(|stream| stream.group(request.group)).is_none() {
            return Err(stream_reply::no_key_or_group(
                key,
                request.group,
                " in XREADGROUP with GROUP option",
            ));
        }
        wanted.push(match id {
            b"$" => return Err(meaningless('$')),
            b"+" => return Err(meaningless('+')),
            b">" => Start::New,
            id => Start::History(stream_id::strict(id)?),
        });
    }
    let _reserved = reserve_delivery(cx, &request, &wanted, reply)?;
    let (mut found, mut streams) = (reply.part(), 0);
    for (key, wanted) in request.keys.iter().zip(wanted) {
        let (served, created) =
            cx.without_waking(key, |cx| read_as_consumer(cx, key, &request, wanted, &mut found))?;
        if created {
            cx.changed(1);
            cx.announce(EventClass::Stream, "xgroup-createconsumer", key);
        }
        if served {
            cx.changed(1);
            streams += 1;
        }
    }
    if streams > 0 {
        write_found(reply, &found, streams);
        return Ok(());
    }
    let line = line_of((request.group, request.claim));
    match request.wait(Awaited::Group { line, retry_at: next_claim(cx, &request) }, None) {
        Some(wait) => cx.wait(wait, reply),
        None => reply.null_array(),
    }
    Ok(())
}

/// When the first pending entry will have been idle long enough for `CLAIM`.
fn next_claim(cx: &Context<'_>, request: &Request<'_>) -> Option<u64> {
    let idle_min = request.claim?;
    let times = request.keys.iter().filter_map(|key| {
        let stream = cx.seen_collection::<Stream>(key)?;
        let (delivered, _) =
            stream.group(request.group)?.claim_order().find(|(_, id)| stream.log().contains(*id))?;
        Some(delivered.saturating_add(idle_min))
    });
    times.min()
}

/// The entries that `CLAIM` takes. Pending entries that have been deleted stay with their consumers.
fn claimable<'l>(
    group: &group::Group,
    log: &'l Log,
    request: &Request<'_>,
    now: u64,
) -> impl Iterator<Item = Entry<'l>> {
    let idle = request.claim.into_iter().flat_map(move |idle_min| {
        group.claim_order().take_while(move |(delivered, _)| now.saturating_sub(*delivered) >= idle_min)
    });
    idle.filter_map(|(_, id)| log.get(id)).take(request.count)
}

/// Reads one stream, whose group exists. Returns whether the stream is in the reply, and whether the consumer
/// was created.
fn read_as_consumer(
    cx: &mut Context<'_>,
    key: &[u8],
    request: &Request<'_>,
    wanted: Start,
    found: &mut ReplyWriter,
) -> Result<(bool, bool), ReplyError> {
    let now = cx.now();
    let touched = cx.propagation(cx.store().index()).map(|_| Vec::new());
    let (mut delivered, mut skipped) = (0, 0);
    let read = cx.change_present_collection(key, |stream: &mut Stream| {
        stream.change_group(request.group, |group, log| {
            let (consumer, created) = group.enter(request.consumer, now);
            let mut reader = Reader { consumer, request, now, touched };
            let served = match wanted {
                Start::New => {
                    let claimed: Vec<_> = claimable(group, log, request, now).collect();
                    let has_any = !claimed.is_empty() || log.last_present_id() > Some(group.last_id());
                    if has_any {
                        write_key(found, key);
                        stream_reply::write_counted(found, |reply| {
                            let count = claimed.len();
                            claimed.into_iter().for_each(|entry| reader.claim(group, entry, reply));
                            let trimmed = group.trimmed_unread(log).unwrap_or(0);
                            delivered = reader.deliver_new(group, log, request.count - count, reply);
                            skipped = if delivered > 0 { trimmed } else { 0 };
                            count + delivered
                        });
                    }
                    has_any
                }
                Start::History(after) => {
                    write_key(found, key);
                    reader.deliver_again(group, log, after, found);
                    true
                }
            };
            (served, created, reader.touched)
        })
    })?;
    cx.note_queue::<Stream>(key, QueueEvent::Delivered { group: request.group, count: delivered, skipped });
    let (served, created, touched) = read.flatten().unwrap_or_default();
    if let Some(touched) = touched.filter(|_| served || created)
        && let Some(mut propagation) = cx.propagation(cx.store().index())
    {
        propagation.claims(key, request.group, request.consumer, &touched);
    }
    Ok((served, created))
}

/// Reserves memory for the reply of `XREADGROUP` and its new pending entries, before any entry counts as
/// delivered.
fn reserve_delivery(
    cx: &Context<'_>,
    request: &Request<'_>,
    wanted: &[Start],
    reply: &mut ReplyWriter,
) -> Result<SmallVec<Reservation<'static>, 2>, ReplyError> {
    let (mut reply_bytes, mut reservations) = (0, SmallVec::new());
    for (key, wanted) in request.keys.iter().zip(wanted) {
        let Some(stream) = cx.seen_collection::<Stream>(key) else { continue };
        let Some(group) = stream.group(request.group) else { continue };
        let (bytes, new) = measure_delivery(group, stream.log(), request, *wanted, cx.now());
        let pending_bytes = if request.no_ack { 0 } else { new * Pending::BYTES_MAX };
        let growth = group.consumer_growth(request.consumer) + pending_bytes;
        reservations.push(cx.admit_group_change(key, request.group, growth)?);
        reply_bytes += bytes;
    }
    cx.memory().reply_of(reply, reply_bytes)?;
    reservations.push(cx.memory().scratch(reply_bytes)?);
    Ok(reservations)
}

/// The reply bytes of one stream, and the number of entries that the group reads for the first time.
fn measure_delivery(
    group: &group::Group,
    log: &Log,
    request: &Request<'_>,
    wanted: Start,
    now: u64,
) -> (usize, usize) {
    let Start::History(after) = wanted else {
        let claimed = claimable(group, log, request, now).map(|entry| (entry, 0));
        let entries = claimed.chain(unread(group.last_id(), log).map(|entry| (entry, 1))).take(request.count);
        return entries.fold((0, 0), |(bytes, count), (entry, new)| {
            (bytes + stream_reply::entry_bytes(entry), count + new)
        });
    };
    let Some((consumer, start)) = group.find_consumer(request.consumer).zip(after.next()) else {
        return (0, 0);
    };
    let ids = group.consumer(consumer).pending().range(start..).take(request.count);
    (ids.map(|id| log.get(*id).map_or(stream_reply::ID_BYTES, stream_reply::entry_bytes)).sum(), 0)
}

/// The entries after a group's last ID.
fn unread(last: Id, log: &Log) -> impl Iterator<Item = Entry<'_>> {
    log.range(last.next().unwrap_or(Id::MAX)..=Id::MAX).filter(move |entry| entry.id > last)
}

impl Reader<'_> {
    fn touch(&mut self, id: Id) {
        if let Some(touched) = &mut self.touched {
            touched.push(id);
        }
    }

    /// Takes over a pending entry and writes it. It stays pending even with `NOACK`.
    fn claim(&mut self, group: &mut group::Group, entry: Entry<'_>, reply: &mut ReplyWriter) {
        let before = group.pending()[&entry.id];
        group.give(entry.id, before.redelivered(self.consumer, self.now), self.now);
        self.touch(entry.id);
        stream_reply::write_claimed(
            reply,
            entry,
            self.now.saturating_sub(before.delivered),
            before.deliveries,
        );
    }

    /// Writes up to `count` entries after the group's last ID, and returns their number.
    fn deliver_new(
        &mut self,
        group: &mut group::Group,
        log: &Log,
        count: usize,
        reply: &mut ReplyWriter,
    ) -> usize {
        let pending = Pending { consumer: self.consumer, delivered: self.now, deliveries: 1 };
        let mut delivered = 0;
        for entry in unread(group.last_id(), log).take(count) {
            group.note_read(entry.id, log);
            if !self.request.no_ack {
                group.give(entry.id, pending, self.now);
                self.touch(entry.id);
            }
            match self.request.claim {
                Some(_) => stream_reply::write_claimed(reply, entry, 0, 0),
                None => stream_reply::write_entry(reply, entry),
            }
            delivered += 1;
        }
        delivered
    }

    /// Writes the consumer's pending entries after an ID. A deleted entry is written as its ID and null.
    fn deliver_again(&mut self, group: &mut group::Group, log: &Log, after: Id, reply: &mut ReplyWriter) {
        let pending = group.consumer(self.consumer).pending();
        let ids = after.next().into_iter().flat_map(|start| pending.range(start..));
        let ids: Vec<Id> = ids.take(self.request.count).copied().collect();
        reply.array(ids.len());
        for id in ids {
            match log.get(id) {
                Some(entry) => {
                    stream_reply::write_entry(reply, entry);
                    group.deliver_again(id, self.now);
                    self.touch(id);
                }
                None => {
                    reply.array(2);
                    stream_reply::write_id(reply, id);
                    reply.null_array();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
