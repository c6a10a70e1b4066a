//! The end of every run: each node restarts in its cgroup, and the data must stay the same.

use std::thread;

use hypercache_test_support::Cluster;
use serde_json::Value;

use crate::operations::processes;
use crate::run::{Run, ensure, list};
use crate::shape::Size;
use crate::{budget, checks};

const CHECK: &str = "restart";

/// All keys and values of all stores, as their leaders have them.
#[derive(PartialEq, Eq)]
pub struct Contents {
    /// In the numbered databases.
    pub keys: u64,
    digest: [u64; 3],
}

/// Returns whether the nodes are running again. With `has_right_data`, the data is also compared with the history.
pub fn restart_all(run: &Run<'_>, has_right_data: bool) -> bool {
    let (shape, members) = (&run.scenario.shape, run.members());
    let evicted_before = logged_evictions(run);
    let Some(before) = run.wait(CHECK, || contents(run)) else { return false };
    // Such a node evicts by its resident memory, which differs from one process to the next.
    let was_under_pressure = run.is_under_pressure();
    run.begin_stage("the final restart");
    // Without persistence, the replicas have to keep the data. Otherwise, one restart of all nodes is faster.
    let is_rolling = !shape.is_persistent() && shape.factor > 1;
    let mut evicted_until_stop = None;
    for nodes in members.chunks(if is_rolling { 1 } else { members.len() }) {
        thread::scope(|scope| {
            for node in nodes {
                scope.spawn(|| run.guard(|| _ = processes::stop(run, *node)));
            }
        });
        evicted_until_stop.get_or_insert_with(|| logged_evictions(run).saturating_sub(evicted_before));
        nodes.iter().for_each(|node| run.nodes.lock().start(*node));
        if !checks::settles(run, CHECK) {
            return false;
        }
    }
    for node in members {
        let peak = run.nodes.lock().resident_mb_max(node);
        run.note(&format!("{} has started with at most {peak} MB resident", Cluster::name(node)));
    }
    let Some(after) = swept_contents(run, CHECK, &before) else { return false };
    // In a few megabytes, the nodes' new dictionaries take more than the excess that a node tolerates.
    let is_tight = shape.is_compressible() && shape.size == Size::Small || was_under_pressure;
    // Evictions alone cause no snapshot, so the last evicted keys can return.
    let may_differ = is_tight || shape.is_persistent() && !shape.has_wal();
    let differs_little = before.keys.abs_diff(after.keys) <= before.keys / 16;
    let may_evict = run.scenario.evicts_for_moves() || shape.evicts() && may_differ && differs_little;
    // The digest delays background eviction, so the old processes may have evicted their last excess after it.
    let missing = before.keys.saturating_sub(after.keys);
    let may_evict = may_evict || evicted_until_stop >= Some(missing.max(1));
    if !shape.is_persistent() && !is_rolling {
        run.history.lock().loss = Some(run.now());
    } else if after != before && !may_evict {
        let problem =
            format!("the digest has changed; there were {} keys, and are {}", before.keys, after.keys);
        // A full node may be up to 3 % above its capacity, and evict that excess later.
        if shape.evicts() && shape.size == Size::Small && (1..=before.keys / 32).contains(&missing) {
            run.wait(CHECK, || ensure(logged_evictions(run) >= evicted_before + missing, || problem.clone()));
        } else {
            run.fail(CHECK, &problem);
        }
    }
    if has_right_data {
        checks::data(run, ["restart-data", "restart-replica-data"]);
    }
    checks::data_fits(run);
    true
}

/// The contents after a restart. A standalone node loads expired keys too, and counts them until its first sweep.
pub fn swept_contents(run: &Run<'_>, check: &'static str, before: &Contents) -> Option<Contents> {
    let shape = &run.scenario.shape;
    run.wait(check, || {
        let after = contents(run)?;
        let has_expired_keys = after.keys > before.keys && (shape.has_wal() || !shape.evicts());
        ensure(!has_expired_keys, || format!("there were {} keys, and are {}", before.keys, after.keys))?;
        Ok(after)
    })
}

/// The keys that all processes have logged as evicted.
fn logged_evictions(run: &Run<'_>) -> u64 {
    let logs: Vec<_> = run.members().into_iter().map(|node| run.nodes.lock().log(node)).collect();
    let lines = logs.iter().flat_map(|log| log.lines()).filter(|line| line.contains("\"store-evicted\""));
    lines.filter_map(|line| serde_json::from_str::<Value>(line).ok()?["hypercache.keys"].as_u64()).sum()
}

/// Fails if keys were evicted or leaders changed meanwhile.
pub fn contents(run: &Run<'_>) -> Result<Contents, String> {
    let members = run.members();
    let state = || {
        let mut leaders = Vec::new();
        for node in members.iter().filter(|_| run.scenario.shape.is_clustered()) {
            leaders.extend(list(&run.status(*node)?["partitions"]).iter().map(|it| it["leader"].clone()));
        }
        let shape = &run.scenario.shape;
        for store in
            shape.has_orders.then_some("orders").into_iter().chain(shape.has_budget.then_some(budget::STORE))
        {
            // Waits for a handover to end, as the count does. Until then, no node's digest has the store's keys.
            run.connect(members[0]).in_store(store).run("DBSIZE")?;
        }
        checks::count_keys(shape, &mut run.connect(members[0])).map(|keys| (keys, leaders))
    };
    let (first, mut digest) = (state()?, [0; 3]);
    // A node's digest is the XOR over the keys that it leads.
    for node in &members {
        let reply = run.connect(*node).text("DEBUG DIGEST")?;
        for (word, digits) in digest.iter_mut().zip([0..16, 16..32, 32..40]) {
            let part = reply.get(digits).and_then(|digits| u64::from_str_radix(digits, 16).ok());
            *word ^= part.ok_or(format!("DEBUG DIGEST returns {reply}"))?;
        }
    }
    ensure(state()? == first, || "the keys or their leaders are still changing".to_owned())?;
    Ok(Contents { keys: first.0, digest })
}
