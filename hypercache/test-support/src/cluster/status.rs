//! Reads the cluster status, and waits for its states.

use serde_json::Value;

use crate::wait::{TIMEOUT, poll};
use crate::{Cluster, TestNode, wait_for, wait_until};

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A member's state in a cluster status, such as `up` or `down`. Empty if there is no such member.
pub fn member_state<'a>(status: &'a Value, name: &str) -> &'a str {
    let member = list(&status["nodes"]).iter().find(|member| member["name"] == name);
    member.and_then(|member| member["standing"].as_str()).unwrap_or_default()
}

fn is_in_sync(status: &Value) -> bool {
    list(&status["partitions"]).iter().all(|partition| {
        let factor = partition["replication_factor"].as_u64().unwrap() as usize;
        list(&partition["in_sync"]).len() >= factor.min(list(&status["nodes"]).len())
    })
}

impl TestNode {
    /// The response to `GET /api/cluster`.
    #[track_caller]
    pub fn status(&self) -> Value {
        self.get("/api/cluster").json()
    }

    /// The cluster status, if this node has a quorum and every partition has a leader.
    pub fn healthy_status(&self) -> Option<Value> {
        Some(self.status()).filter(|status| status["state"] == "ok" || status["state"] == "degraded")
    }

    /// Waits until `/health/ready` succeeds.
    #[track_caller]
    pub fn wait_until_ready(&self) {
        wait_until("the node is ready", || self.get("/health/ready").status == 200);
    }
}

impl Cluster {
    /// Waits until a condition holds for the status of all running nodes in one round.
    #[track_caller]
    pub fn wait_for_status(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        let mut failing = None;
        poll(TIMEOUT, || {
            failing = self.running().map(TestNode::status).find(|status| !holds(status));
            failing.is_none().then_some(())
        });
        if let Some(status) = failing {
            panic!("timed out waiting until {what}: {status}");
        }
    }

    /// Waits until all nodes are ready, every partition has a leader, and exactly the stopped members are down.
    #[track_caller]
    pub fn wait_until_healthy(&self) {
        self.wait_until_healthy_and("the cluster is healthy", |_| true);
    }

    /// Waits until the cluster is healthy and a condition holds for every partition.
    #[track_caller]
    pub fn wait_for_partitions(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        self.wait_until_healthy_and(what, |status| list(&status["partitions"]).iter().all(&holds));
    }

    /// Waits until the cluster is healthy and every partition has all its replicas in sync.
    #[track_caller]
    pub fn wait_until_in_sync(&self) {
        self.wait_until_healthy_and("every replica is in sync", is_in_sync);
    }

    /// Waits until the cluster is in sync, no partition has to move, and the preferred replicas lead.
    #[track_caller]
    pub fn wait_until_settled(&self) {
        let is_settled = |partition: &Value| {
            partition["leader"] == partition["replicas"][0]
                && list(&partition["in_sync"]).len() == list(&partition["replicas"]).len()
        };
        self.wait_until_healthy_and("the cluster has settled", |status| {
            is_in_sync(status)
                && status["misplaced"] == 0
                && list(&status["partitions"]).iter().all(is_settled)
        });
    }

    #[track_caller]
    fn wait_until_healthy_and(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        if !self.options.is_standalone {
            self.wait_for_status(what, |status| {
                let is_live = |member: &&Value| member["standing"] != "down";
                let live: Vec<_> = list(&status["nodes"]).iter().filter(is_live).collect();
                let is_listed = |index| live.iter().any(|member| member["name"] == Self::name(index));
                status["state"] != "fail"
                    && live.len() == self.running().count()
                    && self.running_indexes().into_iter().all(is_listed)
                    && holds(status)
            });
        }
        self.running().for_each(TestNode::wait_until_ready);
    }

    /// The index of the node that leads an unsharded store, according to the node at `asked`.
    #[track_caller]
    pub fn leader_of(&self, store: &str, asked: usize) -> usize {
        wait_for("the store has a leader", || {
            let status = self[asked].status();
            let partition =
                list(&status["partitions"]).iter().find(|it| list(&it["stores"]).contains(&store.into()))?;
            (0..self.size()).find(|index| partition["leader"] == Self::name(*index))
        })
    }

    /// A hash tag whose keys this node leads. All stores must be sharded, with the same replication factor.
    pub fn tag_led_by(&self, index: usize) -> String {
        let (status, mut client) = (self[index].status(), self[index].client());
        let partitions = list(&status["partitions"]);
        let is_led = |tag: &String| {
            let slot: usize = client.text(&format!("CLUSTER KEYSLOT {tag}")).parse().unwrap();
            partitions[slot * partitions.len() / 16_384]["leader"] == Self::name(index)
        };
        (0..1000).map(|number| format!("{{{number}}}")).find(is_led).expect("the node leads no partition")
    }

    /// Waits until a running node has an event in its logs.
    #[track_caller]
    pub fn wait_for_event(&self, action: &str) {
        wait_until(&format!("{action} is logged"), || {
            self.running().flat_map(TestNode::events).any(|it| it == action)
        });
    }
}
