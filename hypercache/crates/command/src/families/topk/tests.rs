use hypercache_resp::Protocol;

use crate::test_bench::Bench;

#[test]
fn frequent_items_expel_rare_ones() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TOPK.RESERVE t 2", "+OK"),
        ("TOPK.LIST t", "*0"),
        ("TOPK.INFO t", "*8 +k :2 +width :8 +depth :7 +decay $3 0.9"),
        ("TOPK.ADD t a a b", "*3 $-1 $-1 $-1"),
        ("TOPK.INCRBY t d 0 c 100000", "*2 $-1 $1 b"),
        ("TOPK.LIST t", "*2 $1 c $1 a"),
        ("TOPK.QUERY t a b", "*2 :1 :0"),
        ("TOPK.COUNT t a b d", "*3 :2 :1 :0"),
        ("TYPE t", "+TopK-TYPE"),
        ("COPY t u", ":1"),
    ]);
    bench.set_protocol(Protocol::Resp3);
    bench.table(&[
        ("TOPK.ADD t a", "*1 _"),
        ("TOPK.QUERY u a b", "*2 #t #f"),
        ("TOPK.LIST u withcount", "*4 $1 c :100000 $1 a :2"),
        ("TOPK.INFO t", "%4 +k :2 +width :8 +depth :7 +decay ,0.9"),
    ]);
}

#[test]
fn ties_resolve_as_in_the_redis_manual() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TOPK.RESERVE t 5 2000 7 0.925", "+OK"),
        ("TOPK.ADD t a b c d e f a b", "*8 $-1 $-1 $-1 $-1 $-1 $1 c $-1 $-1"),
        ("TOPK.LIST t", "*5 $1 a $1 b $1 e $1 f $1 d"),
    ]);
}

#[test]
fn bad_input_changes_nothing() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TOPK.RESERVE t 0", "-TopK: invalid k"),
        ("TOPK.RESERVE t 100001", "-TopK: invalid k"),
        ("TOPK.RESERVE t 1 8", "-ERR wrong number of arguments for 'topk.reserve' command"),
        ("TOPK.RESERVE t 1 -8 7 0.9", "-TopK: invalid width"),
        ("TOPK.RESERVE t 1 8 0 0.9", "-TopK: invalid depth"),
        ("TOPK.RESERVE t 1 8 7 1.1", "-TopK: invalid decay value. must be '<= 1' & '> 0'"),
        ("TOPK.RESERVE t 1 8388609 1 1", "-ERR Insufficient memory to create topk data structure"),
        ("TOPK.ADD t a", "-TopK: key does not exist"),
        ("TOPK.RESERVE t 1", "+OK"),
        ("TOPK.RESERVE t 1", "-TopK: key already exists"),
        ("TOPK.INCRBY t a 1 b", "-ERR wrong number of arguments for 'topk.incrby' command"),
        (
            "TOPK.INCRBY t a 1 b 100001",
            "-TopK: increment must be an integer greater or equal to 0 and smaller or equal to 100,000",
        ),
        ("TOPK.LIST t other", "-WITHCOUNT keyword expected"),
        ("TOPK.LIST t", "*0"),
        ("TDIGEST.CREATE d", "+OK"),
        ("TOPK.ADD d a", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
    ]);
}

#[test]
fn writes_emit_events() {
    let mut bench = Bench::new();
    bench.listen();
    bench.events(&[
        ("TOPK.RESERVE t 1", "new:t topk.reserve:t"),
        ("TOPK.ADD t a", "topk.add:t"),
        ("TOPK.INCRBY t a 2", "topk.incrby:t"),
        ("TOPK.LIST t", ""),
    ]);
}

#[test]
fn k_limits_the_length_of_an_item() {
    let longest = "x".repeat(6291);
    Bench::new().table(&[
        ("TOPK.RESERVE t 10000", "+OK"),
        (
            &format!("TOPK.ADD t a {longest}x"),
            "-ERR an item of this top-k sketch can have at most 6291 bytes",
        ),
        ("TOPK.LIST t", "*0"),
        (&format!("TOPK.ADD t {longest}"), "*1 $-1"),
    ]);
}
