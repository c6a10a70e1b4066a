//! TLS between nodes.

use hypercache_fixtures::certificates::{Authority, Files};
use hypercache_test_support::{Cluster, wait_for, wait_until};

#[test]
fn only_nodes_with_a_certificate_of_the_authority_form_a_cluster() {
    let (authority, other) = (Authority::new(), Authority::new());
    let mut cluster = Cluster::builder().build();
    let start = |cluster: &mut Cluster, index: usize, signed_by: &Authority, name: &str| {
        let Files { cert, key } = signed_by.sign(&[name]);
        cluster.start_with(index, |command| {
            command.args(["--tls-cluster", "true", "--tls-ca-cert-file"]).arg(authority.file());
            command.arg("--tls-cert-file").arg(cert).arg("--tls-key-file").arg(key);
        })
    };
    // Either node may open the connection, and either may log the refusal.
    let wait_for_refusal = |cluster: &Cluster, reason: &str| {
        let is_refusal = |line: &serde_json::Value| {
            let message = line["error.message"].as_str().unwrap_or_default();
            line["event.action"].as_str().is_some_and(|action| action.starts_with("peer-"))
                && message.contains(reason)
        };
        wait_until(reason, || cluster.running().any(|node| node.lines("node").iter().any(is_refusal)));
    };
    start(&mut cluster, 0, &authority, "node-1");
    start(&mut cluster, 1, &authority, "node-2");
    // The cluster secret alone does not admit a node.
    start(&mut cluster, 2, &other, "node-3");
    wait_until("node-3 has discovered the others", || {
        cluster[2].status()["sighted"].as_array().unwrap().len() == 3
    });
    wait_for_refusal(&cluster, "not signed by a CA");
    cluster.kill(2);
    cluster.wipe(2);
    start(&mut cluster, 2, &authority, "node-4");
    wait_for_refusal(&cluster, "not valid for that name");
    cluster.kill(2);
    cluster.wipe(2);
    assert_eq!(cluster[0].status()["state"], "fail");

    start(&mut cluster, 2, &authority, "node-3");
    wait_for("the cluster has formed", || cluster[2].healthy_status());
    let mut client = cluster[2].client();
    for key in 0..100 {
        assert_eq!(client.text(&format!("SET key:{key} {key}")), "OK");
    }
    let mut client = cluster[0].client();
    for key in 0..100 {
        assert_eq!(client.text(&format!("GET key:{key}")), key.to_string());
    }
}
