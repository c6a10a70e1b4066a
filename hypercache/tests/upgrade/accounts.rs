//! Transactions and scripts move money between the accounts of an unsharded store, and the total never changes.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, TestNode, text, wait_for, wait_until};

const CREATE_STORE: &str = "STORE CREATE accounts SHARDED NO REPLICAS 3";

/// The number of accounts. Their names hash to different slots.
const ACCOUNTS: u64 = 32;
const OPENING_BALANCE: u64 = 1000;
const TRANSFERS_PER_NODE: usize = 16;

/// The script declares no keys, which Redis allows outside a cluster.
const SCRIPT: &str = "redis.call('DECRBY', ARGV[1], ARGV[3])
redis.call('INCRBY', ARGV[2], ARGV[3])
return redis.call('INCR', 'transfers')";

/// Every transfer also increments the key `transfers`.
#[derive(Default)]
pub struct Accounts {
    sent: AtomicU64,
    acknowledged: AtomicU64,
}

fn connect(node: &TestNode) -> Client {
    let mut client = node.client();
    wait_until("the store exists", || client.text("SELECT accounts") == "OK");
    client
}

impl Accounts {
    pub fn open(cluster: &Cluster) {
        let reply = cluster[0].client().run(CREATE_STORE);
        assert!(!matches!(reply, Frame::Error(_)), "{}", text(&reply));
        let pairs: String =
            (0..ACCOUNTS).map(|number| format!(" account:{number} {OPENING_BALANCE}")).collect();
        wait_until("the accounts exist", || {
            matches!(connect(&cluster[0]).run(&format!("MSETNX transfers 0{pairs}")), Frame::Integer(_))
        });
        cluster.wait_until_in_sync();
    }

    /// Transfers through all nodes concurrently, and audits before and after each transfer.
    pub fn transfer_and_audit(&self, cluster: &Cluster) {
        let run = |node: &TestNode| {
            self.audit(&mut connect(node));
            for is_script in [false, true].repeat(TRANSFERS_PER_NODE / 2) {
                // After a failover, a transfer may have run or not, and the audit allows for both.
                wait_until("a transfer is acknowledged", || self.transfer(&mut connect(node), is_script));
                self.audit(&mut connect(node));
            }
        };
        std::thread::scope(|scope| cluster.running().for_each(|node| drop(scope.spawn(move || run(node)))));
    }

    fn transfer(&self, client: &mut Client, is_script: bool) -> bool {
        let number = self.sent.fetch_add(1, SeqCst);
        let [payer, payee] = [number, 7 * number + 1].map(|it| format!("account:{}", it % ACCOUNTS));
        let amount = (number % 100 + 1).to_string();
        let is_done = if is_script {
            matches!(client.command(&["EVAL", SCRIPT, "0", &payer, &payee, &amount]), Frame::Integer(_))
        } else {
            let queued =
                [&format!("DECRBY {payer} {amount}"), &format!("INCRBY {payee} {amount}"), "INCR transfers"];
            client.text("MULTI") == "OK"
                && queued.iter().all(|command| client.text(command) == "QUEUED")
                && matches!(client.run("EXEC"), Frame::Array(_))
        };
        self.acknowledged.fetch_add(is_done.into(), SeqCst);
        is_done
    }

    fn audit(&self, client: &mut Client) {
        let acknowledged = self.acknowledged.load(SeqCst);
        let names: String = (0..ACCOUNTS).map(|number| format!(" account:{number}")).collect();
        let values =
            wait_for("the accounts are served", || match client.run(&format!("MGET transfers{names}")) {
                Frame::Array(values) => Some(values),
                _ => None,
            });
        let values: Vec<i64> = values.iter().map(|value| text(value).parse().unwrap_or(0)).collect();
        assert_eq!(values[1..].iter().sum::<i64>(), (ACCOUNTS * OPENING_BALANCE) as i64, "{values:?}");
        let possible = acknowledged..=self.sent.load(SeqCst);
        assert!(
            possible.contains(&(values[0] as u64)),
            "{} transfers were applied, not {possible:?}",
            values[0]
        );
    }
}
