use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const MB: u64 = 1 << 20;
/// From the emptiest process to the fullest.
const FILLS: [Fill; 5] = [Fill::DEFAULT, Fill::CAPACITY, Fill::loaded(true), Fill::loaded(false), Fill::FULL];

#[track_caller]
fn assert_ascending(shares: &[Share]) {
    for pair in shares.windows(2) {
        assert!(pair[0].ratio() < pair[1].ratio(), "{} is not below {}", pair[0], pair[1]);
    }
}

#[test]
fn the_thresholds_are_in_order() {
    assert_ascending(&[ELEVATED_END, ELEVATED, HIGH_END, HIGH, RESIDENT_GOAL, LOADED, CRITICAL_END, WRITES]);
    assert_ascending(&[WRITES, RECOVERY_MIN, REQUESTS, RECOVERY_MAX]);
    assert_ascending(&[WRITES, WRITES_WHILE_RECLAIMING, RECOVERY_MAX]);
    assert_ascending(&[CLIENTS_AT_CRITICAL, CLIENTS_AT_HIGH, EVICTING_RESERVATION]);
    assert_ascending(&[BACKLOGS_AT_HIGH, BACKLOGS]);
    assert_ascending(&[FULL_RECLAIM, PURGE, EARLY_RECLAIM, DEFRAGMENTATION, URGENT_PURGE]);
    assert_ascending(&[COMPRESSION_STOP, COMPRESSION_START, RESHARDING_PLANNED, RESHARDING_EXHAUSTED]);
    assert_ascending(&[HOT_EXCESS, RESTORE_EXCESS, TOLERATED_EXCESS, CAPACITY_EXCESS, RESCUE_EXCESS]);
    assert_ascending(&[CAPACITY_CHECK, CAPACITY_REPORT, CAPACITY_EXCESS]);
}

#[test]
fn the_default_data_limit_and_the_capacity_are_those_of_the_releases() {
    let held = |fill: Fill| [64, 100, 256, 500, 4000].map(|limit| fill.data_within(limit * MB) / MB);
    assert_eq!(held(Fill::DEFAULT), [16, 25, 128, 311, 2936]);
    assert_eq!(held(Fill::CAPACITY), [35, 55, 172, 368, 3168]);
}

/// Small limits are as likely as large ones.
fn limits() -> impl Strategy<Value = u64> {
    (0..16_u32, LIMIT_BYTES_MIN..2 * LIMIT_BYTES_MIN)
        .prop_map(|(doublings, bytes)| bytes << doublings | bytes & 127)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4096, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_two_directions_are_inverse(limit in limits(), data in limits(), overhead in 0..200 * MB) {
        for fill in FILLS.into_iter().flat_map(|fill| [fill, fill.beside(overhead)]) {
            let needed = fill.limit_for(data);
            prop_assert!(fill.data_within(needed) >= data && fill.data_within(needed - 1) < data);
            let held = fill.data_within(limit);
            prop_assert!(held == 0 || fill.limit_for(held) <= limit);
            prop_assert!(fill.limit_for(held + 1) > limit);
        }
    }

    #[test]
    fn the_default_data_limit_is_as_released(limit in limits()) {
        prop_assert_eq!(Fill::DEFAULT.data_within(limit), (limit / 4 * 3).saturating_sub(64 * MB).max(limit / 4));
    }

    #[test]
    fn what_one_check_accepts_every_later_one_does(limit in limits()) {
        for pair in FILLS.windows(2) {
            prop_assert!(pair[1].limit_for(pair[0].data_within(limit)) <= limit);
        }
    }

    #[test]
    fn admitted_data_needs_no_higher_limit_and_is_recovered(limit in limits(), overhead in 0..24 * MB) {
        let admitted = WRITES.of(limit) - overhead;
        prop_assert!(Fill::FULL.beside(overhead).limit_for(admitted) <= limit);
        prop_assert!(Fill::FULL.beside(overhead).limit_for(admitted + 1) > limit);
        prop_assert!((admitted + overhead..limit).contains(&recovery_ceiling(limit)));
    }

    #[test]
    fn a_recommended_limit_passes_every_check(loaded in limits()) {
        let limit = recommended_limit(loaded);
        prop_assert!(loaded + SERVING_BYTES < HIGH_END.of(limit));
        prop_assert!(FILLS.iter().all(|fill| fill.beside(SERVING_BYTES).limit_for(loaded) <= limit));
    }
}

#[test]
fn budgets_beyond_the_capacity_are_scaled_in_proportion() {
    let scaled = |limits: [u64; 3]| limits.map(|limit| Budgets::new(1600, limits).limit_of(limit));
    assert_eq!(scaled([0, 400, 1200]), [0, 400, 1200]);
    assert_eq!(scaled([0, 1000, 2000]), [0, 500, 1000], "the store without a budget still has room");
    assert_eq!(scaled([800, 800, 1600]), [400, 400, 800]);
    assert_eq!(scaled([1, u64::MAX, u64::MAX]), [1, 799, 799], "0 would mean no limit");
}
