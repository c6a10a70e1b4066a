//! Large values in snapshots, backups, full syncs and migrations.

use std::sync::Arc;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, TestNode, temp_dir, text, wait_for, wait_until};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;

use crate::support::cluster::transfer::{setting, succeeds, url};

const MIB: u64 = 1 << 20;
const KEYS: [&str; 10] =
    ["string", "list", "set", "zset", "hash", "stream", "bloom", "cuckoo", "json", "cms"];

/// Runs a command for each 16 KiB of a value. `#` stands for a number and `$` for the element.
pub fn grow(client: &mut Client, template: &str, mebibytes: u64) {
    for first in (1..=mebibytes * 64).step_by(32) {
        let command = |number: u64| {
            let word = |word: &str| match word {
                "#" => number.to_string(),
                "$" => format!("{number:15}.").repeat(1024),
                "\"$\"" => format!("\"{}\"", format!("{number:15}.").repeat(1024)),
                other => other.to_owned(),
            };
            template.split(' ').map(word).collect()
        };
        crate::support::cluster::transfer::data::pipeline(
            client,
            &(first..first + 32).map(command).collect::<Vec<_>>(),
        );
    }
}

/// Writes a value of every type that is large enough to be sent in parts.
pub fn fill(client: &mut Client) {
    crate::support::cluster::transfer::data::run(client, &["JSON.SET json $ []"]);
    for template in [
        "APPEND string $",
        "RPUSH list $",
        "SADD set $",
        "ZADD zset # $",
        "HSET hash # $",
        "XADD stream # f $",
        "JSON.ARRAPPEND json . \"$\"",
    ] {
        grow(client, template, 3);
    }
    crate::support::cluster::transfer::data::run(
        client,
        &[
            "BF.RESERVE bloom 0.01 2000000",
            "BF.MADD bloom a b c",
            "CF.RESERVE cuckoo 1500000",
            "CF.ADD cuckoo a",
            "CMS.INITBYDIM cms 300000 2",
            "CMS.INCRBY cms a 3 b 4",
            "PEXPIREAT json 4000000000000",
            "PEXPIREAT list 4000000000000",
            "HPEXPIREAT hash 4000000000000 FIELDS 1 7",
            "XGROUP CREATE stream readers 0",
            "XREADGROUP GROUP readers ada COUNT 3 STREAMS stream >",
            "XDEL stream 2",
        ],
    );
}

pub fn content(node: &TestNode) -> Vec<u64> {
    let mut lines = [
        "GET string",
        "LRANGE list 0 -1",
        "SMEMBERS set",
        "ZRANGE zset 0 -1 WITHSCORES",
        "HGETALL hash",
        "HPEXPIRETIME hash FIELDS 2 7 8",
        "XINFO STREAM stream FULL COUNT 0",
        "BF.SCANDUMP bloom 1",
        "CF.SCANDUMP cuckoo 1",
        "JSON.GET json",
        "CMS.QUERY cms a b c",
    ]
    .map(str::to_owned)
    .to_vec();
    lines.extend(KEYS.map(|key| format!("PEXPIRETIME {key}")));
    crate::support::cluster::transfer::data::run(&mut node.client(), &lines).iter().map(checksum).collect()
}

fn checksum(reply: &Frame) -> u64 {
    match reply {
        Frame::Bulk(bytes) => xxh3_64(bytes),
        Frame::Array(items) => {
            items.iter().fold(0, |sum, item| xxh3_64(&(sum ^ checksum(item)).to_le_bytes()))
        }
        other => xxh3_64(text(other).as_bytes()),
    }
}

pub fn start_persistent(directory: &Arc<TempDir>) -> TestNode {
    let node = TestNode::start_in(directory, |command| {
        command.args(["--data-dir", "data", "--persistence", "aof+snapshot"]);
    });
    wait_for("the data is loaded", || node.client().text("DBSIZE").parse::<u64>().ok());
    node
}

#[test]
#[cfg(target_os = "linux")]
fn a_large_value_is_saved_loaded_backed_up_and_restored_in_bounded_memory() {
    for (template, write, read) in
        [("HSET big # $", "HSET big 5 new", "HGETALL big"), ("APPEND big $", "SETRANGE big 9 new", "GET big")]
    {
        let directory = temp_dir();
        let node = start_persistent(&directory);
        let mut client = node.client();
        grow(&mut client, template, 48);
        let limit = node.resident_bytes() + 32 * MIB;
        // Resets the peak, which growing a string has raised.
        std::fs::write(format!("/proc/{}/clear_refs", node.pid().as_raw_nonzero()), "5").unwrap();
        crate::support::cluster::transfer::data::run(&mut client, &["BGSAVE"]);
        wait_until("the snapshot is complete", || {
            crate::support::cluster::transfer::data::run(&mut client, &[write]);
            client.text("INFO persistence").contains("rdb_bgsave_in_progress:0")
        });
        succeeds(directory.path(), &format!("backup all.hcb {}", url(&node)));
        let verify = |node: TestNode, step: &str| {
            let peak = node.resident_bytes_max();
            assert!(peak < limit, "{template}, {step}: {} of {} MiB", peak / MIB, limit / MIB);
            checksum(&node.client().run(read))
        };
        let expected = verify(node, "snapshot and backup");
        assert_eq!(verify(start_persistent(&directory), "load"), expected);
        let target = TestNode::start();
        succeeds(directory.path(), &format!("restore all.hcb {}", url(&target)));
        assert_eq!(verify(target, "restore"), expected);
    }
}

#[test]
fn large_values_of_every_type_survive_a_restore_a_migration_and_a_full_sync() {
    let (work, source) = (temp_dir(), TestNode::start());
    fill(&mut source.client());
    let expected = content(&source);
    assert!(succeeds(work.path(), &format!("backup all.hcb {}", url(&source))).contains("10 keys"));

    let mut cluster =
        Cluster::builder().factor(2).persistence("aof_only").yaml("cluster: {partitions: 4}").start();
    succeeds(work.path(), &format!("restore all.hcb {}", url(&cluster[0])));
    assert_eq!(content(&cluster[1]), expected, "restore");

    crate::support::cluster::transfer::data::run(
        &mut cluster[0].client(),
        &["STORE ALTER default REPLICAS 3"],
    );
    wait_until("the migration is complete", || setting(&cluster[0], "default", "replication-factor") == "3");
    assert_eq!(content(&cluster[0]), expected, "migration");

    // A node with an empty disk needs a full sync. Afterwards its WAL alone must hold every value.
    cluster.kill(2);
    cluster.wipe(2);
    cluster.start(2);
    let replica = &mut cluster[2];
    wait_for("the replica is in sync", || {
        let status = replica.healthy_status()?;
        let mut partitions =
            status["partitions"].as_array()?.iter().filter(|one| one["replication_factor"] == 3);
        let is_in_sync = partitions.all(|one| one["in_sync"].as_array().unwrap().len() == 3);
        (is_in_sync && replica.client().text("DBSIZE") == "10").then_some(())
    });
    replica.kill();
    std::fs::remove_dir_all(cluster.directory(2).join("data/cluster")).unwrap();
    let alone = cluster.start_standalone(2);
    wait_for("the data is loaded", || alone.client().text("DBSIZE").parse::<u64>().ok());
    assert_eq!(content(&alone), expected, "full sync");
}
