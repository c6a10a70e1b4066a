//! The stream features of Redis 8: replies, persistence, replication and blocking.

use hypercache_test_support::{Client, TestNode, temp_dir, wait_until};

use crate::support::import::run_all;
use crate::support::streams::{SMALL_BLOCKS, loads, masked, state};

#[test]
fn a_snapshot_and_the_wal_restore_the_state_with_other_block_sizes() {
    let directory = temp_dir();
    let start = || TestNode::start_in(&directory, |command| _ = command.arg("--persistence=aof+snapshot"));
    let states = |client: &mut Client| -> Vec<_> { loads().map(|(key, _)| state(client, &key)).collect() };
    let mut node = start();
    let mut client = node.client();
    run_all(&mut client, &[SMALL_BLOCKS]);
    loads().for_each(|(_, lines)| lines[..40].iter().for_each(|line| drop(client.run(line))));
    run_all(&mut client, &["SAVE"]);
    loads().for_each(|(_, lines)| lines[40..].iter().for_each(|line| drop(client.run(line))));
    run_all(&mut client, &["WAITAOF 1 0 0"]);
    let expected = states(&mut client);
    node.kill();
    states(&mut start().client())
        .iter()
        .zip(&expected)
        .for_each(|(found, expected)| assert_eq!(found, expected));
}

#[test]
fn a_blocked_claim_is_served_by_idle_time_and_by_a_release() {
    let node = TestNode::start();
    let (mut other, mut reader) = (node.client(), node.client());
    run_all(&mut other, &["XADD s 1 f v", "XGROUP CREATE s g $"]);
    for (idle, cause, deliveries) in [
        (50, "XCLAIM s g a 0 1 FORCE RETRYCOUNT 5", 5),
        (3_600_000, "XNACK s g FAIL IDS 1 1", 6),
        (3_600_000, "XCLAIM s g a 0 1 IDLE 3599950 JUSTID", 7),
    ] {
        reader.send(format!("XREADGROUP GROUP g b CLAIM {idle} BLOCK 0 STREAMS s >\r\n"));
        wait_until("the reader is blocked", || other.text("INFO clients").contains("blocked_clients:1"));
        run_all(&mut other, &[cause]);
        assert_eq!(masked(reader.reply(), &[]), format!("[[s [[1-0 [f v] 0 {deliveries}]]]]"));
    }
    assert_eq!(
        masked(reader.run("XREADGROUP GROUP g b CLAIM 50 BLOCK 0 STREAMS s >"), &[]),
        "[[s [[1-0 [f v] 0 8]]]]"
    );
}

#[test]
fn a_script_reads_without_blocking() {
    let node = TestNode::start();
    let mut client = node.client();
    run_all(&mut client, &["XADD s 1 f v", "XGROUP CREATE s g $"]);
    for (arguments, expected) in [
        ("XREAD BLOCK 0 STREAMS s 0", "table"),
        ("XREAD BLOCK 0 STREAMS s $", "boolean"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "boolean"),
    ] {
        assert_eq!(
            client.text(&format!("EVAL return(type(redis.call(unpack(ARGV)))) 1 s {arguments}")),
            expected
        );
    }
}
