//! `CLUSTER SLOT-STATS` and the counters of `INFO`, with a sharded and an unsharded store.

use std::collections::BTreeMap;

use hypercache_data::keyspace::slot::slot_of;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, TestNode, text, wait_until, wire};

use crate::support::databases::expect;

const CONFIG: &str =
    "cluster: {replication_factor: 2, election_timeout: 5s}\nstores: [{name: jobs, sharded: false}]";

fn items(frame: &Frame) -> &[Frame] {
    let Frame::Array(items) = frame else { panic!("{frame:?}") };
    items
}

fn clients(cluster: &Cluster, store: &str) -> [Client; 3] {
    let mut clients = [0, 1, 2].map(|index| cluster[index].client());
    run_on_all(&mut clients, &format!("SELECT {store}"));
    clients
}

fn run_on_all(clients: &mut [Client], line: &str) {
    clients.iter_mut().for_each(|client| expect(client, &[(line, "OK")]));
}

/// The statistics of a key's slot, which exactly one node must report.
fn slot_stats(clients: &mut [Client], key: &str) -> BTreeMap<String, usize> {
    let line = format!("CLUSTER SLOT-STATS SLOTSRANGE {0} {0}", slot_of(key.as_bytes()));
    let rows: Vec<_> = clients.iter_mut().flat_map(|client| items(&client.run(&line)).to_vec()).collect();
    assert_eq!(rows.len(), 1, "{rows:?}");
    items(&items(&rows[0])[1])
        .chunks(2)
        .map(|pair| (text(&pair[0]), text(&pair[1]).parse().unwrap()))
        .collect()
}

fn info<const N: usize>(client: &mut Client, fields: [&str; N]) -> [u64; N] {
    let info = client.text("INFO clients memory stats");
    let values: BTreeMap<_, _> = info.lines().filter_map(|line| line.split_once(':')).collect();
    fields.map(|field| values[field].parse().unwrap())
}

#[test]
fn the_leader_of_a_slot_counts_each_command_once() {
    let cluster = Cluster::builder().yaml(CONFIG).start();
    for store in ["0", "jobs"] {
        let clients = &mut clients(&cluster, store);
        run_on_all(clients, "CONFIG SET cluster-slot-stats-enabled no");
        run_on_all(clients, "MSET {a}1 x {a}2 x b x");
        assert_eq!(slot_stats(clients, "a"), [("key-count".to_owned(), 2)].into());
        run_on_all(clients, "CONFIG SET cluster-slot-stats-enabled yes");
        let script = ["EVAL", "return redis.call('SET', KEYS[1], 1)", "1", "a"];
        for client in clients.iter_mut() {
            expect(client, &[("SET a 1", "OK"), ("MULTI", "OK"), ("SET a 1", "QUEUED")]);
            assert_eq!(items(&client.run("EXEC")).len(), 1);
            assert_eq!(text(&client.command(&script)), "OK");
        }
        let stats = slot_stats(clients, "a");
        let requests = 2 * wire(&["SET", "a", "1"]).len() + wire(&script).len();
        assert_eq!(
            [stats["key-count"], stats["network-bytes-in"], stats["network-bytes-out"]],
            [3, 3 * requests, 9 * "+OK\r\n".len()],
            "{store}"
        );
        assert!(stats["cpu-usec"] > 0 && stats["memory-bytes"] > 0, "{stats:?}");
        let busiest =
            clients.each_mut().map(|client| client.run("CLUSTER SLOT-STATS ORDERBY cpu-usec LIMIT 1"));
        assert!(
            busiest.iter().flat_map(items).any(|row| items(row)[0] == Frame::Integer(slot_of(b"a").into()))
        );
        run_on_all(clients, "CONFIG RESETSTAT");
        assert_eq!(slot_stats(clients, "a")["network-bytes-in"], 0);
    }
}

#[test]
fn a_transaction_that_scans_a_slot_does_not_wait_for_its_own_locks() {
    let cluster = Cluster::builder().yaml(CONFIG).start();
    let slot = slot_of(b"a");
    for scan in [format!("COUNTKEYSINSLOT {slot}"), format!("SLOT-STATS SLOTSRANGE {slot} {slot}")] {
        let replies = clients(&cluster, "0").map(|mut client| {
            expect(
                &mut client,
                &[("MULTI", "OK"), ("SET a 1", "QUEUED"), (&format!("CLUSTER {scan}"), "QUEUED")],
            );
            client.text("EXEC")
        });
        assert!(replies.iter().any(|reply| reply.contains("keys are locked")), "{replies:?}");
    }
}

#[test]
fn every_node_reports_field_ttls_waiting_clients_and_replication_traffic() {
    let cluster = Cluster::builder().yaml(CONFIG).start();
    for store in ["0", "jobs"] {
        let mut clients = clients(&cluster, store);
        (0..30)
            .for_each(|key| expect(&mut clients[0], &[(&format!("HSETEX {key} EX 9999 FIELDS 1 a 1"), "1")]));
        for (index, mut client) in clients.into_iter().enumerate() {
            let mut watcher = cluster[index].client();
            let keyspace = watcher.text("INFO keyspace");
            assert!(keyspace.ends_with(":keys=30,expires=0,avg_ttl=0,subexpiry=30\r\n"), "{keyspace}");
            assert!(
                !info(&mut watcher, ["total_net_repl_input_bytes", "total_net_repl_output_bytes"])
                    .contains(&0)
            );
            let mut await_blocked = |count| {
                wait_until("the blocked clients are counted", || {
                    info(&mut watcher, ["blocked_clients", "clients_in_timeout_table"]) == [count; 2]
                })
            };
            client.send(wire(&["WAIT", "5", "600000"]));
            await_blocked(1);
            drop(client);
            await_blocked(0);
        }
    }
}

#[test]
fn reads_writes_active_expiry_and_lazy_freeing_are_counted_from_the_last_reset() {
    let node = TestNode::start();
    let client = &mut node.client();
    let background =
        ["expired_keys_active", "expired_subkeys_active", "lazyfreed_objects", "lazyfree_pending_objects"];
    expect(
        client,
        &[
            ("MSET a 1 b 2", "OK"),
            ("FLUSHALL ASYNC", "OK"),
            ("SET a 1 PX 20", "OK"),
            ("HSETEX h PX 20 FIELDS 1 a 1", "1"),
        ],
    );
    wait_until("the background work is counted", || info(client, background) == [1, 1, 2, 0]);
    expect(client, &[("CONFIG RESETSTAT", "OK"), ("PING", "PONG")]);
    assert_eq!(
        info(client, ["total_reads_processed", "total_writes_processed", "avg_pipeline_length_cnt"]),
        [2; 3]
    );
    assert_eq!(info(client, background), [0; 4]);
}
