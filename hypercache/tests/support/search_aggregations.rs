//! `FT.AGGREGATE`, its cursors, `GEO` fields and the counts of `FT.INFO`, on a node and in clusters.

use hypercache_resp::frame::Frame;
use hypercache_test_support::Client;

use crate::support::search::{CREATE, fill, info};

/// A slow machine must not reach the timeout.
pub const PATIENT: &str = "search: {timeout: 0}";
pub const DOCUMENTS: u32 = 900;

/// The reply's lines, with spaces between them.
pub fn ask(client: &mut Client, line: &str) -> String {
    client.query(line).replace('\n', " ")
}

/// Returns the rows and the cursor of a page.
pub fn page(client: &mut Client, line: &str) -> (String, String) {
    let reply = ask(client, line);
    let (rows, cursor) = reply.split_once(' ').and_then(|(_, rest)| rest.rsplit_once(' ')).expect(&reply);
    (rows.to_owned(), cursor.to_owned())
}

pub fn has_cursors(client: &mut Client, count: usize) -> bool {
    ask(client, "FT.INFO docs").contains(&format!(" index_total {count} "))
}

pub fn assert_aggregates(client: &mut Client) {
    assert_eq!(client.text(&format!("{CREATE} at GEO")), "OK");
    fill(client, 0..DOCUMENTS);
    assert_eq!(info(client, "num_docs"), DOCUMENTS.to_string());
    assert_eq!(["HSET doc:5 at 10.75,59.91", "HSET doc:6 at 5.32,60.39"].map(|it| client.text(it)), ["1"; 2]);
    for (line, expected) in [
        ("FT.SEARCH docs * NOCONTENT GEOFILTER at 10.7 59.9 10 km", "1 doc:5"),
        ("FT.AGGREGATE docs * LIMIT 0 0", "900"),
        ("FT.AGGREGATE docs * LOAD 1 __key LIMIT 1 2", "900 __key doc:1 __key doc:10"),
        (
            "FT.AGGREGATE docs * FILTER @n>=3 GROUPBY 1 @tag REDUCE COUNT 0 AS k REDUCE MAX 1 @n AS m SORTBY 2 @m DESC MAX 2",
            "3 tag t2 k 299 m 899 tag t1 k 299 m 898",
        ),
    ] {
        assert_eq!(ask(client, line), expected, "{line}");
    }
    let nearest =
        "FT.AGGREGATE|docs|*=>[KNN 4 @v $v]|GROUPBY|0|REDUCE|SUM|1|@n|AS|s|PARAMS|2|v|\0\0\0\0|DIALECT|2";
    let sum = Frame::Array(vec![Frame::Bulk("s".into()), Frame::Bulk("6".into())]);
    assert_eq!(
        client.command(&Vec::from_iter(nearest.split('|'))),
        Frame::Array(vec![Frame::Integer(1), sum])
    );

    let (rows, cursor) = page(client, "FT.AGGREGATE docs * SORTBY 1 @n MAX 6 WITHCURSOR COUNT 2");
    assert_eq!(rows, "n 0 n 1");
    assert_eq!(
        page(client, &format!("FT.CURSOR READ docs {cursor} COUNT 1")),
        ("n 2".to_owned(), cursor.clone())
    );
    assert_eq!(
        page(client, &format!("FT.CURSOR READ docs {cursor} COUNT 9")),
        ("n 3 n 4 n 5".into(), "0".into())
    );
    assert_eq!(
        ask(client, &format!("FT.CURSOR READ docs {cursor}")),
        format!("ERR Cursor not found, id: {cursor}")
    );
    let close =
        format!("FT.CURSOR DEL docs {}", page(client, "FT.AGGREGATE docs * LOAD 1 n WITHCURSOR COUNT 1").1);
    assert!(has_cursors(client, 1));
    assert_eq!([ask(client, &close), ask(client, &close)], ["OK", "ERR Cursor does not exist"]);

    // A full page leaves its cursor open, even if it has the last row.
    let (_, cursor) = page(client, "FT.AGGREGATE docs * SORTBY 1 @n MAX 2 WITHCURSOR COUNT 2");
    assert_eq!(ask(client, &format!("FT.CURSOR READ docs {cursor}")), "0 0");
    let (_, cursor) = page(client, "FT.AGGREGATE docs * SORTBY 1 @n MAX 2 WITHCURSOR COUNT 1");
    assert_eq!(page(client, &format!("FT.CURSOR READ docs {cursor}")), ("n 1".to_owned(), cursor.clone()));
    assert_eq!(ask(client, &format!("FT.CURSOR DEL docs {cursor}")), "OK");
    assert!(has_cursors(client, 0));
}

/// Each row joins 500 to the power of 4 groups.
pub fn endless(options: &str) -> String {
    let list: String = (0..500).map(|at| format!("{at},")).collect();
    let steps: String = (0..4).map(|at| format!("APPLY split('{list}') AS p{at} ")).collect();
    format!("FT.AGGREGATE docs * {steps}GROUPBY 4 @p0 @p1 @p2 @p3 {options}")
}
