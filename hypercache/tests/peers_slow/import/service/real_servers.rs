//! Real servers write the volume, and load it again.

use std::fs;

use hypercache_test_support::{REDIS_7, REDIS_8, RedisKind, VALKEY};

use crate::support::import::image::{Image, assert_same, image};
use crate::support::import::service::real_servers::{Left, write_keys};
use crate::support::import::service::room::with_arguments;
use crate::support::import::service::{Service, files};
use crate::support::import::{assert_exit, run_all};

pub const RDB: &str = "--save|900|1";
pub const AOF: &str = "--appendonly|yes|--save|900|1";
pub const NAMED_RDB: &str = "--save|900|1|--dbfilename|app.rdb";
const NAMED_AOF: &str = "--appendonly|yes|--dbfilename|app.rdb|--appendfilename|my log|--appenddirname|parts";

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
pub fn serve_with(kind: RedisKind, service: &Service, what: &str, keys: &Image, round: u32) -> Image {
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
        // The rounds simulate a crash before the AOF is in place, a crash before going back has ended, and no crash.
        for (round, steps) in [(3, 0), (4, 1), (5, 2)] {
            assert_exit(&service.go_back("yes"), 0, "Redis can start");
            if steps < 2 {
                fs::remove_file(service.path("hypercache-data/gone-back")).unwrap();
            }
            if steps < 1 {
                fs::rename(service.path("appendonly.aof"), service.path("appendonly.aof.0123abcd.partial"))
                    .unwrap();
            }
            keys = serve(&service, "continued", &keys, round);
        }
        for _ in 0..2 {
            assert_exit(&service.go_back("yes"), 0, "Redis can start");
        }
        assert!(
            files(service.volume.path()).keys().all(|path| path.extension().is_none_or(|it| it != "partial"))
        );
        assert!(service.path("appendonlydir.previous/appendonly.aof.manifest").exists());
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
        let node = with_arguments(&service, "--save|900|1|--databases|64");
        node.query("SET k w");
        assert_exit(&node.go_back("yes"), 0, "has 2 keys");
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
