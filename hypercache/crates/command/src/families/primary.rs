//! `REPLAPPLY`: applies a command from a Redis primary that the table cannot run as it is.
//!
//! Because it is in the table, it is forwarded, appended to the WAL and replicated like any other write.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_resp::{Args, OwnedArgs, ReplyWriter};

use crate::args::integer;
use crate::spec::{Flags, Group, Keys, Run, Spec};
use crate::table::table;
use crate::translate::{Action, Clock, Dialect, translate};
use crate::{Context, Outcome, ReplyError, error, propagate};

const KEYS: Keys = Keys::Numkeys { at: 1 };

/// The table entries.
pub const COMMANDS: &[Spec] = &[Spec::write("REPLAPPLY", -5, Group::Server, apply)
    .with(Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::DENYOOM).and(Flags::LINK_ONLY))
    .keys(KEYS)
    .propagate(propagate::wrapped)
    .doc(
        "7.2.0",
        "Internal: applies a command of the Redis primary. Clients cannot use it.",
        "numkeys key [key ...] unix-time-milliseconds command [arg [arg ...]]",
        "O(N) where N is the cost of the command",
    )];

const INTERNAL: ReplyError = ReplyError::err("REPLAPPLY is an internal command");

/// Wraps a command whose keys are at `keys`. `now` is the real time.
pub fn wrap(args: Args<'_>, keys: Keys, now: UnixMillis, dialect: Dialect) -> OwnedArgs {
    let mut wrapped = OwnedArgs::new(["REPLAPPLY", &keys.positions(args).count().to_string()]);
    keys.positions(args).for_each(|at| wrapped.push(&args[at]));
    wrapped.push(now.to_string().as_bytes());
    dialect.word().into_iter().for_each(|word| wrapped.push(word.as_bytes()));
    wrapped.extend(args);
    wrapped
}

fn apply(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !cx.is_from_primary && !cx.replays() {
        return Err(INTERNAL);
    }
    let keys = args.from(2).first(KEYS.positions(args).count());
    let (time, inner) = (args.get(2 + keys.len()).ok_or(error::SYNTAX)?, args.from(3 + keys.len()));
    let now = u64::try_from(integer(time)?).map_err(|_| error::SYNTAX)?;
    let dialect = inner.get(0).and_then(Dialect::of_word);
    let (inner, dialect) = (inner.from(dialect.is_some().into()), dialect.unwrap_or(Dialect::Redis8));
    let spec = table().resolve(inner).spec;
    if let Some(Action::Emulated(emulation, _)) = translate(inner, Clock::at(now), dialect)?.first() {
        if spec.group == Group::Stream {
            in_real_time(cx, keys.iter(), now, |cx| emulation(cx, inner, dialect))?;
        } else {
            emulation(cx, inner, dialect)?;
        }
        reply.ok();
        return Ok(());
    }
    match spec.run {
        Run::Data(handler) if spec.group == Group::Stream && spec.takes(inner.len()) => {
            in_real_time(cx, keys.iter(), now, |cx| handler(cx, inner, reply))
        }
        Run::Data(handler) if spec.flags.has(Flags::LEGACY_APPLY) && spec.takes(inner.len()) => {
            handler(cx, inner, reply)
        }
        _ => Err(ReplyError::unknown_command(inner)),
    }
}

/// Consumer groups record the time, so their commands need the real one. A TTL that has passed is suspended
/// meanwhile.
pub fn in_real_time<'a, 'k>(
    cx: &mut Context<'a>,
    keys: impl Iterator<Item = &'k [u8]>,
    now: UnixMillis,
    work: impl FnOnce(&mut Context<'a>) -> Outcome,
) -> Outcome {
    let passed = |key| Some((key, cx.deadline(key).filter(|deadline| *deadline <= now)?));
    let suspended: Vec<_> = keys.filter_map(passed).collect();
    for (key, _) in &suspended {
        cx.set_deadline(key, None);
    }
    let outcome = cx.at_time(now, work);
    for (key, deadline) in suspended {
        cx.set_deadline(key, Some(deadline));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use crate::context::mock_cluster::{Leadership, run_in};

    #[test]
    fn commands_that_earlier_releases_wrapped_are_replayed() {
        for line in [
            "REPLAPPLY 2 d s 1000 BITOP ONE d s",
            "REPLAPPLY 2 d z 1000 ZINTERSTORE d 1 z AGGREGATE COUNT",
            "REPLAPPLY 2 d z 1000 GEOSEARCHSTORE d z BYPOLYGON 3 0 0 9 0 0 9",
        ] {
            let has_changed = run_in(Leadership::leading_for(usize::MAX), line, true, |is_ok, cx| {
                is_ok && cx.effects().changes > 0
            });
            assert!(has_changed, "{line}");
        }
    }
}
