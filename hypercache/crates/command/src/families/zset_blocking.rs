//! Blocking sorted set commands.

use hypercache_data::value::list::End;
use hypercache_data::value::zset::ZSet;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::wait;
use crate::context::wait::Awaited;
use crate::families::{first_ready, several_keys, zset_pop};
use crate::spec::{Access, Flags, Group, Handler, Keys, Spec, Timeout, Usage, bind};
use crate::{Context, Outcome};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("BZMPOP", -5, Group::SortedSet, bzmpop)
        .keys(Keys::Numkeys { at: 2 }).access(Access::POP).usage(Usage::Pop).blocks(Timeout::First).doc(
            "7.0.0",
            "Removes and returns a member by score from one or more sorted sets. Blocks until a member is available \
             otherwise. Deletes the sorted set if the last element was popped.",
            "timeout numkeys key [key ...] <MIN | MAX> [COUNT count]",
            "O(K)+O(M*log(N)) where K is the number of keys, N the number of members and M the number popped",
        ),
    popper("BZPOPMAX", bind!(pop, End::Right)).usage(Usage::Pop).blocks(Timeout::Last).doc(
        "5.0.0",
        "Removes and returns the member with the highest score from one or more sorted sets. Blocks until a member is \
         available otherwise. Deletes the sorted set if the last element was popped.",
        "key [key ...] timeout",
        "O(log(N)) where N is the number of members in the sorted set",
    ),
    popper("BZPOPMIN", bind!(pop, End::Left)).usage(Usage::Pop).blocks(Timeout::Last).doc(
        "5.0.0",
        "Removes and returns the member with the lowest score from one or more sorted sets. Blocks until a member is \
         available otherwise. Deletes the sorted set if the last element was popped.",
        "key [key ...] timeout",
        "O(log(N)) where N is the number of members in the sorted set",
    ),
];

const fn popper(name: &'static str, handler: Handler) -> Spec {
    Spec::write(name, -3, Group::SortedSet, handler)
        .keys(Keys::BUT_LAST)
        .with(Flags::FAST)
        .access(Access::POP)
}

fn pop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, end: End) -> Outcome {
    first_ready::pop::<ZSet>(cx, args, reply, Awaited::ZSet, |cx, key, reply| {
        reply.array(3);
        reply.bulk(key);
        zset_pop::take(cx, key, 1, end, false, reply)
    })
}

fn bzmpop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let timeout = wait::seconds(&mut Cursor::at(args, 1))?;
    let (keys, cursor) = several_keys::counted(args, 2)?;
    if !zset_pop::pop_first(cx, keys, cursor, reply)? {
        first_ready::wait_for(cx, 3..3 + keys.len(), Awaited::ZSet, timeout, reply);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    #[test]
    fn available_members_are_popped_immediately() {
        Bench::new().table(&[
            ("ZADD b 1 x 2 y 3 z 4 w", ":4"),
            ("BZPOPMIN a b 0", "*3 $1 b $1 x $1 1"),
            ("BZPOPMAX a b 0", "*3 $1 b $1 w $1 4"),
            ("BZMPOP 0 2 a b MAX COUNT 5", "*2 $1 b *2 *2 $1 z $1 3 *2 $1 y $1 2"),
            ("EXISTS b", ":0"),
        ]);
    }

    #[test]
    fn the_reply_is_null_if_blocking_is_not_allowed() {
        Bench::new().table(&[
            ("BZPOPMIN a 0", "*-1"),
            ("BZPOPMAX a b 0", "*-1"),
            ("BZMPOP 0 1 a MIN", "*-1"),
            ("SET s x", "+OK"),
            ("BZPOPMIN s 0", Bench::WRONG_TYPE),
            ("BZPOPMIN a -1", "-ERR timeout is negative"),
            ("BZMPOP 0 1 a LOW", "-ERR syntax error"),
            ("BZMPOP 0 1 s MIN", Bench::WRONG_TYPE),
        ]);
    }
}
