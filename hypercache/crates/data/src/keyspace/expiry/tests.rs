use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

#[test]
fn orders_by_deadline_before_hash() {
    let (early, late) = (Due::new(5, u64::MAX), Due::new(6, 0));
    assert!(early < late);
    assert_eq!((early.deadline(), early.hash() as u16, early.is(5)), (5, u16::MAX, true));
    let far = Due::new(u64::MAX, u64::MAX);
    assert!(far < Due::NEVER && far.is(u64::MAX) && far.deadline() > 1 << 43);
}

#[test]
fn a_segment_lists_only_its_earliest_deadlines() {
    let mut timed = Timed::default();
    (1..=448).rev().for_each(|count| timed.insert(Due::new(count, count)));
    assert_eq!((timed.first(), timed.bytes()), (Some(Due::new(1, 1)), 96));
}

proptest! {
    /// Against a multiset.
    #[test]
    fn deadlines_stay_sorted_and_keep_duplicates(
        steps in prop::collection::vec((prop::bool::weighted(0.65), 0u64..20, 0u64..4), 1..200),
    ) {
        let (mut timed, mut model) = (Timed::default(), BTreeMap::<Due, usize>::new());
        for (insert, deadline, hash) in steps {
            let due = Due::new(deadline, hash);
            if insert {
                timed.insert(due);
                *model.entry(due).or_default() += 1;
            } else {
                if let Some((due, count)) = model.range_mut(due..).next() {
                    timed.remove(*due);
                    *count -= 1;
                }
                model.retain(|_, count| *count > 0);
            }
            let all: Vec<Due> = model.iter().flat_map(|(due, count)| vec![*due; *count]).collect();
            timed.refill(|| all.iter().rev().copied());
            prop_assert_eq!(timed.first(), all.first().copied());
            prop_assert!(timed.ordered.iter().rev().eq(&all[..all.len() - timed.unlisted]));
        }
        let mut left: Vec<Due> = model.iter().rev().flat_map(|(due, count)| vec![*due; *count]).collect();
        while let Some(due) = left.pop() {
            prop_assert_eq!(timed.first(), Some(due));
            timed.remove(due);
            timed.refill(|| left.iter().copied());
        }
        prop_assert_eq!(timed.bytes(), 0);
    }

    /// Compares with a linear search.
    #[test]
    fn the_tournament_tree_finds_the_earliest_deadline(
        steps in prop::collection::vec((0usize..40, prop::option::of(0u64..30)), 1..200),
    ) {
        let (mut earliest, mut model) = (Earliest::default(), BTreeMap::new());
        for (segment, deadline) in steps {
            let due = deadline.map(|deadline| Due::new(deadline, 0));
            earliest.set(segment, due);
            model.insert(segment, due);
            let expected = model.values().flatten().min().copied();
            prop_assert_eq!(earliest.first().map(|(_, due)| due), expected);
            if let Some((segment, due)) = earliest.first() {
                prop_assert_eq!(model[&segment], Some(due));
            }
        }
    }
}
