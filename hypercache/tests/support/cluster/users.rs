//! ACL users, passwords and function libraries as cluster state.

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, text, wait_for, wait_until};

/// Four nodes that have not started, each with its own `users.acl`.
pub fn prepare(persistence: &str) -> Cluster {
    let options =
        Cluster::builder().size(4).founders(3).factor(2).persistence(persistence).yaml(STABLE_LEADERS);
    let cluster = options.flags(&["--users-file", "users.acl"]).build();
    (0..4).for_each(|index| write(&cluster, index, "users.acl", ""));
    cluster
}

/// Starts three nodes and waits until they serve every key.
pub fn form(cluster: &mut Cluster, password: &str) {
    cluster.start_nodes(&[0, 1, 2]);
    (0..3).for_each(|index| drop(serving(cluster, index, password)));
}

pub fn formed() -> Cluster {
    let mut cluster = prepare("disabled");
    form(&mut cluster, "any");
    cluster
}

/// With the default election timeout, so that a command outlasts the election that follows a crash.
pub fn formed_for_crashes() -> Cluster {
    let mut cluster = prepare("disabled");
    cluster.configure(|options| options.yaml("{}"));
    form(&mut cluster, "any");
    cluster
}

pub fn write(cluster: &Cluster, index: usize, name: &str, content: &str) {
    std::fs::write(cluster.directory(index).join(name), content).unwrap();
}

/// The node's verdict on the arguments of `AUTH`, once it has one.
pub fn auth(cluster: &Cluster, index: usize, credentials: &str) -> (Client, String) {
    wait_for("the node has caught up", || {
        let mut client = cluster[index].client();
        let reply = client.text(&format!("AUTH {credentials}"));
        (!reply.starts_with("CLUSTERDOWN")).then_some((client, reply))
    })
}

pub fn login(cluster: &Cluster, index: usize, credentials: &str) -> Client {
    let (client, reply) = auth(cluster, index, credentials);
    assert_eq!(reply, "OK", "{credentials} on node {index}");
    client
}

pub fn assert_refused(cluster: &Cluster, index: usize, credentials: &str) {
    let (_, reply) = auth(cluster, index, credentials);
    assert!(reply.starts_with("WRONGPASS"), "{credentials} on node {index}: {reply}");
}

/// A connection of the default user, once the node serves every key.
pub fn serving(cluster: &Cluster, index: usize, password: &str) -> Client {
    let mut client = login(cluster, index, &format!("default {password}"));
    wait_until("every partition has a leader", || client.text("DBSIZE") == "0");
    client
}

/// A library with one function of the same name.
pub fn library(name: &str, result: &str) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() return '{result}' end)")
}

pub fn load(client: &mut Client, source: &str) -> String {
    text(&client.command(&["FUNCTION", "LOAD", "REPLACE", source]))
}
