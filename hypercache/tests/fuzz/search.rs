//! Fuzzes the parsers of `FT.CREATE`, `FT.SEARCH` and `FT.AGGREGATE`, and runs what they accept.

use std::cell::Cell;
use std::sync::Arc;

use hypercache_data::value::{Value, json};
use hypercache_resp::frame::{FrameLimits, skip};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_search::{Aggregation, Definition, Index, Request};

const SCHEMA: &str = "i ON JSON SCHEMA $.t AS t TEXT INDEXEMPTY $..u AS u TEXT NOSTEM $.g[*] AS g TAG \
                      $.n AS n NUMERIC INDEXMISSING $.v AS v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC COSINE";
const DOCUMENTS: [&str; 4] = [
    r#"{"t":"hello running worlds","u":["é a\\-b","x"],"g":["red","a b"],"n":1,"v":[1,2],"p":"10,60"}"#,
    r#"{"t":"","o":{"u":"hello"},"g":[true,null],"n":[-1.5,2],"v":[0,0]}"#,
    r#"{"t":"run hello","v":[1,2]}"#,
    r#"{"n":"not a number"}"#,
];

/// Valid inputs to mutate: a query, its options and more of the schema, on one line each.
pub const SEEDS: [&str; 15] = [
    "hello -(world|run*) ~\"a b\" @t|u:*ell*\nWITHSCORES LIMIT 0 2",
    "(@g:{a\\ b|re*} @n:[(0 +inf])|-@u:é\nSORTBY n DESC NOCONTENT",
    "%%helo%% w'h?l*' @t:''\nDIALECT 2 VERBATIM INFIELDS 1 t",
    "(ismissing(@n)|@n>=1 @n!=2)=>{$weight:2}\nDIALECT 3 RETURN 4 g $..u AS x",
    "*=>[KNN 2 @v $p EF_RUNTIME 5 AS d]\nDIALECT 2 PARAMS 2 p ab SORTBY d",
    "(@t:$w)=>[KNN $k @v $w]=>{$HYBRID_POLICY:BATCHES}\nDIALECT 2 PARAMS 4 w ab k 1",
    "@v:[VECTOR_RANGE .5 $p]=>{$YIELD_DISTANCE_AS:d;$EPSILON:1}\nDIALECT 2 PARAMS 2 p ab",
    "@g:{\"red\"|w'*d'|$p}\nDIALECT 2 PARAMS 2 p true FILTER n (0 inf INKEYS 1 0",
    "@x:run\nLANGUAGE german SORTBY x\n$.t AS x TEXT WEIGHT 0 SORTABLE UNF $.g AS y TAG SEPARATOR e",
    "*=>[KNN 1 @x $p]\nDIALECT 2 PARAMS 2 p abcd\n$.v AS x VECTOR FLAT 6 TYPE FLOAT16 DIM 2 DISTANCE_METRIC IP",
    "@p:[10.1 59.9 50 km]\nGEOFILTER p 0 85 9000 mi\n$.p AS p GEO",
    "*\nLOAD * FILTER exists(@n)&&(@n^2>=-1||!1) APPLY case(1,@g,NULL) AS x SORTBY 3 @x DESC @t MAX 3",
    "hello\nADDSCORES APPLY split(@t,'l') AS w GROUPBY 1 @w REDUCE TOLIST 1 @g REDUCE QUANTILE 2 @__score .5 LIMIT 1 2",
    "run*\nAPPLY format('%s%%',substr(upper(@t),-3,2)) APPLY timefmt(day(parsetime('1999','%Y')%7),'%d') WITHCURSOR",
    "*\nLOAD 3 $.p AS p GROUPBY 0 REDUCE FIRST_VALUE 3 @p BY @n AS f REDUCE STDDEV 1 n APPLY geodistance(@f,1,2)",
];

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| *byte == b' ').filter(|word| !word.is_empty())
}

/// Checks that an accepted search returns ordered hits that pass a recheck, in a well-formed reply. Returns
/// whether the input was accepted.
pub fn run(data: &[u8]) -> bool {
    let mut lines = data.splitn(3, |byte| *byte == b'\n');
    let [query, options, fields] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let schema: Vec<_> = words(SCHEMA.as_bytes()).chain(words(fields)).collect();
    let Ok(definition) = Definition::parse(OwnedArgs::new(schema).view()).map(Arc::new) else { return false };
    let args: Vec<_> = [query].into_iter().chain(words(options)).collect();
    let values = DOCUMENTS.map(|text| {
        Value::from(json::parse(text.as_bytes(), None).and_then(json::Json::new).expect("a valid document"))
    });
    let read = |at: usize| definition.read(values[at].view(), 0).expect("the index is on JSON");
    let mut index = Index::new(Arc::clone(&definition));
    (0..values.len()).for_each(|at| index.put(at.to_string().as_bytes(), at, None, read(at)));
    let is_aggregation = Aggregation::parse(&definition, OwnedArgs::new(&args).view())
        .map(|it| aggregate(&it, &index, &values))
        .is_ok();
    let Ok(request) = Request::parse(&definition, OwnedArgs::new(&args).view()) else {
        return is_aggregation;
    };
    let found = index.search(&request, &|_| true, &|| false).expect("a small index is within the limits");
    assert!(found.hits.len() <= request.count.min(found.total as usize));
    assert!(found.hits.is_sorted_by(|left, right| left.order < right.order));
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let mut reply = ReplyWriter::new(protocol);
        request.layout().write_head(found.total, found.hits.len(), &mut reply);
        found.hits.iter().for_each(|hit| request.write_hit(hit, values[hit.shard].view(), 0, &mut reply));
        request.layout().write_tail(&mut reply);
        assert_is_one_frame(&reply);
    }
    for hit in &found.hits {
        assert_eq!(request.recheck(hit, read(hit.shard)).map(|again| again.order).as_ref(), Some(&hit.order));
    }
    true
}

fn assert_is_one_frame(reply: &ReplyWriter) {
    let end = skip(reply.bytes(), &FrameLimits::default()).map(|frame| frame.map(|(end, _)| end));
    assert_eq!(end, Ok(Some(reply.len())));
}

/// The steps may fail on these documents, but must not panic.
fn aggregate(aggregation: &Aggregation, index: &Index, values: &[Value]) {
    let found =
        index.search(&aggregation.request, &|_| true, &|| false).expect("a small index is within the limits");
    let row = |hit: &hypercache_search::Hit| {
        let mut row = ReplyWriter::new(Protocol::Resp2);
        aggregation.request.write_hit(hit, values[hit.shard].view(), 0, &mut row);
        row.take()
    };
    let (rows, polls) = (Vec::from_iter(found.hits.iter().map(row)), Cell::new(0));
    let stop = || polls.replace(polls.get() + 1) > 100;
    let Ok(table) = aggregation.run(found.total, rows.iter().map(Vec::as_slice), &stop) else { return };
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let mut reply = ReplyWriter::new(protocol);
        table.write(usize::MAX, &mut reply);
        assert_is_one_frame(&reply);
    }
}
