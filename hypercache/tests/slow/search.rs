//! Searches agree with their store. `cluster::search` runs the same checks through other nodes.

use hypercache_test_support::TestNode;

use crate::support::search::{CREATE, search};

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
