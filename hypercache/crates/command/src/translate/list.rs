//! `LMOVEM` of Redis 8.10, and an overflow in `LSET`.

use hypercache_data::value::list::{End, List};
use hypercache_resp::{Args, Cursor};

use crate::args::integer;
use crate::families::list_move::end;
use crate::translate::{Action, Dialect, Translation, command, step};
use crate::{Context, Outcome, error};

/// Since Redis 7.2, `LSET` uses only the low 32 bits of its index.
pub(super) fn lset(args: Args<'_>) -> Translation {
    let index = integer(&args[2])?;
    Ok(vec![match i32::try_from(index) {
        Ok(_) => Action::Original,
        Err(_) => command([b"LSET", &args[1], (index as i32).to_string().as_bytes(), &args[3]]),
    }])
}

/// `LMOVEM source destination from to [<COUNT | EXACTLY> count <OBO | BULK>]`. `BLMOVEM` has a timeout before
/// the count.
pub(super) fn lmovem(cx: &mut Context<'_>, args: Args<'_>, _: Dialect) -> Outcome {
    let (source, destination, mut cursor) = (&args[1], &args[2], Cursor::at(args, 3));
    let (from, to) = (end(&mut cursor)?, end(&mut cursor)?);
    if args[0].eq_ignore_ascii_case(b"BLMOVEM") {
        cursor.required()?;
    }
    let has_count = cursor.word("COUNT") || cursor.word("EXACTLY");
    let count = if has_count { usize::try_from(cursor.integer()?).map_err(|_| error::SYNTAX)? } else { 1 };
    let keeps_order = !cursor.word("OBO") && cursor.word("BULK");
    cursor.end()?;
    let Some(list) = cx.peek_collection::<List>(source)?.filter(|_| count > 0) else { return Ok(()) };
    let elements = list.iter().map(|element| element.bytes().to_vec());
    let mut moved: Vec<_> =
        if from == End::Left { elements.take(count).collect() } else { elements.rev().take(count).collect() };
    if keeps_order && from == to {
        moved.reverse();
    }
    if source == destination && from == to {
        // Popping every element first would delete the key with its TTL.
        return moved.iter().rev().zip(0_i64..).try_for_each(|(element, at)| {
            let index = if to == End::Left { at } else { -1 - at };
            step(cx, [b"LSET", source, index.to_string().as_bytes(), element])
        });
    }
    let push: &[u8] = if to == End::Left { b"LPUSH" } else { b"RPUSH" };
    step(cx, [push, destination].into_iter().chain(moved.iter().map(Vec::as_slice)))?;
    let pop: &[u8] = if from == End::Left { b"LPOP" } else { b"RPOP" };
    step(cx, [pop, source, moved.len().to_string().as_bytes()])
}
