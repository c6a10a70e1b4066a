use proptest::prelude::*;

use super::*;

const PLAIN: Capabilities = Capabilities { is_node: false, json: false, field_ttls: false, databases: 16 };

fn feed(lag_bytes_max: u64) -> Feed {
    let feed = Feed::default();
    feed.subscribe(1, PLAIN, Setup { id: "id".to_owned(), group: None, lag_bytes_max });
    feed
}

fn append(feed: &Feed, commands: &[(usize, &[u8])]) {
    let mut batch = Batch::default();
    commands.iter().for_each(|(database, word)| batch.push(Some(*database), [*word]));
    feed.append(&batch);
}

fn drain(feed: &Feed, reader: u64) -> Result<Vec<u8>, &'static str> {
    let mut out = Vec::new();
    loop {
        let before = out.len();
        feed.read(reader, &mut out, Duration::ZERO)?;
        if out.len() == before {
            return Ok(out);
        }
    }
}

fn words(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    text.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_database_is_selected_when_it_changes_and_for_each_new_reader() {
    let feed = feed(u64::MAX);
    append(&feed, &[(0, b"a")]);
    append(&feed, &[(0, b"b"), (2, b"c")]);
    append(&feed, &[(2, b"d")]);
    assert_eq!(words(&drain(&feed, 1).unwrap()), "SELECT 0 a MULTI b SELECT 2 c EXEC d");
    let position = feed.subscribe(2, PLAIN, Setup { id: "unused".to_owned(), group: None, lag_bytes_max: 0 });
    assert_eq!(Some(position), feed.position());
    append(&feed, &[(2, b"e")]);
    assert_eq!(words(&drain(&feed, 2).unwrap()), "SELECT 2 e");
}

#[test]
fn a_slow_reader_loses_its_place_and_an_unread_stream_ends() {
    let (feed, megabyte) = (feed(10 << 20), vec![b'x'; 1 << 20]);
    (0..9).for_each(|_| append(&feed, &[(0, &megabyte)]));
    assert!(feed.backlog_bytes() > 9 << 20, "the reader still needs all of it");
    append(&feed, &[(0, &megabyte)]);
    assert_eq!(drain(&feed, 1), Err(TOO_SLOW));
    assert!(!feed.resume(2, PLAIN, &Position { id: "id".to_owned(), offset: 0 }));
    assert!(feed.is_active() && feed.backlog_bytes() < 9 << 20);
    (0..8).for_each(|_| append(&feed, &[(0, &megabyte)]));
    assert!(!feed.is_active() && feed.backlog_bytes() == 0);
}

#[test]
fn only_the_readers_that_cannot_apply_a_write_lose_their_place() {
    let (feed, capable) = (feed(u64::MAX), Capabilities { json: true, ..PLAIN });
    let start = feed.position().unwrap();
    assert!(feed.resume(2, capable, &start));
    let mut batch = Batch::default();
    batch.push(Some(0), [&b"json"[..]]);
    batch.require(Need::Json, 0, b"key");
    feed.append(&batch);
    assert_eq!(drain(&feed, 1), Err(Need::Json.reason()));
    assert_eq!(words(&drain(&feed, 2).unwrap()), "SELECT 0 json");
    assert_eq!(feed.examples()[&Need::Json], (0, b"key".to_vec()));
    assert!(!feed.resume(3, PLAIN, &start) && feed.resume(3, PLAIN, &feed.position().unwrap()));
    append(&feed, &[(0, b"a"), (16, b"b"), (1, b"c")]);
    assert_eq!(drain(&feed, 2), Err(Need::Database(16).reason()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_reader_resumes_at_any_offset(sizes in prop::collection::vec(0..200_000_usize, 1..8), at: prop::sample::Index) {
        let feed = feed(u64::MAX);
        sizes.iter().for_each(|size| append(&feed, &[(size % 3, &Vec::from_iter((0..*size).map(|n| n as u8)))]));
        let all = drain(&feed, 1).unwrap();
        let offset = at.index(all.len() + 1);
        let position = |id: &str, offset: usize| Position { id: id.to_owned(), offset: offset as u64 };
        prop_assert!(!feed.resume(2, PLAIN, &position("other", offset)) && !feed.resume(2, PLAIN, &position("id", all.len() + 1)));
        prop_assert!(feed.resume(2, PLAIN, &position("id", offset)));
        prop_assert!(drain(&feed, 2).unwrap() == all[offset..]);
    }
}
