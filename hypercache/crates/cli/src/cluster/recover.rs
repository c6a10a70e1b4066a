//! `hypercache cluster recover`: lists unavailable partitions, and brings them back online with the remaining data.

use std::time::{Duration, Instant};

use clap::Args;
use hypercache_admin::api::cluster::{ClusterStatus, PartitionStatus};
use hypercache_admin::api::recover::Recovered;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::cluster::{Connection, PATH, print};
use crate::json::printable;

/// How long the nodes may take to report what they hold.
const WAIT: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) const HELP: &str = "A partition stays unavailable when no running node can prove that it has every
acknowledged write. Starting the missing nodes with their data loses nothing, so try that first.

Without --accept-data-loss, the command only lists these partitions and what each node holds.

Exit status: 0 if the selected partitions have a leader, 1 otherwise.";

#[derive(Debug, Clone, Args)]
pub struct Recover {
    /// Make the node with the most data the leader, although it may lack acknowledged writes
    #[arg(long)]
    accept_data_loss: bool,
    /// Recover only this partition, such as 2/5; can be repeated
    #[arg(long = "partition", value_name = "PARTITION", requires = "accept_data_loss")]
    partitions: Vec<String>,
    /// The node to connect to
    #[command(flatten)]
    connection: Connection,
}

/// One line for each partition that needs the operator.
pub(super) fn unavailable(status: &ClusterStatus) -> Vec<String> {
    let line = |it: &PartitionStatus| Some(format!("partition {}: {}", it.name, it.unavailable.as_ref()?));
    status.partitions.iter().filter_map(line).collect()
}

fn reason(status: &ClusterStatus) -> String {
    printable(status.reason.as_deref().unwrap_or_default())
}

impl Recover {
    pub(super) fn run(&self) -> Result<(), String> {
        let status = self.await_status(|partition| partition.unavailable.is_some())?;
        if status.state != "fail" {
            println!("every partition has a leader");
            return Ok(());
        }
        let lines = unavailable(&status);
        print(&lines);
        if lines.is_empty() {
            return Err(format!("nothing can be recovered now: {}", reason(&status)));
        }
        if !self.accept_data_loss {
            return Err("nothing was changed; to go on with this data, add --accept-data-loss".to_owned());
        }
        let mut path = format!("{PATH}/recover?accept_data_loss=true");
        if !self.partitions.is_empty() {
            path +=
                &format!("&partitions={}", utf8_percent_encode(&self.partitions.join(","), NON_ALPHANUMERIC));
        }
        let accepted: Recovered = self.connection.ask("POST", &path)?.read()?;
        let is_accepted = |partition: &PartitionStatus| accepted.partitions.contains(&partition.name);
        let status = self.await_status(|partition| !is_accepted(partition))?;
        let line =
            |it: &PartitionStatus| Some(format!("partition {}: {} leads", it.name, it.leader.as_ref()?));
        print(&Vec::from_iter(status.partitions.iter().filter(|it| is_accepted(it)).filter_map(line)));
        Ok(())
    }

    /// Waits until each partition has a leader or is `excused`, and returns the cluster's status.
    fn await_status(&self, excused: impl Fn(&PartitionStatus) -> bool) -> Result<ClusterStatus, String> {
        let began = Instant::now();
        loop {
            let status = self.connection.status()?;
            let waiting = status
                .partitions
                .iter()
                .filter(|partition| partition.leader.is_none() && !excused(partition));
            match waiting.count() {
                0 => return Ok(status),
                waiting if began.elapsed() >= WAIT => {
                    return Err(format!(
                        "timed out while {waiting} partitions waited for reports: {}",
                        reason(&status)
                    ));
                }
                _ => std::thread::sleep(INTERVAL),
            }
        }
    }
}
