//! Freezes, network cuts and disk failures.

use std::time::Duration;

use hypercache_test_support::{Disk, Impairment};
use rustix::process::Signal;

use crate::checks;
use crate::load::hold;
use crate::nodes::Nodes;
use crate::run::{Run, ensure};

/// Switches a fault of these nodes on, checks the cluster while it lasts, and switches it off.
fn inject(run: &Run<'_>, failed: &[usize], duration: Duration, switch: impl Fn(&mut Nodes, bool)) {
    let was_redundant = checks::is_redundant(run);
    switch(&mut run.nodes.lock(), true);
    hold(run, duration);
    checks::single_fault(run, failed, was_redundant);
    switch(&mut run.nodes.lock(), false);
}

pub fn freeze(run: &Run<'_>, node: usize, duration: Duration) {
    inject(run, &[node], duration, |nodes, is_on| {
        nodes.signal(node, if is_on { Signal::STOP } else { Signal::CONT });
    });
}

pub fn isolate(run: &Run<'_>, node: usize, duration: Duration) {
    cut(run, &[node], duration, |from, to| from == node || to == node);
}

pub fn mute(run: &Run<'_>, node: usize, duration: Duration) {
    cut(run, &[node], duration, |from, _| from == node);
}

pub fn deafen(run: &Run<'_>, node: usize, duration: Duration) {
    cut(run, &[node], duration, |_, to| to == node);
}

pub fn cut_link(run: &Run<'_>, node: usize, duration: Duration) {
    let target = peer(run, node);
    cut(run, &[node, target], duration, |from, to| (from, to) == (node, target));
}

pub fn cut_pair(run: &Run<'_>, node: usize, duration: Duration) {
    let pair = [node, peer(run, node)];
    cut(run, &pair, duration, |from, to| pair.contains(&from) && pair.contains(&to));
}

pub fn split(run: &Run<'_>, node: usize, duration: Duration) {
    let minority = [node, peer(run, node)];
    cut(run, &minority, duration, |from, to| minority.contains(&from) != minority.contains(&to));
}

pub fn cut_all(run: &Run<'_>, _: usize, duration: Duration) {
    cut(run, &run.members(), duration, |_, _| true);
}

/// The leader, or the next node if `node` is the leader.
fn peer(run: &Run<'_>, node: usize) -> usize {
    run.leader().ok().filter(|leader| *leader != node).unwrap_or((node + 1) % run.scenario.shape.nodes)
}

pub fn impair(run: &Run<'_>, node: usize, duration: Duration, impairment: Impairment) {
    inject(run, &[node], duration, |nodes, is_on| nodes.cluster.impair(node, is_on.then_some(impairment)));
}

fn cut(run: &Run<'_>, failed: &[usize], duration: Duration, is_cut: impl Fn(usize, usize) -> bool) {
    inject(run, failed, duration, |nodes, is_on| {
        let size = nodes.cluster.size();
        for (from, to) in (0..size).flat_map(|from| (0..size).map(move |to| (from, to))) {
            match (from != to && is_cut(from, to), is_on) {
                (true, true) => nodes.cluster.cut(from, to),
                (true, false) => nodes.cluster.heal_link(from, to),
                (false, _) => {}
            }
        }
    });
}

pub fn break_disk(run: &Run<'_>, node: usize, duration: Duration, disk: Disk) {
    disk_fault(run, node, duration, |nodes, fails| {
        nodes.cluster.set_disk(node, if fails { disk } else { Disk::Healthy });
    });
}

pub fn fill_disk(run: &Run<'_>, node: usize, duration: Duration) {
    disk_fault(run, node, duration, |nodes, fails| {
        nodes.cluster.volume(node).expect("the first nodes have volumes").set_full(fails);
    });
}

/// A node may refuse to start on a broken disk, so the fault begins only in a process that has loaded its data.
fn disk_fault(run: &Run<'_>, node: usize, duration: Duration, switch: impl Fn(&Nodes, bool)) {
    let started = run.wait("readiness", || {
        let pid = run.nodes.lock().pid(node);
        if pid.is_some() {
            let status = run.get(node, "/health/ready")?.1["status"].take();
            ensure(status != "loading" && status != "joining the cluster", || {
                format!("the node is {status}")
            })?;
        }
        Ok(pid)
    });
    inject(run, &[node], duration, |nodes, is_on| switch(nodes, is_on && started == Some(nodes.pid(node))));
}
