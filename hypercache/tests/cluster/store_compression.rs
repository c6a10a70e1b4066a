//! The store setting `value_compression`: how it is set, inherited, persisted and restored.

use hypercache_test_support::{Cluster, STABLE_LEADERS, wait_until};

use crate::support::databases::{expect, setting};
use crate::support::store_compression::settings;

#[test]
fn all_nodes_share_the_setting_and_keep_it_over_a_restart() {
    let yaml = format!("cache: {{value_compression: no}}\n{STABLE_LEADERS}");
    let mut cluster = Cluster::builder().factor(2).yaml(&yaml).start();
    let all_have = |cluster: &Cluster, expected: &str| {
        wait_until(expected, || cluster.running().all(|node| settings(node, "0 a b 3 4") == expected));
    };
    let mut client = cluster[1].client();
    expect(
        &mut client,
        &[("STORE CREATE a INDEX 1", "1"), ("STORE CREATE b VALUECOMPRESSION yes INDEX 2", "2")],
    );
    expect(
        &mut client,
        &[("SELECT 3", "OK"), ("CONFIG SET value-compression auto", "OK"), ("SELECT 4", "OK")],
    );
    all_have(&cluster, "auto no yes auto auto");
    expect(&mut client, &[("CONFIG SET value-compression yes", "OK")]);
    expect(&mut client, &[("STORE ALTER b VALUECOMPRESSION auto", "OK"), ("STORE ALTER a SHARDED NO", "OK")]);
    all_have(&cluster, "yes no auto yes yes");
    wait_until("the store has migrated", || {
        cluster.running().all(|node| setting(node, "a", "sharded") == "no")
    });
    cluster.restart(2);
    all_have(&cluster, "yes no auto yes yes");
    expect(&mut cluster[2].client(), &[("CONFIG UNSET value-compression", "OK")]);
    all_have(&cluster, "no no auto no no");
}
