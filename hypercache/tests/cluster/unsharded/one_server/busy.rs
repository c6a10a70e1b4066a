//! A script that exceeds its time limit has the same effects through every node.

use hypercache_test_support::{Cluster, STABLE_LEADERS, wait_until, wire};

use super::{check, check_error, pipeline, show};

#[test]
fn every_node_reports_the_busy_leader() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    let leader = cluster.leader_of("default", 0);
    let mut clients: Vec<_> = cluster.running().map(|node| node.client()).collect();
    let mut caller = cluster[(leader + 1) % 3].client();
    let load =
        "FUNCTION LOAD `#!lua name=spin\nredis.register_function('spin', function() while true do end end)`";
    check(&mut caller, &[("CONFIG SET busy-reply-threshold 10", "OK"), (load, "spin")]);

    caller.send(wire(&["FCALL", "spin", "0"]));
    for client in &mut clients {
        wait_until("PING gets BUSY", || client.text("PING").starts_with("BUSY"));
        assert!(pipeline(client, "MULTI; INCR n; DISCARD")[1].starts_with("BUSY"));
        assert!(pipeline(client, "FUNCTION STATS")[0].starts_with("[running_script [name spin"));
        check_error(client, "FUNCTION DELETE spin", "BUSY");
        check_error(client, "SWAPDB 0 0", "BUSY");
        check_error(client, "SCRIPT KILL", "You can only call FUNCTION KILL");
    }
    check(&mut clients[(leader + 2) % 3], &[("FUNCTION KILL", "OK")]);
    assert!(show(&caller.reply()).contains("killed"));
    check(&mut caller, &[("PING", "PONG"), ("MULTI; INCR n; EXEC", "[1]")]);
    for client in &mut clients {
        wait_until("PING works again", || client.text("PING") == "PONG");
    }

    caller.send(wire(&["EVAL", "redis.call('INCR', 'n') while true do end", "0"]));
    for client in &mut clients {
        wait_until("PING gets BUSY", || client.text("PING").starts_with("BUSY"));
        check_error(client, "SCRIPT KILL", "UNKILLABLE");
    }
    cluster.fail_over(leader);
    // A node closes its connections if the election leaves it without a lease for long.
    let mut survivor = cluster[(leader + 2) % 3].client();
    wait_until("PING works after the failover", || survivor.text("PING") == "PONG");
}
