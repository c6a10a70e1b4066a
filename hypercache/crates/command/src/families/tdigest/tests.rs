use hypercache_resp::Protocol;

use crate::test_bench::Bench;

#[test]
fn a_small_digest_gives_exact_results() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TDIGEST.CREATE t", "+OK"),
        ("TDIGEST.ADD t 8 2 2 4.5 1", "+OK"),
        ("TYPE t", "+TDIS-TYPE"),
        ("TDIGEST.MIN t", "$1 1"),
        ("TDIGEST.QUANTILE t 0 0.7", "*2 $1 1 $3 4.5"),
    ]);
    bench.set_protocol(Protocol::Resp3);
    bench.table(&[
        ("TDIGEST.MAX t", ",8"),
        ("TDIGEST.QUANTILE t 0.5 0.8 1", "*3 ,2 ,8 ,8"),
        ("TDIGEST.CDF t -inf 1 2 3 8 inf", "*6 ,0 ,0.1 ,0.4 ,0.6 ,0.9 ,1"),
        ("TDIGEST.RANK t 0 1 2 3 8 9", "*6 :-1 :0 :2 :3 :4 :5"),
        ("TDIGEST.REVRANK t 0 1 2 3 8 9", "*6 :5 :4 :3 :2 :0 :-1"),
        ("TDIGEST.BYRANK t 0 3 4 5", "*4 ,1 ,4.5 ,8 ,inf"),
        ("TDIGEST.BYREVRANK t 0 3 4 5", "*4 ,8 ,2 ,1 ,-inf"),
        ("TDIGEST.TRIMMED_MEAN t 0 1", ",3.5"),
        ("TDIGEST.TRIMMED_MEAN t 0.5 0.7", ",3.25"),
    ]);
}

#[test]
fn an_empty_digest_has_no_estimates() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TDIGEST.CREATE t", "+OK"),
        ("TDIGEST.ADD t 1", "+OK"),
        ("TDIGEST.RESET t", "+OK"),
        ("TDIGEST.MERGE t 1 t", "+OK"),
        ("TDIGEST.MIN t", "$3 nan"),
        ("TDIGEST.RANK t 1", "*1 :-2"),
    ]);
    bench.set_protocol(Protocol::Resp3);
    bench.table(&[
        ("TDIGEST.MAX t", ",nan"),
        ("TDIGEST.QUANTILE t 0 1", "*2 ,nan ,nan"),
        ("TDIGEST.BYRANK t 0", "*1 ,nan"),
        ("TDIGEST.TRIMMED_MEAN t 0 1", ",nan"),
    ]);
}

#[test]
fn a_merge_adds_to_the_destination_unless_it_overrides() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TDIGEST.CREATE a", "+OK"),
        ("TDIGEST.CREATE b", "+OK"),
        ("TDIGEST.ADD a 1", "+OK"),
        ("TDIGEST.ADD b 2", "+OK"),
        ("TDIGEST.MERGE t 3 a b a", "+OK"),
        ("EXPIRE t 50", ":1"),
    ]);
    bench.set_protocol(Protocol::Resp3);
    bench.table(&[
        ("TDIGEST.MERGE t 1 b", "+OK"),
        ("TDIGEST.BYRANK t 0 1 2 3 4", "*5 ,1 ,1 ,2 ,2 ,inf"),
        ("TDIGEST.MERGE t 1 b OVERRIDE", "+OK"),
        ("TDIGEST.BYRANK t 0 1", "*2 ,2 ,inf"),
        ("TTL t", ":50"),
    ]);
}

#[test]
fn bad_input_changes_nothing() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TDIGEST.CREATE t COMPRESSION", "-ERR wrong number of arguments for 'tdigest.create' command"),
        ("TDIGEST.CREATE t SIZE 1", "-ERR T-Digest: wrong keyword"),
        ("TDIGEST.CREATE t COMPRESSION x", "-ERR T-Digest: error parsing compression parameter"),
        (
            "TDIGEST.CREATE t COMPRESSION 0",
            "-ERR T-Digest: compression parameter needs to be a positive integer",
        ),
        ("TDIGEST.CREATE t COMPRESSION 100001", "-ERR T-Digest: compression must be at most 100000"),
        ("TDIGEST.ADD t 1", "-ERR T-Digest: key does not exist"),
        ("TDIGEST.CREATE t", "+OK"),
        ("TDIGEST.CREATE t", "-ERR T-Digest: key already exists"),
        ("TDIGEST.ADD t 1 nan", "-ERR T-Digest: error parsing val parameter"),
        ("TDIGEST.ADD t 1 inf", "-ERR T-Digest: val parameter needs to be a finite number"),
        ("TDIGEST.QUANTILE t 0 1.1", "-ERR T-Digest: quantile should be in [0,1]"),
        ("TDIGEST.CDF t nan", "-ERR T-Digest: error parsing cdf"),
        ("TDIGEST.RANK t x", "-ERR T-Digest: error parsing value"),
        ("TDIGEST.BYRANK t -1", "-ERR T-Digest: rank needs to be non negative"),
        (
            "TDIGEST.TRIMMED_MEAN t 0 2",
            "-ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]",
        ),
        (
            "TDIGEST.TRIMMED_MEAN t 1 1",
            "-ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile",
        ),
        ("TDIGEST.MERGE u 0 t", "-ERR T-Digest: numkeys needs to be a positive integer"),
        (
            "TDIGEST.MERGE u 9223372036854775807 t",
            "-ERR wrong number of arguments for 'tdigest.merge' command",
        ),
        ("TDIGEST.MERGE u 1 t COMPRESSION", "-ERR wrong number of arguments for 'tdigest.merge' command"),
        ("TDIGEST.MERGE u 1 t t", "-ERR T-Digest: wrong keyword"),
        ("TDIGEST.MERGE u 2 t none", "-ERR T-Digest: key does not exist"),
        ("SET s x", "+OK"),
        (
            "TDIGEST.MERGE s 1 t OVERRIDE",
            "-WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        ("EXISTS u", ":0"),
        ("TDIGEST.MIN t", "$3 nan"),
    ]);
}

#[test]
fn writes_emit_events() {
    let mut bench = Bench::new();
    bench.listen();
    bench.events(&[
        ("TDIGEST.CREATE t", "new:t tdigest.create:t"),
        ("TDIGEST.ADD t 1", "tdigest.add:t"),
        ("TDIGEST.MERGE u 1 t", "new:u tdigest.merge:u"),
        ("TDIGEST.RESET t", "tdigest.reset:t"),
        ("TDIGEST.QUANTILE u 0.5", ""),
    ]);
}

#[test]
fn a_merge_chooses_the_compression() {
    let mut bench = Bench::new();
    bench.table(&[("TDIGEST.CREATE a COMPRESSION 20", "+OK"), ("TDIGEST.CREATE b COMPRESSION 50", "+OK")]);
    for (sources, compression) in [("2 a b", 50), ("1 a", 50), ("1 a OVERRIDE", 20), ("1 b COMPRESSION 7", 7)]
    {
        bench.table(&[(&format!("TDIGEST.MERGE t {sources}"), "+OK")]);
        let info = bench.run_line("TDIGEST.INFO t");
        assert!(info.starts_with(&format!("*18\r\n+Compression\r\n:{compression}\r\n")), "{sources}: {info}");
    }
}

#[test]
fn queries_and_merges_do_not_compress_their_source() {
    let mut bench = Bench::new();
    bench.table(&[
        ("TDIGEST.CREATE t", "+OK"),
        ("TDIGEST.ADD t 3 1 2", "+OK"),
        ("TDIGEST.RANK t 2", "*1 :1"),
        ("TDIGEST.MERGE u 1 t", "+OK"),
    ]);
    let info = bench.run_line("TDIGEST.INFO t").replace("\r\n", " ");
    let expected = "*18 +Compression :100 +Capacity :610 +Merged nodes :0 +Unmerged nodes :3 +Merged weight :0 \
                    +Unmerged weight :3 +Observations :3 +Total compressions :0 +Memory usage :";
    assert!(info.starts_with(expected), "{info}");
}

#[test]
fn the_number_of_observations_cannot_overflow() {
    let mut bench = Bench::new();
    bench.table(&[("TDIGEST.CREATE t", "+OK"), ("TDIGEST.ADD t 1", "+OK")]);
    bench.table(&[("TDIGEST.MERGE t 1 t", "+OK"); 52]);
    bench.table(&[
        ("TDIGEST.MERGE t 1 t", "-ERR T-Digest: overflow detected"),
        ("TDIGEST.ADD t 1", "-ERR T-Digest: overflow detected"),
        ("TDIGEST.RANK t 2", "*1 :4503599627370496"),
    ]);
}
