//! Creating, altering and dropping stores over real connections.

use hypercache_resp::frame::Frame;
use hypercache_test_support::TestNode;

/// Four clients create and drop stores while others select them and write. Only the expected errors occur, and the
/// memory accounting returns to zero.
#[test]
fn concurrent_creates_drops_and_writes_leak_nothing() {
    // With more databases, `SELECT 1` would fill the index of a dropped store.
    let node = TestNode::configured("cache: { databases: 1 }\n");
    std::thread::scope(|scope| {
        for maker in 0..4 {
            let mut client = node.client();
            scope.spawn(move || {
                for round in 0..100 {
                    let name = if (maker + round) % 2 == 0 { "a" } else { "b" };
                    client.run(&format!("STORE CREATE {name} TTL {}", 100 + round));
                    client.run(&format!("STORE ALTER {name} TTL {}", 200 + round));
                    client.run(&format!("STORE DROP {name}"));
                }
            });
        }
        for writer in 0..4 {
            let mut client = node.client();
            scope.spawn(move || {
                for round in 0..200 {
                    for line in [
                        &*format!("SELECT {}", ["a", "b", "1", "2"][round % 4]),
                        &format!("SET k{writer} {round}"),
                        "MULTI",
                        "SELECT 1",
                        "INCR n",
                        "COPY n m DB 2 REPLACE",
                        "EXEC",
                        "MSET x 1 y 2 z 3",
                        "FLUSHDB",
                        "DBSIZE",
                        "SWAPDB 1 2",
                        "SELECT 0",
                        &format!("SET own{writer} {round}"),
                    ] {
                        if let Frame::Error(error) = client.run(line) {
                            let error = String::from_utf8(error.to_vec()).unwrap();
                            let known =
                                ["NOSTORE", "ERR DB index", "ERR invalid", "ERR value is not", "EXECABORT"];
                            assert!(known.iter().any(|known| error.starts_with(known)), "{line}: {error}");
                        }
                    }
                }
            });
        }
    });
    let mut client = node.client();
    for name in ["a", "b"] {
        client.run(&format!("STORE DROP {name}"));
    }
    assert_eq!(client.text("CONFIG GET databases"), "Array([Bulk(b\"databases\"), Bulk(b\"1\")])");
    for name in ["a", "b"] {
        client.run(&format!("STORE CREATE {name}"));
        client.run(&format!("SELECT {name}"));
        assert_eq!(client.text("DBSIZE"), "0");
    }
    client.run("SELECT 0");
    client.run("FLUSHDB SYNC");
    assert!(client.text("STORE INFO 0").contains("Bulk(b\"memory-bytes\"), Integer(0)"), "sizes add up");
}
