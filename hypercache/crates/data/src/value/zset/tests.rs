use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::value::element::tests::{integer, text};

const SMALL: Limits = Limits { zset_listpack_entries: 6, zset_listpack_value: 5, ..Limits::DEFAULT };

fn zset(pairs: &[(&str, f64)], limits: &Limits) -> ZSet {
    let mut zset = ZSet::new();
    pairs.iter().for_each(|(member, score)| _ = zset.set(member.as_bytes(), *score, limits));
    zset
}

#[test]
fn defragmentation_shrinks_a_drained_tree_and_counts_its_bytes() {
    let mut zset = ZSet::new();
    (0..5000_u32).for_each(|number| _ = zset.set(&number.to_be_bytes(), number.into(), &Limits::DEFAULT));
    (0..5000_u32).filter(|number| number % 8 < 5).for_each(|number| _ = zset.remove(&number.to_be_bytes()));
    let (before, mut value) = (zset.heap_bytes(), crate::value::Value::from(zset));
    crate::value::relocation::tests::walk(&mut value, &mut |_| false);
    let Some(ZSet(Form::Large(large))) = value.as_zset() else { panic!("it is large") };
    large.check();
    assert!(value.heap_bytes() < before, "{} of {before}", value.heap_bytes());
}

#[test]
fn encodings_change_at_the_limits_and_stay() {
    for (count, member, encoding) in [(6, "m", "listpack"), (7, "m", "skiplist"), (1, "large", "skiplist")] {
        let mut zset = ZSet::new();
        (0..count).for_each(|number| _ = zset.set(format!("{member}{number}").as_bytes(), 1.0, &SMALL));
        assert_eq!(zset.encoding(), encoding, "{count} {member}");
        zset.remove(b"m0");
        assert_eq!(zset.encoding(), encoding, "{count} {member}");
    }
    let mut expecting = zset(&[("a", 1.0)], &SMALL);
    expecting.expect(6, 5, &SMALL);
    assert_eq!(expecting.encoding(), "listpack");
    expecting.expect(7, 0, &SMALL);
    assert_eq!((expecting.encoding(), expecting.score(b"a")), ("skiplist", Some(1.0)));
}

#[test]
fn infinite_and_equal_scores_are_ordered() {
    let scores =
        [("z", 0.0), ("a", -0.0), ("m", f64::INFINITY), ("n", f64::NEG_INFINITY), ("f", -1.5), ("t", 1e-300)];
    for limits in [SMALL, Limits { zset_listpack_entries: 0, ..SMALL }] {
        let zset = zset(&scores, &limits);
        assert_eq!(zset.iter().flat_map(|pair| pair.member.to_vec()).collect::<Vec<_>>(), b"nfaztm");
        assert!(zset.score(b"a").is_some_and(|score| score.is_sign_positive()));
        assert_eq!(zset.score(b"n"), Some(f64::NEG_INFINITY));
        assert_eq!(zset.rank_by_score(|score| score < f64::INFINITY), 5);
    }
}

#[test]
fn small_sets_are_compact_and_large_sets_free_memory() {
    let small = zset(&[("a", 1.0), ("b", 300.0), ("c", -70_000.0), ("d", 0.5)], &Limits::DEFAULT);
    assert_eq!((size_of::<ZSet>(), small.heap_bytes()), (16, 32));
    let mut large = ZSet::new();
    for number in 0..100_000_u32 {
        let member = number.wrapping_mul(0x9e37_79b1).to_string();
        large.set(member.as_bytes(), f64::from(number % 1000), &Limits::DEFAULT);
    }
    let each = large.heap_bytes() / large.len();
    assert!(each < 52, "{each}");
    large.remove_range(10..99_990);
    assert!(large.heap_bytes() < 4000, "{}", large.heap_bytes());
    assert_eq!(large.iter().count(), 20);
}

#[test]
fn growing_at_the_end_fills_the_tree() {
    let (mut rising, mut falling) = (ZSet::new(), ZSet::new());
    let limits = Limits { zset_listpack_entries: 0, ..SMALL };
    for (up, down) in (0..10_000_i32).zip((0..10_000_i32).rev()) {
        rising.set(up.to_string().as_bytes(), up.into(), &limits);
        falling.set(down.to_string().as_bytes(), down.into(), &limits);
    }
    assert_eq!(rising, falling);
    assert!(rising.heap_bytes() < falling.heap_bytes());
}

type Model = Vec<(f64, Vec<u8>)>;

fn model_set(model: &mut Model, member: &[u8], score: f64) -> Option<f64> {
    let old = model.iter().position(|(_, other)| other == member).map(|at| model.remove(at).0);
    model.push((score + 0.0, member.to_vec()));
    model.sort_by(|left, right| left.0.total_cmp(&right.0).then_with(|| left.1.cmp(&right.1)));
    old
}

fn pairs(zset: &ZSet) -> Model {
    zset.iter().map(|pair| (pair.score, pair.member.to_vec())).collect()
}

fn score() -> impl Strategy<Value = f64> {
    const EDGES: [f64; 6] = [0.0, -0.0, f64::INFINITY, f64::NEG_INFINITY, f64::MIN_POSITIVE, 1e300];
    let exact =
        (integer(), prop::sample::select(&[1.0, 1000.0])).prop_map(|(number, unit)| number as f64 / unit);
    prop_oneof![2 => exact, 4 => (-5..5_i32).prop_map(f64::from), 2 => -1e6..1e6_f64, 1 => prop::sample::select(&EDGES[..])]
}

fn check(zset: &ZSet, model: &Model, bound: f64) {
    assert_eq!(&pairs(zset), model);
    let reversed: Vec<_> = zset.iter().rev().map(|pair| pair.member.to_vec()).collect();
    assert!(reversed.iter().eq(model.iter().rev().map(|(_, member)| member)));
    for (rank, (score, member)) in model.iter().enumerate() {
        assert_eq!(zset.rank(member), Some((rank, *score)));
        assert_eq!(zset.score(member), Some(*score));
        assert_eq!(zset.pick(&[rank])[0].member, Element::Bytes(member));
    }
    assert_eq!(zset.rank_by_score(|score| score < bound), model.iter().filter(|pair| pair.0 < bound).count());
    assert_eq!(
        zset.rank_by_score(|score| score <= bound),
        model.iter().filter(|pair| pair.0 <= bound).count()
    );
    let (scores, doubled) = (bound..bound + 5.0, |score: f64| (score != bound + 1.0).then_some(2.0 * score));
    let within = model.iter().filter(|pair| scores.contains(&pair.0));
    let wanted: Vec<_> =
        within.filter_map(|(score, member)| Some((Element::Bytes(member), doubled(*score)?))).collect();
    let sifted: Vec<_> = zset.sift(scores, doubled).map(|(pair, made)| (pair.member, made)).collect();
    assert_eq!(sifted, wanted);
    if let Form::Large(large) = &zset.0 {
        large.check();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// Matches a sorted vector in every encoding.
    #[test]
    fn a_sorted_set_behaves_as_a_sorted_vector(
        steps in prop::collection::vec((0..8_u8, prop_oneof!["[a-e]{0,2}|x{6}", text()], score(), any::<u16>()), 0..80),
        limits in prop_oneof![Just(SMALL), Just(Limits::DEFAULT), Just(Limits { zset_listpack_entries: 0, ..SMALL })],
    ) {
        let (mut zset, mut model) = (ZSet::new(), Model::new());
        for (what, member, score, random) in steps {
            let (member, len) = (member.as_bytes(), model.len());
            let start = if len == 0 { 0 } else { usize::from(random) % len };
            let range = start..(start + 3).min(len);
            match what {
                0..=4 => assert_eq!(zset.set(member, score, &limits), model_set(&mut model, member, score)),
                5 | 6 => assert_eq!(zset.remove(member), model.extract_if(.., |(_, other)| other == member).count() == 1),
                _ => {
                    zset.remove_range(range.clone());
                    model.drain(range);
                }
            }
            check(&zset, &model, score);
        }
        assert_eq!(zset, zset.clone());
    }

    /// Many members: the tree grows several levels, shrinks again, and stays in order.
    #[test]
    fn a_deep_tree_stays_in_order(
        seed in any::<u64>(),
        shape in prop::sample::select(&["rising", "falling", "mixed", "equal"][..]),
    ) {
        let (mut zset, mut model) = (ZSet::new(), BTreeSet::new());
        for number in 0..3000_u64 {
            let mixed = number.wrapping_mul(seed | 1) >> 40;
            let score = match shape {
                "rising" => number,
                "falling" => 3000 - number,
                "mixed" => mixed % 100,
                _ => 7,
            };
            let member = format!("{:05}", mixed % 20_000);
            if let Some(old) = zset.set(member.as_bytes(), score as f64, &SMALL) {
                model.remove(&(old as u64, member.clone()));
            }
            model.insert((score, member));
        }
        while model.len() > 3 {
            let ordered = |zset: &ZSet| zset.iter().map(|pair| (pair.score as u64, pair.member.to_vec())).collect::<Vec<_>>();
            prop_assert!(ordered(&zset).into_iter().eq(model.iter().map(|(score, member)| (*score, member.clone().into_bytes()))));
            let Form::Large(large) = &zset.0 else { panic!("it is large") };
            large.check();
            let at = (seed % 7) as usize * model.len() / 8;
            let range = at..(at + model.len() / 4 + 1).min(model.len());
            let gone: Vec<_> = model.iter().skip(range.start).take(range.len()).cloned().collect();
            zset.remove_range(range);
            gone.iter().for_each(|pair| { model.remove(pair); });
        }
        let all: Vec<_> = model.iter().map(|(_, member)| member.clone()).collect();
        all.iter().for_each(|member| assert!(zset.remove(member.as_bytes())));
        prop_assert!(zset.is_empty());
    }
}
