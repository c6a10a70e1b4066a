//! ACL users, passwords and function libraries as cluster state.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, text, wait_for, wait_until};

use crate::support::cluster::users::{
    assert_refused, auth, form, formed, formed_for_crashes, library, load, login, prepare, write,
};
use crate::views::cluster_client;

/// Enough keys that every node leads some.
const KEYS: usize = 24;

/// Asserts the reply to `FCALL` for keys on all nodes.
fn assert_calls(cluster: &Cluster, index: usize, function: &str, expected: &str) {
    let mut client = cluster[index].client();
    for key in 0..KEYS {
        let reply = wait_for("the key has a leader", || {
            let reply = client.text(&format!("FCALL {function} 1 key{key}"));
            let transient = ["CLUSTERDOWN", "LOADING", "TRYAGAIN", "NOREPLICAS"];
            (!transient.iter().any(|code| reply.starts_with(code))).then_some(reply)
        });
        assert_eq!(reply, expected, "{function} for key{key} through node {index}");
    }
}

#[test]
fn a_forwarded_script_runs_with_its_users_rules() {
    let cluster = formed();
    let mut admin = cluster[0].client();
    assert_eq!(admin.text("ACL SETUSER app on >secret +@all ~app:*"), "OK");
    for index in 0..3 {
        let mut app = login(&cluster, index, "app secret");
        for key in 0..KEYS {
            let (own, foreign) = (format!("app:{{k{key}}}"), format!("k{key}"));
            let script = "return redis.call('SET', ARGV[1], 'written')";
            let reply = text(&app.command(&["EVAL", script, "1", &own, &foreign]));
            assert!(reply.contains("ACL failure in script"), "{reply}");
            assert_eq!(text(&app.command(&["EVAL", script, "1", &own, &own])), "OK");
            assert_eq!(admin.text(&format!("GET {foreign}")), "(nil)");
        }
    }
}

#[test]
fn connections_of_a_changed_user_are_treated_alike_on_all_nodes() {
    let cluster = formed();
    let mut admin = cluster[0].client();
    assert_eq!(admin.text("ACL SETUSER app on >secret +@all ~* &news"), "OK");
    assert!(admin.text("ACL SETUSER app off +nonsense").starts_with("ERR Error in ACL SETUSER modifier"));
    let (mut idle, mut subscriber) = (login(&cluster, 1, "app secret"), login(&cluster, 2, "app secret"));
    subscriber.run("SUBSCRIBE news");
    let mut deleting = login(&cluster, 2, "app secret");

    // A transaction changes the cluster's users too.
    for (line, reply) in [("MULTI", "OK"), ("ACL SETUSER app resetchannels", "QUEUED")] {
        assert_eq!(admin.text(line), reply);
    }
    assert!(matches!(admin.run("EXEC"), Frame::Array(replies) if text(&replies[0]) == "OK"));
    assert!(subscriber.has_ended());
    assert_eq!(admin.text("ACL SETUSER app off"), "OK");
    (0..3).for_each(|index| assert_refused(&cluster, index, "app secret"));
    assert_eq!(idle.text("PING"), "PONG", "a disabled user keeps its connections");

    // The command that follows in the pipeline gets no reply.
    deleting.send("ACL DELUSER app nobody\r\nPING\r\n");
    assert_eq!(deleting.reply(), Frame::Integer(1));
    assert!(deleting.has_ended() && idle.has_ended());
    assert_eq!(admin.text("ACL GETUSER app"), "(nil)");
}

#[test]
fn libraries_hold_on_nodes_that_were_down_or_join_and_after_a_full_restart() {
    let mut cluster = formed_for_crashes();
    let mut client = cluster[0].client();
    assert_eq!(load(&mut client, &library("greet", "old")), "greet");
    assert_calls(&cluster, 1, "greet", "old");
    let again = client.command(&["FUNCTION", "LOAD", &library("greet", "other")]);
    assert_eq!(text(&again), "ERR Library 'greet' already exists");
    assert!(load(&mut client, "#!lua name=broken\n(").starts_with("ERR Error compiling function"));
    let oversized = format!("{}--{}", library("huge", "x"), "x".repeat(8 << 20));
    assert!(load(&mut client, &oversized).contains("size limit of 8 MiB"));

    cluster.kill(2);
    // This one needs several Raft entries.
    assert_eq!(load(&mut client, &format!("{}--{}", library("greet", "new"), "é".repeat(100_000))), "greet");
    cluster.start(2);
    assert_calls(&cluster, 2, "greet", "new");
    cluster.start(3);
    assert_calls(&cluster, 3, "greet", "new");

    let Frame::Bulk(dump) = client.run("FUNCTION DUMP") else { panic!("no dump") };
    assert_eq!(cluster[3].client().text("FUNCTION FLUSH"), "OK");
    assert_calls(&cluster, 0, "greet", "ERR Function not found");
    assert_eq!(text(&client.command(&[&b"FUNCTION"[..], b"RESTORE", &dump])), "OK");
    (0..4).for_each(|index| cluster.stop(index));
    (0..4).for_each(|index| cluster.start(index));
    (0..4).for_each(|index| assert_calls(&cluster, index, "greet", "new"));
}

#[test]
fn a_cluster_client_may_send_a_library_change_to_every_node() {
    let cluster = formed();
    let mut clients: Vec<Client> = cluster.running().map(cluster_client).collect();
    let mut on_all = |command: &[&[u8]], expected: &str| {
        let replies: Vec<String> = clients.iter_mut().map(|client| text(&client.command(command))).collect();
        assert_eq!(replies, [expected; 3]);
    };
    on_all(&[b"FUNCTION", b"LOAD", library("greet", "one").as_bytes()], "greet");
    on_all(&[b"FUNCTION", b"LOAD", library("greet", "two").as_bytes()], "ERR Library 'greet' already exists");
    let Frame::Bulk(dump) = cluster[0].client().run("FUNCTION DUMP") else { panic!("no dump") };
    on_all(&[b"FUNCTION", b"DELETE", b"greet"], "OK");
    on_all(&[b"FUNCTION", b"DELETE", b"unknown"], "ERR Library not found");
    on_all(&[b"FUNCTION", b"RESTORE", &dump], "OK");
    assert_calls(&cluster, 1, "greet", "one");
}

#[test]
fn libraries_on_disk_are_adopted_once() {
    let mut cluster = prepare("aof+snapshot");
    for (index, result) in [(0, "founder"), (3, "latecomer")] {
        let standalone = cluster.start_standalone(index);
        for name in ["kept", "deleted", result] {
            let source = library(name, result);
            wait_until("the node has loaded", || load(&mut standalone.client(), &source) == name);
        }
    }
    form(&mut cluster, "any");
    let mut client = cluster[1].client();
    wait_until("the library is adopted", || client.text("FCALL deleted 0") == "founder");
    cluster.stop(0);
    assert_eq!(client.text("FUNCTION DELETE deleted"), "OK");
    cluster.start(0);
    cluster.start(3);
    wait_until("the library is adopted", || client.text("FCALL latecomer 0") == "latecomer");
    for index in [0, 3] {
        assert_calls(&cluster, index, "kept", "founder");
        assert_calls(&cluster, index, "deleted", "ERR Function not found");
    }
    let is_logged = || cluster[3].events().contains(&"library-not-adopted".to_owned());
    wait_until("the conflict is logged", is_logged);
}

#[test]
fn configured_users_are_adopted_and_only_their_changes_apply_later() {
    let mut cluster = prepare("disabled");
    cluster.configure(|options| options.flags(&["--requirepass-file", "password"]));
    let both = "user app on >one +ping\nuser old on >one +ping\n";
    for index in 0..4 {
        write(&cluster, index, "password", "configured");
        write(&cluster, index, "users.acl", both);
    }
    write(&cluster, 1, "users.acl", &format!("{both}user extra on >one +ping\n"));
    form(&mut cluster, "configured");
    wait_until("every node's users are adopted", || auth(&cluster, 0, "extra one").1 == "OK");

    // Neither a restart nor a new node with the same files undoes a command.
    let mut admin = login(&cluster, 0, "configured");
    assert_eq!(admin.text("ACL DELUSER old"), "1");
    assert_eq!(admin.text("CONFIG SET requirepass forgotten"), "OK");
    cluster.restart(2);
    cluster.start(3);
    wait_until("the node has joined", || cluster[3].get("/health/ready").text().contains("\"ok\""));
    for index in [2, 3, 0] {
        assert_refused(&cluster, index, "old one");
        assert_refused(&cluster, index, "configured");
    }
    let is_logged = || cluster[3].events().contains(&"user-not-adopted".to_owned());
    wait_until("the conflict is logged", is_logged);

    // An operator who is locked out changes the files of one node and restarts it.
    assert_eq!(admin.text("ACL SETUSER default off -@all"), "OK");
    write(&cluster, 1, "password", "recovered");
    write(&cluster, 1, "users.acl", "user app on >two +ping\n");
    cluster.restart(1);
    login(&cluster, 1, "recovered");
    wait_until("the change has spread", || auth(&cluster, 0, "recovered").1 == "OK");
    login(&cluster, 0, "app two");
    assert_refused(&cluster, 0, "app one");
    assert_refused(&cluster, 0, "extra one");
}

#[test]
fn acl_load_replaces_the_clusters_users_and_a_saved_file_restores_nothing() {
    let mut cluster = formed();
    let mut admin = cluster[0].client();
    assert_eq!(admin.text("ACL SETUSER app on >one +ping"), "OK");
    assert_eq!(admin.text("ACL SETUSER unlisted on >one +ping"), "OK");
    let mut app = login(&cluster, 2, "app one");
    write(&cluster, 0, "users.acl", "user app on >two +ping\n");
    assert_eq!(admin.text("ACL LOAD"), "OK");
    assert!(app.has_ended());
    login(&cluster, 1, "app two");
    assert_refused(&cluster, 1, "unlisted one");

    assert_eq!(admin.text("ACL SETUSER saved on >one +ping"), "OK");
    assert_eq!(cluster[1].client().text("ACL SAVE"), "OK");
    let saved = std::fs::read_to_string(cluster.directory(1).join("users.acl")).unwrap();
    assert!(saved.contains("user saved on"), "{saved}");
    assert_eq!(admin.text("ACL DELUSER saved"), "1");
    cluster.restart(1);
    assert_refused(&cluster, 1, "saved one");
    login(&cluster, 1, "app two");
}

#[test]
fn the_users_of_a_standalone_node_outrank_the_same_configuration_on_other_founders() {
    let yaml = "security: {requirepass: configured, users: [old on >one]}";
    let mut cluster = Cluster::builder().yaml(yaml).build();
    let mut standalone = cluster.start_standalone(0);
    let commands =
        "AUTH configured;ACL SETUSER default resetpass >set;ACL SETUSER app on >one;ACL DELUSER old";
    assert_eq!(standalone.query(commands), "1");
    standalone.stop();
    cluster.start_all();
    wait_until("they are adopted", || (0..3).all(|index| auth(&cluster, index, "app one").1 == "OK"));
    for index in 0..3 {
        login(&cluster, index, "set");
        assert_refused(&cluster, index, "configured");
        assert_refused(&cluster, index, "old one");
    }
}

#[test]
fn a_cluster_gets_its_first_secret_one_node_at_a_time_and_only_then_a_password() {
    let mut cluster = Cluster::builder().size(4).founders(3).secret("").build();
    cluster.configure(|options| options.flags(&["--cluster-name", &format!("test-{}", std::process::id())]));
    form(&mut cluster, "any");
    for line in ["CONFIG SET requirepass early", "ACL SETUSER default off"] {
        assert!(cluster[1].client().text(line).contains("needs a secret"), "{line}");
    }
    assert_eq!(cluster[1].client().text("ACL SETUSER default -flushall"), "OK");
    let secret = format!("the first secret of {}", std::process::id());
    for previous in ["none", ""] {
        cluster
            .configure(|options| options.secret(&secret).env("HYPERCACHE_CLUSTER_PREVIOUS_SECRET", previous));
        for index in 0..3 {
            cluster.restart(index);
            // It takes a quorum to confirm the node's users.
            login(&cluster, index, "default any");
        }
    }
    // A new node's password closes the open cluster.
    cluster.start_with(3, |command| _ = command.env("HYPERCACHE_REQUIREPASS", "late"));
    wait_until("the password applies", || auth(&cluster, 0, "late").1 == "OK");
}
