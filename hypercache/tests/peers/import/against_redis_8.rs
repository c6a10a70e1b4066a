//! Files and `DUMP` payloads of Redis 8.8.

use std::process::Command;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Outcome, REDIS_8, Redis, program, temp_dir, text, wait_until};

use crate::support::import::{assert_exit, expect, import, import_into, run_all, start};

#[test]
fn the_files_of_a_random_load_give_what_a_restart_gives() {
    crate::support::import::load::compare_files(REDIS_8);
}

#[test]
fn an_aof_without_a_preamble_gives_what_a_restart_gives() {
    crate::support::import::load::compare_aof_without_preamble(REDIS_8);
}

fn dump(client: &mut Client, key: &str) -> Vec<u8> {
    let Frame::Bulk(payload) = client.run(&format!("DUMP {key}")) else { panic!("{key} is missing") };
    payload.to_vec()
}

#[test]
fn the_keys_of_unsupported_types_that_remain_are_listed() {
    let mut source = Redis::start_with_aof(REDIS_8);
    let mut client = source.client();
    run_all(
        &mut client,
        &["ARSET base 0 text 1 2.5", "ARSET deleted 0 x", "ARSET emptied 0 x", "ARSET old 0 x"],
    );
    source.rewrite("yes");
    let payload = dump(&mut client, "base");
    client.command(&[&b"RESTORE"[..], b"restored", b"0", &payload[..]]);
    run_all(
        &mut client,
        &["DEL deleted", "ARDEL emptied 0", "RPUSH emptied a", "SET old text", "RENAME base new"],
    );
    run_all(&mut client, &["VADD vector VALUES 2 1 0 e", "MOVE vector 2", "SWAPDB 2 5"]);
    run_all(&mut client, &["ARINSERT expired x", "PEXPIRE expired 1"]);
    wait_until("the key has expired", || client.text("EXISTS expired") == "0");
    source.stop();
    let expected = [
        "skipped: key \"new\": the value has the unsupported type array",
        "skipped: key \"restored\": the value has the unsupported type array",
        "skipped: key \"vector\" in database 5: the value has the unsupported module type vectorset",
    ];
    let check = |outcome: Outcome, code| {
        let output = outcome.text();
        let mut listed: Vec<_> = output.lines().filter(|line| line.starts_with("skipped:")).collect();
        listed.sort_unstable();
        assert_eq!((outcome.code, &listed[..]), (Some(code), &expected[..]), "{}", outcome.text());
    };
    for file in [source.aof(), source.rdb()] {
        let directory = temp_dir();
        check(import(&directory, &file, &[]), 1);
        let node = start(&directory);
        let replies = [("DBSIZE", "2"), ("GET old", "text"), ("LLEN emptied", "1")];
        expect(&mut node.client(), &replies);
        check(import_into(&node, &file, &[]), 1);
        check(import_into(&node, &file, &["--allow-partial"]), 0);
        expect(&mut node.client(), &replies);
        let reply = node.client().command(&[&b"RESTORE"[..], b"array", b"0", &payload[..]]);
        assert_eq!(text(&reply), "ERR the value has the unsupported type array");
    }
}

#[test]
fn released_entries_and_idempotency_records_are_imported_and_exported() {
    let mut source = Redis::start_with_aof(REDIS_8);
    let mut client = source.client();
    run_all(
        &mut client,
        &["XADD s 1 f v", "XADD s 2 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"],
    );
    run_all(&mut client, &["XACKDEL s g IDS 1 1", "XNACK s g FAIL IDS 1 2", "MSETEX 1 k v EX 100000"]);
    run_all(&mut client, &["XADD once 1 f v", "XCFGSET once IDMP-DURATION 9000"]);
    let additions = ["XADD once IDMP p 1 * f v", "XADD once IDMPAUTO p MAXLEN 1 * f v g w"];
    run_all(&mut client, &additions);
    let ids = additions.map(|line| client.text(line));
    let state =
        ["XPENDING s g - + 9", "XINFO GROUPS s", "XINFO STREAM once"].map(|line| (line, client.text(line)));
    let check = |client: &mut Client| {
        state.iter().for_each(|(line, reply)| assert_eq!(client.text(line), *reply));
        assert_eq!(additions.map(|line| client.text(line)), ids);
    };
    source.stop();
    for file in [source.aof(), source.rdb()] {
        let directory = temp_dir();
        let result = import(&directory, &file, &[]);
        assert!(result.code == Some(0) && !result.text().contains("warning: key"), "{}", result.text());
        let exported = directory.path().join("exported.rdb");
        let export = |server| {
            let mut command = Command::new(program());
            command.current_dir(directory.path()).arg("export").arg(&exported);
            Outcome::of(command.args(["--persistence=aof+snapshot", "--server", server]))
        };
        let older = export("redis-7.4");
        assert_exit(&older, 0, "warning: key \"s\": entries released by XNACK");
        assert_exit(&older, 0, "warning: key \"once\": the state of XADD IDMP is dropped");
        assert!(!export("redis-8.8").text().contains("warning: key"));
        let flags = ["--dir", directory.path().to_str().unwrap(), "--dbfilename", "exported.rdb"];
        check(&mut Redis::start(REDIS_8, &flags).client());
        check(&mut start(&directory).client());
    }
}

#[test]
fn a_value_restored_from_redis_8_is_replayed_with_its_deadline() {
    let source = Redis::start_with_aof(REDIS_8);
    run_all(&mut source.client(), &["XADD s 1 f v"]);
    let (payload, directory) = (dump(&mut source.client(), "s"), temp_dir());
    let mut node = start(&directory);
    node.client().command(&[&b"RESTORE"[..], b"s", b"100000000", &payload[..]]);
    let deadline = node.client().text("PEXPIRETIME s");
    node.stop();
    expect(&mut start(&directory).client(), &[("XLEN s", "1"), ("PEXPIRETIME s", &deadline)]);
}
