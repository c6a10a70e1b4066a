//! Backups under load and during failures, and restores that must be refused.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use hypercache_test_support::{
    Client, Cluster, Process, TestNode, hypercache, temp_dir, text, wait_for, wait_until, wire,
};
use rustix::process::Signal;

use crate::support::cluster::transfer::data::{assert_same, image};
use crate::support::cluster::transfer::{fails, run_cli, succeeds, url};

/// Pairs of counters, each in one partition.
const PAIRS: usize = 32;

/// Writes about `count` kilobytes that do not compress well.
fn fill_bulk(node: &TestNode, count: usize) {
    let value = |number: usize| {
        let word = |at: usize| xxhash_rust::xxh3::xxh3_64(&(number * 64 + at).to_le_bytes());
        (0..64).map(|at| format!("{:016x}", word(at))).collect::<String>()
    };
    let lines: Vec<String> =
        (0..count).map(|number| format!("SET bulk:{number} {}", value(number))).collect();
    crate::support::cluster::transfer::data::run(&mut node.client(), &lines);
}

fn files(directory: &Path) -> Vec<String> {
    let name = |entry: std::io::Result<std::fs::DirEntry>| entry.unwrap().file_name().into_string().unwrap();
    std::fs::read_dir(directory).unwrap().map(name).collect()
}

#[test]
fn a_backup_under_write_load_survives_a_leader_crash() {
    let (work, mut source) = (temp_dir(), Cluster::builder().factor(2).start());
    crate::support::cluster::transfer::data::fill_common(&mut source[0].client(), 1, 7);
    let expected = image(&mut source[0].client(), &[1]);
    fill_bulk(&source[0], 1000);
    source.wait_until_in_sync();
    let (is_over, rounds) = (AtomicBool::new(false), AtomicU64::new(0));
    let (entry, address) = (url(&source[0]), source[0].resp);
    let acknowledged = std::thread::scope(|scope| {
        scope.spawn(|| {
            let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
            while !is_over.load(Relaxed) && std::time::Instant::now() < deadline {
                let (mut client, round) = (Client::connect(address), rounds.load(Relaxed) + 1);
                let is_acknowledged = (0..PAIRS).all(|pair| {
                    let line = format!("MSET {{{pair}}}:a {round} {{{pair}}}:b {round}");
                    client.try_send(&wire(&line.split(' ').collect::<Vec<_>>()))
                        && client.try_reply().is_some_and(|reply| text(&reply) == "OK")
                });
                rounds.fetch_add(is_acknowledged.into(), Relaxed);
            }
        });
        let acknowledged =
            wait_for("writes are acknowledged", || Some(rounds.load(Relaxed)).filter(|n| *n > 2));
        let backup = scope.spawn(|| run_cli(work.path(), &format!("backup live.hcb {entry}")));
        // The first partitions have arrived, and the rest are still to come.
        while !backup.is_finished() {
            let size = |name: &String| std::fs::metadata(work.path().join(name)).map_or(0, |file| file.len());
            if files(work.path()).iter().any(|name| size(name) > 100_000) {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        source[1].signal(Signal::KILL);
        let (success, output) = backup.join().unwrap();
        is_over.store(true, Relaxed);
        assert!(success, "{output}");
        println!("{output}");
        acknowledged
    });
    source[1].wait_for_exit();
    let target = TestNode::start();
    succeeds(work.path(), &format!("restore live.hcb {}", url(&target)));
    assert_same(&image(&mut target.client(), &[1]), &expected);
    let mut client = target.client();
    assert_eq!(client.text("DBSIZE"), (1000 + 2 * PAIRS).to_string());
    for pair in 0..PAIRS {
        let [a, b] = ["a", "b"].map(|half| client.text(&format!("GET {{{pair}}}:{half}")));
        assert_eq!(a, b, "pair {pair} is not from one point in time");
        assert!(a.parse::<u64>().unwrap() >= acknowledged, "pair {pair} lacks an acknowledged write");
    }
}

#[test]
fn a_partition_without_a_leader_fails_the_backup_and_keeps_the_previous_archive() {
    let work = temp_dir();
    let mut cluster = Cluster::builder().yaml("cluster: {partitions: 4}").start();
    // Each partition needs several pages.
    fill_bulk(&cluster[0], 6000);
    let backup = format!("backup all.hcb --wait 1s {}", url(&cluster[0]));
    assert!(succeeds(work.path(), &backup).contains("6000 keys"));
    let previous = std::fs::read(work.path().join("all.hcb")).unwrap();
    // With four partitions, one of the three nodes may lead none.
    let partitions = cluster[0].status()["partitions"].take();
    let leads = |name: &str| partitions.as_array().unwrap().iter().any(|it| it["leader"] == name);
    let victim = &mut cluster[if leads("node-3") { 2 } else { 1 }];
    victim.kill();
    fails(work.path(), &backup, "has no leader");
    assert_eq!(files(work.path()), ["all.hcb"]);
    assert!(std::fs::read(work.path().join("all.hcb")).unwrap() == previous);
}

#[test]
fn a_restore_that_cannot_work_changes_nothing() {
    let (work, source) = (temp_dir(), TestNode::start());
    let place = work.path();
    crate::support::cluster::transfer::data::fill(&mut source.client());
    fill_bulk(&source, 3000);
    succeeds(place, &format!("backup good.hcb {}", url(&source)));
    succeeds(place, "restore good.hcb --verify-only");
    let good = std::fs::read(place.join("good.hcb")).unwrap();
    let mut flipped = good.clone();
    // This byte is in the last key frame's checksum. A flipped length would be reported as a truncation.
    flipped[good.len() - 18] ^= 1;
    std::fs::write(place.join("flipped.hcb"), flipped).unwrap();
    std::fs::write(place.join("cut.hcb"), &good[..good.len() - 17]).unwrap();
    for (configuration, archive, reason) in [
        ("{}", "flipped.hcb", "corrupt"),
        ("{}", "cut.hcb", "truncated"),
        ("cache: {max_memory: 2MB, value_compression: no}", "good.hcb", "more than the capacity of 2 MB"),
        ("cache: {max_memory: 52MB, value_compression: no}", "good.hcb", "the shared memory"),
        ("stores: [{name: default, max_memory: 1MB, eviction: lru}]", "good.hcb", "of store default is 1MB"),
        ("stores: [{name: default}, {name: db1}, {name: sessions}]", "good.hcb", "session eviction"),
    ] {
        let target = TestNode::configured(configuration);
        let mut client = target.client();
        assert_eq!(client.text("SET precious 1"), "OK");
        fails(place, &format!("restore {archive} --replace {}", url(&target)), reason);
        assert_eq!(
            (client.text("DBSIZE"), client.text("GET precious")),
            ("1".into(), "1".into()),
            "{reason}"
        );
        assert!(!client.text("STORE LIST").contains("pages"), "{reason}");
    }

    // The node itself refuses these, and drops the stores that it has already created.
    let target = TestNode::configured("persistence: {enabled: false}");
    let mut client = target.client();
    crate::support::cluster::transfer::data::pipeline(
        &mut client,
        &[vec!["FUNCTION", "LOAD", &crate::support::cluster::transfer::data::LIBRARY.replace("42", "7")]],
    );
    fails(place, &format!("restore good.hcb {}", url(&target)), "already exists");
    crate::support::cluster::transfer::data::run(
        &mut source.client(),
        &["STORE ALTER 9 PERSISTENCE aof_only"],
    );
    succeeds(place, &format!("backup good.hcb {}", url(&source)));
    assert_eq!(client.text("SET precious 1"), "OK");
    fails(place, &format!("restore good.hcb --replace {}", url(&target)), "cannot create store db9");
    assert_eq!((client.text("GET precious"), client.text("FCALL answer 0")), ("1".into(), "7".into()));
    let stores = client.text("STORE LIST");
    assert!(["pages", "db1", "db9"].iter().all(|name| !stores.contains(name)), "{stores}");
}

#[test]
fn an_image_keeps_its_moment_while_the_reader_waits() {
    use std::io::{Read as _, Write as _};

    use hypercache_persistence_files::backup::frame::{Decoder, FrameError, KeyBlock, Kind};

    // These keys take more space than the backup's pages and the socket buffers hold.
    const KEYS: usize = 24_000;
    let node = TestNode::start();
    let mut client = node.client();
    crate::support::cluster::transfer::data::run(&mut client, &["SELECT 1", "SET other 1", "SELECT 0"]);
    fill_bulk(&node, KEYS);
    // With HTTP/1.0 the body is not chunked.
    let mut socket = std::net::TcpStream::connect(node.http).unwrap();
    socket.write_all(b"GET /api/admin/partition?group=1&number=0 HTTP/1.0\r\n\r\n").unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        socket.read_exact(&mut byte).unwrap();
        head.extend(byte);
    }
    let second = node.get("/api/admin/partition?group=1&number=0").status;
    assert_eq!(second, 409, "the first capture must still be in progress");
    let deletions: Vec<String> = (0..KEYS).step_by(10).map(|number| format!("DEL bulk:{number}")).collect();
    crate::support::cluster::transfer::data::run(&mut client, &deletions);
    crate::support::cluster::transfer::data::run(&mut client, &["SET late 1", "SWAPDB 0 1", "FLUSHDB"]);
    let (mut decoder, mut counts) = (Decoder::default(), [0, 0]);
    while let (Kind::Keys, payload) = decoder.read(&mut socket).unwrap() {
        let block = KeyBlock::parse(payload).unwrap();
        let count = |key: hypercache_persistence_files::backup::Key<'_>| {
            assert_eq!(key.name.starts_with(b"bulk:"), block.store == 0);
            counts[block.store as usize] += 1;
            Ok::<_, FrameError>(())
        };
        block.for_each(count).unwrap();
    }
    assert_eq!(counts, [KEYS, 1]);
}

#[test]
fn a_document_that_the_target_cannot_decode_is_refused_before_any_change() {
    let (work, source) = (temp_dir(), TestNode::start());
    let (mut client, item) = (source.client(), format!("\"{}\"", "x".repeat(1 << 20)));
    assert_eq!(client.text("JSON.SET doc . []"), "OK");
    for length in 1..=32 {
        assert_eq!(text(&client.command(&["JSON.ARRAPPEND", "doc", ".", &item])), length.to_string());
    }
    succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
    let target = TestNode::configured("node: {memory_limit: 128MB}\ncache: {max_memory: 0}");
    assert_eq!(target.query("SET doc precious"), "OK");
    fails(work.path(), &format!("restore all.hcb --replace {}", url(&target)), "key \"doc\" needs about ");
    assert_eq!(target.query("GET doc"), "precious");
}

#[test]
fn a_restore_completes_although_its_estimate_was_too_low() {
    let (work, source) = (temp_dir(), TestNode::start());
    let lines: Vec<String> = (0..3000).map(|number| format!("SET key:{number} 1")).collect();
    crate::support::cluster::transfer::data::run(&mut source.client(), &lines);
    succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
    // The estimate leaves out the empty slots of the hash tables, so a limit just above it passes the check.
    let tiny = TestNode::configured("stores: [{name: default, max_memory: 64KB}]");
    let (_, output) = run_cli(work.path(), &format!("restore all.hcb {}", url(&tiny)));
    let estimate = output.split("at least ").nth(1).and_then(|rest| rest.split(',').next()).expect(&output);
    for policy in ["lru", "none"] {
        assert_eq!(source.query(&format!("STORE ALTER default EVICTION {policy}")), "OK");
        succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
        let stores = format!("stores: [{{name: default, max_memory: {estimate}, eviction: {policy}}}]");
        let target = TestNode::configured(&stores);
        let output = succeeds(work.path(), &format!("restore all.hcb {}", url(&target)));
        assert!(output.contains("but max_memory of store default is"), "{output}");
        assert_eq!(target.query("DBSIZE"), "3000");
        // The node already holds this excess, so a restore of the same backup is accepted. Other writes are subject to
        // the limit.
        succeeds(work.path(), &format!("restore all.hcb --replace {}", url(&target)));
        assert_eq!(target.query("SET more 1").starts_with("OOM"), policy == "none");
        wait_until("the excess is evicted", || {
            policy == "none" || target.query("DBSIZE").parse::<u32>().unwrap() < 3000
        });
    }
}

#[test]
fn evicted_or_refused_keys_fail_a_restore() {
    let (work, source) = (temp_dir(), TestNode::start());
    fill_bulk(&source, 1000);
    for (policy, reason) in [("lru", "has evicted"), ("none", "HTTP 507")] {
        assert_eq!(source.query(&format!("STORE ALTER default EVICTION {policy}")), "OK");
        succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
        let target =
            TestNode::configured(&format!("cache: {{eviction_policy: {policy}, value_compression: no}}"));
        // The limit falls after the check, while the writes are paused.
        let mut client = target.client();
        crate::support::cluster::transfer::data::run(&mut client, &["CLIENT PAUSE 60000 WRITE"]);
        let line = format!("restore all.hcb --wait 1s {}", url(&target));
        let process = Process::spawn(hypercache(work.path()).args(line.split(' ')));
        wait_until("the restore has started", || {
            target.lines("audit").iter().any(|line| line["event.reason"] == "empty_target")
        });
        crate::support::cluster::transfer::data::run(
            &mut client,
            &["CONFIG SET maxmemory 100kb", "CLIENT UNPAUSE"],
        );
        assert!(
            !process.wait_for_exit().success() && process.stderr().contains(reason),
            "{}",
            process.stderr()
        );
    }
}

#[test]
fn only_an_unrestricted_user_can_back_up_and_restore_also_over_tls() {
    let work = temp_dir();
    let place = work.path();
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(place.join("cert.pem"), identity.cert.pem()).unwrap();
    std::fs::write(place.join("key.pem"), identity.signing_key.serialize_pem()).unwrap();
    std::fs::write(place.join("password"), "secret\n").unwrap();
    let node = TestNode::start_in(&work, |command| {
        command.args([
            "--requirepass-file",
            "password",
            "--tls-cert-file",
            "cert.pem",
            "--tls-key-file",
            "key.pem",
        ]);
    });
    crate::support::cluster::transfer::data::run(
        &mut node.client(),
        &["AUTH secret", "SET a 1", "ACL SETUSER app on >secret +@all ~app:*"],
    );
    let https = format!("all.hcb --url https://{}", node.http);
    fails(place, &format!("backup {https} --password-file password"), "TLS");
    fails(place, &format!("backup {https} --cacert cert.pem"), "authentication failed");
    let admin = format!("{https} --cacert cert.pem --password-file password");
    fails(place, &format!("backup {admin} --user app"), "without restrictions");
    assert!(succeeds(place, &format!("backup {admin}")).contains("1 keys"));
    succeeds(place, &format!("restore {admin} --replace"));
    for (method, path) in
        [("GET", "partition?group=1&number=0"), ("POST", "restore"), ("POST", "restore/keys")]
    {
        let response =
            node.request(method, &format!("/api/admin/{path}")).basic_auth("app", "secret").send().text();
        assert!(response.contains("NOPERM"), "{path}: {response}");
    }
}
