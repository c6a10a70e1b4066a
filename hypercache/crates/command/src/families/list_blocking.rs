//! Blocking list commands.

use hypercache_data::value::list::{End, List};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::wait::{Awaited, Unserved};
use crate::context::{QueueEvent, Wait, wait};
use crate::families::{first_ready, list, list_move, several_keys};
use crate::spec::{Access, Flags, Group, Keys, Spec, Timeout, Usage, bind};
use crate::{Context, Outcome};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("BLMOVE", 6, Group::List, blmove).keys(Keys::TWO).with(Flags::DENYOOM).access(Access::MOVE)
        .usage(Usage::Pop).blocks(Timeout::Last).unserved(Unserved::Null).doc(
        "6.2.0",
        "Pops an element from a list, pushes it to another list and returns it. Blocks until an element is available \
         otherwise. Deletes the list if the last element was moved.",
        "source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout",
        "O(1)",
    ),
    Spec::write("BLMPOP", -5, Group::List, blmpop)
        .keys(Keys::Numkeys { at: 2 }).access(Access::POP).usage(Usage::Pop).blocks(Timeout::First).doc(
            "7.0.0",
            "Pops the first element from one of multiple lists. Blocks until an element is available otherwise. Deletes \
             the list if the last element was popped.",
            "timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
            "O(N+M) where N is the number of keys and M the number of elements returned",
        ),
    Spec::write("BLPOP", -3, Group::List, bind!(pop, End::Left)).keys(Keys::BUT_LAST).access(Access::POP)
        .usage(Usage::Pop).blocks(Timeout::Last).doc(
        "2.0.0",
        "Removes and returns the first element in a list. Blocks until an element is available otherwise. Deletes the \
         list if the last element was popped.",
        "key [key ...] timeout",
        "O(N) where N is the number of keys",
    ),
    Spec::write("BRPOP", -3, Group::List, bind!(pop, End::Right)).keys(Keys::BUT_LAST).access(Access::POP)
        .usage(Usage::Pop).blocks(Timeout::Last).doc(
        "2.0.0",
        "Removes and returns the last element in a list. Blocks until an element is available otherwise. Deletes the \
         list if the last element was popped.",
        "key [key ...] timeout",
        "O(N) where N is the number of keys",
    ),
    Spec::write("BRPOPLPUSH", 4, Group::List, brpoplpush).keys(Keys::TWO).with(Flags::DENYOOM)
        .access(Access::MOVE).usage(Usage::Pop).blocks(Timeout::Last).unserved(Unserved::Null).doc(
        "2.2.0",
        "Pops an element from a list, pushes it to another list and returns it. Blocks until an element is \
         available otherwise. Deletes the list if the last element was popped.",
        "source destination timeout",
        "O(1)",
    ),
];

fn pop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, end: End) -> Outcome {
    first_ready::pop::<List>(cx, args, reply, Awaited::List, |cx, key, reply| {
        reply.array(2);
        reply.bulk(key);
        list::take(cx, key, end, 1, reply)
    })
}

fn blmove(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 3);
    let (from, to) = (list_move::end(&mut cursor)?, list_move::end(&mut cursor)?);
    move_element(cx, args, reply, (from, to), &mut cursor)
}

fn brpoplpush(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    move_element(cx, args, reply, (End::Right, End::Left), &mut Cursor::at(args, 3))
}

fn move_element(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    (from, to): (End, End),
    timeout: &mut Cursor<'_>,
) -> Outcome {
    let timeout = wait::seconds(timeout)?;
    cx.note_queue::<List>(&args[1], QueueEvent::Awaited);
    if cx.peek_collection::<List>(&args[1])?.is_some() {
        return list_move::move_element(cx, args, reply, from, to);
    }
    // Redis replies with a null array on timeout, but with a null bulk string if blocking is not allowed.
    let unserved = if cx.may_wait { Unserved::NullArray } else { Unserved::Null };
    cx.wait(Wait { keys: 1..2, awaited: Awaited::List, timeout, unserved, args: None }, reply);
    Ok(())
}

fn blmpop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let timeout = wait::seconds(&mut Cursor::at(args, 1))?;
    let (keys, mut cursor) = several_keys::counted(args, 2)?;
    let end = list_move::end(&mut cursor)?;
    let count = several_keys::count(&mut cursor)?;
    cx.note_queues::<List>(keys.iter(), QueueEvent::Awaited);
    if !list_move::pop_first(cx, keys, end, count, reply)? {
        first_ready::wait_for(cx, 3..3 + keys.len(), Awaited::List, timeout, reply);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    #[test]
    fn available_elements_are_popped_immediately() {
        Bench::new().table(&[
            ("RPUSH b 1 2 3", ":3"),
            ("BLPOP a b 0", "*2 $1 b $1 1"),
            ("BRPOP a b 0.5", "*2 $1 b $1 3"),
            ("BLMOVE b c LEFT RIGHT 1", "$1 2"),
            ("EXISTS b", ":0"),
            ("RPUSH c 4 5", ":3"),
            ("BRPOPLPUSH c d 0", "$1 5"),
            ("BLMPOP 0 2 b c RIGHT COUNT 5", "*2 $1 c *2 $1 4 $1 2"),
        ]);
    }

    #[test]
    fn the_reply_is_null_if_blocking_is_not_allowed() {
        Bench::new().table(&[
            ("BLPOP a b 0", "*-1"),
            ("BRPOP a 0", "*-1"),
            ("BLMOVE a b LEFT LEFT 0", "$-1"),
            ("BRPOPLPUSH a b 0", "$-1"),
            ("BLMPOP 0 1 a LEFT", "*-1"),
        ]);
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        Bench::new().table(&[
            ("SET s x", "+OK"),
            ("BLPOP s 0", Bench::WRONG_TYPE),
            ("BLPOP a -1", "-ERR timeout is negative"),
            ("BLPOP a x", "-ERR timeout is not a float or out of range"),
            ("BLMOVE a b LEFT UP 0", "-ERR syntax error"),
            ("BLMOVE s b LEFT LEFT 0", Bench::WRONG_TYPE),
            ("BLMPOP x 1 a LEFT", "-ERR timeout is not a float or out of range"),
            ("BLMPOP 0 0 a LEFT", "-ERR numkeys should be greater than 0"),
            ("BLMPOP 0 2 a LEFT", "-ERR syntax error"),
            ("BLMPOP 0 1 a LEFT COUNT 0", "-ERR count should be greater than 0"),
            ("BLMPOP 0 1 s LEFT", Bench::WRONG_TYPE),
        ]);
    }
}
