use hypercache_config::PlacementGroup;
use proptest::prelude::*;

use super::*;

const CAPACITY: u64 = 1 << 20;
const NOW: u64 = 1_000_000;
const KEYS: u64 = 320;

fn holder(partitions: usize) -> Holder {
    Holder {
        is_local: false,
        capacity: CAPACITY,
        configured_capacity: CAPACITY,
        process_capacity: CAPACITY,
        ceiling: u64::MAX,
        partitions: (0..partitions).collect(),
        cold_keys: 0,
        awaits_compression: false,
    }
}

/// Keys whose idle times are spread evenly over this range.
fn idle(from: u64, to: u64) -> Sample {
    let accesses = (0..32).map(|at| NOW - from - (to - from) * at / 31).collect();
    Sample { keys: KEYS, accesses, deadlines: Vec::new() }
}

/// One holder with one partition of each leader, as the leader `own` sees it.
fn layout(leaders: &[(u64, Sample)], own: usize) -> (Layout, Vec<Size>) {
    let placed = |(at, (bytes, sample)): (usize, &(u64, Sample))| Placed {
        partition: Partition { group: PlacementGroup::sharded(2), number: at as u16 },
        role: if at == own { Role::Leader } else { Role::Remote },
        reported: Size { bytes: *bytes, evictable: *bytes, ..Size::default() },
        sample: sample.clone(),
        weight: 1,
    };
    let partitions: Vec<Placed> = leaders.iter().enumerate().map(placed).collect();
    let sizes: Vec<Size> = partitions.iter().map(|placed| placed.reported).collect();
    let mut layout = Layout { partitions, holders: vec![holder(leaders.len())], ..Layout::default() };
    layout.holders[0].cold_keys = layout.cold_keys(&layout.holders[0], &sizes, NOW);
    (layout, sizes)
}

/// Whether each leader evicts for a small write.
fn evicting(leaders: &[(u64, Sample)]) -> Vec<bool> {
    let evicts = |own| {
        let (layout, sizes) = layout(leaders, own);
        layout.holders[0].own_excess(&layout.load(&layout.holders[0], &sizes), 100) > 0
    };
    (0..leaders.len()).map(evicts).collect()
}

#[test]
fn the_leaders_with_the_coldest_keys_evict_whatever_their_shares_are() {
    let (few, most, half) = (CAPACITY / 64, CAPACITY - CAPACITY / 64, CAPACITY / 2);
    assert_eq!(evicting(&[(most, idle(0, 900)), (few, idle(5000, 6000))]), [false, true]);
    assert_eq!(evicting(&[(half, idle(8000, 8500)), (half, idle(9000, 9900))]), [false, true]);
    assert_eq!(evicting(&[(most, idle(0, 900)), (few, idle(0, 1000))]), [true, true], "similar keys");
    assert_eq!(evicting(&[(few, idle(0, 9)), (most, Sample::default())]), [true, false], "it is down");
    let ttl = |ttl| Sample { keys: KEYS, accesses: Vec::new(), deadlines: vec![NOW + ttl; 32] };
    let mixed = [(half, ttl(9000)), (half / 2, ttl(1000)), (half / 2, idle(0, 9))];
    assert_eq!(evicting(&mixed), [false, true, true]);
}

#[test]
fn a_leader_needs_a_new_sample_after_half_of_its_cold_keys() {
    let (layout, sizes) = layout(&[(CAPACITY / 64, idle(5000, 5000)), (CAPACITY, idle(0, 900))], 0);
    let holder = &layout.holders[0];
    for (evicted, is_spent) in [(KEYS / 2 - 1, false), (KEYS / 2, true)] {
        layout.evicted_keys.store(evicted, Relaxed);
        assert_eq!(layout.is_sample_spent(), is_spent);
        assert_eq!(holder.own_excess(&layout.load(holder, &sizes), 0) == 0, is_spent);
    }
}

#[test]
fn a_leader_with_new_keys_waits_beyond_the_slack_and_evicts_only_to_protect_the_holder() {
    let (slack, large) = (holder(0).with_slack(), CAPACITY / 8);
    let outcome = |own: u64, total: u64, ceiling, wanted| {
        let (layout, sizes) = layout(&[(own, idle(0, 9)), (total - own, idle(5000, 6000))], 0);
        let holder = Holder { ceiling, ..layout.holders[0].clone() };
        let waits = layout.awaits_other_leaders(&[layout.partitions[0].partition], &sizes);
        (waits, holder.eviction_for(&layout.load(&holder, &sizes), wanted, 0))
    };
    assert_eq!(outcome(CAPACITY / 2, slack, u64::MAX, large), (false, 0));
    assert_eq!(outcome(CAPACITY / 2, slack, u64::MAX, large + 7), (false, 7));
    assert_eq!(outcome(1000, slack, u64::MAX, 2 * large), (false, 0), "it is below its share");
    assert_eq!(outcome(1000, slack + 7, u64::MAX, 100), (true, 7));
    assert_eq!(outcome(1000, CAPACITY, CAPACITY + 10, large), (false, large - 10));
}

#[test]
fn small_writes_evict_no_new_keys_while_the_other_leaders_evict_for_a_large_one() {
    let (state, large) = (Capacity::default(), CAPACITY / 16);
    let eviction = |own: u64, wanted| {
        let (layout, sizes) = layout(&[(own, idle(0, 9)), (CAPACITY, idle(5000, 6000))], 0);
        let (holder, load) = (&layout.holders[0], layout.load(&layout.holders[0], &sizes));
        holder.eviction_for(&load, wanted, state.grace_bytes(holder, &load, wanted))
    };
    assert_eq!([eviction(0, large), eviction(large, 100)], [0, 0]);
    assert_eq!(eviction(large + CAPACITY_EXCESS.of(CAPACITY) + 7, 100), 7);
}

proptest! {
    #[test]
    fn some_leader_evicts_for_any_excess(
        leaders in prop::collection::vec((1..CAPACITY, 0..NOW / 2, 0..NOW / 2), 2..5),
    ) {
        let leaders: Vec<_> = leaders.iter().map(|&(bytes, from, span)| (bytes, idle(from, from + span))).collect();
        let is_full = leaders.iter().map(|(bytes, _)| bytes).sum::<u64>() + 100 > CAPACITY;
        prop_assert_eq!(evicting(&leaders).contains(&true), is_full);
    }

    #[test]
    fn without_samples_leaders_evict_the_whole_excess_but_keep_their_shares(
        leaders in prop::collection::vec((0..CAPACITY, 1..9_u64), 1..5),
        fixed in 0..CAPACITY,
    ) {
        let (evictable, weight) = leaders.iter().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        let (bytes, mut evicted) = (fixed + evictable, 0);
        for (own_evictable, own_weight) in leaders {
            let load = Load { shared_fixed: 0, bytes, evictable, own_evictable, weight, own_weight, cold_keys: None };
            let excess = holder(0).own_excess(&load, 0);
            prop_assert!(excess == 0 || own_evictable - excess >= (CAPACITY - fixed) / weight * own_weight);
            evicted += excess;
        }
        prop_assert!(bytes - evicted <= CAPACITY);
        prop_assert_eq!(evicted > 0, bytes > CAPACITY);
    }
}
