//! What clients can grow without writing data is accounted, stays within the memory limit, and shrinks again.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_until};

use crate::support::client_tables::{TABLES, grow_and_release, measure, with_long_name, words};
use crate::support::reservations::{MB, accept, assert_within_limit, is_oom, limit};

/// Load shedding is off, so that a slow machine does not reply `BUSY`.
fn limited() -> TestNode {
    let node = TestNode::start_with(|command| {
        let file = command.get_current_dir().unwrap().join("node.yaml");
        std::fs::write(&file, "network: { max_queue_delay: 0 }").unwrap();
        command.env("HYPERCACHE_VALUE_COMPRESSION", "no");
        command
            .args(["--memory-limit", &limit().to_string(), "--persistence", "disabled", "--config"])
            .arg(file);
    });
    wait_until("the program's memory is measured", || measure(&node, "program").0 > 0);
    node
}

fn write(client: &mut Client, number: usize) -> Frame {
    client.run(&format!("SETRANGE filler:{number} 100000 x"))
}

#[test]
fn each_table_is_bounded_in_a_full_cache() {
    let node = limited();
    let client = &mut node.client();
    accept(client, &words("CONFIG SET maxmemory 8mb maxmemory-policy allkeys-lru"));
    (0..200).for_each(|number| assert!(!is_oom(&write(client, number))));
    TABLES.iter().for_each(|table| grow_and_release(table, &[&node], false));
    assert!(!client.text("INFO stats").contains("evicted_scripts:0"));
}

#[test]
fn each_table_is_bounded_in_a_full_process() {
    let node = limited();
    let client = &mut node.client();
    accept(client, &words("CONFIG SET maxmemory-policy noeviction"));
    // The code that runs for the first time needs memory too.
    accept(client, &words("EVAL return(0) 0"));
    crate::support::memory::wait_for_diagnosis(&node);
    assert!((0..10_000).any(|number| is_oom(&write(client, number))));
    TABLES.iter().for_each(|table| grow_and_release(table, &[&node], true));
}

#[test]
fn compilation_and_the_state_of_functions_are_bounded() {
    let node = limited();
    let client = &mut node.client();
    let large = format!("local function f() return {{{}}} end ", "function()end,".repeat(100_000)).repeat(8);
    let library = format!("#!lua name=large\n{large}");
    for command in [["EVAL", &large, "0"], ["SCRIPT", "LOAD", &large], ["FUNCTION", "LOAD", &library]] {
        let reply = text(&client.command(&command));
        assert!(reply.starts_with("OOM Error compiling"), "{reply:.200}");
    }
    let hoard = "#!lua name=hoard\nlocal kept = {} redis.register_function{function_name='hoard', \
        flags={'no-writes'}, callback=function(_, args) kept[#kept + 1] = args[1] end}";
    accept(client, &["FUNCTION", "LOAD", hoard]);
    assert!(
        (0..limit() / 200_000)
            .any(|number| is_oom(&client.command(&with_long_name("FCALL_RO hoard 0", number))))
    );
    accept(client, &["FUNCTION", "FLUSH"]);
    assert!(measure(&node, "scripts").0 < MB as u64);
    assert_within_limit(&node, "a function that keeps its arguments");
}

#[test]
fn cursors_are_bounded_and_accounted() {
    let node = limited();
    let client = &mut node.client();
    accept(client, &words("FT.CREATE i SCHEMA n NUMERIC"));
    for number in 0..100 {
        accept(client, &["HSET", &number.to_string(), "n", "1", "f", &"v".repeat(10_000)]);
    }
    let open = "FT.AGGREGATE i * LOAD 1 @f WITHCURSOR COUNT 1";
    let refusal = (0..100).map(|_| client.run(open)).find(|reply| matches!(reply, Frame::Error(_)));
    assert!(text(&refusal.unwrap()).contains("1/16 of node.memory_limit"));
    assert!(measure(&node, "clients").0 > limit() / 32);
    accept(client, &words("FT.DROPINDEX i"));
    wait_until("the cursors are released", || measure(&node, "clients").0 < MB as u64);
}
