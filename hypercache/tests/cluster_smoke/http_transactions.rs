//! `POST /api/transaction` works through any node.

use hypercache_test_support::{Cluster, STABLE_LEADERS};
use serde_json::json;

#[test]
fn any_node_checks_the_conditions_and_runs_the_commands() {
    let cluster = Cluster::builder().yaml(STABLE_LEADERS).start();
    cluster[0].client().run("SET counter 0");
    for (value, node) in cluster.running().enumerate() {
        let body = json!({
            "watch": ["counter"],
            "conditions": [{"command": ["GET", "counter"], "result": value.to_string()}],
            "commands": [["INCR", "counter"], ["EXISTS", "counter"]],
        });
        let send = || node.request("POST", "/api/transaction").json(&body.to_string()).send();
        assert_eq!(send().json(), json!({"results": [value + 1, 1]}));
        assert_eq!(send().status, 412);
    }
    assert_eq!(cluster[0].client().text("GET counter"), "3");
}
