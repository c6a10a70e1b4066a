use hypercache_resp::Protocol;

use crate::test_bench::Bench;

#[test]
fn items_are_counted() {
    let mut bench = Bench::new();
    bench.table(&[
        ("CMS.INITBYPROB c 0.001 0.01", "+OK"),
        ("CMS.INCRBY c a 3 b 4 a 2 '' 0", "*4 :3 :4 :5 :0"),
        ("CMS.QUERY c a b other", "*3 :5 :4 :0"),
        ("CMS.INFO c", "*6 +width :2000 +depth :7 +count :9"),
        ("TYPE c", "+CMSk-TYPE"),
        ("COPY c d", ":1"),
        ("CMS.INCRBY d a 4294967296 b 1", "*2 -CMS: INCRBY overflow :5"),
        ("CMS.QUERY d a", "*1 :4294967295"),
    ]);
    bench.set_protocol(Protocol::Resp3);
    bench.table(&[("CMS.INFO c", "%3 +width :2000 +depth :7 +count :9")]);
}

#[test]
fn a_merge_replaces_the_counts_and_keeps_the_ttl() {
    let mut bench = Bench::new();
    bench.table(&[
        ("CMS.INITBYDIM c 100 4", "+OK"),
        ("CMS.INITBYDIM weights 100 4", "+OK"),
        ("CMS.INCRBY c a 100", "*1 :100"),
        ("CMS.INCRBY weights a 1 b 2", "*2 :1 :2"),
        ("EXPIRE c 50", ":1"),
        ("CMS.MERGE c 2 weights weights", "+OK"),
        ("CMS.QUERY c a b", "*2 :2 :4"),
        ("CMS.MERGE c 2 weights c weights -1 3", "+OK"),
        ("CMS.QUERY c a b", "*2 :5 :10"),
        ("CMS.MERGE c 1 c WEIGHTS -1", "-CMS: MERGE overflow"),
        ("CMS.MERGE c 2 c c WEIGHTS 9223372036854775807 1", "-CMS: MERGE overflow"),
        ("CMS.INFO c", "*6 +width :100 +depth :4 +count :15"),
        ("TTL c", ":50"),
    ]);
}

#[test]
fn bad_input_changes_nothing() {
    let mut bench = Bench::new();
    bench.table(&[
        ("CMS.INITBYDIM c 0 1", "-CMS: invalid width"),
        ("CMS.INITBYDIM c 1 2001", "-CMS: invalid depth"),
        ("CMS.INITBYDIM c 9223372036854775807 9", "-CMS: Insufficient memory to create the key"),
        ("CMS.INITBYPROB c 1e-300 0.1", "-CMS: Insufficient memory to create the key"),
        ("CMS.INITBYPROB c 1 0.1", "-CMS: invalid overestimation value"),
        ("CMS.INITBYPROB c 0.1 0", "-CMS: invalid prob value"),
        ("CMS.INCRBY c a 1", "-CMS: key does not exist"),
        ("CMS.INITBYDIM c 10 2", "+OK"),
        ("CMS.INITBYDIM d 2 10", "+OK"),
        ("TOPK.RESERVE t 1", "+OK"),
        ("CMS.INITBYDIM t 10 2", "-CMS: key already exists"),
        ("CMS.INCRBY c a 1 b", "-ERR wrong number of arguments for 'cms.incrby' command"),
        ("CMS.INCRBY c a 1 b x", "-CMS: Cannot parse number"),
        ("CMS.INCRBY c a 1 b -1", "-CMS: Number cannot be negative"),
        ("CMS.MERGE none 1 c", "-CMS: key does not exist"),
        ("CMS.MERGE c 1 none", "-CMS: key does not exist"),
        ("CMS.MERGE c 1 d", "-CMS: width/depth is not equal"),
        ("CMS.MERGE c 1 t", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("CMS.MERGE c 0 c", "-CMS: invalid numkeys"),
        ("CMS.MERGE c 9223372036854775807 c", "-CMS: wrong number of keys"),
        ("CMS.MERGE c 1 c WEIGHTS 1 2", "-CMS: wrong number of keys/weights"),
        ("CMS.MERGE c 1 c WEIGHTS 0.5", "-CMS: invalid weight value"),
        ("CMS.QUERY c a", "*1 :0"),
    ]);
}

#[test]
fn writes_emit_events() {
    let mut bench = Bench::new();
    bench.listen();
    bench.events(&[
        ("CMS.INITBYDIM c 20 1", "new:c cms.initbydim:c"),
        ("CMS.INITBYPROB d 0.1 0.5", "new:d cms.initbyprob:d"),
        ("CMS.INCRBY c a 1", "cms.incrby:c"),
        ("CMS.MERGE d 1 c", "cms.merge:d"),
        ("CMS.QUERY d a", ""),
    ]);
}
