//! Stops, kills and restarts.

use std::path::Path;
use std::time::Duration;

use hypercache_test_support::Cluster;
use rustix::process::{Pid, Signal};

use crate::checks;
use crate::ledger::Span;
use crate::load::hold;
use crate::operations::Trait;
use crate::run::{Run, ensure};

/// A node that is killed for this long stays down until the timeline shows it.
const LONG_OUTAGE: Duration = Duration::from_secs(5);

/// What a killed node loses besides its memory.
#[derive(Clone, Copy)]
enum Loss {
    Nothing,
    UnsyncedWrites,
    /// Only the node with this index loses its data directory.
    DataDirectory(usize),
}

pub fn restart(run: &Run<'_>, node: usize, duration: Duration) {
    restart_with(run, node, || hold(run, duration));
}

pub fn roll(run: &Run<'_>, first: usize, duration: Duration) {
    in_turn(run, first, duration, |_| {});
}

pub fn upgrade(run: &Run<'_>, first: usize, duration: Duration) {
    in_turn(run, first, duration, |node| run.nodes.lock().upgrade(node));
}

fn in_turn(run: &Run<'_>, first: usize, duration: Duration, while_stopped: impl Fn(usize)) {
    let count = run.scenario.shape.nodes;
    for node in (first..first + count).map(|node| node % count) {
        restart_with(run, node, || {
            while_stopped(node);
            if node == first {
                hold(run, duration / 2);
            }
        });
    }
}

/// Stops a node gracefully, starts it again and waits until it is ready.
pub fn restart_with(run: &Run<'_>, node: usize, while_stopped: impl FnOnce()) {
    let downtime = stop(run, node);
    run.process_ended();
    while_stopped();
    start(run, node);
    run.wait(
        "readiness",
        || if run.members().contains(&node) { checks::is_ready(run, node) } else { Ok(()) },
    );
    run.note(&format!("{} is ready", Cluster::name(node)));
    run.load.downtimes.lock()[downtime].1.end = run.now();
}

/// Stops a node gracefully, and returns the index of its downtime.
pub fn stop(run: &Run<'_>, node: usize) -> usize {
    let (downtime, pid) = begin_stop(run, node);
    await_exit(run, node, pid);
    downtime
}

fn begin_stop(run: &Run<'_>, node: usize) -> (usize, Option<Pid>) {
    let downtime = {
        let mut downtimes = run.load.downtimes.lock();
        downtimes.push((node, Span { start: run.now(), end: Duration::MAX }));
        downtimes.len() - 1
    };
    let pid = run.nodes.lock().signal(node, Signal::TERM);
    run.note(&format!("{} is stopping", Cluster::name(node)));
    (downtime, pid)
}

fn await_exit(run: &Run<'_>, node: usize, pid: Option<Pid>) {
    let name = Cluster::name(node);
    let status = run.wait("stop", || {
        let mut nodes = run.nodes.lock();
        ensure(pid.is_none() || nodes.pid(node) != pid, || format!("{name} has not exited after SIGTERM"))?;
        Ok(nodes.reap(node))
    });
    // A node exits with an error if it could not save, or if the signal arrives before its handler is installed.
    let may_fail = run.scenario.has(Trait::BreaksDisk) || run.scenario.disruptions() > 1;
    if let Some(status) = status.flatten().filter(|status| !status.success() && !may_fail) {
        run.fail("stop", &format!("{name} stopped with {status}"));
    }
}

/// Stops all nodes, 0 to 200 ms apart. The others must serve every key before `last` returns, as they do after a crash.
pub fn stop_all(run: &Run<'_>, last: usize, duration: Duration) {
    let (members, was_redundant) = (run.members(), checks::is_redundant(run));
    let stagger = Duration::from_millis(run.scenario.seed % 3 * 100);
    let mut stops = Vec::new();
    for &node in &members {
        stops.push((node, begin_stop(run, node)));
        std::thread::sleep(stagger);
    }
    stops.iter().for_each(|(node, (_, pid))| await_exit(run, *node, *pid));
    run.process_ended();
    members.iter().filter(|node| **node != last).for_each(|node| start(run, *node));
    if was_redundant {
        checks::writes_resume(run, "planned-stop", &[last]);
    }
    hold(run, duration);
    start(run, last);
    for (node, (downtime, _)) in stops {
        run.wait("readiness", || checks::is_ready(run, node));
        run.load.downtimes.lock()[downtime].1.end = run.now();
    }
}

fn start(run: &Run<'_>, node: usize) {
    run.note(&format!("{} is starting", Cluster::name(node)));
    run.nodes.lock().start(node);
}

pub fn kill(run: &Run<'_>, node: usize, duration: Duration) {
    crash(run, node, duration, Loss::Nothing);
}

pub fn wipe(run: &Run<'_>, node: usize, duration: Duration) {
    crash(run, node, duration, Loss::DataDirectory(node));
}

pub fn lose_power(run: &Run<'_>, node: usize, duration: Duration) {
    crash(run, node, duration, Loss::UnsyncedWrites);
}

fn crash(run: &Run<'_>, node: usize, duration: Duration, loss: Loss) {
    let was_redundant = checks::is_redundant(run);
    kill_nodes(run, &[node], loss);
    hold(run, duration);
    checks::single_fault(run, &[node], was_redundant);
    if run.scenario.disruptions() == 1 {
        checks::diagnosis(run, &[node]);
    }
    if duration >= LONG_OUTAGE && run.scenario.shape.is_clustered() && run.scenario.disruptions() == 1 {
        checks::timeline_shows(run, node, &[run.reachable(node)]);
        run.finally(move |run| checks::timeline_shows(run, node, &run.members()));
    }
    start(run, node);
}

pub fn kill_all(run: &Run<'_>, last: usize, duration: Duration) {
    outage(run, last, duration, Loss::Nothing);
}

pub fn kill_all_wipe(run: &Run<'_>, last: usize, duration: Duration) {
    outage(run, last, duration, Loss::DataDirectory(last));
}

pub fn lose_all_power(run: &Run<'_>, last: usize, duration: Duration) {
    outage(run, last, duration, Loss::UnsyncedWrites);
}

fn outage(run: &Run<'_>, last: usize, duration: Duration, loss: Loss) {
    let kill = || kill_nodes(run, &run.members(), loss);
    if !run.scenario.shape.has_wal() && run.scenario.guarantees_data() {
        run.load.paused(|| {
            run.wait("snapshot", || run.members().into_iter().try_for_each(|node| has_saved(run, node)));
            kill();
        });
    } else {
        kill();
    }
    run.members().into_iter().filter(|node| *node != last).for_each(|node| start(run, node));
    hold(run, duration);
    start(run, last);
}

pub fn roll_back(run: &Run<'_>, node: usize, duration: Duration) {
    let copy = run.nodes.lock().cluster.directory(node).join("earlier");
    restart_with(run, node, || run.nodes.lock().cluster.copy_data_to(node, &copy));
    outage_with_rollback(run, node, &copy, duration);
}

pub fn roll_back_running(run: &Run<'_>, node: usize, duration: Duration) {
    let copy = run.nodes.lock().cluster.directory(node).join("earlier");
    run.nodes.lock().cluster.copy_data_to(node, &copy);
    outage_with_rollback(run, node, &copy, duration);
}

/// Kills all nodes and rolls `node` back to `copy`. The next node, which has later writes, starts last.
fn outage_with_rollback(run: &Run<'_>, node: usize, copy: &Path, duration: Duration) {
    hold(run, duration / 2);
    // With factor 2, the node may have acknowledged writes that no other node has.
    run.wait("redundancy", || ensure(checks::is_redundant(run), || "a replica is out of sync".to_owned()));
    kill_nodes(run, &run.members(), Loss::Nothing);
    run.nodes.lock().cluster.roll_back(node, copy);
    run.note(&format!("{} is rolled back", Cluster::name(node)));
    let last = (node + 1) % run.scenario.shape.nodes;
    run.members().into_iter().filter(|node| *node != last).for_each(|node| start(run, node));
    hold(run, duration);
    start(run, last);
}

fn has_saved(run: &Run<'_>, node: usize) -> Result<(), String> {
    let info = run.connect(node).text("INFO persistence")?;
    let is_saved =
        ["rdb_changes_since_last_save:0", "rdb_bgsave_in_progress:0"].iter().all(|it| info.contains(it));
    ensure(is_saved, || format!("{} takes no snapshot of its changes", Cluster::name(node)))
}

/// Kills these nodes. All are frozen first, so that none of them sees another one fail.
fn kill_nodes(run: &Run<'_>, killed: &[usize], loss: Loss) {
    let mut nodes = run.nodes.lock();
    for node in killed {
        nodes.signal(*node, Signal::STOP);
    }
    killed.iter().for_each(|node| nodes.kill(*node));
    match loss {
        Loss::Nothing => {}
        Loss::UnsyncedWrites => {
            for node in killed {
                let Some(volume) = nodes.cluster.volume(*node) else { continue };
                volume.lose_power();
                volume.set_full(false);
                if run.scenario.shape.is_clustered() {
                    nodes.cluster.reboot(*node);
                }
            }
        }
        Loss::DataDirectory(node) => nodes.cluster.wipe(node),
    }
    run.process_ended();
    run.note(&format!("killed {:?}", killed.iter().map(|node| Cluster::name(*node)).collect::<Vec<_>>()));
}
