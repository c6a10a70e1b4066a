//! The queries that control and read hot key tracking on each node.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hypercache_cluster::survey::Query;
use hypercache_command_engine::profiler::Profiler;
use hypercache_command_engine::profiler::hot_keys::{Counted, CpuTime, Report, TrackingOptions};
use hypercache_diagnosis::Viewer;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::process;
use serde::{Deserialize, Serialize};

/// Changes a node's tracking session. The reply is whether its state allowed the change.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Control {
    Start(TrackingOptions),
    Stop,
    Reset,
}

impl Query for Control {
    const NAME: &'static str = "hot-keys-control";
    type Source = Profiler;
    type Reply = bool;

    fn answer(&self, profiler: &Profiler) -> Result<bool, String> {
        Ok(match self {
            Self::Start(wanted) => profiler.hot_keys.start(*wanted, unix_millis(), cpu_time()),
            Self::Stop => profiler.hot_keys.stop(),
            Self::Reset => profiler.hot_keys.reset(),
        })
    }
}

/// Reads a node's last tracking session, if it has one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Read;

/// The results of tracking on one or more nodes.
#[derive(Debug, Serialize, Deserialize)]
pub struct Results {
    pub(super) report: Report,
    /// The CPU time used since tracking started.
    pub(super) cpu: CpuTime,
}

impl Query for Read {
    const NAME: &'static str = "hot-keys-read";
    type Source = Profiler;
    type Reply = Option<Results>;

    fn answer(&self, profiler: &Profiler) -> Result<Self::Reply, String> {
        let Some(report) = profiler.hot_keys.report() else { return Ok(None) };
        let (now, then) = (cpu_time(), report.cpu_then);
        let cpu = CpuTime {
            user_ms: now.user_ms.saturating_sub(then.user_ms),
            system_ms: now.system_ms.saturating_sub(then.system_ms),
        };
        Ok(Some(Results { report, cpu }))
    }
}

impl Results {
    /// Removes the keys that `viewer` may not see. Tracking does not record their stores.
    pub(super) fn visible_to(mut self, viewer: &Viewer) -> Self {
        for list in [&mut self.report.by_cpu_us, &mut self.report.by_net_bytes].into_iter().flatten() {
            list.retain(|(key, _)| viewer.sees_key_everywhere(key));
        }
        self
    }

    /// Adds another node's results. The lists can grow beyond `Report::keys`.
    pub(super) fn merge(mut self, Self { report: other, cpu }: Self) -> Self {
        let report = &mut self.report;
        report.active |= other.active;
        report.began = report.began.min(other.began);
        report.took = report.took.max(other.took);
        report.all_us += other.all_us;
        report.all_bytes += other.all_bytes;
        report.net_bytes += other.net_bytes;
        add_keys(&mut report.by_cpu_us, other.by_cpu_us);
        add_keys(&mut report.by_net_bytes, other.by_net_bytes);
        self.cpu.user_ms += cpu.user_ms;
        self.cpu.system_ms += cpu.system_ms;
        self
    }
}

fn add_keys(list: &mut Option<Vec<Counted>>, other: Option<Vec<Counted>>) {
    let Some(other) = other else { return };
    let list = list.get_or_insert_default();
    let mut sums: BTreeMap<_, _> = list.drain(..).collect();
    for (key, count) in other {
        *sums.entry(key).or_default() += count;
    }
    list.extend(sums);
    list.sort_by_key(|(_, count)| Reverse(*count));
}

/// The CPU time of the process so far.
fn cpu_time() -> CpuTime {
    let process::CpuTime { user, system } = process::CpuTime::read();
    CpuTime { user_ms: user.as_millis() as u64, system_ms: system.as_millis() as u64 }
}
