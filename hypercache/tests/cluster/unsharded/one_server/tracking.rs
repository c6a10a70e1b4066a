//! Client-side caching on every node.

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode};

use super::{check, pipeline, show};

/// A RESP3 connection after `CLIENT TRACKING` with these arguments.
pub fn connect(node: &TestNode, arguments: &str) -> Client {
    let mut client = node.client();
    check(&mut client, &[(&format!("HELLO 3; CLIENT TRACKING {arguments}"), "OK")]);
    client
}

/// Invalidations keep their order, so one for a key that was written earlier would come first.
#[track_caller]
fn assert_next(client: &mut Client, keys: &str) {
    assert_eq!(show(&client.reply()), format!("[invalidate {keys}]"));
}

pub fn in_every_mode(cluster: &Cluster) {
    for (index, node) in cluster.running().enumerate() {
        let mut writer = cluster[(index + 1) % 3].client();
        let mut client = connect(node, "ON");
        pipeline(&mut client, "GET a; EVAL `redis.call('get', 'b')` 0; MULTI; GET c; EXEC");
        pipeline(&mut writer, "SET unread 1; SET a 1; SET a 2; SET b 1; SET c 1 EX 1000");
        ["[a]", "[b]", "[c]"].into_iter().for_each(|keys| assert_next(&mut client, keys));
        check(&mut client, &[("GET c", "1"), ("SET c 2", "OK")]);
        assert_next(&mut client, "[c]");
        check(&mut writer, &[("FLUSHDB", "OK")]);
        assert_next(&mut client, "(nil)");

        let mut client = connect(node, "ON NOLOOP");
        check(&mut client, &[("MGET a b; SET a 1", "OK")]);
        check(&mut writer, &[("SET b 1", "OK")]);
        assert_next(&mut client, "[b]");

        for (mode, commands) in [
            ("ON OPTIN", "GET a; CLIENT CACHING YES; GET c; GET b"),
            ("ON OPTOUT", "CLIENT CACHING NO; MGET a b; GET c"),
        ] {
            let mut client = connect(node, mode);
            pipeline(&mut client, commands);
            pipeline(&mut writer, "SET a 1; SET b 1; SET c 1");
            assert_next(&mut client, "[c]");
        }

        let mut client = connect(node, "ON BCAST PREFIX user:");
        pipeline(&mut writer, "SET other 1; MSET user:1 a user:2 b; SET user:3 c PX 1");
        ["[user:1 user:2]", "[user:3]", "[user:3]"]
            .into_iter()
            .for_each(|keys| assert_next(&mut client, keys));

        let (mut client, mut listener) = (node.client(), node.client());
        let id = listener.text("CLIENT ID");
        listener.run("SUBSCRIBE __redis__:invalidate");
        check(&mut client, &[(&format!("CLIENT TRACKING ON REDIRECT {id}; GET a"), "1")]);
        check(&mut writer, &[("DEL a", "1")]);
        assert_eq!(show(&listener.reply()), "[message __redis__:invalidate [a]]");
    }
}

#[test]
fn keys_of_a_sharded_store_are_tracked_through_one_node() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let (mut client, mut writer) = (connect(&cluster[0], "ON"), cluster[1].client());
    let keys: Vec<String> = (0..30).map(|number| format!("key:{number}")).collect();
    client.run(&format!("MGET {}", keys.join(" ")));
    for key in keys {
        check(&mut writer, &[(&format!("SET {key} 1"), "OK")]);
        assert_next(&mut client, &format!("[{key}]"));
    }
}
