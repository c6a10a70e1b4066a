//! The replies of `FT.SEARCH` and `FT.INFO`.

use hypercache_resp::Protocol::{Resp2, Resp3};

use super::*;
use crate::reply::number_text;
use crate::{Activity, Stats};

#[test]
fn hashes_are_returned_in_both_protocols() {
    let mut fixture = Fixture::new("i SCORE 0.5 SCHEMA title AS t TEXT");
    fixture.hash("a", &[("title", "x"), ("other", "y")]);
    for (options, expected) in [
        ("", "[:1 a [title x other y]]"),
        ("NOCONTENT", "[:1 a]"),
        ("RETURN 0 WITHSCORES", "[:1 a 0.5]"),
        ("LIMIT 0 0", "[:1]"),
        ("RETURN 6 t absent other AS o t", "[:1 a [t x o y]]"),
    ] {
        assert_eq!(fixture.reply(Resp2, "*", options), expected);
    }
    assert_eq!(
        fixture.reply(Resp3, "*", "WITHSCORES RETURN 1 t"),
        "{attributes=[] format=STRING total_results=:1 \
         results=[{id=a score=,0.5 extra_attributes={t=x} values=[]}] warning=[]}"
    );
    assert!(fixture.reply(Resp3, "*", "NOCONTENT").contains("[{id=a values=[]}]"));
}

#[test]
fn json_is_returned_by_name_and_by_path() {
    let mut fixture = Fixture::new(
        "i ON JSON SCHEMA $.g[*] AS g TAG $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    );
    let document = r#"{"g":["x","y"],"v":[1.5],"b":true,"z":null,"o":{"n":1}}"#;
    fixture.json("a", document);
    let knn = |options| fixture.reply(Resp2, "*=>[KNN 1 @v $v]", &format!("PARAMS 2 v <1> {options}"));
    assert_eq!(knn("DIALECT 2"), format!("[:1 a [__v_score 0.25 $ {document}]]"));
    assert_eq!(
        knn("DIALECT 2 RETURN 8 g $.b $.z o $.no $.o AS p"),
        r#"[:1 a [g x $.b 1 $.z Null p {"n":1}]]"#
    );
    assert_eq!(knn("DIALECT 3 RETURN 3 g $..n __v_score"), r#"[:1 a [g ["x","y"] $..n [1] __v_score 0.25]]"#);
}

#[test]
fn the_sort_field_precedes_a_whole_document() {
    let mut fixture = Fixture::new("i ON JSON SCHEMA $.n AS n NUMERIC $.t AS t TEXT SORTABLE");
    fixture.json("a", r#"{"n":0,"t":"Tea"}"#);
    fixture.json("b", r#"{"n":null}"#);
    let (a, b) = (r#"{"n":0,"t":"Tea"}"#, r#"{"n":null}"#);
    assert_eq!(fixture.reply(Resp2, "*", "SORTBY n"), format!("[:2 a [n 0 $ {a}] b [$ {b}]]"));
    assert_eq!(fixture.reply(Resp2, "*", "SORTBY @t"), format!("[:2 a [t Tea $ {a}] b [$ {b}]]"));
    assert_eq!(fixture.reply(Resp2, "tea", "SORTBY n DIALECT 3"), format!("[:1 a [n [0] $ [{a}]]]"));
    assert!(fixture.reply(Resp3, "tea", "SORTBY n").contains(&format!("extra_attributes={{n=0 $={a}}}")));
    assert_eq!(fixture.reply(Resp2, "tea", "SORTBY n RETURN 1 t"), "[:1 a [t Tea]]");

    let mut fixture = Fixture::new("i SCHEMA n NUMERIC title AS t TEXT");
    fixture.hash("a", &[("title", "Tea"), ("n", "1")]);
    fixture.hash("b", &[("title", "Wine"), ("t", "own")]);
    assert_eq!(fixture.reply(Resp2, "*", "SORTBY n"), "[:2 a [n 1 title Tea] b [title Wine t own]]");
    assert_eq!(fixture.reply(Resp2, "*", "SORTBY t"), "[:2 a [t Tea title Tea n 1] b [t own title Wine]]");
}

#[test]
fn expired_hash_fields_are_neither_indexed_nor_returned() {
    let mut fixture = Fixture::new("i SCHEMA t TEXT u TEXT");
    let mut value = hash([("t", &b"old"[..]), ("u", b"new")]);
    value.as_hash_mut().unwrap().set_deadline(b"t", Some(NOW));
    value.as_hash_mut().unwrap().set_deadline(b"u", Some(NOW + 1));
    assert!(fixture.definition.read(value.view(), NOW + 1).is_none());
    assert!(fixture.definition.read(json_value("{}").view(), NOW).is_none());
    fixture.put("a", value);
    assert_eq!(fixture.reply(Resp2, "old", ""), "[:0]");
    assert_eq!(fixture.reply(Resp2, "new", ""), "[:1 a [u new]]");
    assert_eq!(fixture.reply(Resp2, "new", "RETURN 2 t u"), "[:1 a [u new]]");
}

#[test]
fn distances_have_twelve_significant_digits() {
    let distances = [0.0, -0.0, 2.0, 100.0, 0.1, -0.5, 5.960_464_5e-8, 1e20, f32::INFINITY];
    let expected = "0 0 2 100 0.10000000149 -0.5 5.96046447754e-08 1.00000002004e+20 inf";
    assert_eq!(distances.map(|distance| number_text(distance.into())).join(" "), expected);
}

#[test]
fn info_describes_the_schema() {
    let mut fixture = Fixture::new(
        "i PREFIX 2 p q STOPWORDS 1 x SCHEMA a AS t TEXT WEIGHT 2 SORTABLE NOSTEM g TAG CASESENSITIVE \
         v VECTOR HNSW 8 TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP M 4 INDEXMISSING",
    );
    fixture.hash("good", &[("a", "one two")]);
    fixture.hash("bad", &[("v", "?")]);
    let stats = fixture.index.stats(&|_| true);
    let activity = Activity { progress: 0.5, cursors: 1, all_cursors: 2, cursors_max: 3 };
    let info = |protocol| written(protocol, |reply| fixture.definition.write_info(&stats, activity, reply));
    for part in [
        "[index_name i index_options [] index_definition [key_type HASH prefixes [p q] default_score 1 \
         default_language english",
        "attributes [[identifier a attribute t type TEXT WEIGHT 2 SORTABLE NOSTEM] \
         [identifier g attribute g type TAG SEPARATOR , CASESENSITIVE] [identifier v attribute v type VECTOR \
         algorithm HNSW data_type FLOAT16 dim :3 distance_metric IP M :4 ef_construction :200 ef_runtime :10 \
         epsilon 0.01 INDEXMISSING]] num_docs :1 max_doc_id :2 num_terms :2 num_records :2 inverted_sz_mb",
        "hash_indexing_failures :1 total_indexing_time 0 indexing :1 percent_indexed 0.5 number_of_uses :0",
        "cursor_stats [global_idle :2 global_total :2 index_capacity :3 index_total :1] stopwords_list [x]",
        "[identifier v attribute v Index Errors [indexing failures :1 last indexing error A value does not fit the \
         type of its field last indexing error key bad]]] vectors_pending :0]",
    ] {
        assert!(info(Resp2).contains(part), "{}", info(Resp2));
    }
    assert!(info(Resp3).contains("{identifier=a attribute=t type=TEXT WEIGHT=,2 flags=[SORTABLE NOSTEM]}"));

    let mut sum = Stats::default();
    sum.add(stats.clone());
    assert_eq!(Stats::decode(&sum.encode(), 3).as_ref(), Some(&stats));
    sum.add(stats.clone());
    assert_eq!((sum.documents, sum.field_failures), (2, vec![0, 0, 2]));
    assert_eq!(Stats::decode(&stats.encode()[..8 * (6 + 3)], 3), None);
    assert_eq!((Stats::decode(&[0; 64], 3), Stats::decode(&[0; 73], 3)), (None, None));
}
