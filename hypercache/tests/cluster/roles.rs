//! `cluster.report_roles`. `tests/clients/roles` runs real programs.

use std::collections::BTreeSet;
use std::process::Command;

use hypercache_test_support::{
    Client, Cluster, ClusterBuilder, Outcome, STABLE_LEADERS, TestNode, program, wait_for, wait_until,
};

use crate::views::cluster_client;

/// The fields of Redis 8.8's `INFO replication` on a connected replica, and `replica_forwards_writes`.
const REPLICA_FIELDS: &str = "role master_host master_port master_link_status master_last_io_seconds_ago \
    master_sync_in_progress slave_read_repl_offset slave_repl_offset replica_full_sync_buffer_size \
    replica_full_sync_buffer_peak master_current_sync_attempts master_total_sync_attempts \
    master_link_up_since_seconds master_client_io_thread total_disconnect_time_sec slave_priority slave_read_only \
    replica_announced replica_forwards_writes connected_slaves master_failover_state master_replid master_replid2 \
    master_repl_offset second_repl_offset repl_backlog_active repl_backlog_size repl_backlog_first_byte_offset \
    repl_backlog_histlen";

fn builder() -> ClusterBuilder {
    Cluster::builder().factor(3).sharded(false).env("HYPERCACHE_CLUSTER_REPORT_ROLES", "true")
}

fn fields(client: &mut Client) -> Vec<(String, String)> {
    let page = client.text("INFO replication");
    page.lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

/// The values of these fields of `INFO replication`, separated by spaces.
fn info(client: &mut Client, names: &str) -> String {
    let fields = fields(client);
    let value = |name| fields.iter().find(|field| field.0 == name).map_or("-", |field| field.1.as_str());
    names.split(' ').map(value).collect::<Vec<_>>().join(" ")
}

fn hello_role(client: &mut Client) -> String {
    client.query("HELLO 2").lines().skip_while(|line| *line != "role").nth(1).unwrap().to_owned()
}

fn client_of(node: &TestNode, store: &str) -> Client {
    let mut client = node.client();
    assert_eq!(client.text(&format!("SELECT {store}")), "OK");
    client
}

/// Waits until one running node is the master of a store and lists the others, which all name it. Returns that node.
fn agreed_master<'a>(cluster: &'a Cluster, store: &str) -> &'a TestNode {
    let is_master = |master: &&TestNode| {
        let (host, port) = (master.resp.ip(), master.resp.port());
        let others = cluster.running().filter(|node| node.resp != master.resp);
        let mut client = client_of(master, store);
        let listed = fields(&mut client).into_iter().filter(|(name, _)| name.starts_with("slave"));
        let listed: BTreeSet<_> =
            listed.map(|(_, line)| line.split(",offset").next().unwrap().to_owned()).collect();
        let line = |node: &TestNode| format!("ip={},port={},state=online", node.resp.ip(), node.resp.port());
        let names_master = |node: &TestNode| {
            let mut client = client_of(node, store);
            info(&mut client, "role master_host master_port master_link_status connected_slaves")
                == format!("slave {host} {port} up 0")
                && client.query("ROLE").starts_with(&format!("slave\n{host}\n{port}\nconnected\n"))
                && hello_role(&mut client) == "replica"
        };
        let role = client.query("ROLE");
        listed == others.clone().map(line).collect()
            && role.starts_with("master\n")
            && role.lines().count() == 2 + 3 * listed.len()
            && [info(&mut client, "role"), hello_role(&mut client)] == ["master"; 2]
            && others.clone().all(names_master)
    };
    wait_for("the nodes agree on their roles", || cluster.running().find(is_master))
}

/// Waits until the nodes report the leader of a store as its master, and returns its index.
fn reported_leader(cluster: &Cluster, store: &str) -> usize {
    let asked = (0..cluster.size()).find(|index| cluster.is_running(*index)).unwrap();
    wait_for("the master is the leader", || {
        let (master, leader) = (agreed_master(cluster, store), cluster.leader_of(store, asked));
        (cluster.is_running(leader) && cluster[leader].resp == master.resp).then_some(leader)
    })
}

fn wait_until_masterless(node: &TestNode) {
    wait_until("the node names no master", || {
        let mut client = node.client();
        info(&mut client, "role master_host master_port master_link_status") == "slave ? 0 down"
            && client.query("ROLE") == "slave\n?\n0\nconnect\n-1"
            && hello_role(&mut client) == "replica"
    });
}

#[test]
fn the_roles_follow_a_stop_a_restart_and_a_kill_of_the_leader() {
    let mut cluster = builder().build();
    cluster.start(0);
    wait_until_masterless(&cluster[0]);
    cluster.start_all();
    cluster.wait_until_settled();

    let first = reported_leader(&cluster, "default");
    cluster.stop(first);
    assert_ne!(reported_leader(&cluster, "default"), first);
    cluster.start(first);
    cluster.wait_until_settled();

    let killed = reported_leader(&cluster, "default");
    cluster.fail_over(killed);
    let last = reported_leader(&cluster, "default");
    let replica = 3 - killed - last;
    assert_eq!(cluster[replica].client().text_when_served("SET key value"), "OK");

    // Without a quorum, the leader cannot know whether it has been replaced.
    cluster.kill(replica);
    wait_until_masterless(&cluster[last]);
}

#[test]
fn a_replica_has_the_fields_of_redis_and_forwards_writes() {
    let cluster = builder().yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let leader = reported_leader(&cluster, "default");
    let (mut master, node) = (cluster[leader].client(), &cluster[(leader + 1) % 3]);
    let mut replica = node.client();
    let names: Vec<_> = fields(&mut replica).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names.join(" "), REPLICA_FIELDS);
    assert_eq!(info(&mut replica, "slave_read_only"), "0");
    assert_eq!(info(&mut master, "connected_slaves"), "2");

    let before: u64 = info(&mut master, "master_repl_offset").parse().unwrap();
    assert_eq!(replica.query("SET a 1; SET b 2"), "OK");
    wait_until("all offsets include the writes", || {
        let offset = info(&mut master, "master_repl_offset");
        offset.parse::<u64>().unwrap() >= before + 2
            && info(&mut master, "slave0 slave1").matches(&format!("offset={offset},")).count() == 2
            && info(&mut replica, "slave_repl_offset master_repl_offset") == format!("{offset} {offset}")
            && replica.query("ROLE").ends_with(&format!("\nconnected\n{offset}"))
    });

    // A forwarded transaction or script describes the node that runs it.
    for line in ["MULTI", "INCR a", "INFO replication"] {
        replica.run(line);
    }
    assert!(replica.query("EXEC").contains("role:master"));
    assert!(replica.text("EVAL return(redis.call('INFO','replication')) 1 a").contains("role:master"));

    let mut sentinel = node.client();
    assert_eq!(sentinel.text("CLIENT SETNAME sentinel-01234567-cmd"), "OK");
    for mut client in [cluster_client(node), sentinel] {
        assert_eq!([info(&mut client, "role"), hello_role(&mut client)], ["master"; 2]);
    }
}

#[test]
fn the_roles_describe_the_selected_store_and_config_set_changes_all_nodes() {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let roles = || cluster.running().map(|node| info(&mut node.client(), "role")).collect::<Vec<_>>();
    assert_eq!(roles(), ["master"; 3]);
    assert_eq!(cluster[0].query("CONFIG SET report-roles yes"), "OK");
    let leader = reported_leader(&cluster, "default");
    let promoted = cluster.running().filter(|node| node.query("REPLICAOF NO ONE") == "OK");
    assert_eq!(promoted.count(), 1);

    let create = |name: &str, options: &str| {
        let reply = cluster[0].query(&format!("STORE CREATE {name} {options}"));
        assert!(reply.parse::<usize>().is_ok(), "{reply}");
        wait_until("all nodes have the store", || {
            cluster.running().all(|node| node.query(&format!("SELECT {name}")) == "OK")
        });
    };
    create("spread", "SHARDED YES");
    let entry = agreed_master(&cluster, "spread").resp;
    let named = cluster[0].query("SENTINEL GET-MASTER-ADDR-BY-NAME spread");
    assert_eq!(named, format!("{}\n{}", entry.ip(), entry.port()));

    // The other nodes are listed although they have none of its data, but they do not count for `WAIT`.
    let is_led_by_another = |name: &String| {
        create(name, "SHARDED NO REPLICAS 1");
        reported_leader(&cluster, name) != leader
    };
    let single = (0..50).map(|number| format!("single{number}")).find(is_led_by_another).unwrap();
    assert_eq!(info(&mut client_of(agreed_master(&cluster, &single), &single), "connected_slaves"), "0");

    assert_eq!(cluster[1].query("CONFIG SET report-roles no"), "OK");
    wait_until("every node is a master again", || roles() == ["master"; 3]);
}

#[test]
fn migrate_accepts_a_reported_replica_as_its_target_and_its_source() {
    let migrate = |from: &TestNode, to: &TestNode, flags: &[&str]| {
        let [from, to] = [from, to].map(|node| format!("redis://{}", node.resp));
        Outcome::of(Command::new(program()).args(["migrate", "--from", &from, "--to", &to]).args(flags))
            .success()
    };
    let cluster = builder().yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let replica = &cluster[(reported_leader(&cluster, "default") + 1) % 3];
    let source = TestNode::start_with(|command| {
        command.env("HYPERCACHE_CLUSTER_REPORT_ROLES", "true");
    });
    assert_eq!(source.query("SET key value"), "OK");
    assert_eq!(info(&mut source.client(), "role"), "master", "a standalone node ignores the setting");

    migrate(&source, replica, &[]);
    for node in cluster.running() {
        wait_until("the node reports the Redis primary", || {
            info(&mut node.client(), "role master_port slave_read_only replica_forwards_writes")
                == format!("slave {} 1 -", source.resp.port())
        });
    }
    migrate(&source, replica, &["--cut-over"]);
    reported_leader(&cluster, "default");

    let target = TestNode::start();
    migrate(replica, &target, &["--method", "scan"]);
    assert_eq!(target.query("GET key"), "value");
}
