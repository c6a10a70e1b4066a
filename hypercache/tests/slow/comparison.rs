//! `DIAGNOSE COMPARE`.

use std::time::UNIX_EPOCH;

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, text, wait_for, wait_until};
use serde_json::Value;

fn keys(prefix: &str) -> impl Iterator<Item = String> {
    (0..600).map(move |number| format!("{prefix}:{number}"))
}

fn deletions(node: &TestNode, path: &str) -> Value {
    wait_for("the deletions are reported", || {
        let reply = node.get(path).json();
        let shift = reply["shifts"].as_array()?.iter().find(|it| it["measure"] == "deletions")?;
        (shift["flows"].as_array()?.len() == 2).then(|| shift.clone())
    })
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Waits until every node has a frame after a time.
fn wait_until_recorded(cluster: &Cluster, since: u64) {
    for index in 0..cluster.size() {
        let path = format!("/api/diagnose/compare?since={since}&node={}", Cluster::name(index));
        wait_until("the period is recorded", || {
            let period = &cluster[index].get(&path).json()["period"];
            period["from"] == since / 5 * 5000 && period["recorded_seconds"].as_u64() > Some(0)
        });
    }
}

fn finds_the_host_that_deleted_keys(mut cluster: Cluster, through: usize) {
    let (node, mut client) = (&cluster[through], Client::connect_from(7, cluster[through].resp));
    assert_eq!(node.client().text_when_served("ACL SETUSER u on >x ~public:* +diagnose"), "OK");
    let pairs = keys("private").chain(keys("public")).flat_map(|key| [key, "v".to_owned()]);
    node.client().command_when_served(&Vec::from_iter(["MSET".to_owned()].into_iter().chain(pairs)));
    wait_until_recorded(&cluster, now() - 3600);
    let since = (now() + 1).next_multiple_of(5);
    let path = format!("/api/diagnose/compare?since={since}");
    // A late frame could otherwise put a part of the deletions into the baseline.
    wait_until_recorded(&cluster, since);
    for prefix in ["private", "public"] {
        let command = Vec::from_iter(["UNLINK".to_owned()].into_iter().chain(keys(prefix)));
        assert_eq!(text(&client.command_when_served(&command)), "600");
    }
    let shift = deletions(node, &path);
    assert_eq!(
        (&shift["subjects"][0]["name"], &shift["flows"][0]["command"]),
        (&"127.0.0.7".into(), &"UNLINK".into())
    );
    assert!(shift.to_string().contains("private:*"), "{shift}");

    assert_eq!(client.text_when_served("AUTH u x"), "OK");
    let over_http = node.request("GET", &path).basic_auth("u", "x").send().success().text();
    for reply in [over_http, client.text(&format!("DIAGNOSE COMPARE SINCE {since}"))] {
        assert!(reply.contains("public:*") && !reply.contains("private"), "{reply}");
    }
    let file = cluster.directory(0).join("report.html");
    node.cli(&["diagnose", "--since", &since.to_string(), "--report", file.to_str().unwrap()]).success();
    assert!(
        std::fs::read_to_string(file)
            .unwrap()
            .contains("UNLINK on private:* in store default from 127.0.0.7")
    );

    let has_it =
        |index| std::fs::read_to_string(cluster.data_dir(index).join("history/v1.log")).unwrap_or_default();
    wait_until("it is in a file", || {
        (0..cluster.size()).any(|index| has_it(index).contains("public:*\\t127.0.0.7"))
    });
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(deletions(&cluster[through], &path)["flows"][0]["host"], "127.0.0.7");
}

#[test]
fn a_node_names_the_host_that_deleted_keys_also_after_a_crash() {
    finds_the_host_that_deleted_keys(Cluster::builder().standalone().persistence("aof+snapshot").start(), 0);
}

#[test]
fn a_non_leader_names_the_host_that_deleted_keys_also_after_a_crash() {
    let cluster =
        Cluster::builder().factor(3).sharded(false).persistence("aof+snapshot").yaml(STABLE_LEADERS).start();
    let other = (cluster.leader_of("default", 0) + 1) % 3;
    finds_the_host_that_deleted_keys(cluster, other);
}
