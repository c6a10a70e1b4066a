//! Backups to SeaweedFS.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test that called it")]

#[path = "../support/mod.rs"]
pub mod support;

mod proxy;
mod seaweed;

use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, UNIX_EPOCH};

use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    Client, Cluster, ClusterBuilder, Outcome, Port, Process, StopOnDrop, TIMEOUT, TestNode, poll, text,
    wait_for, wait_until,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::process::Signal;

use self::proxy::{Fault, Proxy};
use self::seaweed::{PLACE, SECRET, Seaweed, variables};
use crate::support::cluster::transfer::data::{DATABASES, image};
use crate::support::cluster::transfer::{assert_restored, url};
use crate::support::scheduled_backups::{info, logged, schedule, wait_for_failure};

/// Nodes that a busy machine makes neither fail over nor shed load.
fn patient() -> ClusterBuilder {
    Cluster::builder().yaml("{cluster: {election_timeout: 5s}, network: {max_queue_delay: 0}}")
}

/// 256 KB that do not compress.
fn noise(seed: u64) -> Vec<u8> {
    let mut value = vec![0; 256 << 10];
    StdRng::seed_from_u64(seed).fill(&mut value[..]);
    value
}

fn write_noise(client: &mut Client, megabytes: u64) {
    for number in 0..4 * megabytes {
        let reply =
            client.command_when_served(&[b"SET", format!("noise:{number}").as_bytes(), &noise(number)]);
        assert_eq!(text(&reply), "OK");
    }
}

/// Restores an archive that has only noise into a new node, and compares every key.
fn assert_has_noise(server: &Seaweed, archive: &str, megabytes: u64) {
    let target = TestNode::start();
    server.cli(&format!("restore {archive} {}", url(&target))).success();
    let mut client = target.client();
    assert_eq!(client.text("DBSIZE"), (4 * megabytes).to_string());
    for number in 0..4 * megabytes {
        assert!(client.run(&format!("GET noise:{number}")) == Frame::Bulk(noise(number).into()), "{number}");
    }
}

fn with_schedule(builder: ClusterBuilder, endpoint: std::net::SocketAddr, schedule: &str) -> ClusterBuilder {
    let builder = variables(endpoint).iter().fold(builder, |builder, (name, value)| builder.env(name, value));
    builder
        .env("HYPERCACHE_BACKUP_SCHEDULE", schedule)
        .env("HYPERCACHE_BACKUP_DESTINATION", PLACE)
        .env("HYPERCACHE_BACKUP_KEEP", "2")
}

fn count(cluster: &Cluster, event: &str) -> usize {
    cluster.running().map(|node| logged(node, event).len()).sum()
}

fn wait_for_new_backup(client: &mut Client) {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    let is_verified = || (info(client, "last_success_time").parse::<u64>().unwrap() > now).then_some(());
    // The running backup has to end first, and on a busy machine each can take more than a minute.
    poll(5 * TIMEOUT, is_verified).expect("no new backup was verified");
}

fn lose_all_nodes(is_sharded: bool) {
    let server = Seaweed::start();
    let files = server.authority.sign(&["node-1", "node-2", "node-3"]);
    let paths = [server.authority.file(), files.cert, files.key].map(|path| path.display().to_string());
    let builder = patient().factor(2).sharded(is_sharded).persistence("aof+snapshot");
    let builder = builder.flags(&["--tls-cluster", "true", "--tls-ca-cert-file", &paths[0]]);
    let builder = builder.flags(&["--tls-cert-file", &paths[1], "--tls-key-file", &paths[2]]);
    let mut cluster = with_schedule(builder, server.address(), "2s").start();
    let mut client = cluster[1].client();
    crate::support::cluster::transfer::data::fill(&mut client);
    write_noise(&mut client, 6);
    let expected = image(&mut client, &DATABASES);
    // No user is left who could read a key.
    crate::support::cluster::transfer::data::run(
        &mut client,
        &["ACL SETUSER default >password resetkeys -@all +info"],
    );
    (0..2).for_each(|_| wait_for_new_backup(&mut client));
    wait_until("retention has run", || server.archives().iter().filter(|it| it.0 == "verified").count() >= 2);
    cluster.kill_all();
    let before = server.archives();

    (0..3).for_each(|index| cluster.wipe(index));
    cluster.start_all();
    cluster.wait_until_settled();
    let finished = count(&cluster, "finished");
    wait_until("the empty cluster has rotated its archives", || count(&cluster, "finished") >= finished + 3);
    let after = server.archives();
    assert!(before.iter().all(|archive| after.contains(archive)), "{before:?} {after:?}");
    server.cli(&format!("restore {PLACE} --latest {}", url(&cluster[2]))).success();
    assert_restored(&cluster[0], &expected, "2");
}

#[test]
fn a_sharded_cluster_that_has_lost_all_nodes_is_restored() {
    lose_all_nodes(true);
}

#[test]
fn an_unsharded_cluster_that_has_lost_all_nodes_is_restored() {
    lose_all_nodes(false);
}

#[test]
fn the_subcommands_take_urls_and_explain_failures() {
    let (server, node, closed) = (Seaweed::start(), TestNode::start(), Port::reserve());
    write_noise(&mut node.client(), 11);
    let (archive, https) = (format!("{PLACE}/a+b%20ü.hcb"), format!("https://{}", server.tls_address()));
    let backup = format!("backup {archive} {}", url(&node));
    Outcome::of(
        server.command(&backup).env("AWS_ENDPOINT_URL", &https).env("AWS_CA_BUNDLE", server.authority.file()),
    )
    .success();
    assert_has_noise(&server, &archive, 11);
    assert!(
        server.cli(&format!("export dump.rdb --archive {archive}")).success().contains("exported 44 keys")
    );

    assert_eq!(node.query("SET later 1"), "OK");
    let (proxy, other) =
        (Proxy::start(server.address(), Fault::Cut), hypercache_fixtures::certificates::Authority::new());
    let refused = |command: &mut Command, reason: &str| {
        let error = Outcome::of(command).failure();
        assert!(error.contains(reason) && !error.contains(SECRET) && !error.contains("hunter2"), "{error}");
    };
    let with = |name: &str, value: &str, reason| refused(server.command(&backup).env(name, value), reason);
    with("AWS_SECRET_ACCESS_KEY", "hunter2", "check the S3 credentials");
    with("AWS_ACCESS_KEY_ID", "hunter2", "check the S3 credentials");
    with("AWS_ENDPOINT_URL", &format!("http://{}", closed.address()), "Connection refused");
    with("AWS_ENDPOINT_URL", &format!("http://{}", proxy.address), "cannot write the archive");
    refused(
        server.command(&backup).env("AWS_ENDPOINT_URL", &https).env("AWS_CA_BUNDLE", other.file()),
        "certificate",
    );
    refused(&mut server.command(&format!("backup s3://missing/a.hcb {}", url(&node))), "s3://missing/a.hcb");
    refused(&mut server.command("backup --list s3://missing"), "NoSuchBucket");
    refused(&mut server.command(&format!("backup {PLACE}/ {}", url(&node))), "must name an object");
    refused(&mut server.command(&format!("restore {PLACE}/none.hcb --verify-only")), "NoSuchKey");
    refused(
        &mut server.command(&format!("restore {PLACE} --latest --verify-only")),
        "no verified scheduled backup",
    );

    proxy.set(Fault::Stall);
    let stalled = Process::spawn(server.command(&backup).envs(variables(proxy.address)));
    proxy.wait_for_fault();
    assert_eq!(server.uploads(), 1);
    stalled.signal(Signal::INT);
    assert!(!stalled.wait_for_exit().success());
    wait_until("no parts are left", || server.uploads() == 0);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut impatient = server.command(&backup);
    impatient.envs(variables(silent.local_addr().unwrap())).env("HYPERCACHE_BACKUP_S3_TIMEOUT", "200ms");
    refused(&mut impatient, "timed out");
    assert_eq!(server.archives(), [("unknown".to_owned(), archive.clone())]);
    assert!(server.cli(&format!("restore {archive} --verify-only")).success().contains("44 keys"));
}

#[test]
fn a_disturbed_backup_leaves_nothing_behind_and_deletes_nothing() {
    let server = Seaweed::start();
    let proxy = Proxy::start(server.address(), Fault::None);
    let builder = with_schedule(patient().standalone(), proxy.address, "1s").persistence("aof_only");
    let mut nodes = builder.env("HYPERCACHE_BACKUP_KEEP", "1").start();
    write_noise(&mut nodes[0].client(), 11);
    wait_for_new_backup(&mut nodes[0].client());
    let verified = || server.archives().into_iter().filter(|it| it.0 == "verified").collect::<Vec<_>>();
    for (fault, reason) in [
        (Fault::Corrupt, "reading it back failed"),
        (Fault::Cut, "cannot write the archive"),
        (Fault::Stall, ""),
    ] {
        proxy.set(fault);
        proxy.wait_for_fault();
        let kept = verified();
        if fault == Fault::Stall {
            assert!(server.uploads() > 0);
            let memory = nodes[0].query("INFO memory");
            assert!(!memory.contains("mem_captures:0\r"), "{memory}");
            nodes.kill(0);
        } else {
            wait_for_failure(&nodes[0], reason);
            assert_eq!(nodes[0].query("DBSIZE"), "44");
        }
        assert!(!kept.is_empty() && verified() == kept, "{fault:?}");
    }
    proxy.set(Fault::None);
    nodes.configure(|builder| builder.env("HYPERCACHE_BACKUP_SCHEDULE", "5s"));
    nodes.start(0);
    wait_until("only the last archive is left", || server.uploads() == 0 && server.archives().len() == 1);
    nodes.stop(0);
    assert_has_noise(&server, &format!("{PLACE} --latest"), 11);
}

/// A cluster with data, whose first scheduled backup is stalled. Also returns the node that runs it.
fn stalled_cluster(proxy: &Proxy) -> (Cluster, usize) {
    let mut cluster = patient().faults().factor(3).persistence("aof_only").start();
    write_noise(&mut cluster[0].client(), 11);
    cluster.stop_all();
    cluster.configure(|builder| with_schedule(builder, proxy.address, "366d"));
    cluster.start_all();
    proxy.wait_for_fault();
    let runner = wait_for("a node runs the backup", || running(&cluster).first().copied());
    (cluster, runner)
}

fn running(cluster: &Cluster) -> Vec<usize> {
    let is_running = |index: &usize| info(&mut cluster[*index].client(), "in_progress") == "1";
    (0..3).filter(|index| cluster.is_running(*index)).filter(is_running).collect()
}

fn assert_one_backup(server: &Seaweed, cluster: &Cluster) {
    wait_until("the backup has finished", || count(cluster, "finished") == 1);
    let archives = server.archives();
    assert!(archives.len() == 1 && archives[0].0 == "verified" && server.uploads() == 0, "{archives:?}");
    assert_has_noise(server, &archives[0].1, 11);
    assert_eq!(count(cluster, "finished"), 1);
}

#[test]
fn another_node_repeats_the_backup_of_a_killed_one() {
    let server = Seaweed::start();
    let proxy = Proxy::start(server.address(), Fault::Stall);
    let (mut cluster, runner) = stalled_cluster(&proxy);
    cluster.kill(runner);
    proxy.set(Fault::None);
    assert_one_backup(&server, &cluster);
    cluster.start(runner);
    let last = |index: usize| info(&mut cluster[index].client(), "last_archive");
    wait_until("the node knows of the backup", || last(runner) == last((runner + 1) % 3));
    assert_eq!(count(&cluster, "finished"), 1);
}

#[test]
#[cfg(target_os = "linux")]
fn an_isolated_node_abandons_its_backup_and_does_not_compete_when_it_returns() {
    let server = Seaweed::start();
    let proxy = Proxy::start(server.address(), Fault::Stall);
    let (cluster, runner) = stalled_cluster(&proxy);
    assert_eq!(server.uploads(), 1);
    cluster.isolate(&[runner]);
    wait_until("only another node runs it", || matches!(running(&cluster)[..], [other] if other != runner));
    wait_until("the first has logged why", || !logged(&cluster[runner], "interrupted").is_empty());
    cluster.heal();
    cluster.wait_until_healthy();
    assert!(running(&cluster).len() <= 1);
    proxy.set(Fault::None);
    assert_one_backup(&server, &cluster);
}

#[test]
fn parts_are_replaced_when_a_partition_is_read_again() {
    let server = Seaweed::start();
    let proxy = Proxy::start(server.address(), Fault::Stall);
    let mut cluster = patient().factor(3).sharded(false).start();
    // More than the sockets between the leader and the subcommand can hold.
    write_noise(&mut cluster[0].client(), 40);
    let leader = cluster.leader_of("default", 0);
    let line = format!("backup {PLACE}/all.hcb {}", url(&cluster[(leader + 1) % 3]));
    let backup = Process::spawn(server.command(&line).envs(variables(proxy.address)));
    proxy.wait_for_fault();
    cluster.fail_over(leader);
    proxy.set(Fault::None);
    assert!(backup.wait_for_exit().success() && backup.stderr().contains("retrying"), "{}", backup.stderr());
    assert_has_noise(&server, &format!("{PLACE}/all.hcb"), 40);
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_cache_under_writes_is_backed_up_within_its_memory_limit() {
    const LIMIT_MB: u64 = 192;
    let server = Seaweed::start();
    let node = TestNode::start_with(|command| {
        schedule(command, "5s", PLACE);
        command.envs(variables(server.address())).env("HYPERCACHE_EVICTION_POLICY", "lru");
        command.env("HYPERCACHE_MEMORY_LIMIT", format!("{LIMIT_MB}MB")).env("HYPERCACHE_BACKUP_KEEP", "1");
    });
    write_noise(&mut node.client(), LIMIT_MB);
    let (keys, is_done) = (node.query("DBSIZE").parse::<u64>().unwrap(), AtomicBool::new(false));
    assert!(keys < 4 * LIMIT_MB, "the cache is not full");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = node.client();
            for number in (0..).take_while(|_| !is_done.load(SeqCst)) {
                let reply = client.command(&[b"SET", format!("new:{number}").as_bytes(), &noise(number)]);
                assert_eq!(text(&reply), "OK");
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        let _stop = StopOnDrop(&is_done);
        wait_for_new_backup(&mut node.client());
    });
    let saved: u64 = info(&mut node.client(), "last_keys").parse().unwrap();
    assert!(saved >= keys * 3 / 4, "{saved} of {keys} keys");
    assert!(node.resident_bytes_max() < LIMIT_MB << 20, "{} bytes", node.resident_bytes_max());
    assert_eq!(logged(&node, "failed").len(), 0);
}
