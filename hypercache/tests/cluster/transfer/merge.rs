//! `restore --merge` and `import --merge`.

use std::sync::Arc;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    Cluster, Process, STABLE_LEADERS, TestNode, hypercache, temp_dir, text, wait_until,
};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::cluster::transfer::{fails, setting, succeeds, url};

const RACED_KEYS: usize = 3000;

/// Runs a test through a node that does not lead all keys.
fn on_cluster(is_sharded: bool, test: fn(&TestNode)) {
    let cluster = Cluster::builder().factor(2).sharded(is_sharded).yaml(STABLE_LEADERS).start();
    test(&cluster[(cluster.leader_of("default", 0) + 1) % cluster.size()]);
}

/// A directory with `all.hcb`.
fn archive(fill: impl FnOnce(&TestNode)) -> Arc<TempDir> {
    archive_of(TestNode::start(), fill)
}

fn archive_of(source: TestNode, fill: impl FnOnce(&TestNode)) -> Arc<TempDir> {
    let work = temp_dir();
    fill(&source);
    succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
    work
}

#[track_caller]
fn merge(work: &TempDir, target: &TestNode, flags: &str, expected: &str) {
    let output = succeeds(work.path(), format!("restore all.hcb {} --merge {flags}", url(target)).trim_end());
    assert!(output.contains(expected), "{output}");
}

fn selects_keeps_and_overwrites(target: &TestNode) {
    // The archive is an hour old, so `brief` has expired.
    let clock = crate::support::clock::Clock::new();
    clock.set(-3600);
    let work = archive_of(TestNode::start_with(|command| clock.attach(command)), |source| {
        let mut client = source.client();
        client.command(&["FUNCTION", "LOAD", crate::support::cluster::transfer::data::LIBRARY]);
        crate::support::cluster::transfer::data::run(
            &mut client,
            &["MSET user:1 file user:2 file other file", "SET brief 1 EX 1800"],
        );
        crate::support::cluster::transfer::data::run(
            &mut client,
            &["STORE CREATE pages", "SELECT pages", "SET user:3 file EX 12600"],
        );
    });
    let mut client = target.client();
    crate::support::cluster::transfer::data::run(&mut client, &["SET user:1 live", "SET own live"]);
    client.command(&[
        "FUNCTION",
        "LOAD",
        &crate::support::cluster::transfer::data::LIBRARY.replace("42", "43"),
    ]);
    fails(work.path(), &format!("restore all.hcb {}", url(target)), "use --merge");
    fails(
        work.path(),
        &format!("restore all.hcb {} --merge --store x", url(target)),
        "no store x; it has default, pages",
    );

    let counts = "keys: 1 added, 1 kept, 0 overwritten, 3 not selected, 0 expired";
    merge(&work, target, "--store 0 --match user:* --dry-run", &format!("would merge {counts}"));
    assert_eq!(client.text("DBSIZE"), "2");
    merge(&work, target, "--store default --match user:*", &format!("merged {counts}"));
    assert!(!client.text("STORE LIST").contains("pages"));
    merge(&work, target, "", "keys: 2 added, 2 kept, 0 overwritten, 0 not selected, 1 expired");
    let state = |client: &mut hypercache_test_support::Client| {
        ["GET user:1", "GET user:2", "GET own", "FCALL answer 1 k"].map(|line| client.text(line))
    };
    assert_eq!(state(&mut client), ["live", "file", "live", "43"]);
    crate::support::cluster::transfer::data::run(&mut client, &["DEL other"]);
    merge(
        &work,
        target,
        "--overwrite",
        "1 added, 0 kept, 3 overwritten, 0 not selected, 1 expired\nfunction libraries: 0 added, 0 kept, 1 overwritten",
    );
    assert_eq!(state(&mut client), ["file", "file", "live", "42"]);
    assert!(client.query("SELECT pages; TTL user:3").parse::<u32>().unwrap() > 8000);
}

/// Each key goes to whichever side writes it first, and a large value appears all at once.
fn races_with_a_writer(target: &TestNode) {
    let work = archive(|source| {
        let lines: Vec<_> = (0..RACED_KEYS).map(|number| format!("SET key:{number} file")).collect();
        crate::support::cluster::transfer::data::run(&mut source.client(), &lines);
        crate::transfer::large::grow(&mut source.client(), "RPUSH list $", 3);
    });
    let process = Process::spawn(
        hypercache(work.path()).args(format!("restore all.hcb --merge {}", url(target)).split(' ')),
    );
    let (mut client, mut won, mut next) = (target.client(), Vec::new(), 0);
    while process.exit_status().is_none() {
        if next < RACED_KEYS && client.run(&format!("SET key:{next} live NX")) != Frame::Null {
            won.push(next);
        }
        next += 1;
        assert!(["0", "192"].contains(&client.text("LLEN list").as_str()));
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    let expected = format!("keys: {} added, {} kept", RACED_KEYS + 1 - won.len(), won.len());
    assert!(process.stdout().contains(&expected), "{expected}: {}{}", process.stdout(), process.stderr());
    let lines: Vec<_> = (0..RACED_KEYS).map(|number| format!("GET key:{number}")).collect();
    for (number, value) in
        crate::support::cluster::transfer::data::run(&mut client, &lines).iter().enumerate()
    {
        assert_eq!(text(value), if won.contains(&number) { "live" } else { "file" });
    }
    crate::support::cluster::transfer::data::run(&mut client, &["RPUSH list more"]);
    merge(&work, target, "--match list", "0 added, 1 kept");
    assert_eq!(client.text("LLEN list"), "193");
    merge(&work, target, "--match list --overwrite", "0 added, 0 kept, 1 overwritten");
    assert_eq!(["LLEN list", "TTL list"].map(|line| client.text(line)), ["192", "-1"]);
    assert!(!client.text("KEYS *merge*").contains("merge"));
}

fn merges(target: &TestNode) {
    races_with_a_writer(target);
    crate::support::cluster::transfer::data::run(&mut target.client(), &["FLUSHALL"]);
    selects_keeps_and_overwrites(target);
}

#[test]
fn into_a_node() {
    merges(&TestNode::start());
}

#[test]
fn into_a_sharded_cluster() {
    on_cluster(true, merges);
}

#[test]
fn into_an_unsharded_cluster() {
    on_cluster(false, merges);
}

#[test]
fn large_values_of_every_type_arrive_whole() {
    let mut expected = Vec::new();
    let work = archive(|source| {
        let mut client = source.client();
        crate::transfer::large::fill(&mut client);
        expected = crate::transfer::large::content(source);
        crate::support::cluster::transfer::data::run(
            &mut client,
            &["STORE CREATE carts EVICTION session TTL 1h", "SELECT carts"],
        );
        crate::support::cluster::transfer::data::run(
            &mut client,
            &["SETRANGE u1:cart 3000000 x", "EXPIRE u1:cart 500"],
        );
    });
    let cluster = Cluster::builder().factor(1).yaml(STABLE_LEADERS).start();
    merge(&work, &cluster[0], "", "11 added");
    assert_eq!(crate::transfer::large::content(&cluster[1]), expected);
    let mut client = cluster[2].client();
    assert_eq!(
        ["DBSIZE", "SELECT carts; DBSIZE", "STRLEN u1:cart"].map(|it| client.query(it)),
        ["10", "1", "3000001"]
    );
    assert!((400..=500).contains(&client.text("TTL u1:cart").parse::<u32>().unwrap()));
}

#[test]
fn only_the_missing_keys_must_fit_and_nothing_is_evicted() {
    let fill = |node: &TestNode, prefix: &str, keys: usize| {
        // A merge that exceeds its limit would compress repetitive values instead of evicting.
        let word = |seed: usize| format!("{:016x}", xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes()));
        let value = |number: usize| (0..62).map(|at| word(number * 62 + at)).collect::<String>();
        let lines: Vec<_> =
            (0..keys).map(|number| format!("SET {prefix}:{number} {}", value(number))).collect();
        crate::support::cluster::transfer::data::run(&mut node.client(), &lines);
    };
    let work = archive(|source| fill(source, "key", 1200));
    let target =
        TestNode::configured("cache: {max_memory: 2MB, eviction_policy: lru, value_compression: no}");
    fill(&target, "own", 1000);
    fails(
        work.path(),
        &format!("restore all.hcb --merge {}", url(&target)),
        "cache.max_memory is 2MB. Nothing was changed",
    );
    assert_eq!(target.client().text("DBSIZE"), "1000");
    crate::support::cluster::transfer::data::run(&mut target.client(), &["FLUSHALL"]);
    fill(&target, "key", 1000);
    merge(&work, &target, "", "200 added, 1000 kept");
    merge(&work, &target, "--overwrite", "1200 overwritten");
    assert_eq!(setting(&target, "default", "evicted-keys"), "0");

    // The limit falls after the check, while the writes are paused.
    let mut client = target.client();
    crate::support::cluster::transfer::data::run(&mut client, &["FLUSHALL", "CLIENT PAUSE 60000 WRITE"]);
    let process = Process::spawn(
        hypercache(work.path()).args(format!("restore all.hcb --merge {}", url(&target)).split(' ')),
    );
    let starts = || target.lines("audit").iter().filter(|line| line["event.reason"] == "merge").count();
    wait_until("the third merge has started", || starts() == 3);
    crate::support::cluster::transfer::data::run(
        &mut client,
        &["CONFIG SET maxmemory 100kb", "CLIENT UNPAUSE"],
    );
    assert!(
        !process.wait_for_exit().success() && process.stderr().contains("has evicted"),
        "{}",
        process.stderr()
    );
}

#[test]
fn the_keys_of_a_stopped_node_are_added_to_a_running_cluster() {
    let work = temp_dir();
    let flags = "--persistence aof+snapshot --data-dir stopped";
    let mut node = TestNode::start_in(&work, |command| _ = command.args(flags.split(' ')));
    crate::support::cluster::transfer::data::run(
        &mut node.client(),
        &["MSET both node only node", "HSETEX h EX 9000 FIELDS 1 f v"],
    );
    node.signal(Signal::TERM);
    assert!(node.wait_for_exit().success());
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let mut client = cluster[0].client();
    crate::support::cluster::transfer::data::run(&mut client, &["SET both cluster"]);
    succeeds(work.path(), &format!("export node.rdb --server redis-8.8 {flags}"));
    fails(work.path(), "import node.rdb --merge", "--url");
    let output = succeeds(work.path(), &format!("import node.rdb --merge {}", url(&cluster[1])));
    assert!(output.contains("2 added, 1 kept"), "{output}");
    assert_eq!(["GET both", "GET only", "HGET h f"].map(|line| client.text(line)), ["cluster", "node", "v"]);
}

#[test]
fn a_target_that_follows_a_primary_is_refused_before_any_change() {
    let work = archive(|source| {
        drop(crate::support::cluster::transfer::data::run(
            &mut source.client(),
            &["STORE CREATE pages", "SET k 1"],
        ))
    });
    let (target, primary) = (TestNode::start(), hypercache_test_support::Port::reserve());
    let mut client = target.client();
    crate::support::cluster::transfer::data::run(
        &mut client,
        &[&format!("REPLICAOF 127.0.0.1 {}", primary.number())],
    );
    for flags in ["--replace", "--merge", "--merge --dry-run"] {
        fails(work.path(), &format!("restore all.hcb {} {flags}", url(&target)), "REPLICAOF NO ONE first");
    }
    assert!(!client.text("STORE LIST").contains("pages"));
}
