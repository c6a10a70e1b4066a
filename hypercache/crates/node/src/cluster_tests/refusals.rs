//! Only an error's type, not its text, says that a command has not run or may not have run.

use hypercache_cluster_routing::plan::{CROSS_SLOT, DOWN, NOT_SERVED};
use hypercache_command::error::{LOADING, NO_LONGER_LED, NOT_LED};
use hypercache_persistence::durability::Uncertain;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_that_imitates_a_refusal_runs_once_and_returns_its_error() {
    let declared =
        [LOADING, NOT_LED, NO_LONGER_LED, DOWN, NOT_SERVED, CROSS_SLOT, Uncertain::Replicas.error()];
    let others = [
        "ERR the node that owns the key did not respond; the command may or may not have been executed",
        "ERR the node stops",
        "TRYAGAIN the request is delayed",
    ];
    for group in [Group::unsharded().await, Group::sharded(3, |_| {}).await] {
        for node in 0..3 {
            let mut client = group.connect(node).await;
            for text in declared.iter().map(ToString::to_string).chain(others.map(str::to_owned)) {
                let escaped = text.replace(' ', "\\032").replace('\'', "\\'");
                // The loop moves the second script to the script thread.
                for prelude in ["", "for\ti=1,2\tdo\tend\t"] {
                    let script = format!(
                        "{prelude}redis.call('INCR',KEYS[1])\treturn\tredis.error_reply('{escaped}')"
                    );
                    let eval = format!("EVAL {script} 1 runs");
                    client.check(&[(&eval, &format!("-{text}")), ("GETDEL runs", "$1 1")]).await;
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_whose_answer_is_lost_runs_once_and_closes_its_connection() {
    let group = Group::unsharded().await;
    let (mut client, answer) =
        (group.connect(2).await, group.network.hold_responses(Route::new(2, 0, Kind::Forward)));
    client.write("INCR runs").await;
    answer.reached().await;
    group.network.reset_connections(2);
    assert_eq!(client.try_read().await, None);
    group.connect(0).await.check(&[("GET runs", "$1 1")]).await;
}
