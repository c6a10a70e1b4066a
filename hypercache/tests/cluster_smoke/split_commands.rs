//! Commands with options whose keys belong to several nodes.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, STABLE_LEADERS, wait_until};

use crate::support::databases::expect;

#[test]
fn msetex_is_split_unless_it_has_a_condition() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let mut client = cluster[0].client();
    let pairs: Vec<String> = (0..30).map(|key| format!("key:{key} {key}")).collect();
    let command = format!("MSETEX 31 {} NX XX", pairs.join(" "));
    wait_until("every node accepts MSETEX", || {
        let mut replies = (0..30).map(|key| client.text(&format!("MSETEX 1 key:{key} v XX")));
        replies.all(|reply| reply == "0")
    });
    assert!(client.text(&format!("{command} NX")).contains("CROSSSLOT"));
    assert!(client.text(&format!("{command} EX 0")).contains("invalid expire time"));
    expect(&mut client, &[("DBSIZE", "0"), ("MSETEX 2 {t}a 1 {t}b 2 NX", "1")]);
    expect(&mut client, &[(&format!("{command} EXAT 33000000000"), "1"), ("GET NX", "XX")]);
    for key in 0..30 {
        assert_eq!(client.text(&format!("GET key:{key}")), key.to_string());
        assert_eq!(client.text(&format!("EXPIRETIME key:{key}")), "33000000000");
    }
}

#[test]
fn json_mget_spans_nodes_and_json_mset_writes_all_keys_or_none() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let mut client = cluster[0].client();
    let keys: Vec<_> = (0..30).map(|key| key.to_string()).collect();
    keys.iter().for_each(|key| expect(&mut client, &[(&format!("JSON.SET {key} $ {key}"), "OK")]));
    let refusal = client.text(&format!("JSON.MSET {} $ malformed", keys.join(" $ null ")));
    assert!(refusal.starts_with("CROSSSLOT"), "{refusal}");
    let values = keys.iter().map(|key| Frame::Bulk(key.clone().into())).collect();
    assert_eq!(client.run(&format!("JSON.MGET {} .", keys.join(" "))), Frame::Array(values));
}
