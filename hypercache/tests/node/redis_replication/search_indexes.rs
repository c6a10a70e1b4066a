//! A source with search indexes. No server here has Redis Search, so its files and streams are built by hand.

use std::io::Write as _;

use hypercache_data::rdb::module::type_id;
use hypercache_test_support::{TestNode, temp_dir, wait_until};

use crate::support::import::{aof, assert_exit, import, run_all};
use crate::support::redis_replication::hostile::Mock;
use crate::support::redis_replication::info;
use crate::support::redis_replication::search_indexes::named;

/// What Redis 8.8 and Redis Stack propagate. It leaves the indexes `kept`, `new` and `stack`.
const STREAM: [&str; 14] = [
    "_FT._CREATEIFNX new ON HASH PREFIX 1 doc: SCHEMA place GEOSHAPE",
    "FT._CREATEIFNX stack SCHEMA t TEXT",
    "FT.CREATE brief SCHEMA t TEXT",
    "_FT._ALTERIFNX new SCHEMA ADD n NUMERIC",
    "_FT._ALIASADDIFNX alias new",
    "_FT.SYNUPDATE new group car auto",
    "HSET doc:1 t a",
    "HSET doc:2 t b",
    "MULTI",
    "DEL doc:1",
    "_FT._DROPINDEXIFX old _FORCEKEEPDOCS",
    "EXEC",
    "ft.dropindex brief",
    "SET done 1",
];

/// An RDB file of Redis 8.8 with the key `k`, and indexes with one numeric field.
fn file(names: &[&str]) -> Vec<u8> {
    let text = |text: &str| [&[5, text.len() as u8 + 1], text.as_bytes(), b"\0"].concat();
    let numbers = |numbers: &[u8]| Vec::from_iter(numbers.iter().flat_map(|number| [2, *number]));
    let definition = |name: &&str| {
        let field = [text("n"), numbers(&[0, 2, 0, 0])].concat();
        let rule =
            [text("HASH"), numbers(&[1]), text("doc:"), numbers(&[0; 4]), vec![4], vec![0; 8]].concat();
        [text(name), numbers(&[0, 1]), field, rule, numbers(&[0; 4])].concat()
    };
    let indexes = Vec::from_iter(names.iter().flat_map(definition));
    let (id, count) = (type_id(b"ft_index0", 26).to_be_bytes(), numbers(&[1, names.len() as u8]));
    [&b"REDIS0014\xf7\x81"[..], &id, &count, &indexes, b"\0\xfe\0\0\x01k\x01v\xff", &[0; 8]].concat()
}

#[test]
fn an_import_names_the_indexes_that_the_source_has_at_its_end() {
    let base = file(&["old", "kept"]);
    let flushed =
        aof(&["FLUSHALL", "FT.CREATE later SCHEMA t TEXT", "SELECT 1", "FLUSHDB", "FT.DICTADD slang word"]);
    for (name, bytes, keys, expected) in [
        ("dump.rdb", file(&[]), "1 keys", (vec![], 0)),
        ("dump.rdb", base.clone(), "1 keys", (vec!["kept", "old"], 0)),
        (
            "appendonly.aof",
            [base.clone(), aof(&STREAM)].concat(),
            "3 keys",
            (vec!["kept", "new", "stack"], 0),
        ),
        ("appendonly.aof", [base, flushed].concat(), "0 keys", (vec!["later"], 1)),
    ] {
        let directory = temp_dir();
        std::fs::write(directory.path().join(name), bytes).unwrap();
        let outcome = import(&directory, &directory.path().join(name), &[]);
        assert_exit(&outcome, 0, keys);
        assert_eq!(named(&outcome.text()), expected);
    }
}

#[test]
fn a_link_names_the_indexes_and_goes_on() {
    let node = TestNode::start();
    let mut client = node.client();
    run_all(&mut client, &["FT.CREATE old SCHEMA t TEXT"]);
    let mock = Mock::followed_by(&mut client);
    let sync = |id: &str, file: Vec<u8>| {
        [format!("+FULLRESYNC {id} 0\r\n${}\r\n", file.len()).into_bytes(), file].concat()
    };
    let (mut link, _) = mock.accept();
    link.write_all(&[sync("abc", file(&["old", "kept"])), aof(&STREAM)].concat()).unwrap();
    wait_until("the stream is applied", || client.text("GET done") == "1");
    assert_eq!(named(&info(&mut client, "master_link_warnings")), (vec!["kept", "new", "stack"], 0));
    // The primary's commands change none of this node's own indexes.
    assert_eq!([client.query("FT._LIST"), client.query("FT.SEARCH old * NOCONTENT")], ["old", "1\ndoc:2"]);
    wait_until("the log names them", || {
        node.lines("node").iter().any(|line| line.to_string().contains("stack"))
    });

    drop(link);
    let (mut link, _) = mock.accept();
    link.write_all(&sync("def", file(&["other"]))).unwrap();
    wait_until("the full sync is loaded", || info(&mut client, "master_replid") == "def");
    assert_eq!(named(&info(&mut client, "master_link_warnings")), (vec!["other"], 0));
}
