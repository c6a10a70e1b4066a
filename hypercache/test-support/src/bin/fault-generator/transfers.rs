//! Moves money between accounts in transactions and scripts. The total stays 0, and each transfer runs once.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, text};

use crate::connection::Connection;
use crate::random::Random;
use crate::run::{Run, ensure};

const CHECK: &str = "transfers";
const ACCOUNTS: u64 = 32;
const INTERVAL: Duration = Duration::from_millis(20);

/// A transfer also increments the key that is named after its kind.
const KINDS: [&str; 2] = ["transactions", "scripts"];

/// The script declares no keys, which Redis allows outside a cluster.
const SCRIPT: &str = "redis.call('DECRBY',ARGV[1],ARGV[3])redis.call('INCRBY',ARGV[2],ARGV[3])return(redis.call('INCR','scripts'))";

/// The number of transfers of each kind.
#[derive(Default)]
pub struct Transfers {
    sent: [AtomicU64; 2],
    acknowledged: [AtomicU64; 2],
}

/// Transfers and audits through a node until the load stops, and then until one more round succeeds.
pub fn transfer_through(run: &Run<'_>, node: usize) {
    let mut random = Random(run.scenario.seed.wrapping_add(node as u64));
    // The accounts have different slots, so only an unsharded store can change two of them atomically.
    let connect = || run.connect(node).in_store("orders");
    let mut connection = connect();
    let mut round = || {
        let result = (0..KINDS.len()).try_for_each(|kind| {
            transfer(&run.load.transfers, &mut connection, kind, &mut random)?;
            audit(run, node, &mut connection)
        });
        // The connection may be inside a transaction.
        result.inspect_err(|_| connection = connect())
    };
    while !run.load.is_stopped() {
        // After an error, a transfer may have run or not. The audit allows for both.
        drop(round());
        thread::sleep(INTERVAL);
    }
    run.wait(CHECK, round);
}

fn transfer(
    counts: &Transfers,
    connection: &mut Connection,
    kind: usize,
    random: &mut Random,
) -> Result<(), String> {
    let [payer, payee] = [(); 2].map(|()| format!("account:{}", random.below(ACCOUNTS)));
    let amount = 1 + random.below(100);
    let commands = if KINDS[kind] == "scripts" {
        format!("EVAL {SCRIPT} 0 {payer} {payee} {amount}")
    } else {
        // If `MULTI` were pipelined and refused, the other commands would run outside a transaction.
        connection.run("MULTI")?;
        format!("DECRBY {payer} {amount}; INCRBY {payee} {amount}; INCR transactions; EXEC")
    };
    counts.sent[kind].fetch_add(1, SeqCst);
    ensure(connection.run(&commands)? != Frame::Null, || "the transaction was aborted".to_owned())?;
    counts.acknowledged[kind].fetch_add(1, SeqCst);
    Ok(())
}

/// An error means that the accounts could not be read.
fn audit(run: &Run<'_>, node: usize, connection: &mut Connection) -> Result<(), String> {
    let read = |counts: &[AtomicU64; 2]| counts.each_ref().map(|count| count.load(SeqCst) as i64);
    let accounts: String = (0..ACCOUNTS).map(|number| format!(" account:{number}")).collect();
    let acknowledged = read(&run.load.transfers.acknowledged);
    let Frame::Array(values) = connection.run(&format!("MGET {}{accounts}", KINDS.join(" ")))? else {
        return Err("MGET returns no array".to_owned());
    };
    let values: Vec<_> = values.iter().map(|value| text(value).parse().unwrap_or(0)).collect();
    if let Err(problem) = verify(&values, acknowledged, read(&run.load.transfers.sent)) {
        run.fail(CHECK, &format!("through {}, {problem}", Cluster::name(node)));
    }
    Ok(())
}

/// `values` has the count of each kind, and then the balances.
fn verify(values: &[i64], acknowledged: [i64; 2], sent: [i64; 2]) -> Result<(), String> {
    let total: i64 = values[KINDS.len()..].iter().sum();
    ensure(total == 0, || format!("the accounts hold {total} in total, not 0"))?;
    KINDS.iter().enumerate().try_for_each(|(kind, name)| {
        let (applied, acknowledged, sent) = (values[kind], acknowledged[kind], sent[kind]);
        ensure((acknowledged..=sent).contains(&applied), || {
            format!("{applied} {name} were applied, but {sent} were sent and {acknowledged} acknowledged")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_lost_and_repeated_transfers_are_found() {
        let verify = |values: [i64; 4]| verify(&values, [3, 5], [4, 5]);
        assert_eq!((verify([3, 5, -7, 7]), verify([4, 5, 0, 0])), (Ok(()), Ok(())));
        assert!(verify([3, 5, -7, 0]).unwrap_err().contains("-7 in total"));
        assert!(verify([2, 5, -7, 7]).unwrap_err().starts_with("2 transactions"));
        assert!(verify([3, 6, -7, 7]).unwrap_err().starts_with("6 scripts"));
    }
}
