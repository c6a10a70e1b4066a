//! Examples of the query syntax, and the queries that client libraries send.

use super::*;

fn articles() -> Fixture {
    let mut fixture = Fixture::new(
        "i SCHEMA t TEXT u TEXT NOSTEM INDEXEMPTY g TAG INDEXEMPTY c TAG CASESENSITIVE n NUMERIC INDEXMISSING \
         s TEXT SORTABLE NOINDEX",
    );
    fixture.hash("a", &[("t", "Hello, world"), ("g", "New York, x-1"), ("c", "Ab"), ("n", "1"), ("s", "Z")]);
    fixture.hash("b", &[("t", "hello\nmoon"), ("u", "running world"), ("g", "a@b.c"), ("n", "-2.5")]);
    fixture.hash("c", &[("t", "The runs of the ÉCOLE"), ("u", ""), ("g", ""), ("c", "ab"), ("s", "y")]);
    fixture.hash("d", &[("t", r"moon world foo\-bar snake_case \-5"), ("n", "inf")]);
    fixture
}

#[test]
fn text_clauses_match_in_both_dialects() {
    let cases = [
        ("*", "a b c d"),
        ("", ""),
        ("HELLO", "a b"),
        ("hello, world!", "a b"),
        ("\"hello world\"", "a"),
        ("\"world hello\"", ""),
        ("\"runs of the école\"", "c"),
        ("the", ""),
        ("the moon", "b d"),
        ("run", "c"),
        ("running", "b c"),
        ("\"running\"", "b"),
        ("@u:run", ""),
        ("@u:world", "b"),
        ("@t|u:world", "a b d"),
        ("wor*", "a b d"),
        ("*oon", "b d"),
        ("*ell*", "a b"),
        ("%wrld%", "a b d"),
        ("%%ecol%%", "c"),
        (r"foo\-bar", "d"),
        ("foo", ""),
        ("snake_case", "d"),
        ("-5", "d"),
        ("hello -moon", "a"),
        ("hello ~moon", "a b"),
        ("-(-hello)", "a b"),
        ("@s:z", ""),
    ];
    articles().table("", &cases);
    articles().table("DIALECT 2", &cases);
    articles().table("VERBATIM", &[("running", "b"), ("run", "")]);
    articles().table("INFIELDS 1 u", &[("world", "b"), ("@t:world", "")]);
    articles().table("NOSTOPWORDS", &[("the moon", "")]);
}

#[test]
fn filters_match_in_both_dialects() {
    let cases = [
        ("@g:{ new  york }", "a"),
        (r"@g:{New\ York}", "a"),
        ("@g:{new}", ""),
        (r"@g:{x\-1 | a\@b\.c}", "a b"),
        ("@g:{\"a@b.c\"}", "b"),
        ("@g:{ne*}", "a"),
        ("@g:{*york}", "a"),
        (r"@g:{*\@b*}", "b"),
        ("@g:{\"\"}", "c"),
        ("@c:{Ab}", "a"),
        ("@c:{\"\"}", "ERR Use `INDEXEMPTY`"),
        ("@n:[-inf +inf]", "a b d"),
        ("@n:[(-2.5 (inf]", "a"),
        ("@n:[(inf inf]", ""),
        ("@n:[-25e-1 1.0]", "a b"),
        ("@n:[2 1]", ""),
        ("-@n:[1 1]", "b c d"),
    ];
    articles().table("", &cases);
    articles().table("DIALECT 2", &cases);
    articles().table("FILTER n (1 inf", &[("*", "d")]);
    articles().table("INKEYS 3 a d nothing", &[("world", "a d"), ("-hello", "d")]);
}

#[test]
fn the_dialects_differ_in_precedence() {
    for (query, first, second) in [
        ("-hello moon", "a c d", "d"),
        ("@u:running hello", "", "b"),
        ("@u:running|hello", "b", "a b"),
        ("hello moon | école", "b c", "b c"),
        ("\"hello\" \"moon\" | école", "b", "b c"),
        ("(hello) (moon) | (école)", "b", "b c"),
        ("-@c:{Ab} @n:[-inf inf]", "b c d", "b d"),
        ("-hello -moon", "c", "c"),
    ] {
        articles().table("", &[(query, first)]);
        articles().table("DIALECT 2", &[(query, second)]);
    }
}

#[test]
fn newer_syntax_needs_dialect_2() {
    let parameters = "PARAMS 8 word Moon tag x-1 one 1 pattern h?l*";
    for (query, expected) in [
        ("$word", "b d"),
        ("@t:$word*", "b d"),
        ("@g:{$tag}", "a"),
        ("@n:[-$one $one]", "a"),
        ("@n:[($one inf]", "d"),
        ("@n:[1]", "a"),
        ("@n==1", "a"),
        ("@n != $one", "b c d"),
        ("@n>1", "d"),
        ("@n>=1", "a d"),
        ("@n<-2.5", ""),
        ("@n<=-2.5", "b"),
        ("ismissing(@n)", "c"),
        ("w'?cole'", "c"),
        ("w'$pattern'", "a b"),
        ("@g:{w'n*y?rk'}", "a"),
    ] {
        articles().table(&format!("{parameters} DIALECT 2"), &[(query, expected)]);
        articles().table(parameters, &[(query, "ERR Syntax error")]);
    }
    articles()
        .table("DIALECT 2", &[("@u:\"\"", "c"), ("'hello world'", "a"), ("@t:''", "ERR Use `INDEXEMPTY`")]);
}

#[test]
fn bad_queries_are_refused() {
    let syntax_errors = [
        "(hello",
        "hello)",
        "()",
        "hello |",
        "| hello",
        "-",
        "@t:",
        "@t",
        "@g:{}",
        "@g:{a",
        "@g:{a|}",
        "@g:{a*b}",
        "@n:[1 2 3]",
        "@n:[a b]",
        "@n:[nan 1]",
        "@n:[1 2",
        "\"hello",
        "* hello",
        "hello *",
        "%hello",
        "a=>b",
        "hello=>{$weight 1}",
        "{a}",
        "a:b",
    ];
    articles().table("DIALECT 2", &syntax_errors.map(|query| (query, "ERR Syntax error at offset")));
    articles().table(
        "DIALECT 2",
        &[
            ("@x:{a}", "ERR Unknown field at offset 0 near x"),
            ("@t:{a}", "ERR Expected a TAG field"),
            ("@g:a", "ERR Expected a TEXT field"),
            ("@g:[1 2]", "ERR Expected a NUMERIC field"),
            ("$x", "ERR No such parameter `x`"),
            ("ismissing(@t)", "ERR 'ismissing' requires"),
            ("@n:[1 2 3 km]", "ERR Expected a GEO field"),
            ("@n:[WITHIN $shape]", "ERR A GEOSHAPE filter is not supported"),
            ("(hello world)=>{$slop: 1}", "ERR The attribute $slop is not supported"),
        ],
    );
}

#[test]
fn an_empty_parameter_is_no_prefix_of_anything() {
    let fixture = articles();
    for query in ["@g:{$p*}", "@g:{*$p}", "@t:$p*", "*$p*"] {
        let args = [query, "DIALECT", "2", "PARAMS", "2", "p", ""].map(str::as_bytes);
        let request = Request::parse(&fixture.definition, OwnedArgs::new(args).view()).unwrap();
        assert_eq!(fixture.index.search(&request, &|_| true, &|| false).unwrap().total, 0, "{query}");
    }
}

#[test]
fn bad_options_are_refused_by_name() {
    for option in ["SLOP", "INORDER", "HIGHLIGHT", "SUMMARIZE", "SCORER TFIDF", "DIALECT 4"] {
        assert_eq!(articles().keys("*", option), format!("ERR {option} is not supported"));
    }
    for (options, error) in [
        ("SHINY", "ERR Unknown argument `SHINY`"),
        ("LIMIT 0", "ERR Bad arguments for LIMIT"),
        ("LIMIT -1 1", "ERR Bad arguments for LIMIT"),
        ("LIMIT 1 1000000", "ERR LIMIT exceeds maximum of 1000000"),
        ("RETURN 2 a", "ERR Bad arguments for RETURN"),
        ("SORTBY x", "ERR Property `x` not loaded nor in schema"),
        ("PARAMS 1 a", "ERR Parameters must be specified in PARAM VALUE pairs"),
        ("PARAMS 4 a 1 a 2", "ERR Duplicate parameter `a`"),
        ("LANGUAGE chinese", "ERR LANGUAGE chinese is not supported"),
    ] {
        articles().table(options, &[("*", error)]);
    }
}

#[test]
fn bad_definitions_are_refused_by_name() {
    let vector = "i SCHEMA v VECTOR";
    for (line, error) in [
        ("i SKIPINITIALSCAN SCHEMA t TEXT", "SKIPINITIALSCAN is not supported"),
        ("i FILTER @a>1 SCHEMA t TEXT", "FILTER is not supported"),
        ("i SCHEMA t TEXT PHONETIC dm:en", "PHONETIC is not supported"),
        ("i SCHEMA g GEOSHAPE", "The field type GEOSHAPE is not supported"),
        ("i SCHEMA n NUMERIC NOSTEM", "Field `NOSTEM` does not have a type"),
        ("i SCHEMA t TEXT t TAG", "Duplicate field in schema - t"),
        ("i SCHEMA t TAG SEPARATOR ab", "Bad arguments for SEPARATOR"),
        ("i SCHEMA", "Fields arguments are missing"),
        ("i ON HASH", "No schema found"),
        ("i ON SET SCHEMA t TEXT", "Invalid rule type `SET`"),
        ("i SCORE 2 SCHEMA t TEXT", "Bad arguments for SCORE"),
        ("i ON JSON SCHEMA $.[ TEXT", "invalid JSONPath"),
        (&format!("{vector} SVS-VAMANA 0"), "The vector algorithm SVS-VAMANA is not supported"),
        (&format!("{vector} FLAT 4 TYPE FLOAT32 DIM 2"), "Missing mandatory parameter"),
        (&format!("{vector} FLAT 2 M 4"), "Bad arguments for algorithm FLAT: M"),
        (&format!("{vector} HNSW 2 DIM 32769"), "DIM exceeds maximum of 32768"),
    ] {
        let found = define(line).unwrap_err().to_string();
        assert!(found.starts_with(error), "{line}: {found}");
    }
}

#[test]
fn language_and_stop_words_follow_the_definition() {
    let mut fixture = Fixture::new("i LANGUAGE German STOPWORDS 1 Die SCHEMA t TEXT");
    fixture.hash("a", &[("t", "die Häuser the")]);
    fixture.table("", &[("haus", "a"), ("häusern", "a"), ("die", ""), ("the", "a")]);
    fixture.table("LANGUAGE english", &[("häusern", "")]);
}

#[test]
fn sorting_folds_only_sortable_fields_and_puts_missing_values_last() {
    let fixture = articles();
    assert_eq!(fixture.keys("*", "SORTBY s"), "c a b d");
    assert_eq!(fixture.keys("*", "SORTBY s DESC"), "a c b d");
    assert_eq!(fixture.keys("*", "SORTBY t asc"), "a c b d");
    assert_eq!(fixture.keys("*", "SORTBY n DESC LIMIT 1 5"), "a b c");
}

#[test]
fn a_semantic_cache_finds_its_entries() {
    let mut fixture = Fixture::new(
        "llmcache ON HASH PREFIX 1 llmcache SCORE 1.0 SCHEMA prompt TEXT WEIGHT 1 v VECTOR FLAT 6 TYPE FLOAT32 \
         DIM 2 DISTANCE_METRIC COSINE user TAG SEPARATOR , tier NUMERIC",
    );
    for (key, user, tier, vector) in
        [("a", "ann@example.com", "0", [1.0, 0.0]), ("b", "bob-2", "1", [0.0, 1.0])]
    {
        fixture.put(key, hash([("user", user.as_bytes()), ("tier", tier.as_bytes()), ("v", &blob(&vector))]));
    }
    fixture.hash("wrong", &[("v", "short")]);
    let knn = "=>[KNN 1 @v $vector AS d]";
    fixture.table(
        "SORTBY d ASC DIALECT 2 LIMIT 0 5 PARAMS 6 vector <1,0.1> radius 0.1 K 2",
        &[
            (&format!("*{knn}"), "a"),
            (&format!("(*){knn}"), "a"),
            (&format!(r"(@user:{{bob\-2}}){knn}"), "b"),
            (&format!(r"((-@user:{{ann\@example\.com}})){knn}"), "b"),
            (&format!(r"((@user:{{bob\-2|ann\@example\.com}} @tier:[(0 +inf])){knn}"), "b"),
            (&format!("((@user:{{x}} | @tier:[1 1])){knn}"), "b"),
            (&format!("@user:{{x}} | @tier:[1 1]{knn}"), "ERR Syntax error"),
            ("*=>[KNN $K @v $vector HYBRID_POLICY ADHOC_BF]=>{$yield_distance_as: d}", "a b"),
            ("*=>[KNN 0 @v $vector AS d]", ""),
            ("@v:[VECTOR_RANGE $radius $vector]=>{$YIELD_DISTANCE_AS: d}", "a"),
            ("(@v:[VECTOR_RANGE 2 $vector]=>{$YIELD_DISTANCE_AS: d} @tier:[1 1])", "b"),
            (
                "*=>[KNN 1 @v $K AS d]",
                "ERR Error parsing vector similarity query: query vector blob size (1)",
            ),
            ("*=>[KNN 1 @v $vector EF_RUNTIME 5]", "ERR Invalid option: EF_RUNTIME"),
            ("*=>[KNN 1 @v $vector AS tier]", "ERR Property `tier` already exists in schema"),
            ("*=>[KNN 1 @tier $vector]", "ERR Expected a VECTOR field"),
        ],
    );
    fixture.table("", &[("*", "a b")]);
}

#[test]
fn langgraph_finds_escaped_namespaces() {
    let mut fixture = Fixture::new(
        "store ON JSON SCHEMA $.prefix AS prefix TEXT $.key AS key TAG SEPARATOR , $.ttl AS ttl NUMERIC \
         $.embedding AS embedding VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE",
    );
    fixture.json("a", r#"{"prefix":"memories\\.ann","key":"k-1","ttl":null,"embedding":[1,0]}"#);
    fixture.json("b", r#"{"prefix":"memories\\.ann\\.work","key":"k-1","embedding":[0,1.5]}"#);
    fixture.json("c", r#"{"prefix":"1\\.bob\\-2","key":"k-2"}"#);
    fixture.table(
        "DIALECT 2 PARAMS 2 vector <0,1>",
        &[
            (r"@prefix:memories\.ann @key:{k\-1}", "a"),
            (r#"(@prefix:("memories\.ann") @key:{k\-1})"#, "a"),
            (r"@prefix:memories\.ann*", "a b"),
            (r"@prefix:*bob\-2", "c"),
            (r"@prefix:1*", "c"),
            (r"@prefix:1\.bob\-2", "c"),
            (r"(@prefix:memories\.ann*)=>[KNN 1 @embedding $vector EF_RUNTIME 20 AS vector_distance]", "b"),
            (r"(@prefix:*)=>[KNN 5 @embedding $vector]", "a b"),
            ("@embedding:[VECTOR_RANGE 0.5 $vector]=>{$EPSILON: 0.5; $YIELD_DISTANCE_AS: d;}", "b"),
        ],
    );
}

#[test]
fn redis_om_queries_json_without_a_dialect() {
    let mut fixture = Fixture::new(
        ":m.Shop:index ON JSON PREFIX 1 :m.Shop: SCHEMA $.name AS name TAG SEPARATOR | $.name AS name_fts TEXT \
         $.tags[*] AS tags TAG SEPARATOR | $.open AS open TAG $..city AS city TAG $.age AS age NUMERIC SORTABLE",
    );
    fixture.json("a", r#"{"name":"Ann Lee","tags":["tea","x|y"],"open":true,"at":{"city":"Oslo"},"age":35}"#);
    fixture.json("b", r#"{"name":"Bob","tags":[null],"open":false,"at":{"city":"A, B"},"age":[20,50]}"#);
    fixture.json("wrong", r#"{"name":"Bob","age":"35"}"#);
    fixture.table(
        "LIMIT 0 1000",
        &[
            (r"@name:{Ann\ Lee}", "a"),
            ("-(@name:{Bob})", "a"),
            ("(@name:{Bob|Cy})", "b"),
            ("(@name:{An*})", "a"),
            ("@name_fts:lee", "a"),
            ("(@age:[(30 +inf]) (@age:[-inf 30])", "b"),
            ("(@name:{Cy})| (@age:[-inf (35])", "b"),
            ("((@city:{Oslo}) ((@tags:{tea}))) (@open:{True})", "a"),
            ("@tags:{y}", "a"),
            (r"@city:{a\,\ b}", "b"),
        ],
    );
}
