//! Searches agree with their store. `cluster::search` runs the same checks through other nodes.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::search::{CREATE, agrees_under_writes, assert_agrees, fill, info, items, metric, search};

fn used_bytes(client: &mut Client) -> u64 {
    let store = client.text("INFO memory");
    store.lines().find_map(|line| line.strip_prefix("used_memory_dataset:")).unwrap().parse().unwrap()
}

#[test]
fn searches_agree_with_the_keys_under_writes_and_expiry() {
    // Without the sweep, expired keys stay in the store until they are read.
    let node = TestNode::configured("cache: {expiry_interval: 1s}");
    let client = &mut node.client();
    assert_eq!(client.text(CREATE), "OK");
    agrees_under_writes(client, 67, 40);
    fill(client, 0..20);
    let before = search(client, "@n:[0 19]", "LIMIT 0 0").0;
    client.run("PEXPIRE doc:1 30");
    client.run("HPEXPIRE doc:2 30 FIELDS 1 n");
    search(client, "*", "LIMIT 0 0");
    std::thread::sleep(std::time::Duration::from_millis(35));
    assert_eq!((before, search(client, "@n:[0 19]", "LIMIT 0 0").0), (20, 18));
}

#[test]
fn existing_keys_are_indexed_and_a_swap_rebuilds_the_index() {
    let node = TestNode::start();
    let client = &mut node.client();
    fill(client, 0..3000);
    assert_eq!(client.text(CREATE), "OK");
    let built = wait_for("the build is logged", || {
        node.lines("node").into_iter().find(|line| line["event.action"] == "search-index-built")
    });
    assert_eq!(built["hypercache.search.documents"], 3000);
    assert_eq!([info(client, "num_docs"), info(client, "percent_indexed")], ["3000", "1"]);
    client.run("SELECT 1");
    fill(client, 10..50);
    assert_eq!(client.query("SELECT 0;SWAPDB 0 1"), "OK");
    assert_eq!(search(client, "*", "LIMIT 0 0").0, 40);
    assert_agrees(client);
    // The transaction keeps the background build from getting ahead of the search.
    for line in ["MULTI", "SWAPDB 0 1", "FT.SEARCH docs * TIMEOUT 1"] {
        client.run(line);
    }
    let replies = client.query("EXEC");
    assert!(replies.starts_with("OK\nERR Timeout limit was reached"), "{replies}");
    assert_agrees(client);
    assert_eq!(metric(&node, "timeouts_total", ""), Some(1.0));
}

#[test]
fn transactions_scripts_and_pipelines_see_their_own_writes() {
    let node = TestNode::start();
    let client = &mut node.client();
    assert_eq!(client.text(CREATE), "OK");
    client.query("MULTI");
    for line in ["HSET doc:a n 1", "FT.SEARCH docs *", "DEL doc:a", "FT.SEARCH docs *"] {
        assert_eq!(client.text(line), "QUEUED");
    }
    assert_eq!(client.query("EXEC"), "1\n1\ndoc:a\nn\n1\n1\n0");
    let script = "redis.call('HSET', 'doc:b', 'n', 2) return redis.call('FT.SEARCH', 'docs', '*')[2]";
    assert_eq!(text(&client.command(&["EVAL", script, "0"])), "doc:b");
    let count = wire(&["FT.SEARCH", "docs", "*", "LIMIT", "0", "0"]);
    client.send([count.clone(), wire(&["DEL", "doc:b"]), count].concat());
    let [one, none] = [1, 0].map(|total| Frame::Array(vec![Frame::Integer(total)]));
    assert_eq!([client.reply(), client.reply(), client.reply()], [one, Frame::Integer(1), none]);
}

#[test]
fn index_memory_counts_towards_the_limit_and_evicted_keys_leave_the_index() {
    let node = TestNode::configured("persistence: {mode: disabled}\nnetwork: {max_queue_delay: 0}");
    let client = &mut node.client();
    client.run("CONFIG SET value-compression no maxmemory-policy allkeys-lru");
    fill(client, 0..2000);
    let plain = used_bytes(client);
    assert_eq!(client.text(CREATE), "OK");
    assert_agrees(client);
    let index_bytes = wait_for("the index is measured", || metric(&node, "index_bytes", "")) as u64;
    wait_until("the index counts", || used_bytes(client) >= plain + index_bytes * 9 / 10);
    let limit = used_bytes(client);
    assert_eq!(client.text(&format!("CONFIG SET maxmemory {limit}")), "OK");
    fill(client, 2000..6000);
    let mut last = 0;
    wait_until("eviction has ended", || {
        search(client, "*", "LIMIT 0 0");
        std::thread::sleep(std::time::Duration::from_millis(200));
        let size: usize = client.text("DBSIZE").parse().unwrap();
        std::mem::replace(&mut last, size) == size && used_bytes(client) <= limit
    });
    assert!((1500..3000).contains(&last), "{last} keys are left");
    assert_eq!(client.text("CONFIG SET maxmemory 0"), "OK");
    assert_agrees(client);
    let full = used_bytes(client);
    assert_eq!(client.text("FT.DROPINDEX docs"), "OK");
    wait_until("the index no longer counts", || used_bytes(client) < full - index_bytes / 4);
    assert_eq!(metric(&node, "index_bytes", ""), None);
}

#[test]
fn an_index_among_many_idle_ones_follows_writes_without_a_search() {
    let node = TestNode::configured("search: {timeout: 0}");
    let client = &mut node.client();
    for at in 0..40 {
        assert_eq!(client.text(&format!("FT.CREATE i{at} PREFIX 1 {at}: SCHEMA n NUMERIC")), "OK");
        assert_eq!(client.query(&format!("FT.SEARCH i{at} *")), "0");
    }
    for at in [0, 20, 39] {
        assert_eq!(client.text(&format!("HSET {at}:key n 1")), "1");
        let expected = format!("hypercache_search_index_documents{{store=\"default\",index=\"i{at}\"}} 1");
        wait_until("the key is indexed", || node.metrics().lines().any(|line| line == expected));
    }
}

#[test]
fn the_nearest_distance_of_each_vector_query_is_counted() {
    let node = TestNode::start();
    let client = &mut node.client();
    assert_eq!(client.text(CREATE), "OK");
    fill(client, 0..3);
    for query in ["*=>[KNN 2 @v $v]", "@tag:{t1}=>[KNN 1 @v $v]", "@tag:{none}=>[KNN 1 @v $v]", "@tag:{t1}"] {
        search(client, query, "");
    }
    let bucket = |bound| metric(&node, "nearest_distance_bucket", &format!(",le=\"{bound}\""));
    assert_eq!(["0.001", "0.8", "1", "65536", "+Inf"].map(bucket), [1.0, 1.0, 2.0, 2.0, 3.0].map(Some));
    assert_eq!(metric(&node, "duration_seconds_count", ""), Some(4.0));
    client.run("HSET doc:bad v short");
    wait_until("the failure is counted", || metric(&node, "index_failed_documents", "") == Some(1.0));
    assert_eq!(metric(&node, "index_documents", ""), Some(3.0));
}

#[test]
fn evicting_small_keys_under_an_index_without_a_prefix_frees_memory() {
    let node = TestNode::configured("persistence: {mode: disabled}\nnetwork: {max_queue_delay: 0}");
    let client = &mut node.client();
    assert_eq!(client.text("FT.CREATE docs SCHEMA n NUMERIC"), "OK");
    let pairs = (0..10_000).flat_map(|number| [number.to_string(), "1".to_owned()]);
    assert_eq!(
        text(&client.command(&["MSET".to_owned()].into_iter().chain(pairs).collect::<Vec<_>>())),
        "OK"
    );
    assert_eq!(search(client, "*", "").0, 0);
    let limit = used_bytes(client) * 3 / 4;
    client.query(&format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {limit};SET one more"));
    wait_until("keys are evicted", || used_bytes(client) <= limit);
    let left: usize = client.text("DBSIZE").parse().unwrap();
    assert!((4000..10_000).contains(&left), "{left} keys are left");
}

#[test]
fn eviction_counts_the_index_memory_that_it_frees() {
    let node = TestNode::configured("persistence: {mode: disabled}\nnetwork: {max_queue_delay: 0}");
    let client = &mut node.client();
    client.query("CONFIG SET value-compression no;FT.CREATE docs SCHEMA text TEXT");
    for key in 0..500 {
        let words: Vec<_> = (0..40).map(|word| format!("w{}", key * 40 + word)).collect();
        client.command(&["HSET", &key.to_string(), "text", &words.join(" ")]);
    }
    assert_eq!(search(client, "*", "LIMIT 0 0").0, 500);
    let index_bytes = wait_for("the index is measured", || metric(&node, "index_bytes", "")) as u64;
    wait_until("the index counts", || used_bytes(client) >= index_bytes);
    let limit = used_bytes(client) / 3;
    client.query(&format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {limit};SET one more"));
    wait_until("keys are evicted", || used_bytes(client) <= limit);
    let left: usize = client.text("DBSIZE").parse().unwrap();
    assert!((80..250).contains(&left), "{left} keys are left");
}

#[test]
fn a_long_search_holds_up_no_transaction_and_ends_with_its_client() {
    let node = TestNode::start();
    let (client, slow) = (&mut node.client(), &mut node.client());
    assert_eq!(client.text("FT.CREATE docs SCHEMA text TEXT"), "OK");
    let mut random = StdRng::seed_from_u64(67);
    let mut word = || (0..8).map(|_| random.random_range('a'..='z')).collect::<String>();
    client.command(&["HSET", "words", "text", &(0..10_000).map(|_| word()).collect::<Vec<_>>().join(" ")]);
    assert_eq!(search(client, "*", "").0, 1);
    let query: Vec<_> = (0..30_000).map(|_| format!("%%%{}%%%", word())).collect();
    let id = slow.text("CLIENT ID");
    slow.send(wire(&["FT.SEARCH", "docs", &query.join("|"), "TIMEOUT", "0"]));
    let mut writes = 0;
    let mut transaction = |client: &mut Client| {
        writes += 1;
        for line in ["MULTI", &format!("HSET new text w{writes}"), "FT.SEARCH docs * LIMIT 0 0"] {
            client.run(line);
        }
        items(client.run("EXEC")).remove(1)
    };
    wait_until("the long search is in the way", || text(&transaction(client)).starts_with("TRYAGAIN"));
    assert_eq!(client.text(&format!("CLIENT KILL ID {id}")), "1");
    wait_until("it has ended", || transaction(client) == Frame::Array(vec![Frame::Integer(2)]));
}

#[test]
fn a_hit_matches_the_query_while_its_key_keeps_changing() {
    let node = TestNode::start();
    let client = &mut node.client();
    assert_eq!(client.text(CREATE), "OK");
    client.run("HSET doc:steady n 1 tag always");
    std::thread::scope(|threads| {
        let writer = threads.spawn(|| {
            let client = &mut node.client();
            for number in 0..3000 {
                client.query(&format!("HSET doc:steady n {number}"));
                client.query(&format!("HSET doc:flip tag t{}", number % 2));
            }
        });
        while !writer.is_finished() {
            let found = client.query("FT.SEARCH docs @tag:{t1} RETURN 1 tag TIMEOUT 0");
            assert!(found == "0" || found == "1\ndoc:flip\ntag\nt1", "{found}");
            assert_eq!(search(client, "@tag:{always}", ""), (1, vec!["doc:steady".to_owned()]));
        }
    });
}
