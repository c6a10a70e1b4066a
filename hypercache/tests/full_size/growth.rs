//! The commands that a full store accepts cannot get its node OOM-killed, or keep it from starting again.
//!
//! `$GROWTH_ROOM_MB` sets the memory beyond that of an idle node, and `$GROWTH_ONLY` selects commands by their names.

use std::path::Path;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    Client, FREE_PORTS, MemoryCgroup, TestNode, program, temp_dir, text, wait_until, wire,
};

use crate::deployment::{LONG_TIMEOUT, MACHINE, save, wait_long};
use crate::support::memory::{IDLE_BYTES, wait_for_diagnosis};
use crate::support::reservations::{accept, is_oom};

const PIPELINE: usize = 200;

/// Commands that create the key `seed`, and one that makes each copy of it grow. `KEY` stands for that copy.
fn cases() -> Vec<(String, String)> {
    let repeated = |part: &dyn Fn(usize) -> String| (1..=600).map(part).collect::<String>();
    let (fields, ids) = (repeated(&|it| format!(" f{it}")), repeated(&|it| format!(" {it}-1")));
    // Together with its key, this value fills an allocator size class.
    let string = format!("SET seed {}", "v".repeat(33));
    let hash = format!("HSET seed{}", repeated(&|it| format!(" f{it} {it}")));
    let stream = format!("{}XGROUP CREATE seed g 0", repeated(&|it| format!("XADD seed {it}-1 f v;")));
    let long = "n".repeat(500);
    vec![
        (string.clone(), "EXPIRE KEY 86400".to_owned()),
        (string.clone(), "GETEX KEY EX 86400".to_owned()),
        (string, format!("RENAME KEY KEY:{long}")),
        (hash.clone(), format!("HEXPIRE KEY 86400 FIELDS 600{fields}")),
        (hash, format!("HGETEX KEY EX 86400 FIELDS 600{fields}")),
        ("SADD seed a b".to_owned(), format!("SMOVE KEY KEY:{long} a")),
        (stream.clone(), "XREADGROUP GROUP g c STREAMS KEY >".to_owned()),
        (stream.clone(), format!("XCLAIM KEY g c 0{ids} FORCE JUSTID")),
        (stream.clone(), format!("XNACK KEY g FAIL IDS 600{ids} FORCE")),
        (stream, format!("XAUTOCLAIM KEY g {} 0 0", long.repeat(30))),
    ]
}

/// Runs a command on `PIPELINE` keys from `first` on. Returns how many of them got `-OOM`.
fn run_on_keys(client: &mut Client, line: &str, first: usize) -> usize {
    let command = |key| wire(&Vec::from_iter(line.replace("KEY", &format!("session:{key:08}")).split(' ')));
    client.send((first..first + PIPELINE).flat_map(command).collect::<Vec<_>>());
    let replies: Vec<_> = (0..PIPELINE).map(|_| client.reply()).collect();
    for reply in &replies {
        assert!(is_oom(reply) || !matches!(reply, Frame::Error(_)), "{line:.40}: {}", text(reply));
    }
    replies.iter().filter(|reply| is_oom(reply)).count()
}

fn start(cgroup: &MemoryCgroup, directory: &Path, arguments: &[&str]) -> (TestNode, Client) {
    let mut command = cgroup.command(&program());
    command.current_dir(directory).args(arguments).args(FREE_PORTS).env("HYPERCACHE_VALUE_COMPRESSION", "no");
    let node = TestNode::spawn(&mut command);
    wait_long("the data is loaded", || node.get("/health/ready").status == 200);
    let client = node.client();
    client.set_timeout(LONG_TIMEOUT);
    (node, client)
}

fn grow_and_restart(arguments: &[&str], has_wal: bool) {
    let _machine = MACHINE.lock();
    let room: u64 = std::env::var("GROWTH_ROOM_MB").map_or(128, |megabytes| megabytes.parse().unwrap());
    let only = std::env::var("GROWTH_ONLY").ok();
    for (seed, line) in cases() {
        let name = line.split(' ').next().unwrap();
        if only.as_ref().is_some_and(|only| !only.split(',').any(|it| it == name)) {
            continue;
        }
        let (cgroup, directory) = (MemoryCgroup::create(), temp_dir());
        cgroup.set_limit(*IDLE_BYTES + (room << 20));
        let (mut node, mut client) = start(&cgroup, directory.path(), arguments);
        seed.split(';').for_each(|line| accept(&mut client, &Vec::from_iter(line.split(' '))));
        // Code that first runs on the full node would take the room that the command is to use up.
        wait_for_diagnosis(&node);
        let keys =
            (0..).step_by(PIPELINE).find(|first| run_on_keys(&mut client, "COPY seed KEY", *first) > 0);
        let keys = keys.unwrap();
        let refused: usize =
            (0..keys).step_by(PIPELINE).map(|first| run_on_keys(&mut client, &line, first)).sum();
        println!("{name}: {refused} of {keys} refused, at {} MiB", node.resident_bytes_max() >> 20);
        if !has_wal {
            save(&node);
        }
        let digest = client.text("DEBUG DIGEST");
        node.kill();
        let (_node, mut client) = start(&cgroup, directory.path(), arguments);
        wait_until("the node serves", || !client.text("DBSIZE").starts_with("LOADING"));
        assert_eq!(client.text("DEBUG DIGEST"), digest, "{name}");
        assert_eq!(cgroup.oom_kills(), 0, "{name}");
    }
}

#[test]
fn with_the_default_settings() {
    grow_and_restart(
        &["--persistence", "aof+snapshot", "--fsync", "always", "--enable-debug-command", "yes"],
        true,
    );
}

#[test]
fn as_redis_server_without_maxmemory() {
    grow_and_restart(&["redis-server", "--enable-debug-command", "yes"], false);
}
