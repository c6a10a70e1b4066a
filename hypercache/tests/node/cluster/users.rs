//! ACL users, passwords and function libraries as cluster state.

use std::sync::Arc;

use hypercache::resp::frame::Frame;
use rustix::process::Signal;
use tempfile::TempDir;

use super::Plan;
use super::actions;
use super::folder;
use crate::client::Client;
use crate::client::text;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

/// Enough keys that every node leads some.
const KEYS: usize = 24;

/// Up to four nodes, each with its own `users.acl` and, if the test writes one, its own `password` file.
struct Nodes {
    plan: Plan,
    directories: [Arc<TempDir>; 4],
    persistence: &'static str,
    running: [Option<TestNode>; 4],
}

impl Nodes {
    fn new(persistence: &'static str) -> Self {
        let directories = std::array::from_fn(|_| folder());
        let nodes = Self { plan: Plan::new(4), directories, persistence, running: Default::default() };
        (0..4).for_each(|index| nodes.write(index, "users.acl", ""));
        nodes
    }

    /// Starts three nodes and waits until they serve every key.
    fn formed(mut self, password: &str) -> Self {
        (0..3).for_each(|index| self.start(index));
        (0..3).for_each(|index| drop(self.serving(index, password)));
        self
    }

    fn write(&self, index: usize, name: &str, content: &str) {
        std::fs::write(self.directories[index].path().join(name), content).unwrap();
    }

    fn start(&mut self, index: usize) {
        let directory = &self.directories[index];
        self.running[index] = Some(self.plan.start_with(index, directory, |command| {
            command.args(["--replication-factor", "2", "--persistence", self.persistence]);
            command.args(["--users-file", "users.acl"]);
            if directory.path().join("password").is_file() {
                command.args(["--requirepass-file", "password"]);
            }
        }));
    }

    fn stop(&mut self, index: usize, signal: Signal) {
        let mut node = self.running[index].take().unwrap();
        node.signal(signal);
        node.ended();
    }

    fn restart(&mut self, index: usize) {
        self.stop(index, Signal::TERM);
        self.start(index);
    }

    fn node(&self, index: usize) -> &TestNode {
        self.running[index].as_ref().unwrap()
    }

    /// The node's verdict on the arguments of `AUTH`, once it has one.
    fn auth(&self, index: usize, credentials: &str) -> (Client, String) {
        wait_for("the node has caught up", || {
            let mut client = self.node(index).client();
            let reply = client.text(&format!("AUTH {credentials}"));
            (!reply.starts_with("CLUSTERDOWN")).then_some((client, reply))
        })
    }

    fn login(&self, index: usize, credentials: &str) -> Client {
        let (client, reply) = self.auth(index, credentials);
        assert_eq!(reply, "OK", "{credentials} on node {index}");
        client
    }

    fn assert_refused(&self, index: usize, credentials: &str) {
        let (_, reply) = self.auth(index, credentials);
        assert!(reply.starts_with("WRONGPASS"), "{credentials} on node {index}: {reply}");
    }

    /// A connection of the default user, once the node serves every key.
    fn serving(&self, index: usize, password: &str) -> Client {
        let mut client = self.login(index, &format!("default {password}"));
        wait_for("every partition has a leader", || (client.text("DBSIZE") == "0").then_some(()));
        client
    }

    /// Asserts the reply to `FCALL` for keys on all nodes.
    fn assert_calls(&self, index: usize, function: &str, expected: &str) {
        let mut client = self.node(index).client();
        for key in 0..KEYS {
            let reply = wait_for("the key has a leader", || {
                let reply = client.text(&format!("FCALL {function} 1 key{key}"));
                let transient = ["CLUSTERDOWN", "LOADING", "TRYAGAIN", "NOREPLICAS"];
                (!transient.iter().any(|code| reply.starts_with(code))).then_some(reply)
            });
            assert_eq!(reply, expected, "{function} for key{key} through node {index}");
        }
    }
}

/// A library with one function of the same name.
fn library(name: &str, result: &str) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() return '{result}' end)")
}

fn load(client: &mut Client, source: &str) -> String {
    text(&client.command(&["FUNCTION", "LOAD", "REPLACE", source]))
}

#[test]
fn a_forwarded_script_runs_with_its_users_rules() {
    let nodes = Nodes::new("disabled").formed("any");
    let mut admin = nodes.node(0).client();
    assert_eq!(admin.text("ACL SETUSER app on >secret +@all ~app:*"), "OK");
    for index in 0..3 {
        let mut app = nodes.login(index, "app secret");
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
    let nodes = Nodes::new("disabled").formed("any");
    let mut admin = nodes.node(0).client();
    assert_eq!(admin.text("ACL SETUSER app on >secret +@all ~* &news"), "OK");
    assert!(admin.text("ACL SETUSER app off +nonsense").starts_with("ERR Error in ACL SETUSER modifier"));
    let (mut idle, mut subscriber) = (nodes.login(1, "app secret"), nodes.login(2, "app secret"));
    subscriber.run("SUBSCRIBE news");
    let mut deleting = nodes.login(2, "app secret");

    // A transaction changes the cluster's users too.
    for (line, reply) in [("MULTI", "OK"), ("ACL SETUSER app resetchannels", "QUEUED")] {
        assert_eq!(admin.text(line), reply);
    }
    assert!(matches!(admin.run("EXEC"), Frame::Array(replies) if text(&replies[0]) == "OK"));
    assert!(subscriber.has_ended());
    assert_eq!(admin.text("ACL SETUSER app off"), "OK");
    (0..3).for_each(|index| nodes.assert_refused(index, "app secret"));
    assert_eq!(idle.text("PING"), "PONG", "a disabled user keeps its connections");

    // The command that follows in the pipeline gets no reply.
    deleting.send("ACL DELUSER app nobody\r\nPING\r\n");
    assert_eq!(deleting.reply(), Frame::Integer(1));
    assert!(deleting.has_ended() && idle.has_ended());
    assert_eq!(admin.text("ACL GETUSER app"), "(nil)");
}

#[test]
fn concurrent_changes_on_different_nodes_are_all_applied() {
    let nodes = Nodes::new("disabled").formed("any");
    std::thread::scope(|scope| {
        for index in 0..3 {
            let mut client = nodes.node(index).client();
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
        let mut client = nodes.node(index).client();
        let Frame::Array(users) = client.run("ACL LIST") else { panic!("no list") };
        assert_eq!(text(&users[0]).matches("~p").count(), 24);
        assert!(matches!(client.run("FUNCTION LIST"), Frame::Array(libraries) if libraries.len() == 24));
    }
}

#[test]
fn a_password_holds_on_nodes_that_were_down_or_join_and_after_a_full_restart() {
    let mut nodes = Nodes::new("disabled").formed("any");
    assert_eq!(nodes.node(0).client().text("CONFIG SET requirepass first-password"), "OK");
    for index in 0..3 {
        assert!(nodes.node(index).client().text("GET key").starts_with("NOAUTH"));
        assert!(nodes.node(index).curl("/api/cache/key", &[]).contains("NOAUTH"));
    }
    nodes.stop(2, Signal::KILL);
    let mut admin = nodes.login(0, "first-password");
    assert_eq!(admin.text("CONFIG SET requirepass second-password"), "OK");
    assert_eq!(admin.text("ACL SETUSER app on >app-password +ping"), "OK");
    let files = std::fs::read_dir(nodes.directories[0].path().join("data/cluster")).unwrap();
    let stored: Vec<u8> = files.flat_map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    let stored = String::from_utf8_lossy(&stored);
    assert!(stored.contains("+ping") && !stored.contains("-password"));

    nodes.stop(1, Signal::KILL);
    let refusal = admin.text("ACL DELUSER nobody");
    assert!(refusal.starts_with("CLUSTERDOWN") && refusal.contains("quorum"), "{refusal}");
    nodes.stop(0, Signal::KILL);

    // Alone, the node cannot know that the password has changed.
    nodes.start(2);
    let mut early = nodes.node(2).client();
    for line in ["AUTH first-password", "ACL LIST", "GET key"] {
        assert!(early.text(line).starts_with("CLUSTERDOWN"), "{line}");
    }
    assert!(nodes.node(2).curl("/metrics", &[]).contains("NOAUTH"));
    for index in [0, 1, 3] {
        nodes.start(index);
    }
    let mut anonymous = nodes.node(3).client();
    let reply = wait_for("the new node has caught up", || {
        Some(anonymous.text("GET key")).filter(|reply| !reply.starts_with("CLUSTERDOWN"))
    });
    assert!(reply.starts_with("NOAUTH"), "{reply}");
    for index in 0..4 {
        nodes.assert_refused(index, "first-password");
        nodes.login(index, "second-password");
        nodes.login(index, "app app-password");
    }
}

#[test]
fn libraries_hold_on_nodes_that_were_down_or_join_and_after_a_full_restart() {
    let mut nodes = Nodes::new("disabled").formed("any");
    let mut client = nodes.node(0).client();
    assert_eq!(load(&mut client, &library("greet", "old")), "greet");
    nodes.assert_calls(1, "greet", "old");
    let again = client.command(&["FUNCTION", "LOAD", &library("greet", "other")]);
    assert_eq!(text(&again), "ERR Library 'greet' already exists");
    assert!(load(&mut client, "#!lua name=broken\n(").starts_with("ERR Error compiling function"));
    let oversized = format!("{}--{}", library("huge", "x"), "x".repeat(8 << 20));
    assert!(load(&mut client, &oversized).contains("size limit of 8 MiB"));

    nodes.stop(2, Signal::KILL);
    // This one needs several Raft entries.
    assert_eq!(load(&mut client, &format!("{}--{}", library("greet", "new"), "é".repeat(100_000))), "greet");
    nodes.start(2);
    nodes.assert_calls(2, "greet", "new");
    nodes.start(3);
    nodes.assert_calls(3, "greet", "new");

    let Frame::Bulk(dump) = client.run("FUNCTION DUMP") else { panic!("no dump") };
    assert_eq!(nodes.node(3).client().text("FUNCTION FLUSH"), "OK");
    nodes.assert_calls(0, "greet", "ERR Function not found");
    assert_eq!(text(&client.command(&[&b"FUNCTION"[..], b"RESTORE", &dump])), "OK");
    (0..4).for_each(|index| nodes.stop(index, Signal::TERM));
    (0..4).for_each(|index| nodes.start(index));
    (0..4).for_each(|index| nodes.assert_calls(index, "greet", "new"));
}

#[test]
fn a_cluster_client_may_send_a_library_change_to_every_node() {
    let nodes = Nodes::new("disabled").formed("any");
    let listed = nodes.node(0).client().text("CLUSTER NODES");
    let ports = listed.lines().map(|line| line.split([' ', '@']).nth(1).unwrap().parse().unwrap());
    let mut clients: Vec<Client> = ports.map(Client::connect).collect();
    let mut on_all = |command: &[&[u8]], expected: &str| {
        let replies: Vec<String> = clients.iter_mut().map(|client| text(&client.command(command))).collect();
        assert_eq!(replies, [expected; 3]);
    };
    on_all(&[b"FUNCTION", b"LOAD", library("greet", "one").as_bytes()], "greet");
    on_all(&[b"FUNCTION", b"LOAD", library("greet", "two").as_bytes()], "ERR Library 'greet' already exists");
    let Frame::Bulk(dump) = nodes.node(0).client().run("FUNCTION DUMP") else { panic!("no dump") };
    on_all(&[b"FUNCTION", b"DELETE", b"greet"], "OK");
    on_all(&[b"FUNCTION", b"DELETE", b"unknown"], "ERR Library not found");
    on_all(&[b"FUNCTION", b"RESTORE", &dump], "OK");
    nodes.assert_calls(1, "greet", "one");
}

#[test]
fn libraries_on_disk_are_adopted_once() {
    let mut nodes = Nodes::new("aof+snapshot");
    for (index, result) in [(0, "founder"), (3, "latecomer")] {
        let standalone = TestNode::start_in(&nodes.directories[index], |command| {
            command.args(["--data-dir", "data", "--persistence", "aof+snapshot"]);
        });
        for name in ["kept", "deleted", result] {
            let source = library(name, result);
            wait_for("the node has loaded", || {
                (load(&mut standalone.client(), &source) == name).then_some(())
            });
        }
    }
    nodes = nodes.formed("any");
    let mut client = nodes.node(1).client();
    wait_for("the library is adopted", || (client.text("FCALL deleted 0") == "founder").then_some(()));
    nodes.stop(0, Signal::TERM);
    assert_eq!(client.text("FUNCTION DELETE deleted"), "OK");
    nodes.start(0);
    nodes.start(3);
    wait_for("the library is adopted", || (client.text("FCALL latecomer 0") == "latecomer").then_some(()));
    for index in [0, 3] {
        nodes.assert_calls(index, "kept", "founder");
        nodes.assert_calls(index, "deleted", "ERR Function not found");
    }
    let is_logged = || actions(nodes.node(3)).contains(&"library-not-adopted".to_owned());
    wait_for("the conflict is logged", || is_logged().then_some(()));
}

#[test]
fn configured_users_are_adopted_and_only_their_changes_apply_later() {
    let mut nodes = Nodes::new("disabled");
    let both = "user app on >one +ping\nuser old on >one +ping\n";
    for index in 0..4 {
        nodes.write(index, "password", "configured");
        nodes.write(index, "users.acl", both);
    }
    nodes.write(1, "users.acl", &format!("{both}user extra on >one +ping\n"));
    nodes = nodes.formed("configured");
    wait_for("every node's users are adopted", || (nodes.auth(0, "extra one").1 == "OK").then_some(()));

    // Neither a restart nor a new node with the same files undoes a command.
    let mut admin = nodes.login(0, "configured");
    assert_eq!(admin.text("ACL DELUSER old"), "1");
    assert_eq!(admin.text("CONFIG SET requirepass forgotten"), "OK");
    nodes.restart(2);
    nodes.start(3);
    wait_for("the node has joined", || {
        nodes.node(3).curl("/health/ready", &[]).contains("\"ok\"").then_some(())
    });
    for index in [2, 3, 0] {
        nodes.assert_refused(index, "old one");
        nodes.assert_refused(index, "configured");
    }
    let is_logged = || actions(nodes.node(3)).contains(&"user-not-adopted".to_owned());
    wait_for("the conflict is logged", || is_logged().then_some(()));

    // An operator who is locked out changes the files of one node and restarts it.
    assert_eq!(admin.text("ACL SETUSER default off -@all"), "OK");
    nodes.write(1, "password", "recovered");
    nodes.write(1, "users.acl", "user app on >two +ping\n");
    nodes.restart(1);
    nodes.login(1, "recovered");
    wait_for("the change has spread", || (nodes.auth(0, "recovered").1 == "OK").then_some(()));
    nodes.login(0, "app two");
    nodes.assert_refused(0, "app one");
    nodes.assert_refused(0, "extra one");
}

#[test]
fn acl_load_replaces_the_clusters_users_and_a_saved_file_restores_nothing() {
    let mut nodes = Nodes::new("disabled").formed("any");
    let mut admin = nodes.node(0).client();
    assert_eq!(admin.text("ACL SETUSER app on >one +ping"), "OK");
    assert_eq!(admin.text("ACL SETUSER unlisted on >one +ping"), "OK");
    let mut app = nodes.login(2, "app one");
    nodes.write(0, "users.acl", "user app on >two +ping\n");
    assert_eq!(admin.text("ACL LOAD"), "OK");
    assert!(app.has_ended());
    nodes.login(1, "app two");
    nodes.assert_refused(1, "unlisted one");

    assert_eq!(admin.text("ACL SETUSER saved on >one +ping"), "OK");
    assert_eq!(nodes.node(1).client().text("ACL SAVE"), "OK");
    let saved = std::fs::read_to_string(nodes.directories[1].path().join("users.acl")).unwrap();
    assert!(saved.contains("user saved on"), "{saved}");
    assert_eq!(admin.text("ACL DELUSER saved"), "1");
    nodes.restart(1);
    nodes.assert_refused(1, "saved one");
    nodes.login(1, "app two");
}
