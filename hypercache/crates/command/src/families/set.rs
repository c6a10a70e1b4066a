//! Commands on one set, and `SMOVE`.

use hypercache_base::budget::Purpose;
use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::set::Set;
use hypercache_resp::{Args, ReplyWriter};

use crate::context::EventClass;
use crate::context::memory::element_bytes;
use crate::families::{element_scan, several_keys};
use crate::spec::{Access, Flags, Group, Keys, Spec, Tip, Usage};
use crate::{Context, Outcome, error, sampling};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("SADD", -3, Group::Set, sadd).with(Flags::DENYOOM.and(Flags::FAST)).access(Access::INSERT)
        .usage(Usage::Add).doc(
        "1.0.0",
        "Adds one or more members to a set. Creates the key if it doesn't exist.",
        "key member [member ...]",
        "O(N) where N is the number of members to be added",
    ),
    Spec::read("SCARD", 2, Group::Set, scard).with(Flags::FAST).access(Access::METADATA)
        .on_replicas().doc("1.0.0", "Returns the number of members in a set.", "key", "O(1)"),
    Spec::read("SISMEMBER", 3, Group::Set, sismember).with(Flags::FAST).access(Access::METADATA).on_replicas()
        .usage(Usage::Check).doc(
        "1.0.0",
        "Determines whether a member belongs to a set.",
        "key member",
        "O(1)",
    ),
    Spec::read("SMEMBERS", 2, Group::Set, smembers).with(Flags::SORTED).on_replicas().tips(&[Tip::Unordered]).doc(
        "1.0.0",
        "Returns all members of a set.",
        "key",
        "O(N) where N is the number of members",
    ),
    Spec::read("SMISMEMBER", -3, Group::Set, smismember).with(Flags::FAST).on_replicas()
        .usage(Usage::Check).doc(
        "6.2.0",
        "Determines whether multiple members belong to a set.",
        "key member [member ...]",
        "O(N) where N is the number of members being checked",
    ),
    Spec::write("SMOVE", 4, Group::Set, smove).keys(Keys::TWO).with(Flags::FAST).access(Access::MOVE).doc(
        "1.0.0",
        "Moves a member from one set to another.",
        "source destination member",
        "O(1)",
    ),
    Spec::write("SPOP", -2, Group::Set, spop).with(Flags::FAST).access(Access::POP)
        .tips(&[Tip::Nondeterministic]).usage(Usage::Pop).doc(
        "1.0.0",
        "Returns one or more random members from a set after removing them. Deletes the set if the last member was popped.",
        "key [count]",
        "O(1) without a count; otherwise O(N) where N is the count",
    ),
    Spec::read("SRANDMEMBER", -2, Group::Set, srandmember).on_replicas().tips(&[Tip::Nondeterministic]).doc(
        "1.0.0",
        "Returns one or more random members from a set.",
        "key [count]",
        "O(1) without a count; otherwise O(N) where N is the count",
    ),
    Spec::write("SREM", -3, Group::Set, srem).with(Flags::FAST).access(Access::DELETE)
        .usage(Usage::Remove).doc(
        "1.0.0",
        "Removes one or more members from a set. Deletes the set if the last member was removed.",
        "key member [member ...]",
        "O(N) where N is the number of members to be removed",
    ),
    Spec::read("SSCAN", -3, Group::Set, sscan).tips(&[Tip::Nondeterministic]).doc(
        "2.8.0",
        "Iterates over members of a set.",
        "key cursor [MATCH pattern] [COUNT count]",
        "O(1) for every call, O(N) for a complete iteration",
    ),
];

fn sadd(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (limits, members) = (cx.limits(), args.from(2));
    let added = cx.change_collection(&args[1], |set: &mut Set| {
        set.expect(members.len(), &limits);
        members.iter().filter(|member| set.insert(Element::Bytes(member), &limits)).count()
    })?;
    cx.changed(added);
    if added > 0 {
        cx.notify(EventClass::Set, "sadd", &args[1]);
    }
    reply.count(added);
    Ok(())
}

fn srem(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let removed = cx.change_present_collection(&args[1], |set: &mut Set| {
        args.from(2).iter().filter(|member| set.remove(Element::Bytes(member))).count()
    })?;
    let removed = removed.unwrap_or(0);
    cx.changed(removed);
    if removed > 0 {
        cx.notify(EventClass::Set, "srem", &args[1]);
    }
    reply.count(removed);
    Ok(())
}

fn scard(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(cx.read_collection(&args[1])?.map_or(0, Set::len));
    Ok(())
}

fn sismember(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let set: Option<&Set> = cx.read_collection(&args[1])?;
    reply.integer(set.is_some_and(|set| set.contains(Element::Bytes(&args[2]))).into());
    Ok(())
}

fn smismember(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let set: Option<&Set> = cx.read_collection(&args[1])?;
    reply.array(args.len() - 2);
    for member in args.from(2).iter() {
        reply.integer(set.is_some_and(|set| set.contains(Element::Bytes(member))).into());
    }
    Ok(())
}

fn smembers(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let set: Option<&Set> = cx.read_collection(&args[1])?;
    reply.set(set.map_or(0, Set::len));
    set.into_iter().flat_map(Set::iter).for_each(|member| write_element(reply, member));
    Ok(())
}

fn smove(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (source, destination, member) = (&args[1], &args[2], Element::Bytes(&args[3]));
    let Some(from) = cx.peek_collection::<Set>(source)? else {
        reply.integer(0);
        return Ok(());
    };
    let found = from.contains(member);
    let is_new = cx.peek_collection::<Set>(destination)?.is_none_or(|set| !set.contains(member));
    if found && source != destination {
        let bytes = if is_new { element_bytes(destination.len() + args[3].len()) } else { 0 };
        let _reserved = cx.admit_growth(Purpose::Draining, destination, bytes)?;
        let limits = cx.limits();
        cx.change_present_collection(source, |set: &mut Set| set.remove(member))?;
        cx.notify(EventClass::Set, "srem", source);
        let added = cx.change_collection(destination, |set: &mut Set| set.insert(member, &limits))?;
        if added {
            cx.notify(EventClass::Set, "sadd", destination);
        }
        cx.changed(1 + usize::from(added));
    }
    reply.integer(found.into());
    Ok(())
}

fn spop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    let count = match args.get(2) {
        _ if args.len() > 3 => return Err(error::SYNTAX),
        Some(count) => Some(several_keys::taken(count)?),
        None => None,
    };
    let len = cx.peek_collection(key)?.map_or(0, Set::len);
    let popped = count.unwrap_or(1).min(len);
    match count {
        Some(_) => reply.set(popped),
        None if popped == 0 => reply.null(),
        None => {}
    }
    if popped == len {
        // `remove` counts one change, so only the other members are counted here.
        let members = cx.seen_collection::<Set>(key).into_iter().flat_map(Set::iter);
        cx.memory().reply(reply, |reply| members.for_each(|member| write_element(reply, member)))?;
        cx.changed(popped.saturating_sub(1));
        if len > 0 {
            cx.remove(key);
            cx.notify(EventClass::Set, "spop", key);
            cx.notify(EventClass::Generic, "del", key);
        }
        return Ok(());
    }
    let _reserved = sampling::reserve(cx, len, popped as i64)?;
    // A single member needs no shuffle.
    let mut numbers = sampling::numbers(cx, len, if popped == 1 { -1 } else { popped as i64 });
    let mark = reply.len();
    if let Some(set) = cx.seen_collection::<Set>(key) {
        let members = set.pick(&numbers).into_iter();
        cx.memory().reply(reply, |reply| members.for_each(|member| write_element(reply, member)))?;
    }
    if cx.is_recorded(cx.store().index()) {
        cx.reserve_record(cx.store().index(), key, reply.len() - mark)?;
    }
    cx.changed(popped);
    // Remove in descending order, because a removal does not affect lower indexes.
    numbers.sort_unstable_by(|one, other| other.cmp(one));
    // A member's index depends on the set's history, so the command is recorded as `SREM`.
    let mut kept = cx.is_recorded(cx.store().index()).then(|| vec![b"SREM".to_vec(), key.to_vec()]);
    cx.change_present_collection(key, |set: &mut Set| {
        kept.iter_mut().for_each(|kept| kept.extend(set.pick(&numbers).into_iter().map(Element::to_vec)));
        set.remove_all(&numbers);
    })?;
    if let Some(request) = kept {
        cx.record_instead(cx.store().index(), request);
    }
    if popped > 0 {
        cx.notify(EventClass::Set, "spop", key);
    }
    Ok(())
}

fn srandmember(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    let count = match args.get(2) {
        _ if args.len() > 3 => return Err(error::SYNTAX),
        Some(count) => Some(sampling::count(count)?),
        None => None,
    };
    let len = cx.read_collection(key)?.map_or(0, Set::len);
    let _reserved = sampling::reserve(cx, len, count.unwrap_or(-1))?;
    let numbers = sampling::numbers(cx, len, count.unwrap_or(-1));
    let chosen = cx.seen_collection::<Set>(key).map(|set| set.pick(&numbers)).unwrap_or_default();
    match count {
        Some(_) => reply.array(chosen.len()),
        None if chosen.is_empty() => reply.null(),
        None => {}
    }
    chosen.into_iter().for_each(|member| write_element(reply, member));
    Ok(())
}

fn sscan(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    element_scan::scan(cx, args, reply, Group::Set, |set: &Set, from, count, page| {
        set.scan(from, count, |member| page.offer(member, |_| {}))
    })
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
