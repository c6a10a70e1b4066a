//! The bounds on queries, time and memory.

use std::cell::Cell;

use super::*;

const SCHEMA: &str =
    "i SCHEMA t TEXT g TAG n NUMERIC INDEXMISSING v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

fn fill(fixture: &mut Fixture, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let (words, digits) = (format!("shared words w{number} jumping{}s", number % 7), number.to_string());
        let vector = blob(&[number as f32]);
        let value = hash([
            ("t", words.as_bytes()),
            ("g", digits.as_bytes()),
            ("n", digits.as_bytes()),
            ("v", &vector),
        ]);
        let document = fixture.definition.read(value.view(), NOW).unwrap();
        fixture.index.put(digits.as_bytes(), number % 3, Some(number as u64), document);
    }
}

#[test]
fn the_deepest_queries_fit_a_small_stack() {
    let check = || {
        let mut fixture = Fixture::new(SCHEMA);
        fixture.hash("a", &[("t", "x")]);
        for (open, close) in
            [("(", ")"), ("~", ""), ("- ", ""), ("@t:", ""), ("(x|", " x)=>{$weight:2}"), ("(", "|x x)")]
        {
            for dialect in ["DIALECT 1", "DIALECT 2"] {
                let nested =
                    |depth| fixture.keys(&format!("{}x{}", open.repeat(depth), close.repeat(depth)), dialect);
                assert_eq!(nested(if open == "(x|" { 126 } else { 252 }), "a", "{open}");
                assert_eq!(nested(20_000), "ERR The nesting depth of the query exceeds maximum of 256");
            }
        }
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(check).unwrap().join().unwrap();
}

#[test]
fn large_queries_are_refused() {
    let fixture = Fixture::new(SCHEMA);
    fixture.table(
        &format!("DIALECT 2 PARAMS 4 v <1> long {}", "x".repeat(100_000)),
        &[
            (&" ".repeat((1 << 20) + 1), "ERR The length of the query exceeds"),
            (&"$long ".repeat(11), "ERR The length of the query exceeds"),
            (&format!("@g:{{{}x}}", "x|".repeat(65_536)), "ERR The number of terms in the query exceeds"),
            (&"@v:[VECTOR_RANGE 1 $v] ".repeat(17), "ERR The number of vector clauses exceeds"),
        ],
    );
}

#[test]
fn a_pattern_is_never_truncated() {
    let mut fixture = Fixture::new("i SCHEMA g TAG CASESENSITIVE");
    let tags: Vec<_> = (0..100_000).map(|number| format!("t{number}")).collect();
    fixture.hash("a", &[("g", &tags.join(","))]);
    fixture.hash("b", &[("g", "t9z")]);
    fixture.table(
        "",
        &[("@g:{t9*}", "a b"), ("@g:{t*}", "ERR The number of terms that a pattern matches exceeds")],
    );
}

#[test]
fn long_searches_poll_and_stop() {
    let mut fixture = Fixture::new(SCHEMA);
    fill(&mut fixture, 0..5000);
    for (query, options) in [
        ("*none*", ""),
        ("%%none%%", ""),
        ("\"words shared\"", ""),
        ("shared", ""),
        ("@g:{*x}", ""),
        ("@n:[0 inf]", "LIMIT 0 0"),
        ("*", "SORTBY n"),
    ] {
        let (request, polls) = (fixture.request(query, options).unwrap(), Cell::new(0));
        let stop = || polls.replace(polls.get() + 1) == 2;
        assert_eq!(fixture.index.search(&request, &|_| true, &stop), Err(Error::Stopped), "{query}");
    }
}

#[test]
fn memory_follows_the_documents() {
    let mut fixture = Fixture::new(SCHEMA);
    let empty = fixture.index.bytes();
    fill(&mut fixture, 0..1000);
    let full = fixture.index.bytes();
    for number in 0..3000 {
        fixture.index.remove(number.to_string().as_bytes());
        fill(&mut fixture, number + 1000..number + 1001);
    }
    assert!(fixture.index.bytes() < full + full / 10, "{} after {full}", fixture.index.bytes());
    assert!(fixture.index.remove_shard(0, 100));
    assert!(!fixture.index.remove_shard(0, 1000) && !fixture.index.remove_shard(1, 1000));
    assert!(fixture.index.bytes() < full / 2, "{} of {full}", fixture.index.bytes());
    while let Some((key, _)) = fixture.index.first_due(u64::MAX) {
        fixture.index.remove(&Vec::from(key));
    }
    assert_eq!(fixture.index.bytes(), empty);
}

#[test]
fn only_changed_vectors_cause_graph_work() {
    let mut fixture = Fixture::new("i SCHEMA g TAG v VECTOR HNSW 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2");
    let pending = |fixture: &Fixture| fixture.index.stats(&|_| true).vectors_pending;
    ["a", "b", "d"].into_iter().for_each(|key| fixture.hash(key, &[("v", key)]));
    assert_eq!(pending(&fixture), 3);
    while fixture.index.needs_maintenance() {
        fixture.index.maintain();
    }
    fixture.hash("a", &[("v", "a"), ("g", "new")]);
    assert_eq!(pending(&fixture), 0);
    fixture.hash("b", &[("v", "too long")]);
    assert_eq!(fixture.keys("*=>[KNN 3 @v $v]", "DIALECT 2 PARAMS 2 v c"), "d a");
}
