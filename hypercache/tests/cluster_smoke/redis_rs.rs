//! The cluster client of the `redis` crate.

use hypercache_test_support::{Cluster, STABLE_LEADERS};
use redis::TypedCommands as _;
use redis::cluster::{ClusterClient, cluster_pipe};

#[test]
fn the_redis_crate_routes_commands_to_their_owners() {
    let cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    let status = cluster[0].status();
    let address = status["nodes"][0]["addresses"]["cluster"].as_str().unwrap();
    let client = ClusterClient::new(vec![format!("redis://{address}")]).unwrap();
    let mut connection = client.get_connection().unwrap();
    for number in 0..100 {
        connection.set(format!("key:{number}"), number).unwrap();
    }
    let keys: Vec<String> = (0..100).map(|number| format!("key:{number}")).collect();
    let values: Vec<usize> = redis::Commands::mget(&mut connection, &keys).unwrap();
    assert_eq!(values, (0..100).collect::<Vec<_>>());

    let (counted, name): (usize, String) = cluster_pipe()
        .hset("{user:1}", "name", "Ada")
        .ignore()
        .incr("{user:1}:visits", 2)
        .hget("{user:1}", "name")
        .query(&mut connection)
        .unwrap();
    assert_eq!((counted, name.as_str()), (2, "Ada"));
    let script = redis::Script::new("return redis.call('incrby', KEYS[1], ARGV[1])");
    assert_eq!(script.key("{user:1}:visits").arg(5).invoke::<usize>(&mut connection).unwrap(), 7);
    assert_eq!(connection.del(&keys).unwrap(), 100);
}
