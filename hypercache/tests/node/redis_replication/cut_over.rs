//! Whom a node follows after a restart, and when it accepts a cut-over.

use hypercache_test_support::{TestNode, temp_dir, wait_until};

use crate::support::import::run_all;
use crate::support::redis_replication::{catch_up, info};

/// Runs steps on one data directory. `start X > Y` restarts the node with the primary X in its configuration, and expects
/// it to follow Y. `A` and `B` are primaries, and `-` is none. Any other step is a command.
fn run(primaries: &[TestNode; 2], settings: &str, steps: &str) {
    let (directory, mut running) = (temp_dir(), None::<TestNode>);
    let named = |name: &str| ["A", "B"].iter().position(|it| *it == name).map(|at| &primaries[at]);
    let address = |name: &str| named(name).map(|it| format!("{} {}", it.resp.ip(), it.resp.port()));
    for step in steps.split("; ") {
        let words: Vec<_> = step.split(' ').collect();
        let ["start", configured, ">", expected] = words[..] else {
            let words = words.iter().map(|word| address(word).unwrap_or_else(|| (*word).to_owned()));
            run_all(&mut running.as_ref().unwrap().client(), &[&Vec::from_iter(words).join(" ")]);
            continue;
        };
        running.iter_mut().for_each(|node| drop(node.stop()));
        let (file, primary) = (directory.path().join("node.yaml"), address(configured).unwrap_or_default());
        std::fs::write(&file, format!("{{replicaof: {{address: '{primary}', {settings}}}")).unwrap();
        let node = running.insert(TestNode::start_in(&directory, |command| {
            command.arg("--config").arg(&file);
        }));
        let (mut client, wanted) = (node.client(), address(expected).unwrap_or_default());
        wait_until(&format!("{step} in {steps}"), || {
            client.text("PING") == "PONG"
                && client.query("CONFIG GET replicaof").trim_start_matches("replicaof").trim() == wanted
        });
        if let Some(primary) = named(expected) {
            catch_up(&mut client, &mut primary.client());
            assert_eq!(client.query("KEYS *"), expected, "{step} in {steps}");
        }
    }
}

#[test]
fn the_configuration_decides_whom_a_node_follows() {
    let primaries = ["A", "B"].map(|key| {
        let primary = TestNode::start();
        run_all(&mut primary.client(), &[&format!("SET {key} 1")]);
        primary
    });
    let (durable, volatile) = ("}, persistence: {mode: aof_only}", "}, persistence: {mode: none}");
    for (settings, steps) in [
        (
            durable,
            "start - > -; MSET a 1 b 2 c 3; start A > A; start B > B; start - > -; REPLICAOF A; start - > -",
        ),
        (
            durable,
            "start A > A; REPLICAOF B; start A > A; REPLICAOF B; CONFIG REWRITE; start A > B; start - > -",
        ),
        (durable, "start A > A; REPLICAOF NO ONE; start A > -; start B > B"),
        (volatile, "start - > -; REPLICAOF A GUARD; start - > A; REPLICAOF NO ONE; start - > -"),
        (volatile, "start A > A; REPLICAOF NO ONE; CONFIG SET appendonly yes; start A > -"),
        (
            "guard: false}, persistence: {mode: aof_only}",
            "start A > A; REPLICAOF NO ONE; start A > A; REPLICAOF NO ONE; CONFIG REWRITE; start A > -",
        ),
    ] {
        run(&primaries, settings, steps);
    }
}

#[test]
fn a_restarted_migration_follows_again_and_never_cuts_over_to_old_data() {
    let (source, directory) = (TestNode::start(), temp_dir());
    let mut primary = source.client();
    run_all(&mut primary, &["CONFIG SET requirepass hunter2", "AUTH hunter2"]);
    let start = || {
        let node = TestNode::start_in(&directory, |command| {
            command.args(["--persistence", "aof_only"]);
        });
        wait_until("the data is loaded", || node.query("PING") == "PONG");
        node
    };
    let mut node = start();
    let follow = format!("REPLICAOF {} {} GUARD", source.resp.ip(), source.resp.port());
    run_all(&mut node.client(), &["CONFIG SET masterauth hunter2", &follow]);
    catch_up(&mut node.client(), &mut primary);
    node.stop();
    run_all(&mut primary, &["CONFIG SET requirepass other", "SET late 1"]);
    let node = start();
    let mut client = node.client();
    assert!(client.text("REPLICAOF NO ONE").starts_with("ERR the link is down"));
    assert_eq!(info(&mut client, "role"), "slave");
    run_all(&mut primary, &["CONFIG SET requirepass hunter2"]);
    catch_up(&mut client, &mut primary);
    assert_eq!(client.query("REPLICAOF NO ONE; INCR late"), "2");
}

#[test]
fn a_sentinel_does_not_replace_the_data_of_a_primary() {
    let (node, other) = (TestNode::start(), TestNode::start());
    let mut client = node.client();
    run_all(&mut client, &["SET own 1", "MULTI", &format!("SLAVEOF 127.0.0.1 {}", other.resp.port())]);
    assert!(client.text("EXEC").contains("has data that did not come from it"));
}
