//! Streams and files of sources that the tests cannot run: RedisJSON, Redis 6.2 and Redis 8.10. They are written from
//! those servers' source code and formats.

use hypercache_data::rdb::payload::sealed;
use hypercache_test_support::{TestNode, temp_dir, text, wire};

use crate::support::import::{aof, assert_exit, import, imported};
use crate::support::redis_replication::dialects::{Case, JSON_2, REDIS_6, expect, listpack, rdb, redis_8_10};

#[test]
fn json_writes_have_the_results_of_redisjson_2() {
    Case::new(rdb(11, "7.2.4", b""), JSON_2).check();
    Case::new(Vec::new(), JSON_2).import();
}

#[test]
fn redis_6_claims_deleted_entries_and_propagates_scripts() {
    Case::new(rdb(9, "6.2.6", b""), REDIS_6).check();
    Case::new(Vec::new(), REDIS_6).import();
}

#[test]
fn redis_8_10_is_read() {
    redis_8_10().check();
}

#[test]
fn version_15_is_restored_and_an_unknown_type_is_named() {
    let node = TestNode::start();
    let mut client = node.client();
    let mut restore = |content: &[u8], version: u16| {
        text(&client.command(&[&b"RESTORE"[..], b"k", b"0", &sealed(content.to_vec(), version), b"REPLACE"]))
    };
    assert_eq!(restore(b"\x1f\x01\x01\x01f\x01v", 15), "OK");
    assert_eq!(restore(b"\x00\x01v", 15), "OK");
    assert_eq!(restore(b"\x21\x01", 15), "ERR the value has the unsupported type gcra (RDB type 33)");
    assert_eq!(restore(b"\x28\x01", 15), "ERR the value has the unknown RDB type 40");
    let too_few_values = [b"\x1d\x00", &listpack(&["a", "b"])[..], &listpack(&["0", "v"])].concat();
    for (content, version) in [
        (&too_few_values[..], 15),
        (b"\x1f\x01\x02\x01f\x01f\x01v\x01v", 15),
        (b"\x1f\x01\x01\x01f\x01v", 14),
    ] {
        assert_eq!(restore(content, version), "ERR Bad data format");
    }
    assert_eq!(client.text("GET k"), "v");

    let directory = temp_dir();
    let file = directory.path().join("dump.rdb");
    for (body, error) in
        [(&b"\x28\x01k\x00"[..], "unknown RDB type 40"), (b"\x20\x01k\x03\x01v", "undefined template")]
    {
        std::fs::write(&file, rdb(15, "8.10.0", body)).unwrap();
        assert_exit(&import(&directory, &file, &[]), 1, error);
    }
}

#[test]
fn later_commands_decide_about_an_emptied_document_of_an_unnamed_source() {
    let directory = temp_dir();
    let emptying = ["JSON.SET a $ [1]", "JSON.DEL a $[0]", "JSON.SET b $ [1]", "JSON.DEL b $[0]"];
    for (name, last, types) in [
        ("appendonly.aof", "RPUSH a x", ["list", "ReJSON-RL"]),
        ("appendonly.aof.1.incr.aof", "RPUSH a x", ["list", "none"]),
        ("appendonly.aof.1.incr.aof", "JSON.ARRAPPEND a $ 1", ["ReJSON-RL", "ReJSON-RL"]),
    ] {
        let file = directory.path().join(name);
        std::fs::write(&file, [aof(&emptying), aof(&[last])].concat()).unwrap();
        expect(&mut imported(&file).client(), &[("TYPE a", types[0]), ("TYPE b", types[1])]);
        if types[0] == "list" {
            assert_exit(&import(&temp_dir(), &file, &[]), 0, "key \"b\": the file does not show");
        }
    }
}

#[test]
fn the_limits_for_clients_do_not_apply() {
    let mut case = Case::new(rdb(10, "7.0.0", b""), "? SCARD wide = 1\n? STRLEN long = 2400000");
    case.stream =
        wire(&["SADD", "wide"].into_iter().chain(std::iter::repeat_n("1", 1 << 20)).collect::<Vec<_>>());
    let append = format!("APPEND long {}", "x".repeat(1_200_000));
    case.stream.extend(aof(&["MULTI", &append, &append, "EXEC"]));
    case.follow_and_restart(&["--client-query-buffer-limit", "1mb", "--proto-max-bulk-len", "1mb"]);
}
