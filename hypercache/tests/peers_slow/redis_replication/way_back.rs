//! A replica gets what it can load. Otherwise it is refused with one error, and its retries cost no full sync.

use hypercache_command::propagate::is_verbatim;
use hypercache_command::spec::{Flags, Run};
use hypercache_command::table::table;
use hypercache_test_support::{REDIS_7, REDIS_8, Redis, TestNode, VALKEY, temp_dir, tool, wait_until};

use crate::support::import::run_all;
use crate::support::redis_replication::way_back::follow;
use crate::support::redis_replication::{info, replica_of};
use crate::support::telemetry::value_of;

/// Waits until the replica has been refused twice more, for this reason, which is logged once.
fn await_refusals(node: &TestNode, reason: &str) {
    let refusals = || value_of(&node.metrics(), "hypercache_redis_replica_refusals_total");
    wait_until("INFO has the reason", || info(&mut node.client(), "refused_replica0").contains(reason));
    let before = refusals();
    wait_until("the replica has asked again", || refusals() > before);
    let is_it = |line: &&serde_json::Value| {
        line["event.action"] == "redis-replica-refused" && line["error.message"].to_string().contains(reason)
    };
    wait_until("the refusal is logged", || node.lines("node").iter().any(|line| is_it(&line)));
    assert_eq!(node.lines("node").iter().filter(is_it).count(), 1);
}

mod against_redis {
    use super::*;

    #[test]
    fn only_commands_that_redis_7_has_are_sent_as_they_are() {
        let server = Redis::start(REDIS_7, &[]);
        let mut redis = server.client();
        for command in
            table().all().iter().filter(|it| it.spec.flags.has(Flags::WRITE) && is_verbatim(it.spec))
        {
            let is_known =
                redis.text(&format!("COMMAND INFO {}", command.name)).contains(&command.lower_name());
            assert!(is_known || !matches!(command.spec.run, Run::Data(_)), "{command:?}");
        }
    }

    #[test]
    fn what_a_replica_cannot_load_is_refused_once_and_it_keeps_its_data() {
        for (writes, reason) in [
            (&["JSON.SET secret $ 1"][..], "JSON documents are not sent"),
            (&["CMS.INITBYDIM secret 5 5"], "sketches"),
            (&["HSETEX secret EX 900 FIELDS 1 f v"], "hash field TTLs require"),
            (&["SELECT 4", "SET secret 1"], "higher index"),
        ] {
            let (server, node) = (Redis::start(REDIS_7, &["--databases", "4"]), TestNode::start());
            let mut replica = server.client();
            run_all(&mut node.client(), &["SET kept 1"]);
            let mut primary = follow(&mut replica, &node);
            run_all(&mut primary, writes);
            assert_eq!(primary.text("WAIT 1 50"), "0");
            await_refusals(&node, reason);
            assert_eq!([info(&mut primary, "sync_full"), replica.text("DBSIZE")], ["1", "1"]);
            assert!(server.log().contains(reason) && !primary.text("INFO replication").contains("secret"));
            run_all(&mut primary, &["DEL secret"]);
            wait_until("the replica is back", || primary.text("WAIT 1 50") == "1");
            assert_eq!(info(&mut primary, "refused_replica0"), "");
        }
    }

    #[test]
    fn a_replica_without_the_password_reconnects_once_per_second() {
        let (server, node) =
            (Redis::start(REDIS_7, &[]), TestNode::configured("security: { requirepass: s3cret }"));
        let began = std::time::Instant::now();
        replica_of(&mut server.client(), node.resp);
        let denials = || server.log().matches("aborted replication with an error: NOAUTH").count() as u64;
        wait_until("it has been denied twice", || denials() >= 2);
        assert!(denials() <= began.elapsed().as_secs());
    }

    #[test]
    fn a_read_extends_every_key_of_a_session_on_the_replica() {
        let node = TestNode::configured("stores: [{ name: default, eviction: session, default_ttl: 1h }]");
        let server = Redis::start(REDIS_7, &[]);
        let mut replica = server.client();
        run_all(&mut node.client(), &["SET s:old 1"]);
        let mut primary = follow(&mut replica, &node);
        for line in [
            "HSET s:new f v",
            "GET s:old",
            "MSET s:old 2",
            "EXPIRE s:new 60",
            "HGET s:new f",
            "PERSIST s:old",
        ] {
            let before = primary.text("PTTL s:old");
            wait_until("the clock has advanced", || primary.text("PTTL s:old") != before);
            run_all(&mut primary, &[line]);
            let deadline = primary.text("PEXPIRETIME s:old");
            wait_until(line, || {
                ["s:old", "s:new"].iter().all(|key| replica.text(&format!("PEXPIRETIME {key}")) == deadline)
            });
        }
    }
}

mod against_redis_8 {
    use super::*;

    #[test]
    fn a_replica_with_a_password_gets_field_ttls() {
        let (server, node) = (Redis::start(REDIS_8, &["--requirepass", "secret"]), TestNode::start());
        let mut replica = server.client();
        run_all(&mut replica, &["AUTH secret"]);
        let mut primary = follow(&mut replica, &node);
        run_all(&mut primary, &["HSETEX h EX 900 FIELDS 1 f v"]);
        let line = "HPEXPIRETIME h FIELDS 1 f";
        wait_until("the TTL has arrived", || replica.text(line) == primary.text(line));
    }
}

mod against_valkey {
    use super::*;

    #[test]
    fn valkey_loads_a_backup_with_field_ttls() {
        let (node, directory) = (TestNode::start(), temp_dir());
        let mut client = node.client();
        run_all(&mut client, &["HSETEX h EX 900 FIELDS 1 f v", "CONFIG SET redis-replica-server valkey-9"]);
        let mut backup = tool("redis-cli");
        backup.args(["-p", &node.resp.port().to_string(), "--rdb"]).arg(directory.path().join("dump.rdb"));
        assert!(backup.output().unwrap().status.success());
        let (restored, line) = (Redis::start_in(VALKEY, &directory, &[]), "HPEXPIRETIME h FIELDS 1 f");
        assert_eq!(restored.client().text(line), client.text(line));
    }
}
