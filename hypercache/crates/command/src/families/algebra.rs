//! What the operations on several sets and on several sorted sets have in common.

use hypercache_data::value::DataType;
use hypercache_data::value::element::Element;
use hypercache_data::value::set::Set;
use hypercache_data::value::view::ValueRef;
use hypercache_data::value::zset::ZSet;

/// A difference looks up the members of a source in the first one if that is this many times as large.
const SMALL_RATIO: usize = 4;
/// The fewest members that one step of a limited count visits.
const SCANNED_MIN: usize = 32;

/// An input of an operation. The members of a plain set have the score 1.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source<'c> {
    Nothing,
    Set(&'c Set),
    ZSet(&'c ZSet),
}

/// A member with the score it has in a source.
pub(super) type Scored<'c> = (Element<'c>, f64);

impl<'c> Source<'c> {
    /// Returns `None` unless the value is a set or a sorted set.
    pub(super) fn of(value: ValueRef<'c>) -> Option<Self> {
        value.as_set().map(Self::Set).or_else(|| value.as_zset().map(Self::ZSet))
    }

    pub(super) fn len(self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Set(set) => set.len(),
            Self::ZSet(zset) => zset.len(),
        }
    }

    pub(super) fn heap_bytes(self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Set(set) => set.heap_bytes(),
            Self::ZSet(zset) => zset.heap_bytes(),
        }
    }

    pub(super) fn score(self, member: Element<'_>) -> Option<f64> {
        match self {
            Self::Nothing => None,
            Self::Set(set) => set.contains(member).then_some(1.0),
            Self::ZSet(zset) => zset.score_of(member),
        }
    }

    pub(super) fn iter(self) -> Box<dyn Iterator<Item = Scored<'c>> + 'c> {
        match self {
            Self::Nothing => Box::new(std::iter::empty()),
            Self::Set(set) => Box::new(set.iter().map(|member| (member, 1.0))),
            Self::ZSet(zset) => Box::new(zset.iter().map(|pair| (pair.member, pair.score))),
        }
    }

    /// The position of a member in `iter`.
    fn position(self, member: Element<'_>) -> Option<usize> {
        match self {
            Self::Nothing => None,
            Self::Set(set) => set.find(member),
            Self::ZSet(zset) => zset.rank(&member.bytes()).map(|(rank, _)| rank),
        }
    }

    /// See `Set::scan`.
    fn scan(self, from: u32, count: usize, mut visit: impl FnMut(Element<'_>)) -> Option<u32> {
        match self {
            Self::Nothing => None,
            Self::Set(set) => set.scan(from, count, visit),
            Self::ZSet(zset) => zset.scan(from, count, |pair| visit(pair.member)),
        }
    }

    /// Whether both are the value of the same key.
    fn is(self, other: Self) -> bool {
        match (self, other) {
            (Self::Set(left), Self::Set(right)) => std::ptr::eq(left, right),
            (Self::ZSet(left), Self::ZSet(right)) => std::ptr::eq(left, right),
            _ => false,
        }
    }
}

/// The members of the first source that are in no other, in its order. Takes time in proportion to the members of all
/// sources, however many sources there are.
pub(super) fn difference<'c>(
    mut sources: impl Iterator<Item = Source<'c>>,
) -> impl Iterator<Item = Scored<'c>> {
    let (mut first, mut large, mut excluded) =
        (sources.next().unwrap_or(Source::Nothing), Vec::new(), Vec::new());
    for other in sources {
        if other.is(first) {
            first = Source::Nothing;
        } else if other.len() * SMALL_RATIO >= first.len() {
            large.push(other);
        } else {
            excluded.resize(first.len(), false);
            other.iter().filter_map(|(member, _)| first.position(member)).for_each(|at| excluded[at] = true);
        }
    }
    let mut excluded = excluded.into_iter();
    first.iter().filter(move |(member, _)| {
        excluded.next() != Some(true) && large.iter().all(|other| other.score(*member).is_none())
    })
}

/// The number of members that are in all sources, up to `limit`.
pub(super) fn count_common<'c>(sources: impl Iterator<Item = Source<'c>>, limit: usize) -> usize {
    let mut others: Vec<_> = sources.collect();
    others.sort_by_key(|source| source.len());
    let smallest = others.first().copied().unwrap_or(Source::Nothing);
    others.retain(|other| !other.is(smallest));
    count_matches(smallest, limit, |member| others.iter().all(|other| other.score(member).is_some()))
}

/// Counts the members that satisfy `matches`, up to `limit`.
fn count_matches(source: Source<'_>, limit: usize, mut matches: impl FnMut(Element<'_>) -> bool) -> usize {
    if limit >= source.len() / 2 {
        return source.iter().filter(|(member, _)| matches(*member)).take(limit).count();
    }
    // The matches may all be the newest members, or those with the highest scores. Hash order spreads them evenly.
    let (mut found, mut next) = (0, Some(0));
    while let Some(from) = next.filter(|_| found < limit) {
        let count = (limit - found).max(SCANNED_MIN);
        next = source.scan(from, count, |member| found += usize::from(found < limit && matches(member)));
    }
    found
}

#[cfg(test)]
mod tests {
    use hypercache_data::value::limits::Limits;

    use super::*;

    fn set_of(numbers: impl Iterator<Item = usize>) -> Set {
        let mut set = Set::new();
        numbers.for_each(|number| _ = set.insert(Element::Int(number as i64), &Limits::DEFAULT));
        set
    }

    #[test]
    fn a_limited_count_takes_few_lookups_if_the_matches_were_added_last() {
        for len in [1000, 10_000] {
            let (set, mut lookups) = (set_of(0..len), 0);
            let found = count_matches(Source::Set(&set), 10, |member| {
                lookups += 1;
                member.number() >= Some(len as i64 / 2)
            });
            assert!(found == 10 && lookups < 200, "{found} in {lookups} lookups");
            assert_eq!(count_matches(Source::Set(&set), 10, |member| member.number() < Some(7)), 7);
        }
    }

    #[test]
    fn a_difference_excludes_the_members_of_small_and_large_sources() {
        let (set, mut zset) = (set_of(0..900), ZSet::new());
        (0..900)
            .for_each(|number| _ = zset.set(number.to_string().as_bytes(), number.into(), &Limits::DEFAULT));
        let others = [set_of(0..10), set_of((0..2000).step_by(2)), set_of(800..950)];
        let expected: Vec<_> = (11..800).step_by(2).map(Element::Int).collect();
        for first in [Source::Set(&set), Source::ZSet(&zset)] {
            let found =
                difference([first, Source::Nothing].into_iter().chain(others.iter().map(Source::Set)));
            assert_eq!(found.map(|(member, _)| member).collect::<Vec<_>>(), expected);
        }
    }
}
