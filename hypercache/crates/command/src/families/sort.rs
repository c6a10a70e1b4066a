//! `SORT` and `SORT_RO`: sort a list, a set or a sorted set by its elements or by the values of other keys.

mod query;

use std::borrow::Cow;
use std::cmp::Ordering;

use hypercache_data::value::element::Element;
use hypercache_data::value::list::{End, List};
use hypercache_data::value::view::ValueRef;
use hypercache_resp::{Args, ReplyWriter};
use smallvec::SmallVec;

use crate::context::EventClass;
use crate::context::memory::{ELEMENT_BYTES, Reserved, element_bytes};
use crate::families::sort::query::Query;
use crate::spec::{Access, Flags, Group, Keys, Spec};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("SORT", -2, Group::Generic, sort)
        .with(Flags::DENYOOM.and(Flags::BUILDS_VALUE).and(Flags::WALKS))
        .keys(Keys::Sorted { stores: true })
        .undeclared_keys(names_other_keys)
        .without_group_category().category("set")
        .category("sortedset")
        .category("list")
        .dangerous().access(Access::COPY).doc(
            "1.0.0",
            "Sorts the elements in a list, a set, or a sorted set, optionally storing the result.",
            "key [BY by-pattern] [LIMIT offset count] [GET get-pattern [GET get-pattern ...]] [ASC | DESC] [ALPHA] \
             [STORE destination]",
            TIME,
        ),
    Spec::read("SORT_RO", -2, Group::Generic, sort_ro)
        .with(Flags::WALKS)
        .keys(Keys::Sorted { stores: false })
        .undeclared_keys(names_other_keys)
        .without_group_category().category("set")
        .category("sortedset")
        .category("list")
        .dangerous()
        .on_replicas()
        .doc(
            "7.0.0",
            "Returns the sorted elements of a list, a set, or a sorted set.",
            "key [BY by-pattern] [LIMIT offset count] [GET get-pattern [GET get-pattern ...]] [ASC | DESC] [ALPHA]",
            TIME,
        ),
];

const TIME: &str = "O(N*log(N)) where N is the number of elements to sort; O(N) if sorting is skipped";

/// The overhead of a list element.
const LIST_ENTRY_BYTES: usize = 8;
const NOT_NUMBERS: ReplyError = ReplyError::err("One or more scores can't be converted into double");

/// Whether an argument may be a pattern that derives key names from elements.
fn names_other_keys(args: Args<'_>) -> bool {
    args.from(2).iter().any(|argument| argument.contains(&b'*'))
}

/// An element with its sort key.
struct Sorted {
    element: Vec<u8>,
    score: f64,
    text: Option<Vec<u8>>,
}

impl Sorted {
    fn new(element: Element<'_>) -> Self {
        Self { element: element.to_vec(), score: 0.0, text: None }
    }
}

fn sort(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    run(cx, args, reply, true)
}

fn sort_ro(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    run(cx, args, reply, false)
}

fn run(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, stores: bool) -> Outcome {
    let mut query = Query::parse(args, stores)?;
    let memory = cx.memory();
    let loading = reserve_elements(cx, &args[1], &query)?;
    let mut elements = load(cx, &args[1], &mut query)?;
    if query.sorts {
        weigh(cx, &query, &mut elements)?;
        order(&query, &mut elements);
        elements.truncate(query.range(elements.len()).end);
        elements.drain(..query.range(elements.len()).start);
    }
    drop(loading);
    let columns = query.gets.len().max(1);
    let found = elements.iter().flat_map(|sorted| {
        let own = query.gets.is_empty().then_some(&b"#"[..]);
        own.into_iter().chain(query.gets.iter().copied()).map(move |pattern| (pattern, &sorted.element))
    });
    let Some(destination) = query.destination else {
        let mut outcome = Ok(());
        memory.reply(reply, |reply| {
            reply.array(elements.len() * columns);
            for (pattern, element) in found {
                outcome = look_up(cx, pattern, element, |value| reply.optional(value, ReplyWriter::bulk));
                if outcome.is_err() || reply.is_cut() {
                    break;
                }
            }
        })?;
        return outcome.and_then(|()| cx.confirm_derived());
    };
    let bytes = found
        .clone()
        .map(|(pattern, element)| length_of(cx, pattern, element) + LIST_ENTRY_BYTES)
        .sum::<usize>();
    let _reserved = memory.scratch(bytes + bytes / 4)?;
    cx.reserve_record(cx.store().index(), destination, bytes)?;
    let (mut list, limits) = (List::new(), cx.limits());
    for (pattern, element) in found {
        look_up(cx, pattern, element, |value| list.push(End::Right, value.unwrap_or_default(), &limits))?;
    }
    cx.confirm_derived()?;
    reply.count(list.len());
    store(cx, destination, list);
    // Elements with equal weights keep the collection's order, which depends on its history, so the result is
    // recorded.
    cx.record_value(cx.store().index(), destination);
    Ok(())
}

/// Stores the list at `destination`, or deletes that key if the list is empty.
fn store(cx: &mut Context<'_>, destination: &[u8], list: List) {
    let len = list.len();
    if len > 0 {
        cx.set(destination, list, None);
        // `set` has already counted one change.
        cx.changed(len - 1);
        cx.notify(EventClass::List, "sortstore", destination);
    } else {
        cx.delete(destination);
    }
}

/// Loads the elements of a key. If they will not be sorted, loads only the `LIMIT` range.
fn load(cx: &mut Context<'_>, key: &[u8], query: &mut Query<'_>) -> Result<Vec<Sorted>, ReplyError> {
    // A set has no defined order, so a stored result or a script's input would differ between nodes unless it
    // is sorted.
    let order_matters = query.destination.is_some() || cx.in_script;
    let Some(entry) = cx.read(key) else { return Ok(Vec::new()) };
    Ok(match entry.plain().ok_or(error::WRONG_TYPE)? {
        ValueRef::List(list) if query.sorts => list.iter().map(Sorted::new).collect(),
        ValueRef::List(list) => {
            let range = query.range(list.len());
            let wanted = Sorted::new;
            if query.descending {
                list.iter().rev().skip(range.start).take(range.len()).map(wanted).collect()
            } else {
                list.iter_from(range.start).take(range.len()).map(wanted).collect()
            }
        }
        ValueRef::Set(set) => {
            if !query.sorts && order_matters {
                (query.sorts, query.alphabetically, query.by) = (true, true, None);
            }
            let range = if query.sorts { 0..set.len() } else { query.range(set.len()) };
            let members = set.iter().skip(range.start).take(range.len());
            members.map(Sorted::new).collect()
        }
        ValueRef::ZSet(zset) if query.sorts => zset.iter().map(|pair| Sorted::new(pair.member)).collect(),
        ValueRef::ZSet(zset) => {
            let (range, len) = (query.range(zset.len()), zset.len());
            let wanted = |pair: hypercache_data::value::zset::Pair<'_>| Sorted::new(pair.member);
            if query.descending {
                zset.range(len - range.end..len - range.start).rev().map(wanted).collect()
            } else {
                zset.range(range).map(wanted).collect()
            }
        }
        _ => return Err(error::WRONG_TYPE),
    })
}

/// Computes each element's sort key.
fn weigh(cx: &mut Context<'_>, query: &Query<'_>, elements: &mut [Sorted]) -> Outcome {
    if query.by.is_none() && query.alphabetically {
        return Ok(());
    }
    let texts = query.by.filter(|_| query.alphabetically);
    let bytes =
        |pattern| elements.iter().map(|sorted| element_bytes(length_of(cx, pattern, &sorted.element))).sum();
    let _reserved = cx.memory().scratch(texts.map_or(0, bytes))?;
    for Sorted { element, score: weight, text } in elements {
        let pattern = query.by.unwrap_or(b"#");
        if query.alphabetically {
            *text = look_up(cx, pattern, element, |found| found.map(<[u8]>::to_vec))?;
        } else {
            *weight =
                look_up(cx, pattern, element, |found| found.map_or(Some(0.0), score))?.ok_or(NOT_NUMBERS)?;
        }
    }
    Ok(())
}

/// Parses a number as the C library does: leading whitespace is allowed, and an empty string is 0.
fn score(text: &[u8]) -> Option<f64> {
    let space = |byte: &u8| byte.is_ascii_whitespace() || *byte == 0x0b;
    let number = std::str::from_utf8(&text[text.iter().take_while(|byte| space(byte)).count()..]).ok()?;
    if text.is_empty() {
        return Some(0.0);
    }
    let parsed: f64 = number.parse().ok()?;
    let overflows = parsed.is_infinite() && number.bytes().any(|byte| byte.is_ascii_digit());
    (!parsed.is_nan() && !overflows).then_some(parsed)
}

fn order(query: &Query<'_>, elements: &mut [Sorted]) {
    let ascending = |one: &Sorted, other: &Sorted| match (query.alphabetically, query.by) {
        (false, _) => {
            let scores = one.score.partial_cmp(&other.score).unwrap_or(Ordering::Equal);
            scores.then_with(|| one.element.cmp(&other.element))
        }
        (true, Some(_)) => one.text.cmp(&other.text),
        (true, None) => one.element.cmp(&other.element),
    };
    if query.descending {
        elements.sort_by(|one, other| ascending(other, one));
    } else {
        elements.sort_by(ascending);
    }
}

/// Resolves a `BY` or `GET` pattern for an element. `#` is the element itself. Otherwise the element replaces
/// the first `*` to form the name of a string key, or of a hash key if `->field` follows. A pattern without
/// `*` yields nothing.
fn look_up<R>(
    cx: &mut Context<'_>,
    pattern: &[u8],
    element: &[u8],
    take: impl FnOnce(Option<&[u8]>) -> R,
) -> Result<R, ReplyError> {
    let Some((key, field)) = resolve(pattern, element) else {
        return Ok(take((pattern == b"#").then_some(element)));
    };
    let now = cx.now();
    cx.read_derived(&key, |entry| {
        let value = entry.map(|entry| entry.value()).transpose()?;
        Ok(take(value.and_then(|value| part_of(value, field, now)).as_deref()))
    })?
}

/// The length of what `look_up` finds. Does not count as an access.
fn length_of(cx: &Context<'_>, pattern: &[u8], element: &[u8]) -> usize {
    let Some((key, field)) = resolve(pattern, element) else {
        return if pattern == b"#" { element.len() } else { 0 };
    };
    let length = |value: ValueRef<'_>| part_of(value, field, cx.now()).map_or(0, |found| found.len());
    cx.see_derived(&key, |entry| entry.with_value(length).unwrap_or(0)).unwrap_or(0)
}

/// Reserves memory for loading and sorting the elements of `key`.
fn reserve_elements(cx: &Context<'_>, key: &[u8], query: &Query<'_>) -> Reserved {
    let value = cx.seen(key).and_then(|entry| entry.plain());
    let len = match value {
        Some(ValueRef::List(list)) => list.len(),
        Some(ValueRef::Set(set)) => set.len(),
        Some(ValueRef::ZSet(zset)) => zset.len(),
        _ => return cx.memory().scratch(0),
    };
    let bound =
        element_bytes(value.map_or(0, ValueRef::heap_bytes)) + len * (ELEMENT_BYTES + size_of::<Sorted>());
    cx.memory().scratch_within(bound, || {
        let range = query.range(len);
        let range = if query.descending { len - range.end..len - range.start } else { range };
        let bytes = |element: &[u8]| element_bytes(element.len()) + size_of::<Sorted>();
        match value.filter(|_| !query.sorts) {
            Some(ValueRef::List(list)) => {
                list.iter_from(range.start).take(range.len()).map(|element| bytes(&element.bytes())).sum()
            }
            Some(ValueRef::ZSet(zset)) => zset.range(range).map(|pair| bytes(&pair.member.bytes())).sum(),
            _ => bound,
        }
    })
}

type DerivedKey = SmallVec<u8, 64>;

/// The key and the hash field that a pattern with a `*` names for an element.
fn resolve<'p>(pattern: &'p [u8], element: &[u8]) -> Option<(DerivedKey, Option<&'p [u8]>)> {
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = after.windows(2).position(|two| two == b"->").filter(|at| at + 2 < after.len());
    let (after, field) = match arrow {
        Some(at) => (&after[..at], Some(&after[at + 2..])),
        None => (after, None),
    };
    let mut key = DerivedKey::with_capacity(before.len() + element.len() + after.len());
    for part in [before, element, after] {
        key.extend_from_slice_copy(part);
    }
    Some((key, field))
}

fn part_of<'a>(value: ValueRef<'a>, field: Option<&[u8]>, now: u64) -> Option<Cow<'a, [u8]>> {
    match field {
        Some(field) => value.as_hash()?.get_live(field, now).map(Cow::from),
        None => value.as_str().map(|string| string.bytes()),
    }
}

#[cfg(test)]
mod tests;
