//! Decides which verified archives are deleted, and which one is the latest.
//!
//! A node that has lost its data continues to write valid archives. So an archive replaces an older archive only if it
//! has at least half as many keys.

use crate::listing::Receipt;

/// The longest expected delay between a backup's scheduled time and its start, in seconds.
const DELAY_MAX: u64 = 3600;

fn replaces(newer: &Receipt, older: &Receipt) -> bool {
    newer.keys.saturating_mul(2) >= older.keys
}

fn order(receipt: &Receipt) -> (u64, u64) {
    (receipt.sequence, receipt.time)
}

/// Returns the archives of one owner that `keep` newer archives replace, oldest first.
pub(super) fn expired(receipts: &[Receipt], keep: usize) -> Vec<&Receipt> {
    let mut newest_first: Vec<_> = receipts.iter().collect();
    newest_first.sort_by_key(|receipt| std::cmp::Reverse(order(receipt)));
    let (mut kept, mut expired) = (Vec::<&Receipt>::new(), Vec::new());
    for receipt in newest_first {
        let is_replaced = kept.iter().filter(|newer| replaces(newer, receipt)).count() >= keep;
        if is_replaced { expired.push(receipt) } else { kept.push(receipt) }
    }
    expired.reverse();
    expired
}

/// The archive that `restore --latest` reads: the newest archive with keys, or the newest archive if all are empty.
///
/// # Errors
/// There is no archive, or the operator has to choose.
pub fn latest<'a>(receipts: &[&'a Receipt]) -> Result<&'a Receipt, String> {
    let has_keys = receipts.iter().any(|receipt| receipt.keys > 0);
    let candidates = || receipts.iter().copied().filter(|receipt| receipt.keys > 0 || !has_keys);
    let by_time =
        candidates().max_by_key(|receipt| receipt.time).ok_or("there is no verified scheduled backup")?;
    let own = || candidates().filter(|receipt| receipt.owner == by_time.owner);
    let newest = own().max_by_key(|receipt| order(receipt)).unwrap_or(by_time);
    // A cluster counts as replaced if its archives end before its successor's archives begin, and it has missed a
    // backup since. A copy of its data never counts as a successor, because the original may only be down.
    let first_time = own().map(|receipt| receipt.time).min().unwrap_or(0);
    let is_rival = |other: &&Receipt| {
        let overdue = other.next.saturating_add(other.next.saturating_sub(other.time).min(DELAY_MAX));
        let may_be_running = other.time >= first_time || overdue >= newest.time;
        let may_be_original = newest.is_copy && other.time < first_time;
        other.source != newest.source
            || other.owner != newest.owner && (may_be_original || other.keys > 0 && may_be_running)
    };
    if let Some(other) = receipts.iter().copied().find(is_rival) {
        return Err(format!(
            "the archives come from several clusters or nodes, such as {} and {}",
            other.owner, newest.owner
        ));
    }
    let larger = candidates().filter(|older| !replaces(newest, older));
    match larger.max_by_key(|receipt| receipt.time) {
        None => Ok(newest),
        Some(larger) => Err(format!(
            "the newest archive, {}, has {} keys, but {} has {}, so data may have been lost in between",
            newest.archive(),
            newest.keys,
            larger.archive(),
            larger.keys
        )),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn receipt(owner: &str, (sequence, time): (u64, u64), keys: u64) -> Receipt {
        Receipt {
            owner: owner.to_owned(),
            source: owner[..1].to_owned(),
            sequence,
            time,
            keys,
            ..Receipt::default()
        }
    }

    /// Adds an archive and applies retention.
    fn rotate(stored: &mut Vec<Receipt>, keep: usize, time: u64, keys: u64) -> Vec<Receipt> {
        stored.push(receipt("a", (stored.last().map_or(0, |last| last.sequence + 1), time), keys));
        let deleted: Vec<_> = expired(stored, keep).into_iter().cloned().collect();
        stored.retain(|receipt| !deleted.contains(receipt));
        deleted
    }

    #[test]
    fn good_archives_outlive_any_number_of_nearly_empty_ones() {
        let mut stored = Vec::new();
        let mut run = |count, keys| {
            (0..count).for_each(|time| drop(rotate(&mut stored, 2, time, keys)));
            stored.iter().map(|receipt| receipt.keys).collect::<Vec<_>>()
        };
        assert_eq!(run(5, 1000), [1000, 1000]);
        assert_eq!(run(50, 0), [1000, 1000, 0, 0]);
        assert_eq!(run(50, 499), [1000, 1000, 499, 499]);
        assert_eq!(run(2, 500), [500, 500]);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(128)
        })]

        /// The times are random, as after clock jumps.
        #[test]
        fn retention_is_safe_and_bounded(
            keep in 1..5_usize,
            backups in prop::collection::vec((0..1000_u64, 0..1024_u64, 0..11_u32), 1..120),
        ) {
            let mut stored = Vec::new();
            for (count, (time, keys, shift)) in (1_u64..).zip(backups) {
                for deleted in rotate(&mut stored, keep, time, keys >> shift) {
                    let successors = stored.iter().filter(|it| it.sequence > deleted.sequence && 2 * it.keys >= deleted.keys);
                    prop_assert!(successors.count() >= keep);
                }
                for sequence in count.saturating_sub(keep as u64)..count {
                    prop_assert!(stored.iter().any(|receipt| receipt.sequence == sequence));
                }
                // The key counts fall into 11 classes, in each of which any archive replaces any other.
                prop_assert!(stored.len() <= 11 * keep);
                prop_assert!(expired(&stored, keep).is_empty());
            }
        }
    }

    #[test]
    fn the_latest_archive_is_never_a_guess() {
        let latest_time = |receipts: &[(&str, (u64, u64), u64)]| {
            let receipts: Vec<_> =
                receipts.iter().map(|(owner, order, keys)| receipt(owner, *order, *keys)).collect();
            latest(&receipts.iter().collect::<Vec<_>>()).map(|receipt| receipt.time)
        };
        let (first, second) = (("a1", (1, 10), 100), ("a1", (2, 20), 90));
        assert_eq!(latest_time(&[first, second]), Ok(20));
        assert_eq!(latest_time(&[first, second, ("a1", (3, 5), 90)]), Ok(5));
        assert_eq!(latest_time(&[first, second, ("a2", (1, 30), 0)]), Ok(20));
        assert_eq!(latest_time(&[first, second, ("a2", (1, 30), 80)]), Ok(30));
        assert_eq!(latest_time(&[("a1", (1, 10), 0)]), Ok(10));
        for (others, expected) in [
            (vec![("a2", (1, 30), 3)], "data may have been lost"),
            (vec![("a2", (1, 15), 100)], "several clusters"),
            (vec![("b1", (1, 30), 100)], "several clusters"),
        ] {
            let error = latest_time(&[vec![first, second], others].concat()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(latest_time(&[]).is_err());
    }

    #[test]
    fn a_later_series_is_the_latest_only_if_it_has_replaced_the_earlier_one() {
        let original = Receipt { next: 200, ..receipt("a1", (1, 100), 50) };
        for (time, is_copy, is_chosen) in
            [(150, false, false), (210, false, false), (400, false, true), (400, true, false)]
        {
            let later = Receipt { is_copy, ..receipt("a2", (1, time), 50) };
            assert_eq!(latest(&[&original, &later]).ok(), is_chosen.then_some(&later));
        }
        let (moved, empty) = (Receipt { is_copy: true, ..original }, receipt("a2", (1, 400), 0));
        assert_eq!(latest(&[&moved, &empty]), Ok(&moved));
    }
}
