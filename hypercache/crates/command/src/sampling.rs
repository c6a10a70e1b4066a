//! Selects random elements of a collection by index, with the same result on every replica.

use hashbrown::HashMap;
use hypercache_resp::{Args, Cursor};

use crate::args::integer;
use crate::context::memory::Reserved;
use crate::{Context, ReplyError};

/// The most elements that a negative count may request. The collection's size does not bound such a reply,
/// which could otherwise exhaust memory.
const REPEATED_MAX: i64 = 1 << 24;

const OUT_OF_RANGE: ReplyError = ReplyError::err("value is out of range");

/// Parses a count. A positive count requests distinct elements; a negative one allows repeats.
pub fn count(argument: &[u8]) -> Result<i64, ReplyError> {
    let count = integer(argument)?;
    if count == i64::MIN {
        let (least, most) = (-i64::MAX, i64::MAX);
        return Err(ReplyError::text(format!(
            "value is out of range, value must between {least} and {most}"
        )));
    }
    if count < -REPEATED_MAX { Err(OUT_OF_RANGE) } else { Ok(count) }
}

/// Parses the arguments `key count [option]`, where `option` asks for a value or score per element, and halves
/// the highest count. Also returns whether it is present.
pub fn count_with_option(args: Args<'_>, option: &str) -> Result<(i64, bool), ReplyError> {
    let (count, mut cursor) = (count(&args[2])?, Cursor::at(args, 3));
    let is_present = cursor.word(option);
    cursor.end()?;
    if is_present && count > i64::MAX / 2 { Err(OUT_OF_RANGE) } else { Ok((count, is_present)) }
}

/// Reserves memory for the result of `numbers`, and for the list of the elements that it selects.
pub fn reserve(cx: &Context<'_>, len: usize, count: i64) -> Reserved {
    const CHOICE_BYTES: usize = 64;
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    cx.memory().scratch(CHOICE_BYTES * if count < 0 && len > 0 { wanted } else { wanted.min(len) })
}

/// Random indexes below `len`. A positive `count` yields distinct indexes, or all of them if there are no
/// more. A negative one allows repeats.
pub fn numbers(cx: &mut Context<'_>, len: usize, count: i64) -> Vec<usize> {
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if len == 0 {
        return Vec::new();
    }
    if count < 0 {
        return (0..wanted).map(|_| number(cx, len)).collect();
    }
    if wanted >= len {
        return (0..len).collect();
    }
    // A partial Fisher-Yates shuffle (Durstenfeld 1964) that stores only the moved indexes.
    let mut moved = HashMap::new();
    let mut chosen = Vec::with_capacity(wanted);
    for at in 0..wanted {
        let other = at + number(cx, len - at);
        let here = moved.remove(&at).unwrap_or(at);
        if other == at {
            chosen.push(here);
        } else {
            chosen.push(moved.insert(other, here).unwrap_or(other));
        }
    }
    chosen
}

/// A random index below `len`, which must not be 0.
pub fn number(cx: &mut Context<'_>, len: usize) -> usize {
    (cx.random() % len as u64) as usize
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use hypercache_config::Config;
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_store::Registry;

    use super::*;
    use crate::context::Stamp;

    fn with_context(test: impl FnOnce(&mut Context<'_>)) {
        let config = Config::default();
        let registry = Registry::new(&config.stores, &config.cache, HashSeed(1));
        let stamp = Stamp { now: 1, seed: 5 };
        test(&mut Context::lock(stamp, &registry, registry.get(0).unwrap(), std::iter::empty()).unwrap());
    }

    #[test]
    fn indexes_are_distinct_or_repeated_and_cover_the_range() {
        with_context(|cx| {
            assert!(numbers(cx, 0, 5).is_empty());
            assert!(numbers(cx, 0, -5).is_empty());
            assert!(numbers(cx, 3, 0).is_empty());
            assert_eq!(numbers(cx, 3, 3), [0, 1, 2]);
            assert_eq!(numbers(cx, 3, i64::MAX), [0, 1, 2]);
            let mut seen = BTreeSet::new();
            for _ in 0..200 {
                let chosen = numbers(cx, 10, 4);
                assert!(chosen.iter().all(|number| *number < 10));
                assert_eq!(chosen.iter().collect::<BTreeSet<_>>().len(), 4, "{chosen:?}");
                seen.extend(chosen.into_iter().enumerate());
            }
            assert_eq!(seen.len(), 40, "every index appears at every position");
            let repeated = numbers(cx, 3, -100);
            assert_eq!((repeated.len(), repeated.iter().max()), (100, Some(&2)));
        });
    }
}
