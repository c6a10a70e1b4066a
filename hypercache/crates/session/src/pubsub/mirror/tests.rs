use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::pubsub::journal::{Cursor, Journal, NAME_BYTES_MAX};

const NODE: u32 = 7;
const NAMES: usize = 8;
/// Names of this length fill a page after three entries.
const LONG: usize = 60_000;

fn name(number: usize) -> Vec<u8> {
    vec![number as u8; if number < NAMES / 2 { LONG } else { 1 }]
}

/// One mirror that follows one journal.
#[derive(Default)]
struct Pair {
    journal: Journal,
    mirror: Mirror,
    cursor: Cursor,
}

impl Pair {
    /// Applies the next page, and returns whether it was complete.
    fn step(&mut self, bytes_max: usize) -> bool {
        let page = self.journal.read(self.cursor);
        let is_complete = page.is_complete;
        self.cursor = page.next;
        self.mirror.apply(NODE, page, Instant::now() + Duration::from_secs(3600), bytes_max);
        is_complete
    }

    fn catch_up(&mut self, bytes_max: usize) {
        while !self.step(bytes_max) {}
    }

    fn count(&self, topic: Topic, name: &[u8]) -> Result<usize, u32> {
        let mut count = 0;
        let add = |table: &Table| count += table.subscribers(topic, name);
        self.mirror.each([NODE].into_iter(), &[topic], Instant::now(), add).map(|()| count)
    }
}

#[derive(Debug, Clone)]
enum Event {
    Change(usize, usize, usize),
    Read,
    /// The journal drops the removals that the reader has passed.
    Trim,
    /// The journal drops all removals, because the reader's lease has ended.
    Forget,
    SourceRestarts,
    ReaderRestarts,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        12 => (0..TOPICS.len(), 0..NAMES, 0..3_usize).prop_map(|(topic, name, count)| Event::Change(topic, name, count)),
        6 => Just(Event::Read),
        2 => Just(Event::Trim),
        1 => Just(Event::Forget),
        1 => prop_oneof![Just(Event::SourceRestarts), Just(Event::ReaderRestarts)],
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(11), cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn a_confirmed_count_is_exact_or_reported_as_unknown(events in prop::collection::vec(event(), 0..120)) {
        let (mut pair, names) = (Pair::default(), Vec::from_iter((0..NAMES).map(name)));
        // The count of each name, and the version that set it.
        let mut model = BTreeMap::new();
        for event in events {
            match event {
                Event::Change(topic, number, count) => {
                    pair.journal.record(TOPICS[topic], &names[number], count);
                    model.insert((topic, number), (count, pair.journal.version()));
                }
                Event::Read => drop(pair.step(usize::MAX)),
                Event::Trim => pair.journal.trim([pair.cursor].into_iter()),
                Event::Forget => pair.journal.trim(std::iter::empty()),
                Event::SourceRestarts => (pair.journal, model) = (Journal::default(), BTreeMap::new()),
                Event::ReaderRestarts => (pair.mirror, pair.cursor) = (Mirror::default(), Cursor::default()),
            }
            for ((topic, number), (count, version)) in &model {
                if pair.journal.has_reached(pair.cursor, *version) {
                    let found = pair.count(TOPICS[*topic], &names[*number]);
                    prop_assert!(found == Ok(*count) || found == Err(NODE), "{found:?} instead of {count}");
                }
            }
        }
        pair.catch_up(usize::MAX);
        for (topic, number) in (0..TOPICS.len()).flat_map(|topic| (0..NAMES).map(move |number| (topic, number))) {
            let count = model.get(&(topic, number)).map_or(0, |(count, _)| *count);
            prop_assert_eq!(pair.count(TOPICS[topic], &names[number]), Ok(count));
            pair.journal.record(TOPICS[topic], &names[number], 0);
        }
        pair.catch_up(usize::MAX);
        pair.journal.trim([pair.cursor].into_iter());
        prop_assert_eq!((pair.journal.held_bytes(), pair.mirror.held_bytes()), (0, 0));
    }
}

#[test]
fn a_table_is_unknown_without_a_lease() {
    let mut pair = Pair::default();
    assert_eq!(pair.count(Topic::Channel, b"a"), Err(NODE));
    pair.catch_up(usize::MAX);
    assert_eq!(pair.count(Topic::Channel, b"a"), Ok(0));
    let later = Instant::now() + Duration::from_secs(7200);
    assert_eq!(pair.mirror.each([NODE].into_iter(), &[Topic::Channel], later, |_| {}), Err(NODE));
}

#[test]
fn a_name_that_does_not_fit_makes_its_topic_unknown() {
    let (mut pair, bytes_max) = (Pair::default(), 2 * (NAME_BYTES + 1));
    for name in [b"a", b"b", b"c"] {
        pair.journal.record(Topic::Channel, name, 1);
    }
    pair.journal.record(Topic::Shard, &vec![0; NAME_BYTES_MAX + 1], 1);
    pair.catch_up(bytes_max);
    assert_eq!(pair.mirror.held_bytes(), bytes_max);
    assert_eq!(TOPICS.map(|topic| pair.count(topic, b"c")), [Err(NODE), Ok(0), Err(NODE)]);
    pair.journal.record(Topic::Channel, b"a", 0);
    pair.cursor = pair.cursor.restarted();
    pair.catch_up(bytes_max);
    assert_eq!(pair.count(Topic::Channel, b"c"), Ok(1));
}

#[test]
fn removals_are_bounded_and_a_reader_that_missed_one_starts_again() {
    let mut pair = Pair::default();
    pair.journal.record(Topic::Channel, b"a", 1);
    pair.catch_up(usize::MAX);
    pair.journal.record(Topic::Channel, b"a", 0);
    for number in 0..=u8::MAX {
        pair.journal.record(Topic::Pattern, &vec![number; LONG], 0);
    }
    assert!(pair.journal.held_bytes() <= 8 << 20);
    pair.catch_up(usize::MAX);
    assert_eq!(pair.count(Topic::Channel, b"a"), Ok(0));
}
