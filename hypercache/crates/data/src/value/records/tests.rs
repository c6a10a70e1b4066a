use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// Records whose first four bytes are the key.
#[derive(Debug, Clone)]
struct Prefix;

impl Layout for Prefix {
    fn key(record: &[u8]) -> Raw<'_> {
        Raw { header: record[3], payload: &record[..3] }
    }
}

fn key(number: u32) -> [u8; 4] {
    number.to_be_bytes()
}

fn record(number: u32, value: u8) -> Vec<u8> {
    [
        &key(number)[..],
        &vec![value; if value < 240 { usize::from(value % 20) } else { usize::from(value) + 5 }],
    ]
    .concat()
}

fn assert_counted(records: &Records<Prefix>) {
    assert_eq!(records.records.heap_bytes(), records.records.base().counted_heap_bytes());
    assert!(records.index.as_ref().is_none_or(|index| index.heap_bytes() == index.counted_heap_bytes()));
}

fn find(records: &Records<Prefix>, number: u32) -> Option<usize> {
    Some(records.find(Prefix::key(&key(number)))?.0)
}

/// The keys found by a full scan in steps of `count`. Calls `between` after each step.
fn scanned(
    records: &mut Records<Prefix>,
    count: usize,
    mut between: impl FnMut(&mut Records<Prefix>),
) -> Vec<Vec<u8>> {
    let (mut found, mut at) = (Vec::new(), Some(0));
    while let Some(from) = at {
        at = records.scan(from, count, |record| found.push(record[..4].to_vec()));
        between(records);
    }
    found
}

#[test]
fn defragmentation_shrinks_a_drained_table_and_counts_its_bytes() {
    let (mut records, mut cursor) = (Records::<Prefix>::new(), crate::value::relocation::Cursor::default());
    (0..5000).for_each(|number| records.push(&[&record(number, number as u8)]));
    for number in (0..5000).filter(|number| number % 4 != 0) {
        records.remove(find(&records, number).unwrap());
    }
    let before = records.bytes();
    while records.relocate(&mut Relocation::new(&mut cursor, &mut |_| true)).is_err() {
        assert_counted(&records);
    }
    assert_counted(&records);
    assert!(records.bytes() < before, "{} of {before}", records.bytes());
}

#[test]
fn a_table_finds_all_records_after_growing_and_frees_memory_after_shrinking() {
    let mut records = Records::<Prefix>::new();
    let numbers = 0..100_000_u32;
    numbers.clone().for_each(|number| records.push(&[&record(number, 3)]));
    assert_eq!(records.len(), numbers.len());
    assert!(numbers.clone().all(|number| {
        find(&records, number).is_some_and(|place| records.get(place) == record(number, 3))
    }));
    assert!(find(&records, 100_000).is_none());
    let grown = records.bytes();
    assert_counted(&records);
    let each = grown / numbers.len();
    assert!(
        (18..23).contains(&each),
        "7 bytes, under four in its block, and some nine for the index: {each}"
    );
    for count in [1, 1000, 200_000] {
        let mut found = scanned(&mut records, count, |_| {});
        found.sort_unstable();
        assert!(
            found.into_iter().eq(numbers.clone().map(key)),
            "a scan in steps of {count} visits each once"
        );
    }
    for number in numbers.skip(10) {
        records.remove(find(&records, number).unwrap());
    }
    assert_counted(&records);
    assert!(records.bytes() < 3000, "{}", records.bytes());
    assert_eq!(scanned(&mut records, 1, |_| {}).len(), 10);
}

#[test]
fn a_copy_counts_its_own_memory() {
    let mut records = Records::<Prefix>::new();
    (0..3000).for_each(|number| records.push(&[&record(number, 3)]));
    (0..1000).for_each(|number| records.remove(find(&records, number).unwrap()));
    let copy = records.clone();
    assert_counted(&copy);
    assert!(copy.iter().eq(records.iter()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Checks short and long records, a view that is taken in between, and the memory accounting.
    #[test]
    fn records_behave_as_a_map(
        steps in prop::collection::vec((0..5_u8, 0..600_u32, any::<u8>()), 0..1500),
        shared_at in 0..1500_usize,
    ) {
        let (mut records, mut view) = (Records::<Prefix>::new(), None);
        let mut model = BTreeMap::new();
        for (step, (what, number, value)) in steps.into_iter().enumerate() {
            if step == shared_at {
                view = Some((records.share(), records.iter().map(<[u8]>::to_vec).collect::<Vec<_>>()));
            } else if let Some((view, before)) = view.take_if(|_| step == shared_at + 200) {
                prop_assert!(view.iter().eq(&before));
            }
            match (find(&records, number), what) {
                (Some(place), 0..2) => {
                    records.remove(place);
                    model.remove(&number);
                }
                (Some(place), _) => {
                    records.replace(place, &[&record(number, value)]);
                    model.insert(number, value);
                }
                (None, _) => {
                    prop_assert!(!model.contains_key(&number));
                    records.push(&[&record(number, value)]);
                    model.insert(number, value);
                }
            }
            if !records.records.is_shared() {
                assert_counted(&records);
            }
        }
        prop_assert_eq!(records.len(), model.len());
        for (number, value) in &model {
            let place = find(&records, *number).unwrap();
            prop_assert_eq!(records.get(place), record(*number, *value));
        }
    }

    #[test]
    fn a_bulk_removal_equals_single_removals(
        len in 100..2000_u32,
        share in 1..=32_u32,
        seed in any::<u32>(),
        is_shared in any::<bool>(),
    ) {
        let mut single = Records::<Prefix>::new();
        (0..len).for_each(|number| single.push(&[&record(number, number as u8)]));
        let is_chosen = |at: &u32| at.is_multiple_of(6) || at.wrapping_mul(seed) >> 27 < share;
        let numbers: Vec<_> = (0..len).rev().filter(is_chosen).map(|at| at as usize).collect();
        let mut bulk = single.clone();
        let _view = is_shared.then(|| bulk.share());
        let renumbering = bulk.try_remove_in_bulk(&numbers).unwrap();
        numbers.iter().for_each(|at| single.remove(*at));
        prop_assert!(bulk.iter().eq(single.iter()));
        for old in 0..len {
            let mut new = old;
            renumbering.apply(&mut new);
            let expected = (!is_chosen(&old)).then_some(new as usize);
            prop_assert_eq!([find(&bulk, old), find(&single, old)], [expected; 2]);
        }
        prop_assert_eq!(scanned(&mut bulk, 50, |_| {}).len(), single.len());
        if !is_shared {
            assert_counted(&bulk);
        }
    }

    /// The collection grows and shrinks during the scan.
    #[test]
    fn a_scan_returns_every_record_that_exists_throughout(
        stays in prop::collection::btree_set(0..1000_u32, 1..40),
        changes in prop::collection::vec((1000..9000_u32, 1..400_u32, any::<bool>()), 1..30),
        count in 1..40_usize,
    ) {
        let mut records = Records::<Prefix>::new();
        stays.iter().for_each(|number| records.push(&[&record(*number, 2)]));
        let mut changes = changes.into_iter();
        let found = scanned(&mut records, count, |records| {
            let Some((first, many, add)) = changes.next() else { return };
            for number in first..first + many {
                match find(records, number) {
                    None if add => records.push(&[&record(number, 2)]),
                    Some(place) if !add => records.remove(place),
                    _ => {}
                }
            }
        });
        for number in stays {
            prop_assert!(found.contains(&key(number).to_vec()), "{} was not found", number);
        }
    }
}
