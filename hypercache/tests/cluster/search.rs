//! Searches through every node of a cluster.

use hypercache_test_support::{Cluster, wait_until};

use crate::support::search::{
    CREATE, agrees_under_writes, assert_agrees, assert_exact, fill, info, metric, search,
};

#[test]
fn searches_agree_through_every_node_and_after_a_failover() {
    let mut cluster = Cluster::builder().sharded(false).factor(3).start();
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    fill(&mut cluster[other].client(), 0..50);
    assert_eq!(cluster[other].query(CREATE), "OK");
    agrees_under_writes(&mut cluster[other].client(), 1, 5);
    cluster.running().for_each(|node| assert_agrees(&mut node.client()));
    let client = &mut cluster[other].client();
    client.query("MULTI");
    for line in ["HSET doc:new tag new", "FT.SEARCH docs @tag:{new} NOCONTENT"] {
        assert_eq!(client.text(line), "QUEUED");
    }
    assert_eq!(client.query("EXEC"), "1\n1\ndoc:new");
    let before = search(client, "*", "SORTBY n LIMIT 0 1000");
    cluster.wait_until_in_sync();
    cluster.fail_over(leader);
    assert_eq!(search(client, "*", "SORTBY n LIMIT 0 1000"), before);
    cluster.running().for_each(|node| assert_agrees(&mut node.client()));
}

#[test]
fn a_sharded_store_merges_its_partitions_and_a_missing_one_is_an_error() {
    let mut cluster = Cluster::builder().sharded(true).factor(1).start();
    let client = &mut cluster[0].client();
    assert_eq!(client.text(CREATE), "OK");
    fill(client, 0..90);
    assert_eq!(search(client, "*=>[KNN 1 @v $v]", ""), (1, vec!["doc:0".to_owned()]));
    assert_eq!(info(client, "num_docs"), "90");
    let counted = |node| metric(node, "nearest_distance_count", "").unwrap_or(0.0);
    assert_eq!(cluster.running().map(counted).sum::<f64>(), 1.0);
    agrees_under_writes(client, 2, 5);
    cluster.running().for_each(|node| assert_agrees(&mut node.client()));
    assert_exact(client);
    assert_eq!(client.text("FT.CREATE brands PREFIX 1 brand: SCHEMA b TAG SORTABLE"), "OK");
    for (index, brand) in ["Sony", "sony", "SONY"].iter().enumerate() {
        assert_eq!(client.text(&format!("HSET brand:{} b {brand}", cluster.tag_led_by(index))), "1");
    }
    assert_eq!(client.query("FT.AGGREGATE brands * GROUPBY 1 @b REDUCE COUNT 0 AS k"), "1\nb\nsony\nk\n3");
    for line in ["FT.SEARCH none *", "FT.AGGREGATE none *", "FT.CURSOR READ none 1", "FT.INFO none"] {
        let reply = client.text(line);
        assert!(reply.ends_with(" Index not found: none: no such index"), "{line}: {reply}");
    }
    cluster.kill(2);
    for line in ["FT.SEARCH docs *", "FT.INFO docs"] {
        let reply = client.text(line);
        assert!(reply.starts_with("CLUSTERDOWN") || reply.starts_with("TRYAGAIN"), "{line}: {reply}");
    }
}

#[test]
fn a_replicated_document_is_found_once_while_leaders_change() {
    let mut cluster = Cluster::builder().sharded(true).factor(2).start();
    let client = &mut cluster[0].client();
    assert_eq!(client.text(CREATE), "OK");
    fill(client, 0..90);
    cluster.wait_until_in_sync();
    assert_agrees(client);
    cluster.kill(2);
    wait_until("the other nodes lead every partition", || {
        let reply = client.query("FT.SEARCH docs * LIMIT 0 0");
        assert!(reply == "90" || reply.parse::<u32>().is_err(), "{reply}");
        reply == "90"
    });
    assert_agrees(client);
}
