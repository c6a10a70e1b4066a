//! Streams and files of sources that the tests cannot run: RedisJSON, Redis 6.2 and Redis 8.10. They are written from
//! those servers' source code and formats.

use hypercache_test_support::{text, wait_until};

use crate::support::import::{aof, run_all};
use crate::support::redis_replication::dialects::{Case, JSON_2, REDIS_6, expect, rdb, redis_8_10};
use crate::support::redis_replication::start_cluster;

#[test]
fn leaders_and_replicas_have_the_results_of_the_source() {
    let mut cluster = start_cluster(true);
    let mut case = Case::new(rdb(9, "6.2.6", b""), JSON_2);
    let mut client = cluster[0].client();
    redis_8_10().follow(&mut client);
    run_all(&mut client, &["FLUSHALL", "CONFIG SET proto-max-bulk-len 1mb"]);
    let sorting =
        "RPUSH l a b c\nMSET wa 3 wb 1 wc 2\nSORT l BY w* STORE sorted\n? LRANGE sorted 0 -1 = b c a";
    for other in [Case::new(Vec::new(), REDIS_6), Case::new(Vec::new(), sorting)] {
        case.stream.extend(other.stream);
        case.replies.extend(other.replies);
    }
    for key in 0..8 {
        case.stream.extend(aof(&[&format!("SET long{key} {}", "x".repeat(1_100_000))]));
    }
    case.follow(&mut client);
    cluster[2].kill();
    wait_until("the replicas lead", || {
        let mut client = cluster[0].client();
        client.try_send(b"DBSIZE\r\n")
            && client.try_reply().is_some_and(|it| text(&it).parse::<u64>().is_ok())
    });
    expect(&mut cluster[0].client(), &case.replies);
}
