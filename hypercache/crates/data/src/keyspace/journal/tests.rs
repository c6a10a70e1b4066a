use super::*;
use crate::value::string::Str;

fn author(client: u64) -> Author {
    Author::new(client, SocketAddr::from(([10, 0, 0, 7], 51422)), Via::Resp, 0xabc)
}

fn whats(journal: &Journal, hash: u64) -> Vec<(EventKind, UnixMillis)> {
    journal.about(hash).map(|fact| (fact.what, fact.at)).collect()
}

#[test]
fn events_are_listed_newest_first_until_overwritten() {
    let mut journal = Journal::new(5);
    for at in 0..23 {
        journal.written(at % 2, 10, None, true, at);
        let newest = whats(&journal, at % 2)[0];
        assert_eq!(newest, (EventKind::Created, at));
    }
    assert_eq!(whats(&journal, 0).iter().map(|(_, at)| *at).collect::<Vec<_>>(), [22, 20, 18]);
    assert_eq!(whats(&journal, 1).iter().map(|(_, at)| *at).collect::<Vec<_>>(), [21, 19]);
    assert!(journal.bytes() <= 8 * size_of::<KeyEvent>());
    journal.limit(3);
    assert_eq!(whats(&journal, 0).iter().map(|(_, at)| *at).collect::<Vec<_>>(), [22, 20]);
    journal.limit(4);
    journal.written(0, 10, None, true, 24);
    journal.written(0, 10, None, true, 26);
    assert_eq!(whats(&journal, 0).iter().map(|(_, at)| *at).collect::<Vec<_>>(), [26, 24, 22]);
}

#[test]
fn a_fact_is_small() {
    assert!(size_of::<KeyEvent>() <= 96, "{}", size_of::<KeyEvent>());
}

#[test]
fn a_disabled_journal_records_nothing() {
    let mut journal = Journal::new(0);
    let entry = Entry::new(b"k", Str::new(b"v").into(), None, 0);
    journal.written(1, 10, None, true, 0);
    journal.changed(1, 10, None, 0);
    journal.retimed(1, 10, None, 0);
    journal.left(1, &entry, Departure::Evicted, 0);
    journal.flushed(0, None);
    journal.sign(1, Some(&author(1)));
    assert_eq!((journal.about(1).count(), journal.flush(), journal.bytes()), (0, None, 0));
}

#[test]
fn consecutive_changes_are_merged() {
    let mut journal = Journal::new(8);
    journal.written(1, 10, None, true, 0);
    journal.changed(1, 20, None, 0);
    assert_eq!(whats(&journal, 1), [(EventKind::Created, 0)], "by the same command");
    journal.sign(1, Some(&author(1)));
    for at in 1..5 {
        journal.changed(1, 30, Some(99), at);
        journal.sign(1, Some(&author(at)));
    }
    assert_eq!(whats(&journal, 1), [(EventKind::Changed, 4), (EventKind::Created, 0)]);
    let newest = journal.about(1).next().unwrap();
    assert_eq!((newest.bytes, newest.deadline(), newest.author), (30, Some(99), Some(author(4))));
    journal.changed(2, 10, None, 5);
    journal.changed(1, 10, None, 6);
    assert_eq!(whats(&journal, 1).len(), 3, "another key was changed in between");
}

#[test]
fn only_the_newest_event_gets_an_author() {
    let mut journal = Journal::new(8);
    journal.written(1, 10, None, true, 0);
    journal.written(2, 10, None, true, 0);
    journal.sign(1, Some(&author(1)));
    journal.sign(2, None);
    assert!(journal.about(1).chain(journal.about(2)).all(|fact| fact.author.is_none()));
    journal.sign(2, Some(&author(3)));
    let author = journal.about(2).next().unwrap().author.unwrap();
    assert_eq!((author.client, author.trace()), (3, Some(0xabc)));
    assert_eq!(author.address(), SocketAddr::from(([10, 0, 0, 7], 51422)), "not IPv4-mapped");
}

#[test]
fn a_removal_records_access_statistics() {
    let mut journal = Journal::new(8);
    let mut entry = Entry::new(b"k", Str::new(b"v").into(), Some(90_000), 10_000);
    entry.hit(15_000);
    journal.left(1, &entry, Departure::Evicted, 40_000);
    let fact = journal.about(1).next().unwrap();
    assert_eq!(fact.life(), Some(AccessSummary { age: 30, idle: 25, hits: 1 }));
    assert_eq!((fact.departure(), fact.deadline()), (Some(Departure::Evicted), Some(90_000)));
    assert_eq!(fact.bytes, entry.footprint() as u64);
}

#[test]
fn every_author_and_size_comes_back_and_common_events_take_48_bytes() {
    let (mut journal, local) = (Journal::new(4), SocketAddr::from(([10, 0, 0, 7], 1)));
    let common = Author { user: 3, name: u32::MAX, ..Author::new(9, local, Via::Script, 0) };
    let remote = Author::new(9, "[2001:db8::7]:2".parse().unwrap(), Via::Http, 0);
    let events = [
        (common, 10),
        (author(1), 1 << 32),
        (remote, u32::MAX as usize),
        (Author { client: 5 << 32 | 6, ..common }, 0),
        (common, 1),
    ];
    for (at, (author, bytes)) in (0..).zip(events.repeat(3)) {
        journal.written(1, bytes, None, true, at);
        journal.sign(1, Some(&author));
        let newest = journal.about(1).next().unwrap();
        assert_eq!((newest.author, newest.bytes), (Some(author), bytes as u64));
        assert!(at > 0 || journal.bytes() == 4 * 48);
    }
    let before: Vec<_> = journal.about(1).collect();
    journal.limit(9);
    assert!(journal.about(1).eq(before));
}
