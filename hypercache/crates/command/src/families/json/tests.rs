use hypercache_resp::Protocol;

use crate::test_bench::Bench;

const DOCUMENT: &str = r#"{"n":1,"s":"é","a":[1,2,3],"o":{"n":2.5,"b":true}}"#;

fn bench() -> Bench {
    let mut bench = Bench::new();
    assert_eq!(bench.run(&["JSON.SET", "k", "$", DOCUMENT]), "+OK\r\n");
    bench
}

/// Runs lines of `command => reply`. An expected reply without a type mark is a bulk string.
fn check(bench: &mut Bench, lines: &str) {
    for line in lines.lines() {
        let (command, reply) = line.split_once(" => ").unwrap();
        let bulk = format!("${} {reply}", reply.len());
        bench.table(&[(
            command,
            if reply.starts_with(['+', '-', ':', '*', '$', '_']) { reply } else { &bulk },
        )]);
    }
}

#[test]
fn reads() {
    check(
        &mut bench(),
        r#"TYPE k => +ReJSON-RL
        JSON.GET k $..n => [1,2.5]
        JSON.GET k ..n => 1
        JSON.GET k $.x => []
        JSON.GET k .x => -ERR Path does not exist
        JSON.GET k s n => {"s":"é","n":1}
        JSON.GET k n $.x => {"n":[1],"$.x":[]}
        JSON.GET k INDENT > NEWLINE / SPACE _ $.o => [/>{/>>"n":_2.5,/>>"b":_true/>}/]
        JSON.GET none => $-1
        SET string 1 => +OK
        JSON.GET string => -WRONGTYPE Existing key has wrong Redis type
        JSON.MGET k none string $.n => *3 $3 [1] $-1 $-1
        JSON.TYPE k $..n => *2 $7 integer $6 number
        JSON.TYPE k x => $-1
        JSON.STRLEN k $.* => *4 $-1 :2 $-1 $-1
        JSON.STRLEN k n => -WRONGTYPE wrong type of path value - expected string
        JSON.ARRLEN k a => :3
        JSON.ARRLEN none => $-1
        JSON.OBJLEN k => :4
        JSON.OBJKEYS k $.o => *1 *2 $1 n $1 b
        JSON.RESP k o => *5 +{ $1 n $3 2.5 $1 b +true
        JSON.DEBUG MEMORY k $.a => *1 :128
        JSON.ARRINDEX k a 3 => :2
        JSON.ARRINDEX k a 3.0 => :-1
        JSON.ARRINDEX k $.a 3 0 -1 => *1 :-1"#,
    );
}

#[test]
fn writes() {
    check(
        &mut bench(),
        r#"EXPIRE k 100 => :1
        JSON.SET k $.n 5 NX => $-1
        JSON.SET k $.x 5 XX => $-1
        JSON.SET k $.x.y 5 => $-1
        JSON.SET k $.b false NX => +OK
        JSON.TOGGLE k $..b => *2 :1 :0
        JSON.TOGGLE k b => false
        JSON.NUMINCRBY k $..n 1 => [2,3.5]
        JSON.NUMMULTBY k ..n 2 => 7.0
        JSON.NUMPOWBY k $['n','s','n'] 2 => [16,null,16]
        JSON.STRAPPEND k s "x" => :3
        JSON.ARRAPPEND k $.a 4 [5] => *1 :5
        JSON.ARRINSERT k a -4 0 => :6
        JSON.ARRPOP k a 99 => [5]
        JSON.ARRTRIM k a 1 -2 => :3
        JSON.MERGE k $ {"o":{"n":null,"c":{"d":null}}} => +OK
        JSON.GET k => {"n":16,"s":"éx","a":[0,2,3],"o":{"b":false,"c":{}},"b":false}
        JSON.FORGET k $..b => :2
        JSON.CLEAR k $.* => :3
        JSON.ARRPOP k $.a => *1 $-1
        JSON.GET k => {"n":0,"s":"éx","a":[],"o":{}}
        JSON.SET k . [[1],2] => +OK
        TTL k => :100
        JSON.DEL k $..* => :2
        EXISTS k => :0"#,
    );
}

#[test]
fn resp3_replies() {
    let mut bench = bench();
    bench.set_protocol(Protocol::Resp3);
    check(
        &mut bench,
        "JSON.NUMINCRBY k ..n 1 => *2 :2 ,3.5
        JSON.NUMINCRBY k s 1 => *1 _
        JSON.TYPE k $.n => *1 *1 $7 integer
        JSON.TYPE none => *1 _
        JSON.GET k FORMAT EXPAND $.o => *1 *1 %2 $1 n ,3.5 $1 b #t
        JSON.GET k FORMAT EXPAND1 $.a $.n => *2 *1 $7 [1,2,3] *1 :2
        JSON.ARRPOP k FORMAT EXPAND $.a => *1 :3",
    );
}

#[test]
fn errors_change_nothing() {
    let mut bench = bench();
    check(&mut bench, "JSON.SET m $ [[1,9223372036854775807],[]] => +OK");
    let before = bench.dump();
    check(
        &mut bench,
        "JSON.SET k $ [1, => -ERR EOF while parsing a value at line 1 column 3
        JSON.SET k $.a[ 1 => -ERR invalid JSONPath: expected a selector at position 5
        JSON.SET k $ 1 NX XX => -ERR syntax error
        JSON.SET k $..x 1 => -ERR wrong static path
        JSON.SET k a[3] 1 => -ERR array index out of range
        JSON.SET new a 1 => -ERR new objects must be created at the root
        JSON.NUMINCRBY m $..* 1 => -ERR numeric overflow
        JSON.NUMMULTBY m $..* 1e300 => -ERR result is not a number
        JSON.NUMINCRBY k n true => -ERR bad input number
        JSON.ARRINSERT m $.* 1 0 => -ERR index out of bounds
        JSON.ARRAPPEND k a 1 x => -ERR expected value at line 1 column 1
        JSON.ARRPOP k a x => -ERR value is not an integer or out of range
        JSON.TOGGLE k n => -ERR Path does not exist or not a bool
        JSON.CLEAR new => -ERR could not perform this operation on a key that doesn't exist
        JSON.MSET new $ 1 k $.missing.x 2 => -ERR Path does not exist
        JSON.MSET k o 1 k o.n 2 => -ERR Path does not exist
        JSON.MSET k a 5 k a[2] 6 => -ERR array index out of range
        JSON.MSET new $ 1 k o {} k o.n 2 m [7] 1 => -ERR array index out of range",
    );
    assert_eq!(bench.dump(), before);
}

#[test]
fn mset_writes_one_key_in_order() {
    check(
        &mut bench(),
        r#"JSON.MSET k x 1 new $ 1 k y 2 k x 3 new $ 2 => +OK
        JSON.MSET k o {"z":0} k o.b 4 k a 5 => +OK
        JSON.GET k => {"n":1,"s":"é","a":5,"o":{"z":0,"b":4},"x":3,"y":2}
        JSON.GET new => 2"#,
    );
}

#[test]
fn amplified_replies_are_refused() {
    let (mut bench, long) = (Bench::new(), "x".repeat(100_000));
    bench.run(&["JSON.SET", "k", "$", &format!(r#"{}{{"{long}":1}}{}"#, "[".repeat(100), "]".repeat(100))]);
    let path = format!("${}", "[0,0]".repeat(12));
    for command in [
        &["JSON.GET", "k", "INDENT", &long][..],
        &["JSON.GET", "k", &path],
        &["JSON.MGET", "k", &path],
        &["JSON.RESP", "k", &path],
        &["JSON.ARRPOP", "k", &path],
        &["JSON.OBJKEYS", "k", &(path.clone() + &"[0]".repeat(88))],
    ] {
        assert_eq!(bench.run(command), "-ERR JSON reply exceeds the maximum size of 256 MiB\r\n");
    }
}

#[test]
fn changes_emit_events_and_are_accounted_for() {
    let mut bench = bench();
    bench.listen();
    for line in [
        r#"JSON.SET k x ["a-string-that-needs-an-allocation"]"#,
        "JSON.MSET k y {}",
        "JSON.MERGE k y [1]",
        "JSON.NUMINCRBY k n 1",
        "JSON.NUMMULTBY k n 2",
        "JSON.NUMPOWBY k n 2",
        "JSON.TOGGLE k o.b",
        r#"JSON.STRAPPEND k $..* "a-long-enough-suffix""#,
        "JSON.ARRAPPEND k a []",
        "JSON.ARRINSERT k a 0 1",
        "JSON.ARRPOP k a",
        "JSON.ARRTRIM k a 0 0",
        "JSON.CLEAR k o",
        "JSON.DEL k x",
        "JSON.DEL k",
    ] {
        let event = line.split(' ').next().unwrap().to_lowercase() + ":k";
        bench.events(&[("JSON.TOGGLE k $.n", ""), ("JSON.SET k $ 1 NX", ""), (line, &event)]);
        let [noted, counted] = bench.noted_and_counted();
        assert_eq!(noted, counted, "{line}");
    }
}
