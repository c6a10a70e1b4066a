//! `rename-command`.

use std::fs;

use hypercache_test_support::{Client, Cluster};

#[test]
fn each_node_applies_its_own_names_to_its_clients() {
    let mut cluster = Cluster::builder().factor(3).build();
    let file = cluster.directory(0).join("renames.yaml");
    fs::write(&file, "security: {renamed_commands: [SET put, \"DEL ''\"]}").unwrap();
    cluster.start_with(0, |command| _ = command.env("HYPERCACHE_CONFIG", &file));
    cluster.start_nodes(&[1, 2]);
    cluster.wait_until_settled();
    let (mut renamed, mut plain) = (cluster[0].client(), cluster[1].client());
    let keys = [0, 1].map(|leader| cluster.tag_led_by(leader));
    for key in &keys {
        assert_eq!(renamed.text_when_served(&format!("put {key} a")), "OK");
        assert_eq!(renamed.query(&format!("MULTI; put {key} b")), "QUEUED");
        assert_eq!(renamed.query("EXEC"), "OK");
        for line in [format!("SET {key} c"), format!("DEL {key}")] {
            assert!(renamed.text(&line).starts_with("ERR unknown command"), "{line}");
        }
        assert_eq!(plain.text(&format!("GET {key}")), "b");
        assert!(plain.text(&format!("put {key} c")).starts_with("ERR unknown command"));
        assert_eq!(plain.query(&format!("SET {key} d; DEL {key}")), "1");
        assert_eq!(renamed.query(&format!("put {key} e; GET {key}")), "e");
    }
    let status = cluster[0].status();
    let node = status["nodes"].as_array().unwrap().iter().find(|node| node["name"] == "node-1").unwrap();
    let mut on_cluster_port =
        Client::connect(node["addresses"]["cluster"].as_str().unwrap().parse().unwrap());
    assert!(on_cluster_port.text(&format!("DEL {}", keys[0])).starts_with("ERR unknown command"));
    assert!(on_cluster_port.text(&format!("put {} f", keys[1])).starts_with("MOVED"));
    cluster.fail_over(0);
    assert_eq!(plain.text_when_served(&format!("GET {}", keys[0])), "e");
}
