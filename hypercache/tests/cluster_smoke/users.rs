//! ACL users, passwords and function libraries as cluster state.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{text, wait_for};

use crate::support::cluster::users::{assert_refused, formed, formed_for_crashes, library, load, login};

#[test]
fn concurrent_changes_on_different_nodes_are_all_applied() {
    let cluster = formed();
    std::thread::scope(|scope| {
        for index in 0..3 {
            let mut client = cluster[index].client();
            scope.spawn(move || {
                for round in 0..8 {
                    assert_eq!(client.text(&format!("ACL SETUSER app ~p{index}{round}")), "OK");
                    let name = format!("f{index}{round}");
                    assert_eq!(load(&mut client, &library(&name, "x")), name);
                }
            });
        }
    });
    for index in 0..3 {
        let mut client = cluster[index].client();
        let Frame::Array(users) = client.run("ACL LIST") else { panic!("no list") };
        assert_eq!(text(&users[0]).matches("~p").count(), 24);
        assert!(matches!(client.run("FUNCTION LIST"), Frame::Array(libraries) if libraries.len() == 24));
    }
}

#[test]
fn a_password_holds_on_nodes_that_were_down_or_join_and_after_a_full_restart() {
    let mut cluster = formed_for_crashes();
    assert_eq!(cluster[0].client().text("CONFIG SET requirepass first-password"), "OK");
    for index in 0..3 {
        assert!(cluster[index].client().text("GET key").starts_with("NOAUTH"));
        assert!(cluster[index].get("/api/cache/key").text().contains("NOAUTH"));
    }
    cluster.kill(2);
    let mut admin = login(&cluster, 0, "first-password");
    assert_eq!(admin.text("CONFIG SET requirepass second-password"), "OK");
    assert_eq!(admin.text("ACL SETUSER app on >app-password +ping"), "OK");
    let files = std::fs::read_dir(cluster.directory(0).join("data/cluster")).unwrap();
    let stored: Vec<u8> = files.flat_map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    let stored = String::from_utf8_lossy(&stored);
    assert!(stored.contains("+ping") && !stored.contains("-password"));

    cluster.kill(1);
    let refusal = admin.text("ACL DELUSER nobody");
    assert!(refusal.starts_with("CLUSTERDOWN") && refusal.contains("quorum"), "{refusal}");
    cluster.kill(0);

    // Alone, the node cannot know that the password has changed.
    cluster.start(2);
    let mut early = cluster[2].client();
    for line in ["AUTH first-password", "ACL LIST", "GET key"] {
        assert!(early.text(line).starts_with("CLUSTERDOWN"), "{line}");
    }
    assert!(cluster[2].get("/metrics").text().contains("NOAUTH"));
    for index in [0, 1, 3] {
        cluster.start(index);
    }
    let mut anonymous = cluster[3].client();
    let reply = wait_for("the new node has caught up", || {
        Some(anonymous.text("GET key")).filter(|reply| !reply.starts_with("CLUSTERDOWN"))
    });
    assert!(reply.starts_with("NOAUTH"), "{reply}");
    for index in 0..4 {
        assert_refused(&cluster, index, "first-password");
        login(&cluster, index, "second-password");
        login(&cluster, index, "app app-password");
    }
}
