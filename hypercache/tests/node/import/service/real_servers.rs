//! Real servers write the volume, and load it again.

use hypercache_test_support::{REDIS_7, REDIS_8, Redis, RedisKind, VALKEY, wait_until};

use super::*;
use crate::import::image::{DATABASES, Image, assert_same, image};

pub(super) const RDB: &str = "--save|900|1";
pub(super) const AOF: &str = "--appendonly|yes|--save|900|1";
pub(super) const NAMED_RDB: &str = "--save|900|1|--dbfilename|app.rdb";
const NAMED_AOF: &str = "--appendonly|yes|--dbfilename|app.rdb|--appendfilename|my log|--appenddirname|parts";

/// What Redis has left on the volume.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Left {
    Nothing,
    /// What a server with the service's arguments writes.
    Files,
    /// An AOF as before Redis 7.0, and an older RDB file.
    SingleAof,
}

impl Service {
    pub(super) fn redis(&self, kind: RedisKind) -> Redis {
        Redis::start_in(kind, &self.volume, &self.arguments)
    }

    fn argument(&self, name: &str, default: &'static str) -> &'static str {
        self.arguments.iter().position(|it| *it == name).map_or(default, |at| self.arguments[at + 1])
    }

    /// Lets Redis write, and returns its keys.
    pub(super) fn fill(&self, kind: RedisKind, left: Left) -> Image {
        if left == Left::Nothing {
            return Image::new();
        }
        let mut redis = self.redis(kind);
        write_keys(&mut redis.client(), 0);
        let has_aof = self.argument("--appendonly", "no") == "yes";
        if has_aof {
            redis.rewrite("yes");
            run_all(&mut redis.client(), &["SAVE"]);
        }
        write_keys(&mut redis.client(), 1);
        let keys = image(&mut redis.client());
        if has_aof {
            // With `appendfsync everysec`, Redis postpones its writes while an fsync is running.
            wait_until("the AOF is complete", || info(&mut redis.client(), "aof_buffer_length") == "0");
            redis.kill()
        } else {
            redis.stop()
        }
        if left == Left::SingleAof {
            let directory = self.path(self.argument("--appenddirname", "appendonlydir"));
            let parts = files(&directory);
            let part =
                |end: &str| parts.iter().rfind(|(path, _)| path.to_string_lossy().ends_with(end)).unwrap().1;
            let single = [&part(".base.rdb")[..], part(".incr.aof")].concat();
            fs::write(self.path(self.argument("--appendfilename", "appendonly.aof")), single).unwrap();
            fs::remove_dir_all(directory).unwrap();
        }
        keys
    }
}

/// Adds keys of each type, changes older ones in ways that must not be applied twice, and deletes one.
pub(super) fn write_keys(client: &mut Client, round: u32) {
    for database in [DATABASES[0], DATABASES[3]] {
        let numbers = String::from_iter((0..300).map(|number| format!(" {number}")));
        let lines = format!(
            "SELECT {database};SET text{round} v;SET expiring{round} v PXAT 4000000000000;DEL text{};INCR counter;\
             RPUSH list {round} x;SADD set m{round};SADD numbers {round};HSET hash f{round} v;ZADD zset 1.5 m{round};\
             SADD large-set{numbers} x;ZADD large-zset{numbers};XADD stream {round}-1 f v;XADD stream {round}-2 f w",
            round.wrapping_sub(1)
        );
        run_all(client, &Vec::from_iter(lines.split(';')));
        // The commands in the AOF of Redis 7.0 lack the counter of a group, so its later rounds read nothing.
        if [0, 2].contains(&round) {
            let read = format!("XREADGROUP GROUP g{round} ada COUNT 1 STREAMS stream >");
            run_all(client, &[&format!("XGROUP CREATE stream g{round} 0"), &read]);
        }
    }
}

/// Starts the node, which must have `keys`, and writes. Returns the keys that it has when it stops.
fn serve(service: &Service, what: &str, keys: &Image, round: u32) -> Image {
    let mut node = service.start();
    assert_same(what, &mut node.client(), keys);
    write_keys(&mut node.client(), round);
    let keys = image(&mut node.client());
    node.stop();
    keys
}

/// As `serve`, with Redis.
pub(super) fn serve_with(kind: RedisKind, service: &Service, what: &str, keys: &Image, round: u32) -> Image {
    let mut redis = service.redis(kind);
    assert_same(what, &mut redis.client(), keys);
    write_keys(&mut redis.client(), round);
    let keys = image(&mut redis.client());
    redis.stop();
    keys
}

fn swap_twice(kind: RedisKind, arguments: &'static str, left: Left) {
    println!("{arguments} on {left:?}");
    let service = Service::new(arguments);
    let keys = service.fill(kind, left);
    let keys = serve(&service, "imported", &keys, 2);
    let keys = serve(&service, "restarted", &keys, 3);
    assert_exit(&service.go_back("yes"), 0, "Redis can start");
    let keys = serve_with(kind, &service, "gone back", &keys, 4);
    let keys = serve_with(kind, &service, "Redis restarted", &keys, 5);
    service.assert_stays("yes", 0, "it has already taken over");
    let keys = serve(&service, "imported again", &keys, 6);
    assert_eq!(fs::read_dir(service.path("hypercache-data/set-aside")).unwrap().count(), 1);
    assert_exit(&service.go_back("yes"), 0, "Redis can start");
    serve_with(kind, &service, "gone back again", &keys, 7);
}

mod against_redis {
    use super::*;

    #[test]
    fn a_service_with_an_rdb_file_swaps_twice() {
        for arguments in [RDB, NAMED_RDB] {
            [Left::Nothing, Left::Files].into_iter().for_each(|left| swap_twice(REDIS_7, arguments, left));
        }
    }

    #[test]
    fn a_service_with_an_aof_swaps_twice() {
        [Left::Nothing, Left::Files, Left::SingleAof]
            .into_iter()
            .for_each(|left| swap_twice(REDIS_7, AOF, left));
    }

    #[test]
    fn a_service_with_its_own_aof_names_swaps_twice() {
        for left in [Left::Nothing, Left::Files, Left::SingleAof] {
            swap_twice(REDIS_7, NAMED_AOF, left);
        }
    }

    #[test]
    fn an_interrupted_or_abandoned_way_back_loses_nothing() {
        let service = Service::new(AOF);
        let mut keys = serve(&service, "imported", &service.fill(REDIS_7, Left::Files), 2);
        let original = fs::read(service.path(MANIFEST)).unwrap();
        // The rounds simulate a crash before the manifest is replaced, a crash before going back has ended, and no
        // crash.
        for (round, steps) in [(3, 0), (4, 1), (5, 2)] {
            assert_exit(&service.go_back("yes"), 0, "Redis can start");
            if steps < 2 {
                fs::remove_file(service.path("hypercache-data/gone-back")).unwrap();
            }
            if steps < 1 {
                fs::write(service.path(MANIFEST), &original).unwrap();
                fs::write(service.path(&format!("{MANIFEST}.0123abcd.partial")), "file").unwrap();
            }
            keys = serve(&service, "continued", &keys, round);
        }
        for _ in 0..2 {
            assert_exit(&service.go_back("yes"), 0, "Redis can start");
        }
        assert!(
            files(service.volume.path()).keys().all(|path| path.extension().is_none_or(|it| it != "partial"))
        );
        assert_eq!(fs::read(service.path(&format!("{MANIFEST}.previous"))).unwrap(), original);
        serve_with(REDIS_7, &service, "gone back", &keys, 6);
    }

    #[test]
    fn the_rdb_file_is_imported_if_redis_has_written_only_that() {
        let mut service = Service::new(AOF);
        let keys = serve(&service, "empty", &Image::new(), 0);
        assert_exit(&service.go_back("yes"), 0, "Redis can start");
        let arguments = std::mem::take(&mut service.arguments);
        let keys = serve_with(REDIS_7, &service, "without its AOF", &keys, 1);
        serve(&Service { arguments, ..service }, "imported", &keys, 2);
    }

    #[test]
    fn what_redis_cannot_load_is_named_and_needs_consent() {
        let service = Service::new(RDB);
        let keys = service.fill(REDIS_7, Left::Files);
        let mut node = service.start();
        let lines = ["HSETEX timed EX 86400 FIELDS 1 f v", "JSON.SET document $ 1", "BF.ADD filter a"];
        run_all(&mut node.client(), &lines);
        node.stop();
        for expected in ["\"timed\"", "\"document\"", "\"filter\""] {
            service.assert_stays("yes", 1, expected);
        }
        assert!(!service.go_back("json").text().contains("\"document\""));
        assert_exit(&service.go_back("allow-partial"), 0, "skipped: key \"filter\"");
        serve_with(REDIS_7, &service, "gone back", &keys, 2);
    }

    #[test]
    fn databases_beyond_the_limit_of_a_node_keep_their_numbers() {
        let service = Service::new("--save|900|1|--databases|256");
        let mut redis = service.redis(REDIS_7);
        run_all(&mut redis.client(), &["SELECT 200", "SET k v"]);
        redis.stop();
        service.query("SET k w");
        assert_exit(&service.go_back("yes"), 0, "has 2 keys");
        assert_eq!(service.redis(REDIS_7).client().query("SELECT 200; GET k"), "v");
    }

    /// Redis 7.0 reads this format too, and computes the counters of streams as the node does.
    #[test]
    fn the_format_of_redis_5_has_every_key_but_no_functions() {
        let service = Service::new(AOF);
        let keys = serve(&service, "empty", &Image::new(), 0);
        let mut node = service.start();
        let library = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
        node.client().command(&["FUNCTION", "LOAD", library]);
        node.stop();
        service.assert_stays("redis-5.0", 1, "function libraries require Redis 7.0");
        assert_exit(&service.go_back("redis-5.0,allow-partial"), 0, "in the format redis-5.0");
        assert!(fs::read(service.path("appendonly.aof")).unwrap().starts_with(b"REDIS0009"));
        serve_with(REDIS_7, &service, "gone back", &keys, 1);
    }
}

mod against_redis_8 {
    use super::*;

    #[test]
    fn a_service_swaps_twice() {
        for (arguments, left) in [(RDB, Left::Files), (AOF, Left::Files), (AOF, Left::Nothing)] {
            swap_twice(REDIS_8, arguments, left);
        }
    }
}

mod against_valkey {
    use super::*;

    #[test]
    fn a_service_swaps_twice() {
        for (arguments, left) in [(RDB, Left::Files), (AOF, Left::Files), (AOF, Left::Nothing)] {
            swap_twice(VALKEY, arguments, left);
        }
    }
}
