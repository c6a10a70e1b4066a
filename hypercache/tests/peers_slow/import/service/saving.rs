//! `SAVE`, `BGSAVE` and `SHUTDOWN SAVE` write the RDB file, and later starts recognize it.

use std::fs;
use std::path::Path;

use hypercache_test_support::{Client, REDIS_7, REDIS_8, Redis, RedisKind, VALKEY, temp_dir};

use crate::import::service::real_servers::{AOF, NAMED_RDB, RDB, serve_with};
use crate::support::import::image::{assert_same, image};
use crate::support::import::service::real_servers::{Left, write_keys};
use crate::support::import::service::saving::background_save;
use crate::support::import::service::{Service, info};
use crate::support::import::{assert_exit, run_all};

/// A Redis that has loaded the file at the path that `CONFIG GET` reports.
fn load_backup(kind: RedisKind, client: &mut Client) -> Redis {
    let [directory, name] = ["dir", "dbfilename"].map(|parameter| {
        client.query(&format!("CONFIG GET {parameter}")).split_once('\n').unwrap().1.to_owned()
    });
    let backup = temp_dir();
    fs::copy(Path::new(&directory).join(name), backup.path().join("dump.rdb")).unwrap();
    Redis::start_in(kind, &backup, &[])
}

/// Replaces Redis with a node, runs a backup job, and goes back to Redis.
fn back_up_and_go_back(kind: RedisKind, arguments: &'static str) {
    let service = Service::new(arguments);
    service.fill(kind, Left::Files);
    let mut node = service.start();
    let mut client = node.client();
    write_keys(&mut client, 2);
    // These values are large enough to be written without a copy.
    let fill = "for i = 1, 700 do local v = string.rep('v', 1000) .. i; redis.call('APPEND', 'big-text', v); \
                redis.call('RPUSH', 'big-list', v); redis.call('SADD', 'big-set', v); \
                redis.call('HSET', 'big-hash', i, v); redis.call('ZADD', 'big-zset', i, v); \
                redis.call('XADD', 'big-stream', i .. '-1', 'f', v) end return 1";
    assert_eq!(hypercache_test_support::text(&client.command(&["EVAL", fill, "0"])), "1");
    assert_eq!(background_save(&mut client), "ok");
    assert_same("backup", &mut load_backup(kind, &mut client).client(), &image(&mut client));
    client.query("DEL big-text big-list big-set big-hash big-zset big-stream");
    write_keys(&mut client, 3);
    let keys = image(&mut client);
    node.stop();
    let copy = service.copy();
    assert_exit(&copy.go_back("yes"), 0, "Redis can start");
    let keys = serve_with(kind, &copy, "gone back", &keys, 4);
    assert_same("imported again", &mut copy.start().client(), &keys);
}

mod against_redis {
    use super::*;

    #[test]
    fn a_backup_job_gets_a_fresh_file() {
        [RDB, NAMED_RDB, AOF].into_iter().for_each(|arguments| back_up_and_go_back(REDIS_7, arguments));
    }

    #[test]
    fn what_redis_cannot_load_is_reported() {
        let service = Service::new(RDB);
        let keys = service.fill(REDIS_7, Left::Files);
        let mut node = service.start();
        let mut client = node.client();
        run_all(&mut client, &["HSETEX timed EX 86400 FIELDS 1 f v", "BF.ADD filter a"]);
        let reply = client.text("SAVE");
        for expected in ["without 2 items", "\"timed\"", "\"filter\""] {
            assert!(reply.contains(expected), "{reply}");
        }
        assert_eq!(background_save(&mut client), "err");
        assert_eq!(info(&mut client, "rdb_last_save_skipped_keys"), "2");
        assert_same("backup", &mut load_backup(REDIS_7, &mut client).client(), &keys);
        node.kill();
        assert_eq!(service.query("EXISTS timed filter"), "2");
    }

    #[test]
    fn the_file_has_one_point_in_time() {
        let service = Service::new("");
        let node = service.start();
        let (mut client, mut writer) = (node.client(), node.client());
        let step = "redis.call('SELECT', 0); local n = redis.call('INCR', 'count'); \
                    for i = 1, 200 do redis.call('SELECT', i % 2); redis.call('SET', 'k' .. i, n) end";
        writer.command(&["EVAL", step, "0"]);
        assert_eq!(client.text("BGSAVE"), "Background saving started");
        while info(&mut client, "rdb_bgsave_in_progress") == "1" {
            writer.command(&["EVAL", step, "0"]);
        }
        let redis = load_backup(REDIS_7, &mut client);
        let mut backup = redis.client();
        let count = backup.text("GET count");
        for key in 1..=200 {
            assert_eq!(backup.query(&format!("SELECT {}; GET k{key}", key % 2)), count);
        }
    }

    #[test]
    fn a_file_that_redis_writes_after_a_save_is_loaded() {
        let service = Service::new(RDB);
        service.query("SET k 1; SAVE");
        let mut redis = service.redis(REDIS_7);
        assert_eq!(redis.client().query("INCR k"), "2");
        redis.stop();
        assert_eq!(service.copy().query("GET k"), "2");
    }
}

mod against_redis_8 {
    use super::*;

    #[test]
    fn a_backup_job_gets_a_fresh_file() {
        back_up_and_go_back(REDIS_8, AOF);
    }
}

mod against_valkey {
    use super::*;

    #[test]
    fn a_backup_job_gets_a_fresh_file() {
        back_up_and_go_back(VALKEY, RDB);
    }
}
