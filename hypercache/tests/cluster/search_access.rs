//! Permissions on search indexes, the privacy of queries, and `FT.DROPINDEX .. DD`.

use hypercache_test_support::{Cluster, STABLE_LEADERS};

use crate::support::import::run_all;
use crate::support::search_access::{DENIED, app, create, fill, search_while_replaced};

fn check(is_sharded: bool) {
    let mut cluster = Cluster::builder().factor(3).sharded(is_sharded).yaml(STABLE_LEADERS).start();
    cluster.wait_until_in_sync();
    let other = (cluster.leader_of("default", 0) + 1) % 3;
    let (node, mut admin) = (&cluster[other], cluster[(other + 1) % 3].client());
    fill(&mut admin, "own:", 50);
    fill(&mut admin, "secret:", 5);
    run_all(&mut admin, &["SET own:schema x", &create("i", "secret:"), &create("mine", "own:")]);
    let mut client = app(node, "+@all ~own:*");
    assert_eq!([client.text("FT.SEARCH i *"), client.text("FT.DROPINDEX i DD")], [DENIED; 2]);
    assert_eq!(client.query("FT.SEARCH mine * LIMIT 0 0"), "50");
    search_while_replaced(node, &mut admin, &mut client, 4);

    assert_eq!([client.text("FT.DROPINDEX mine DD"), admin.text("DBSIZE")], ["OK", "6"]);
    cluster.fail_over((other + 2) % 3);
    assert_eq!(cluster[other].client().text_when_served("DBSIZE"), "6");
}

#[test]
fn permissions_and_dd_hold_on_a_sharded_store() {
    check(true);
}

#[test]
fn permissions_and_dd_hold_through_a_node_that_does_not_lead() {
    check(false);
}
