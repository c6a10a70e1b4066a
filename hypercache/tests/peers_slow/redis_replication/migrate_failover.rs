//! Sentinel fails the source over at each stage of `hypercache migrate`, under load.

use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    Client, Process, REDIS_8, Redis, RedisKind, Sentinel, TestNode, VALKEY, wait_until, wire,
};
use rustix::process::Signal;

use super::LIBRARY;
use crate::redis_replication::against_redis::migrate_tool::{calls, expect};
use crate::support::import::image::assert_same;
use crate::support::import::load::Load;
use crate::support::import::run_all;
use crate::support::redis_replication::migrate_tool::{finish, migrate, spawn};
use crate::support::redis_replication::{catch_up, info, replica_of, seed, start_cluster};

/// Keys in a database that the load does not use. They make each stage last.
const FILLER_KEYS: usize = 2000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Preflight,
    Sync,
    Comparison,
    Following,
    CutOver,
    ScanPass,
}

#[derive(Debug, Clone, Copy)]
enum Target {
    Node,
    Sharded,
    Unsharded,
}

/// A primary, its replica and their Sentinel.
struct Service {
    /// Dropped first, so that it never reconfigures another test's server on a reused port.
    sentinel: Sentinel,
    primary: Redis,
    replica: Redis,
    writer: Client,
    load: Load,
}

impl Service {
    fn start(kind: RedisKind) -> Self {
        let [primary, replica] = [(); 2].map(|()| Redis::start(kind, &["--enable-debug-command", "yes"]));
        let (mut writer, mut load) = (primary.client(), Load::new(kind, seed()));
        run_all(&mut writer, &["SELECT 3", &format!("DEBUG POPULATE {FILLER_KEYS}")]);
        writer.command(&["FUNCTION", "LOAD", LIBRARY]);
        load.run(&mut writer);
        replica_of(&mut replica.client(), primary.address);
        catch_up(&mut replica.client(), &mut writer);
        let sentinel = Sentinel::start(kind, primary.address, &[]);
        sentinel.wait_for_event("+slave", replica.address);
        Self { primary, replica, sentinel, writer, load }
    }

    /// The first Sentinel in it is down.
    fn url(&self, down: &hypercache_test_support::Port) -> String {
        format!("redis+sentinel://{},{}/{}", down.address(), self.sentinel.address, Sentinel::NAME)
    }

    fn write_until(&mut self, what: &str, mut holds: impl FnMut(&mut Client) -> bool) {
        let slows_at = std::time::Instant::now() + Duration::from_secs(10);
        wait_until(what, || {
            self.load.run_bursts(&mut self.writer, 1);
            // A debug build must be able to keep up, and a target on a busy machine to catch up.
            std::thread::sleep(Duration::from_millis(20) + slows_at.elapsed() / 10);
            holds(&mut self.writer)
        });
    }

    /// Kills the primary, and calls `while_down` before Sentinel reacts.
    fn fail_over(&mut self, while_down: impl FnOnce()) {
        self.primary.kill();
        while_down();
        std::mem::swap(&mut self.primary, &mut self.replica);
        self.sentinel.expect_failure();
        self.sentinel.wait_for_switch(self.primary.address);
        self.writer = self.primary.client();
    }

    /// Runs the load until the command is at a stage.
    fn await_stage(&mut self, stage: Stage, process: &Process, target: &mut Client) {
        match stage {
            Stage::Preflight => self.write_until("the preflight runs", |source| calls(source, "scan") > 0),
            Stage::Sync => self.write_until("the sync runs", |_| info(target, "master_link_state") == "sync"),
            Stage::Comparison => {
                self.write_until("keys are compared", |source| calls(source, "pexpiretime") > 100)
            }
            Stage::ScanPass => self.write_until("a pass has ended", |_| process.stdout().contains("pass 1")),
            Stage::Following | Stage::CutOver => {
                self.write_until("it has ended", |_| process.exit_status().is_some())
            }
        }
    }
}

fn run(kind: RedisKind, target: Target, stage: Stage) {
    println!("{kind:?}, {target:?}, {stage:?}");
    let (cluster, node);
    let target: &TestNode = if let Target::Node = target {
        node = TestNode::start();
        &node
    } else {
        cluster = start_cluster(matches!(target, Target::Sharded));
        &cluster[(cluster.leader_of("default", 0) + 1) % cluster.size()]
    };
    let mut service = Service::start(kind);
    let down = hypercache_test_support::Port::reserve();
    let url = service.url(&down);
    if stage == Stage::Sync {
        run_all(&mut service.writer, &["CONFIG SET rdb-key-save-delay 20000 rdbcompression no"]);
    }
    let mut process =
        spawn(&url, target.resp, if stage == Stage::ScanPass { &["--method", "scan"] } else { &[] });
    service.await_stage(stage, &process, &mut target.client());
    if stage == Stage::CutOver {
        expect(finish(&process), 0, "the target follows the source");
        let before = calls(&mut service.writer, "dump");
        process = spawn(&url, target.resp, &["--cut-over"]);
        wait_until("the cut-over compares keys", || calls(&mut service.writer, "dump") > before);
    }
    service.fail_over(|| {
        if stage == Stage::ScanPass {
            // Otherwise it could find the new primary idle, and finish before the last writes.
            wait_until("it has lost the source", || process.stderr().contains("retrying"));
            process.signal(Signal::STOP);
        }
    });
    match stage {
        Stage::CutOver => {}
        Stage::ScanPass => {
            service.load.run_bursts(&mut service.writer, 30);
            process.signal(Signal::CONT);
        }
        _ => service.write_until("it has ended", |_| process.exit_status().is_some()),
    }
    let (code, output) = finish(&process);
    println!("{output}");
    assert_eq!(code, 0);
    assert!(output.contains("retrying") || !matches!(stage, Stage::Sync | Stage::ScanPass));
    if !matches!(stage, Stage::CutOver | Stage::ScanPass) {
        service.load.run_bursts(&mut service.writer, 30);
        expect(migrate(&url, target.resp, &["--cut-over"]), 0, "the target accepts writes");
    }
    // Sentinel disconnects the clients of a replica that it reconfigures.
    let mut client = target.client();
    crate::redis_replication::follow::assert_same(
        kind,
        "migrated",
        &mut client,
        &crate::support::import::image::image(&mut service.writer),
    );
    assert_filler(&mut client);
    run_all(&mut client, &["SET own 1"]);
}

fn assert_filler(client: &mut Client) {
    assert_eq!(client.query("SELECT 3; DBSIZE"), FILLER_KEYS.to_string());
    for first in (0..FILLER_KEYS).step_by(500) {
        let numbers = first..first + 500;
        client.send(
            numbers.clone().flat_map(|number| wire(&["GET", &format!("key:{number}")])).collect::<Vec<_>>(),
        );
        numbers.for_each(|number| assert_eq!(client.reply(), Frame::Bulk(format!("value:{number}").into())));
    }
}

fn run_all_stages(kind: RedisKind, target: Target) {
    use Stage::*;
    for stage in [Preflight, Sync, Comparison, Following, CutOver, ScanPass] {
        run(kind, target, stage);
    }
}

mod against_redis_8 {
    use super::*;

    #[test]
    fn in_the_preflight() {
        run(REDIS_8, Target::Node, Stage::Preflight);
    }

    #[test]
    fn in_the_comparison() {
        run(REDIS_8, Target::Unsharded, Stage::Comparison);
    }

    #[test]
    fn in_a_scan_pass() {
        run(REDIS_8, Target::Sharded, Stage::ScanPass);
    }

    #[test]
    #[ignore = "the suite endurance runs it"]
    fn at_every_stage_into_every_target() {
        [Target::Node, Target::Sharded, Target::Unsharded]
            .into_iter()
            .for_each(|it| run_all_stages(REDIS_8, it));
    }

    #[test]
    fn sentinels_have_their_own_credentials() {
        let (source, node) = (Redis::start(REDIS_8, &["--requirepass", "data"]), TestNode::start());
        let sentinel = Sentinel::start(REDIS_8, source.address, &["auth-pass data"]);
        run_all(
            &mut sentinel.client(),
            &["ACL SETUSER ops on >watch +@all", "ACL SETUSER default resetpass >other"],
        );
        let directory = hypercache_test_support::temp_dir();
        let file = directory.path().join("password");
        std::fs::write(&file, "watch\n").unwrap();
        let flags = [
            "--accept-loss=access",
            "--sentinel-user",
            "ops",
            "--sentinel-password-file",
            file.to_str().unwrap(),
        ];
        let url = |service| format!("redis+sentinel://:data@{}/{service}", sentinel.address);
        expect(migrate(url(Sentinel::NAME), node.resp, &[]), 1, "--sentinel-password-file");
        expect(migrate(url("other"), node.resp, &flags), 1, "does not monitor other");
        expect(
            migrate(format!("ops:watch@{}", sentinel.address), node.resp, &[]),
            1,
            "use redis+sentinel://",
        );
        expect(migrate(url(Sentinel::NAME), node.resp, &flags), 0, "the target follows the source");
    }

    #[test]
    fn the_comparison_leaves_access_counters_alone_and_reads_field_ttls() {
        let (source, node) =
            (Redis::start(REDIS_8, &["--maxmemory-policy", "allkeys-lfu"]), TestNode::start());
        let mut primary = source.client();
        primary.command(&[
            "EVAL",
            "for i=1,600 do redis.call('hset','large',i,string.rep('x',5000)) end",
            "0",
        ]);
        run_all(
            &mut primary,
            &[
                "HPEXPIRE large 9000000 FIELDS 2 7 500",
                "CONFIG SET lfu-log-factor 0 lfu-decay-time 0",
                "SET k 1",
            ],
        );
        let before = primary.text("OBJECT FREQ k");
        expect(migrate(source.address, node.resp, &["--method", "scan"]), 0, "all 2 keys are equal");
        assert_eq!(primary.text("OBJECT FREQ k"), before);
        assert_same("copied", &mut node.client(), &crate::support::import::image::image(&mut primary));
    }
}

mod against_valkey {
    use super::*;

    #[test]
    fn in_the_sync() {
        run(VALKEY, Target::Sharded, Stage::Sync);
    }

    #[test]
    fn while_the_target_follows() {
        run(VALKEY, Target::Node, Stage::Following);
    }

    #[test]
    fn in_the_cut_over() {
        run(VALKEY, Target::Node, Stage::CutOver);
    }

    #[test]
    #[ignore = "the suite endurance runs it"]
    fn at_every_stage_into_every_target() {
        [Target::Node, Target::Sharded, Target::Unsharded]
            .into_iter()
            .for_each(|it| run_all_stages(VALKEY, it));
    }
}
