//! `FT.AGGREGATE`: its expressions and steps, and a comparison with a plain computation.

use std::cell::Cell;
use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::{Aggregation, Table};

impl Fixture {
    /// Semicolons enclose an argument that has spaces.
    fn table_of(&self, line: &str, stop: &dyn Fn() -> bool) -> Result<Table, Error> {
        let parts = line.split(';').enumerate();
        let args: Vec<_> =
            parts.flat_map(|(at, it)| if at % 2 == 0 { arguments(it) } else { vec![it.into()] }).collect();
        let aggregation = Aggregation::parse(&self.definition, OwnedArgs::new(args).view())?;
        let found = self.index.search(&aggregation.request, &|_| true, &|| false)?;
        let row = |hit: &crate::Hit| {
            let mut row = ReplyWriter::new(Protocol::Resp2);
            aggregation.request.write_hit(hit, self.values[&*hit.key].view(), NOW, &mut row);
            row.take()
        };
        let rows: Vec<_> = found.hits.iter().map(row).collect();
        aggregation.run(found.total, rows.iter().map(Vec::as_slice), stop)
    }

    fn aggregate(&self, line: &str) -> String {
        match self.table_of(line, &|| false) {
            Ok(table) => written(Protocol::Resp2, |reply| table.write(usize::MAX, reply)),
            Err(error) => format!("ERR {error}"),
        }
    }

    #[track_caller]
    fn aggregates(&self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            let found = self.aggregate(line);
            assert!(
                found == *expected || expected.starts_with("ERR") && found.starts_with(expected),
                "{line}: {found}"
            );
        }
    }
}

fn shops() -> Fixture {
    let mut fixture = Fixture::new(
        "i SCHEMA city TAG n NUMERIC about TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    );
    fixture.hash("a", &[("city", "Oslo"), ("n", "10"), ("about", "tea, cake"), ("v", "\0\0\0\0")]);
    fixture.hash("b", &[("city", "Bergen"), ("n", "3"), ("about", "tea"), ("v", "\0\0\0@")]);
    fixture.hash("c", &[("city", "Oslo"), ("n", "8.0"), ("other", "x")]);
    fixture.hash("d", &[("about", "nothing")]);
    fixture
}

#[test]
fn steps_load_group_sort_and_page() {
    shops().aggregates(&[
        ("*", "[:4 [] [] [] []]"),
        ("* LIMIT 0 0", "[:4]"),
        ("* LOAD 4 @__key n AS m LIMIT 2 5", "[:4 [__key c m 8] [__key d]]"),
        ("@n:[8,8] LOAD * FILTER @other=='x'", "[:1 [other x city Oslo n 8.0]]"),
        ("* SORTBY 2 @n DESC", "[:4 [n 10] [n 8] [n 3] []]"),
        ("* LIMIT 1 1 SORTBY 1 @n", "[:4 [n 8]]"),
        ("* SORTBY 3 @city @n DESC MAX 2", "[:4 [city Bergen n 3] [city Oslo n 10]]"),
        ("* FILTER ;exists(@n) && @n > 5; LIMIT 0 1", "[:2 [n 10]]"),
        ("* GROUPBY 1 @city REDUCE COUNT 0 AS k", "[:3 [city Null k 1] [city Bergen k 1] [city Oslo k 2]]"),
        (
            "* GROUPBY 1 @city REDUCE COUNT 0 AS k GROUPBY 1 @k REDUCE COUNT 0 AS m",
            "[:2 [k 1 m 2] [k 2 m 1]]",
        ),
        ("tea APPLY split(@about) AS w GROUPBY 1 @w REDUCE SUM 1 n AS s", "[:2 [w cake s 10] [w tea s 13]]"),
        ("* GROUPBY 0 REDUCE QUANTILE 2 @n 0.5", "[:1 [__generated_aliasquantilen,0.5 8]]"),
        (
            "* GROUPBY 0 REDUCE STDDEV 1 @n AS s REDUCE TOLIST 1 @city AS l",
            "[:1 [s 3.60555127546 l [Bergen Oslo]]]",
        ),
        ("* GROUPBY 0 REDUCE FIRST_VALUE 4 @city BY @n ASC AS f", "[:1 [f Bergen]]"),
        ("* GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @n 5 AS r", "[:1 [r [10 3 8]]]"),
        (";*=>[KNN 1 @v $v AS d]; PARAMS 2 v <1.5> DIALECT 2 APPLY 2*@d AS e", "[:1 [d 0.25 e 0.5]]"),
        ("@n:[3,3] SCORER TFIDF LOAD 1 n", "[:1 [n 3]]"),
        ("* ADDSCORES LIMIT 0 1", "[:4 [__score 1]]"),
        ("* ADDSCORES SCORER TFIDF", "ERR SCORER TFIDF is not supported"),
        ("* WITHSCHEMA", "ERR WITHSCHEMA is not supported"),
        ("* GROUPBY 0 REDUCE HLL 1 @n", "ERR The reducer HLL is not supported"),
        ("* GROUPBY 0 REDUCE SUM 0", "ERR Bad arguments for SUM"),
        ("* GROUPBY 1 city", "ERR Bad arguments for GROUPBY"),
        ("* GROUPBY 1 @city SORTBY 1 @n", "ERR Property `n` not loaded nor in pipeline"),
        ("* GROUPBY 1 @city LOAD 1 n", "ERR LOAD cannot be applied after"),
        ("* GROUPBY 2 @city @city", "ERR Property `city` specified more than once"),
        ("* SORTBY 1 @n SORTBY 1 @city", "ERR Multiple SORTBY steps"),
        ("* APPLY @n+1 AS m", "ERR Could not find the value for a parameter name"),
    ]);
}

const BRANDS: [&str; 5] = ["Sony", "sony", "SONY", "apple", "Zebra"];

fn brands(field: &str) -> Fixture {
    let mut fixture = Fixture::new(&format!("i SCHEMA {field}"));
    for (key, brand) in BRANDS.iter().enumerate() {
        fixture.hash(&key.to_string(), &[("b", brand)]);
    }
    fixture
}

#[test]
fn a_sortable_field_is_in_lower_case_until_it_is_loaded() {
    for field in ["b TEXT SORTABLE", "b TAG SORTABLE", "b TEXT SORTABLE NOINDEX"] {
        brands(field).aggregates(&[
            ("* GROUPBY 1 @b REDUCE COUNT 0 AS k", "[:3 [b apple k 1] [b sony k 3] [b zebra k 1]]"),
            ("* FILTER @b=='sony'", "[:3 [b sony] [b sony] [b sony]]"),
            ("* SORTBY 1 @b MAX 2", "[:5 [b apple] [b sony]]"),
            ("* APPLY @b AS c LIMIT 0 1", "[:5 [b sony c sony]]"),
            (
                "* GROUPBY 0 REDUCE COUNT_DISTINCT 1 @b AS k REDUCE TOLIST 1 @b AS l",
                "[:1 [k 3 l [apple sony zebra]]]",
            ),
            ("* LOAD 1 @b FILTER @b=='Sony'", "[:1 [b Sony]]"),
            ("* LOAD * FILTER @b=='Sony'", "[:1 [b Sony]]"),
            ("* LOAD 3 @b AS c FILTER @b=='zebra'", "[:1 [c Zebra b zebra]]"),
            ("* FILTER @b=='sony' LOAD 1 @b", "[:3 [b Sony] [b sony] [b SONY]]"),
            ("* FILTER @b=='sony' LOAD * FILTER @b=='SONY'", "[:1 [b SONY]]"),
            ("* SORTBY 2 @b DESC MAX 1 LOAD 1 @b", "[:5 [b Zebra]]"),
            ("* APPLY strlen(@b) AS b LOAD 1 @b LIMIT 0 1", "[:5 [b 4]]"),
        ]);
    }
    brands("b AS c TAG SORTABLE").aggregates(&[("* GROUPBY 1 @c", "[:3 [c apple] [c sony] [c zebra]]")]);
}

#[test]
fn other_fields_keep_their_case() {
    let mut documents = Fixture::new("i ON JSON SCHEMA $.b AS b TEXT SORTABLE");
    for (key, brand) in BRANDS.iter().enumerate() {
        documents.json(&key.to_string(), &format!(r#"{{"b":"{brand}"}}"#));
    }
    let hashes = ["b TEXT", "b TAG", "b TEXT SORTABLE UNF", "b TAG CASESENSITIVE SORTABLE"].map(brands);
    for fixture in hashes.iter().chain([&documents]) {
        fixture.aggregates(&[("* GROUPBY 1 @b", "[:5 [b SONY] [b Sony] [b Zebra] [b apple] [b sony]]")]);
    }
}

#[test]
fn a_table_is_written_in_pages_and_in_both_protocols() {
    let mut fixture = Fixture::new("i ON JSON SCHEMA $.n AS n NUMERIC");
    fixture.json("a", r#"{"n":1.5,"b":true,"o":[1]}"#);
    fixture.json("b", r#"{"n":2,"b":null}"#);
    let mut table = fixture.table_of("* LOAD 5 n $.b AS b $.o", &|| false).unwrap();
    assert_eq!(written(Protocol::Resp2, |reply| table.write(1, reply)), "[:2 [n 1.5 b 1 $.o [1]]]");
    table.advance(1);
    assert_eq!(
        written(Protocol::Resp3, |reply| table.write(5, reply)),
        "{attributes=[] format=STRING total_results=:2 results=[{extra_attributes={n=2 b=Null} values=[]}] warning=[]}"
    );
    fixture
        .aggregates(&[("@n:[2,2] LOAD *", r#"[:1 [$ {"n":2,"b":null}]]"#), ("* DIALECT 3", "ERR DIALECT 3")]);
}

#[test]
fn expressions_have_the_operators_and_functions_of_redis() {
    let (fixture, long) = (shops(), vec!["1"; 600].join("+"));
    let deep = format!("{}1{}", "(".repeat(100), ")".repeat(100));
    for (expression, expected) in [
        ("1 + 2 * 3 ^ 2 ^ 0.5 - -1", "11.4576087757"),
        ("10-4-3 + 7 % 4 / 2", "4.5"),
        ("-(1 + 2) * 2", "-6"),
        ("1 < 2 && !(2 <= 1) || 1 / 0", "1"),
        ("0 && 'x' + 1 || '2' == 2 && 'a' != 1 && NULL == NULL", "1"),
        ("case(1 > 2, 'x' + 1, \"b\")", "b"),
        ("floor(sqrt(17)) + ceil(log2(5)) + abs(-1) + log(exp(2))", "10"),
        ("format('%s|%s|100%%', upper('é'), substr('abcdef', -4, -1))", "É|cde|100%"),
        ("contains('aaa', 'aa') + startswith(lower('Ab'), 'a') + strlen(to_str(1.5)) + to_number('4')", "10"),
        ("split('a; b;;c', ';')", "[a b c]"),
        ("timefmt(month(1700000000))", "2023-11-01T00:00:00Z"),
        ("format('%s %s %s', year(1700000000), dayofweek(1700000000), hour(7300))", "2023 2 7200"),
        ("parsetime('2023-11-14 22', '%F %H')", "1699999200"),
        ("parsetime('soon', '%F')", "Null"),
        ("floor(geodistance('10.75,59.91', 5.32, 60.39) / 1000)", "305"),
        ("'x' + 1", "ERR Could not convert value to a number"),
        ("split('aåb', 'ø')", "ERR Invalid arguments for function 'split'"),
        ("strlen(1)", "ERR Invalid arguments for function 'strlen'"),
        ("format('%s')", "ERR Invalid arguments for function 'format'"),
        ("matched_terms()", "ERR The function 'matched_terms' is not supported"),
        ("1 +", "ERR Syntax error at offset 3"),
        ("1 2", "ERR Syntax error at offset 2"),
        (&long, "ERR The number of operands in an expression exceeds maximum of 512"),
        (&deep, "ERR The nesting depth of an expression exceeds maximum of 64"),
    ] {
        let args = ["@n:[3 3]", "APPLY", expression, "AS", "x"].map(str::as_bytes);
        let table = Aggregation::parse(&fixture.definition, OwnedArgs::new(args).view())
            .and_then(|it| it.run(1, [&b""[..]].into_iter(), &|| false));
        let found = table.map_or_else(
            |error| format!("ERR {error}"),
            |it| written(Protocol::Resp2, |reply| it.write(1, reply)),
        );
        let is_expected = found == format!("[:1 [x {expected}]]")
            || expected.starts_with("ERR") && found.starts_with(expected);
        assert!(is_expected, "{expression}: {found}");
    }
}

#[test]
fn steps_that_multiply_their_data_are_limited_or_stopped() {
    let fixture = shops();
    let doubled = format!("@n:[3,3] APPLY @city AS x {}", "APPLY format('%s%s',@x,@x) AS x ".repeat(30));
    fixture.aggregates(&[(&doubled, "ERR The result of format exceeds maximum")]);
    let lists: String = (0..8).map(|at| format!("APPLY split('{}') AS p{at} ", "a,".repeat(100))).collect();
    let (line, polls) = (format!("* {lists} GROUPBY 8 @p0 @p1 @p2 @p3 @p4 @p5 @p6 @p7"), Cell::new(0));
    let stop = || polls.replace(polls.get() + 1) == 50;
    assert_eq!(fixture.table_of(&line, &stop).unwrap_err(), Error::Stopped);
}

proptest! {
    #[test]
    fn an_aggregation_equals_a_plain_computation(
        documents in prop::collection::vec((0..6_u8, -50..50_i64), 0..60),
        (least, factor, offset, count) in (-50..50_i64, 1..4_i64, 0..3_usize, 1..8_usize),
    ) {
        let (mut fixture, mut groups) = (Fixture::new("i SCHEMA g TAG n NUMERIC"), BTreeMap::<u8, Vec<i64>>::new());
        for (key, (group, number)) in documents.iter().enumerate() {
            fixture.hash(&key.to_string(), &[("g", &group.to_string()), ("n", &number.to_string())]);
            if *number >= least && number % 3 != 0 {
                groups.entry(*group).or_default().push(number * factor);
            }
        }
        let mut rows: Vec<_> = groups.into_iter().collect();
        rows.sort_by_key(|(group, numbers)| (-numbers.iter().sum::<i64>(), *group));
        let row = |(group, numbers): &(u8, Vec<i64>)| {
            let (mut sorted, distinct) = (numbers.clone(), BTreeSet::from_iter(numbers).len());
            sorted.sort_unstable();
            let (size, sum) = (sorted.len(), sorted.iter().sum::<i64>());
            let (low, median, high) = (sorted[0], sorted[(size - 1) / 2], sorted[size - 1]);
            let mean = crate::reply::number_text(sum as f64 / size as f64);
            format!(" [g {group} k {size} d {distinct} s {sum} a {mean} l {low} q {median} h {high}]")
        };
        let window: String = rows.iter().skip(offset).take(count).map(row).collect();
        let line = format!(
            ";@n:[{least} +inf]; FILTER @n%3 APPLY @n*{factor} AS x GROUPBY 1 @g REDUCE COUNT 0 AS k \
             REDUCE COUNT_DISTINCT 1 @x AS d REDUCE SUM 1 @x AS s REDUCE AVG 1 @x AS a REDUCE MIN 1 @x AS l \
             REDUCE QUANTILE 2 @x 0.5 AS q REDUCE MAX 1 @x AS h SORTBY 3 @s DESC @g LIMIT {offset} {count}"
        );
        prop_assert_eq!(fixture.aggregate(&line), format!("[:{}{window}]", rows.len()));
    }
}

#[test]
fn a_sort_of_many_rows_returns_its_window() {
    let mut fixture = Fixture::new("i SCHEMA n NUMERIC");
    (0..3000).for_each(|key| fixture.hash(&key.to_string(), &[("n", &(key * 7 % 3000).to_string())]));
    fixture.aggregates(&[("* SORTBY 2 @n DESC LIMIT 5 2", "[:3000 [n 2994] [n 2993]]")]);
}
