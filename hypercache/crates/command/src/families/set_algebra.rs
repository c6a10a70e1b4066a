//! Set union, intersection and difference.

use hashbrown::HashSet;
use hypercache_data::value::DataType;
use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::set::Set;
use hypercache_data::value::view::ValueRef;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::args::integer_in;
use crate::context::EventClass;
use crate::context::memory::{ELEMENT_BYTES, element_bytes};
use crate::families::algebra::{Source, count_common, difference};
use crate::spec::{Access, Flags, Group, Handler, Keys, Spec, Tip, bind};
use crate::{Context, Outcome, ReplyError, error};

const SMALLEST_TIMES_SETS: &str = "O(N*M) where N is the size of the smallest set and M the number of sets";
const FIRST_TIMES_SETS: &str = "O(N*M) where N is the size of the first set and M the number of sets";
const ALL_MEMBERS: &str = "O(N) where N is the number of members of all sets";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    reader("SDIFF", -2, bind!(write, subtract)).with(Flags::SORTED).tips(&[Tip::Unordered]).doc(
        "1.0.0",
        "Returns the difference of multiple sets.",
        "key [key ...]",
        FIRST_TIMES_SETS,
    ),
    storer("SDIFFSTORE", bind!(store, subtract, "sdiffstore")).doc(
        "1.0.0",
        "Stores the difference of multiple sets in a key.",
        "destination key [key ...]",
        FIRST_TIMES_SETS,
    ),
    reader("SINTER", -2, bind!(write, intersect)).with(Flags::SORTED).tips(&[Tip::Unordered]).doc(
        "1.0.0",
        "Returns the intersection of multiple sets.",
        "key [key ...]",
        SMALLEST_TIMES_SETS,
    ),
    reader("SINTERCARD", -3, sintercard).keys(Keys::Numkeys { at: 1 }).doc(
        "7.0.0",
        "Returns the number of members in the intersection of multiple sets.",
        "numkeys key [key ...] [LIMIT limit]",
        SMALLEST_TIMES_SETS,
    ),
    storer("SINTERSTORE", bind!(store, intersect, "sinterstore")).doc(
        "1.0.0",
        "Stores the intersection of multiple sets in a key.",
        "destination key [key ...]",
        SMALLEST_TIMES_SETS,
    ),
    reader("SUNION", -2, sunion).with(Flags::SORTED).tips(&[Tip::Unordered]).doc(
        "1.0.0",
        "Returns the union of multiple sets.",
        "key [key ...]",
        ALL_MEMBERS,
    ),
    storer("SUNIONSTORE", bind!(store, chain, "sunionstore")).doc(
        "1.0.0",
        "Stores the union of multiple sets in a key.",
        "destination key [key ...]",
        ALL_MEMBERS,
    ),
];

const NO_KEYS: ReplyError = ReplyError::err("numkeys should be greater than 0");
const TOO_MANY_KEYS: ReplyError = ReplyError::err("Number of keys can't be greater than number of args");
const NEGATIVE_LIMIT: ReplyError = ReplyError::err("LIMIT can't be negative");

const fn reader(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::read(name, arity, Group::Set, handler).keys(Keys::ALL).on_replicas()
}

const fn storer(name: &'static str, handler: Handler) -> Spec {
    Spec::write(name, -3, Group::Set, handler).with(Flags::DENYOOM).keys(Keys::ALL).access(Access::STORE)
}

/// The sets at these keys, with `None` for a missing key. Fails if a key holds another type.
fn read_sets<'c>(cx: &'c mut Context<'_>, keys: Args<'_>) -> Result<Vec<Option<&'c Set>>, ReplyError> {
    for key in keys.iter() {
        cx.read_collection::<Set>(key)?;
    }
    let cx = &*cx;
    Ok(keys.iter().map(|key| cx.seen_collection(key)).collect())
}

/// Combines several sets, and passes each resulting member to the callback.
type Combine = fn(&[Option<&Set>], &mut dyn FnMut(Element<'_>));

fn sources<'s>(sets: &[Option<&'s Set>]) -> impl Iterator<Item = Source<'s>> {
    sets.iter().map(|set| set.map_or(Source::Nothing, Source::Set))
}

/// The members that are in all sets, in the order of the smallest set.
fn intersect(sets: &[Option<&Set>], found: &mut dyn FnMut(Element<'_>)) {
    let mut sets = sets.iter().copied().collect::<Option<Vec<&Set>>>().unwrap_or_default();
    sets.sort_by_key(|set| set.len());
    let Some(&smallest) = sets.first() else { return };
    sets.retain(|set| !std::ptr::eq(*set, smallest));
    smallest.iter().filter(|member| sets.iter().all(|set| set.contains(*member))).for_each(found);
}

fn subtract(sets: &[Option<&Set>], found: &mut dyn FnMut(Element<'_>)) {
    difference(sources(sets)).for_each(|(member, _)| found(member));
}

/// All members. One that is in several sets is repeated.
fn chain(sets: &[Option<&Set>], found: &mut dyn FnMut(Element<'_>)) {
    sets.iter().flatten().flat_map(|set| set.iter()).for_each(found);
}

/// All members, each once. As in Redis, a union of intsets is in ascending order.
fn unite(sets: &[Option<&Set>], found: &mut dyn FnMut(Element<'_>)) {
    let sets = || sets.iter().flatten();
    let members = sets().flat_map(|set| set.iter());
    if sets().all(|set| set.encoding() == "intset") {
        let mut integers: Vec<_> = members.filter_map(Element::number).collect();
        integers.sort();
        integers.dedup();
        return integers.into_iter().map(Element::Int).for_each(found);
    }
    let mut seen = HashSet::with_capacity(sets().map(|set| set.len()).max().unwrap_or(0));
    members.filter(|member| seen.insert(*member)).for_each(found);
}

fn collect(cx: &mut Context<'_>, keys: Args<'_>, combine: Combine) -> Result<Set, ReplyError> {
    let (mut set, limits) = (Set::new(), cx.limits());
    let (memory, sets) = (cx.memory(), read_sets(cx, keys)?);
    let bound = sets.iter().flatten().map(|set| set.heap_bytes() + set.len() * ELEMENT_BYTES).sum();
    let _reserved = memory.scratch_within(bound, || {
        let mut bytes = 0;
        combine(&sets, &mut |member| bytes += element_bytes(member.text_len()));
        bytes
    })?;
    combine(&sets, &mut |member| {
        set.insert(member, &limits);
    });
    Ok(set)
}

fn store(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    combine: Combine,
    event: &'static str,
) -> Outcome {
    let (destination, set) = (&args[1], collect(cx, args.from(2), combine)?);
    cx.reserve_result(destination, ValueRef::Set(&set).unpacked_bytes())?;
    reply.count(set.len());
    if !set.is_empty() {
        cx.set(destination, set, None);
        cx.notify(EventClass::Set, event, destination);
    } else {
        cx.delete(destination);
    }
    Ok(())
}

/// Writes the result directly to the reply. `combine` must not repeat a member.
fn write(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, combine: Combine) -> Outcome {
    let (mut found, mut count) = (reply.part(), 0);
    combine(&read_sets(cx, args.from(1))?, &mut |member| {
        write_element(&mut found, member);
        count += 1;
    });
    reply.set(count);
    reply.append(&found);
    Ok(())
}

fn sunion(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let members: usize = args.from(1).iter().filter_map(|key| cx.seen_collection(key)).map(Set::len).sum();
    let _reserved = cx.memory().scratch(members * ELEMENT_BYTES)?;
    write(cx, args, reply, unite)
}

fn sintercard(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let count = integer_in(&args[1], 1_usize..).ok_or(NO_KEYS)?;
    if count > args.len() - 2 {
        return Err(TOO_MANY_KEYS);
    }
    let (mut limit, mut cursor) = (0, Cursor::at(args, 2 + count));
    while cursor.remaining() > 0 {
        if !cursor.word("LIMIT") {
            return Err(error::SYNTAX);
        }
        limit = integer_in(cursor.required()?, 0..).ok_or(NEGATIVE_LIMIT)?;
    }
    let keys = args.first(2 + count).from(2);
    let sets = read_sets(cx, keys)?;
    reply.count(count_common(sources(&sets), if limit == 0 { usize::MAX } else { limit }));
    Ok(())
}

#[cfg(test)]
mod tests;
