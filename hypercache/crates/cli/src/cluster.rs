//! `hypercache cluster`: shows the cluster's status, and drains, joins and removes nodes.

mod force_quorum;
mod leave;
mod next_step;
mod recover;
mod replicas;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use hypercache_admin::api::cluster::{ClusterReport, ClusterStatus, Migration, Node};
use hypercache_admin::api::members::MemberState;
use hypercache_base::table;
use hypercache_base::table::Align;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::http::{AuthFlags, Client, Endpoint};
use crate::json::{Reply, printable};
use crate::{http, positive_duration, process};

const PATH: &str = "/api/cluster";
/// The size limit of a response. Each node and each partition takes a few hundred bytes.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

const EXAMPLES: &str = "Examples:
  hypercache cluster status
  hypercache cluster status --url http://node-2:9080
  hypercache cluster status --json

If the cluster is not fully available, the output ends with the problem, the next step and its risk.

Exit status: 0 if the queried node reports that every partition is available, 1 otherwise.";

const DRAINING: &str = "The node can be stopped once `hypercache cluster status` shows 0 partitions for it.

To decommission a node, drain it, stop it, and then remove it.";

const LEAVING: &str = "Afterwards, stop the node and run `hypercache cluster remove NODE`.

Exit status: 1 if a partition is still moving or out of sync, or the node's vote is still needed, when
--wait expires. Draining continues.";

/// How often the progress of partition moves is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The node to query.
#[derive(Debug, Clone, Args)]
pub struct Connection {
    /// HTTP URL of any node. Defaults to the address in HYPERCACHE_HTTP_ADDR or in the HYPERCACHE_CONFIG
    /// file, otherwise http://127.0.0.1:9080
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    #[command(flatten)]
    auth: AuthFlags,
    /// Request timeout, such as 500ms or 2s
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = positive_duration)]
    timeout: Duration,
}

#[derive(Debug, Clone, Subcommand)]
pub enum Task {
    /// Show each node's state and the number of partitions it leads, and what to do in an outage
    #[command(after_help = EXAMPLES)]
    Status {
        /// The node to query
        #[command(flatten)]
        connection: Connection,
        /// Print the status as JSON, including addresses and slots
        #[arg(long)]
        json: bool,
    },
    /// Start moving a node's partitions to other nodes, and assign it no new ones
    #[command(after_help = DRAINING)]
    Drain {
        /// Node name
        node: String,
        /// The node to query
        #[command(flatten)]
        connection: Connection,
    },
    /// Drain a node and wait until it is safe to stop
    #[command(after_help = LEAVING)]
    Leave {
        /// Node name
        node: String,
        /// Maximum time to wait, such as 30s or 10m
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = positive_duration)]
        wait: Duration,
        /// The node to query
        #[command(flatten)]
        connection: Connection,
    },
    /// Wait for rebalancing to finish (it starts automatically when nodes join or leave)
    Rebalance {
        /// Maximum time to wait, such as 30s or 10m
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = positive_duration)]
        wait: Duration,
        /// The node to query
        #[command(flatten)]
        connection: Connection,
    },
    /// Return a drained node to service (new nodes join automatically)
    Join {
        /// Node name
        node: String,
        /// The node to query
        #[command(flatten)]
        connection: Connection,
    },
    /// List unavailable partitions, or let them go on with the data that is left
    #[command(after_help = recover::HELP)]
    Recover(recover::Recover),
    /// Remove a node that is down from the cluster
    Remove {
        /// Node name
        node: String,
        /// Remove the node even if it holds the only replica of some data; that data is lost
        #[arg(long)]
        force: bool,
        /// The node to query
        #[command(flatten)]
        connection: Connection,
    },
    /// Make a stopped node the only voter, after a majority of the voters is permanently lost
    #[command(after_help = force_quorum::HELP)]
    ForceQuorum(force_quorum::Options),
}

fn of_node(node: &str) -> String {
    format!("{PATH}/nodes/{}", utf8_percent_encode(node, NON_ALPHANUMERIC))
}

fn drain(node: &str, connection: &Connection) -> Result<Reply, String> {
    connection.ask("POST", &format!("{}/drain", of_node(node)))
}

fn is_up(status: &ClusterStatus, name: &str) -> bool {
    status.nodes.iter().any(|node| node.name == name && node.standing == "up")
}

pub fn cluster(task: &Task) -> ExitCode {
    let done = match task {
        Task::Status { connection, json } => {
            return print_status(connection, *json).unwrap_or_else(process::fail);
        }
        Task::ForceQuorum(options) => force_quorum::run(options).map_err(|error| error.to_string()),
        Task::Leave { node, wait, connection } => leave(node, *wait, connection),
        Task::Rebalance { wait, connection } => connection.until_moved(None, *wait),
        Task::Recover(recover) => recover.run(),
        Task::Drain { node, connection } => print_member(drain(node, connection)),
        Task::Join { node, connection } => {
            print_member(connection.ask("POST", &format!("{}/join", of_node(node))))
        }
        Task::Remove { node, force, connection } => {
            print_member(connection.ask("DELETE", &format!("{}?force={force}", of_node(node))))
        }
    };
    process::exit_code(done)
}

fn status_in(ClusterReport { enabled, node, status }: ClusterReport) -> Result<ClusterStatus, String> {
    let standalone = format!("{} is standalone (cluster.enabled is false)", printable(&node));
    status.ok_or(if enabled { http::UNEXPECTED.to_owned() } else { standalone })
}

fn print_status(connection: &Connection, json: bool) -> Result<ExitCode, String> {
    let reply = connection.ask("GET", PATH)?;
    let report: ClusterReport = reply.read()?;
    let node = report.node.clone();
    let status = status_in(report);
    match &status {
        _ if json => println!("{reply}"),
        Err(reason) => println!("{reason}"),
        Ok(status) => {
            let access = next_step::Access { url: connection.url.as_deref(), flags: connection.auth.given() };
            print(&[table(&node, status), next_step::lines(status, &access)].concat());
        }
    }
    Ok(if status.is_ok_and(|status| status.state == "ok") { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints lines that contain a node's text.
fn print(lines: &[String]) {
    lines.iter().for_each(|line| println!("{}", printable(line)));
}

fn print_member(response: Result<Reply, String>) -> Result<(), String> {
    let MemberState { node, standing } = response?.read()?;
    print(&[format!("{node}: {standing}")]);
    Ok(())
}

fn leave(node: &str, wait: Duration, connection: &Connection) -> Result<(), String> {
    leave::check_remaining(&connection.status()?, node)?;
    print_member(drain(node, connection))?;
    connection.until_moved(Some(node), wait)?;
    println!(
        "{node} has left and can be stopped. Then run `hypercache cluster remove {node}`, and replace it in \
         cluster.seeds if it is a seed"
    );
    Ok(())
}

/// How many partitions still move, have a replica that is not in sync, or are led by the node that is `leaving`.
fn unsettled_partitions(status: &ClusterStatus, leaving: Option<&str>) -> usize {
    let is_leaving = |node: &String| leaving == Some(node);
    let unsettled = status.partitions.iter().filter(|it| {
        it.replicas.len() > it.placement.replication_factor
            || it.replicas.iter().any(|node| !it.in_sync.contains(node) && !is_leaving(node))
            || it.leader.as_ref().is_some_and(is_leaving)
    });
    // The leaving node counts as unsettled while its state is `up`, because a restart cancels a drain.
    (unsettled.count() + usize::from(leaving.is_some_and(|name| is_up(status, name)))).max(status.misplaced)
}

impl Connection {
    /// Waits until no partition is unsettled. Prints the progress whenever it changes.
    fn until_moved(&self, node: Option<&str>, timeout: Duration) -> Result<(), String> {
        let (began, mut printed, mut was_up, mut warned) = (Instant::now(), Vec::new(), false, None);
        loop {
            let response = self.status()?;
            // A restart cancels a drain. One reply that shows the node as up may just be stale.
            let returned = node.filter(|name| is_up(&response, name));
            if let Some(name) = returned.filter(|_| was_up) {
                let result =
                    drain(name, self).map_or_else(|reason| reason, |_| "draining it again".to_owned());
                println!("{name} is back in service; {result}");
            }
            was_up = returned.is_some() && !was_up;
            let left = unsettled_partitions(&response, node);
            let mut progress = replicas::not_in_sync(&response);
            progress.insert(0, format!("{left} partitions to move"));
            let voter = node.filter(|name| left == 0 && leave::needs_vote(&response, name));
            progress
                .extend(voter.map(|name| format!("waiting for other nodes to take over the vote of {name}")));
            let warning = node.and_then(|_| leave::shortage_warning(&response));
            if let Some(warning) = warning.filter(|warning| Some(warning) != warned.as_ref()) {
                eprintln!("{warning}");
                warned = Some(warning);
            }
            if progress != printed {
                print(&progress);
                printed = progress;
            }
            // Fail only if no partition is still moving, because a move can free the missing memory.
            let missing = response.memory_missing_bytes;
            if missing > 0 && response.misplaced == 0 {
                return Err(format!(
                    "some replicas do not fit: the cluster needs {missing} more bytes of memory"
                ));
            }
            if left == 0 && voter.is_none() && missing == 0 {
                return Ok(());
            }
            if began.elapsed() >= timeout {
                if let Some(name) = voter {
                    return Err(format!(
                        "timed out: the cluster still needs the vote of {name}. Do not stop it yet. If a node is down, \
                         start or remove it"
                    ));
                }
                return Err(format!(
                    "timed out with {left} partitions left to move; they continue to move in the background. \
                     If a node is down, start or remove it"
                ));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// A standalone node is an error.
    pub fn status(&self) -> Result<ClusterStatus, String> {
        status_in(self.ask("GET", PATH)?.read()?)
    }

    /// Sends a request and returns the JSON body. Any status but 200 is an error.
    pub fn ask(&self, method: &str, path: &str) -> Result<Reply, String> {
        match self.fetch(method, path)? {
            (200, value) => Ok(value),
            (status, reply) => {
                let detail = reply.problem().map_or(http::UNEXPECTED, |problem| problem.detail);
                Err(format!("{path}: the node returned HTTP {status}: {}", printable(detail)))
            }
        }
    }

    /// Sends a request and returns the status and the JSON body. Status 401 is an error.
    pub fn fetch(&self, method: &str, path: &str) -> Result<(u16, Reply), String> {
        let endpoint = Endpoint::authenticated(self.url.as_deref(), path, &self.auth)?;
        let mut client = Client::new(endpoint, self.timeout)?;
        fetch_json(&mut client, method).map_err(|reason| format!("{}: {reason}", client.url()))
    }
}

fn fetch_json(client: &mut Client, method: &str) -> Result<(u16, Reply), String> {
    let response = client.probe(method)?.map_err(|_| http::UNEXPECTED)?;
    let status = response.status.as_u16();
    if status == 401 {
        return Err(http::UNAUTHORIZED.to_owned());
    }
    Ok((status, Reply::parse(&response.body_prefix(RESPONSE_BYTES_MAX))?))
}

/// Formats the status that `node` reports as a table.
fn table(node: &str, status: &ClusterStatus) -> Vec<String> {
    let reason = status.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
    let mut lines = vec![format!("state {}{reason}, reported by {node}", status.state)];
    if status.nodes.is_empty() {
        lines.push(format!("discovered nodes: {}", status.sighted.join(", ")).trim_end().to_owned());
        return lines;
    }
    let titles =
        ["NODE", "STATE", "PARTITIONS", "ROLE", "RESP", "HTTP", "VERSION", "COMMIT"].map(str::to_owned);
    let rows: Vec<_> = [titles]
        .into_iter()
        .chain(status.nodes.iter().map(|node| row(node, status)))
        .map(Vec::from)
        .collect();
    lines.extend(table::lines(&[Align::Left; 8], &rows));
    lines.extend(replicas::not_in_sync(status));
    lines.extend(recover::unavailable(status));
    lines.extend(status.migrations.iter().map(migration));
    let cancelled = status.cancelled_migration.iter();
    lines.extend(
        cancelled.map(|it| format!("the last migration of {} was cancelled: {}", it.store, it.reason)),
    );
    lines
}

fn migration(
    Migration { stores, to, state, copied_keys, keys, copied_ranges, ranges, .. }: &Migration,
) -> String {
    format!(
        "migrating {} to {} with replication factor {}: {state}, {copied_keys} of {keys} keys, {copied_ranges} of \
         {ranges} slot ranges",
        stores.join(", "),
        if to.sharded { "sharded" } else { "unsharded" },
        to.replication_factor
    )
}

fn row(node: &Node, status: &ClusterStatus) -> [String; 8] {
    // Without a quorum, the map keeps the last state of a node that has failed.
    let is_stale = status.state == "fail" && !node.alive && node.standing != "down";
    let role = match (node.leads, node.votes) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "follower",
    };
    [
        node.name.as_str(),
        if is_stale { "unreachable" } else { &node.standing },
        &node.partitions.to_string(),
        role,
        &node.addresses.resp,
        &node.addresses.http,
        node.version.as_deref().unwrap_or("-"),
        node.commit.as_deref().unwrap_or("-"),
    ]
    .map(printable)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sample::sample;

    #[test]
    fn the_status_is_formatted_as_a_table() {
        let node = |name: &str, leads: bool| {
            json!({ "name": name, "standing": "up", "partitions": 5, "leads": leads, "votes": true, "alive": true,
                "version": leads.then_some("0.3.0\u{1b}"), "commit": leads.then_some("1a2b3c4"),
                "addresses": { "resp": "127.0.0.1:8080", "http": "127.0.0.1:9080" } })
        };
        let mut status: ClusterStatus = sample(
            json!({ "state": "fail", "reason": "why", "nodes": [node("node-1", true), node("node-2", false)] }),
        );
        let expected = [
            "state fail (why), reported by node-1",
            "NODE    STATE  PARTITIONS  ROLE    RESP            HTTP            VERSION    COMMIT",
            "node-1  up     5           leader  127.0.0.1:8080  127.0.0.1:9080  0.3.0\\x1b  1a2b3c4",
            "node-2  up     5           voter   127.0.0.1:8080  127.0.0.1:9080  -          -",
        ];
        assert_eq!(table("node-1", &status), expected);
        status.nodes[1].alive = false;
        assert!(table("node-1", &status)[3].starts_with("node-2  unreachable  5"));
        let waiting = sample(json!({ "state": "fail", "sighted": ["a", "b"] }));
        assert_eq!(table("a", &waiting), ["state fail, reported by a", "discovered nodes: a, b"]);
    }

    #[test]
    fn an_unreadable_status_is_not_taken_for_a_standalone_node() {
        for (enabled, reason) in
            [(false, "a is standalone (cluster.enabled is false)"), (true, http::UNEXPECTED)]
        {
            let report = sample(json!({ "enabled": enabled, "node": "a" }));
            assert_eq!(status_in(report).err().unwrap(), reason);
        }
    }
}
