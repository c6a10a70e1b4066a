//! `hypercache cluster`: shows the cluster's status, and drains, joins and removes nodes.

mod force_quorum;
mod leave;
mod next_step;
mod recover;
mod replicas;

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::http::{AuthFlags, Client, Endpoint};
use crate::json::{list, text};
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

fn drain(node: &str, connection: &Connection) -> Result<Value, String> {
    connection.ask("POST", &format!("{}/drain", of_node(node)))
}

fn is_up(status: &Value, name: &str) -> bool {
    list(&status["nodes"]).iter().any(|node| node["name"] == name && node["standing"] == "up")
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

fn print_status(connection: &Connection, json: bool) -> Result<ExitCode, String> {
    let status = connection.ask("GET", PATH)?;
    print!("{}", if json { format!("{status:#}\n") } else { table(&status) });
    if !json {
        let access = next_step::Access { url: connection.url.as_deref(), flags: connection.auth.given() };
        next_step::lines(&status, &access).iter().for_each(|line| println!("{line}"));
    }
    Ok(if status["state"] == "ok" { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn print_member(response: Result<Value, String>) -> Result<(), String> {
    response.map(|member| println!("{}: {}", text(&member["node"]), text(&member["standing"])))
}

fn leave(node: &str, wait: Duration, connection: &Connection) -> Result<(), String> {
    print_member(drain(node, connection))?;
    connection.until_moved(Some(node), wait)?;
    println!(
        "{node} has left and can be stopped. Then run `hypercache cluster remove {node}`, and replace it in \
         cluster.seeds if it is a seed"
    );
    Ok(())
}

/// How many partitions still move, have a replica that is not in sync, or are led by the node that is `leaving`.
fn unsettled_partitions(status: &Value, leaving: Option<&str>) -> Option<u64> {
    let is_leaving = |node: &Value| leaving.is_some_and(|name| *node == name);
    // The leaving node counts as unsettled while its state is `up`: a restart cancels a drain, and an older node
    // confirms a drain before `misplaced` reflects it.
    let mut unsettled = u64::from(leaving.is_some_and(|name| is_up(status, name)));
    for partition in status["partitions"].as_array()? {
        let (replicas, in_sync) = (partition["replicas"].as_array()?, partition["in_sync"].as_array()?);
        let is_settled = replicas.len() as u64 <= partition["replication_factor"].as_u64()?
            && replicas.iter().all(|node| in_sync.contains(node) || is_leaving(node))
            && !is_leaving(&partition["leader"]);
        unsettled += u64::from(!is_settled);
    }
    Some(unsettled.max(status["misplaced"].as_u64()?))
}

impl Connection {
    /// Waits until no partition is unsettled. Prints the progress whenever it changes.
    fn until_moved(&self, node: Option<&str>, timeout: Duration) -> Result<(), String> {
        let (began, mut printed, mut was_up, mut warned) = (Instant::now(), Vec::new(), false, None);
        loop {
            let response = self.ask("GET", PATH)?;
            if response["enabled"] != true {
                return Err(table(&response).trim_end().to_owned());
            }
            // A restart cancels a drain. One reply that shows the node as up may just be stale.
            let returned = node.filter(|name| is_up(&response, name));
            if let Some(name) = returned.filter(|_| was_up) {
                let result =
                    drain(name, self).map_or_else(|reason| reason, |_| "draining it again".to_owned());
                println!("{name} is back in service; {result}");
            }
            was_up = returned.is_some() && !was_up;
            let left = unsettled_partitions(&response, node);
            let left = left.ok_or("the node did not report how many partitions remain")?;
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
                println!("{}", progress.join("\n"));
                printed = progress;
            }
            // Fail only if no partition is still moving, because a move can free the missing memory.
            if let (Some(missing @ 1..), Some(0)) =
                (response["memory_missing_bytes"].as_u64(), response["misplaced"].as_u64())
            {
                return Err(format!(
                    "some replicas do not fit: the cluster needs {missing} more bytes of memory"
                ));
            }
            if left == 0 && voter.is_none() && response["memory_missing_bytes"].as_u64().unwrap_or(0) == 0 {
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

    /// Sends a request and returns the JSON body. Any status but 200 is an error.
    pub fn ask(&self, method: &str, path: &str) -> Result<Value, String> {
        match self.fetch(method, path)? {
            (200, value) => Ok(value),
            (status, problem) => {
                Err(format!("{path}: the node returned HTTP {status}: {}", text(&problem["detail"])))
            }
        }
    }

    /// Sends a request and returns the status and the JSON body. Status 401 is an error.
    pub fn fetch(&self, method: &str, path: &str) -> Result<(u16, Value), String> {
        let endpoint = Endpoint::authenticated(self.url.as_deref(), path, &self.auth)?;
        let mut client = Client::new(endpoint, self.timeout)?;
        fetch_json(&mut client, method).map_err(|reason| format!("{}: {reason}", client.url()))
    }
}

fn fetch_json(client: &mut Client, method: &str) -> Result<(u16, Value), String> {
    let response = client.probe(method)?.map_err(|_| http::UNEXPECTED)?;
    let status = response.status.as_u16();
    if status == 401 {
        return Err(http::UNAUTHORIZED.to_owned());
    }
    let value = serde_json::from_slice(&response.body_prefix(RESPONSE_BYTES_MAX));
    Ok((status, value.map_err(|_| http::UNEXPECTED)?))
}

/// Formats the cluster status as a table.
fn table(response: &Value) -> String {
    if response["enabled"] != true {
        return format!("{} is standalone (cluster.enabled is false)\n", text(&response["node"]));
    }
    let mut page = String::new();
    let mut line =
        |line: String| writeln!(page, "{}", line.trim_end()).expect("writing to a String cannot fail");
    let reason = &response["reason"];
    let reason = if reason.is_null() { String::new() } else { format!(" ({})", text(reason)) };
    line(format!("state {}{reason}, reported by {}", text(&response["state"]), text(&response["node"])));
    let nodes: Vec<[String; 8]> = list(&response["nodes"]).iter().map(|node| row(node, response)).collect();
    if nodes.is_empty() {
        let discovered: Vec<String> = list(&response["sighted"]).iter().map(text).collect();
        line(format!("discovered nodes: {}", discovered.join(", ")));
        return page;
    }
    let titles =
        ["NODE", "STATE", "PARTITIONS", "ROLE", "RESP", "HTTP", "VERSION", "COMMIT"].map(str::to_owned);
    let widths: [usize; 8] = std::array::from_fn(|column| {
        nodes.iter().chain([&titles]).map(|row| row[column].chars().count()).max().unwrap_or(0)
    });
    for row in std::iter::once(&titles).chain(&nodes) {
        line(row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  ")).collect());
    }
    [replicas::not_in_sync(response), recover::unavailable(response), reshardings(response)]
        .concat()
        .into_iter()
        .for_each(line);
    page
}

/// One line for each migration, and one for the last that was cancelled.
fn reshardings(response: &Value) -> Vec<String> {
    let placement = |placement: &Value| {
        let sharding = if placement["sharded"] == true { "sharded" } else { "unsharded" };
        format!("{sharding} with replication factor {}", text(&placement["replication_factor"]))
    };
    let describe = |resharding: &Value| {
        let stores: Vec<String> = list(&resharding["stores"]).iter().map(text).collect();
        let [state, copied, keys, copied_ranges, ranges] =
            ["state", "copied_keys", "keys", "copied_ranges", "ranges"].map(|field| text(&resharding[field]));
        let (stores, target) = (stores.join(", "), placement(&resharding["to"]));
        format!(
            "migrating {stores} to {target}: {state}, {copied} of {keys} keys, {copied_ranges} of {ranges} slot ranges"
        )
    };
    let cancelled = Some(&response["cancelled_migration"]).filter(|cancelled| !cancelled.is_null());
    let cancelled = cancelled.map(|it| {
        format!("the last migration of {} was cancelled: {}", text(&it["store"]), text(&it["reason"]))
    });
    list(&response["migrations"]).iter().map(describe).chain(cancelled).collect()
}

fn row(node: &Value, response: &Value) -> [String; 8] {
    // Without a quorum, the map keeps the last state of a node that has failed.
    let is_stale = response["state"] != "ok" && node["alive"] == false && node["standing"] != "down";
    let role = match (node["leads"] == true, node["votes"] == true) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "follower",
    };
    let addresses = &node["addresses"];
    let optional = |value: &Value| if value.is_null() { "-".to_owned() } else { text(value) };
    [
        text(&node["name"]),
        if is_stale { "unreachable".to_owned() } else { text(&node["standing"]) },
        text(&node["partitions"]),
        role.to_owned(),
        text(&addresses["resp"]),
        text(&addresses["http"]),
        optional(&node["version"]),
        optional(&node["commit"]),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_status_is_formatted_as_a_table() {
        let node = |name: &str, leads: bool| {
            json!({ "name": name, "standing": "up", "partitions": 5, "leads": leads, "votes": true,
                "version": leads.then_some("0.3.0"), "commit": leads.then_some("1a2b3c4"),
                "addresses": { "resp": "127.0.0.1:8080", "http": "127.0.0.1:9080" } })
        };
        let response = json!({ "enabled": true, "node": "node-1", "state": "fail", "reason": "why\u{1b}",
            "nodes": [node("node-1", true), node("node-2", false)] });
        let expected = "state fail (why\u{1b}), reported by node-1\n\
                        NODE    STATE  PARTITIONS  ROLE    RESP            HTTP            VERSION  COMMIT\n\
                        node-1  up     5           leader  127.0.0.1:8080  127.0.0.1:9080  0.3.0    1a2b3c4\n\
                        node-2  up     5           voter   127.0.0.1:8080  127.0.0.1:9080  -        -\n";
        assert_eq!(table(&response), expected.replace('\u{1b}', ""));
        let mut cut_off = response.clone();
        cut_off["nodes"][1]["alive"] = false.into();
        assert!(table(&cut_off).contains("node-2  unreachable  5"));
        let waiting = json!({ "enabled": true, "node": "a", "state": "fail", "reason": null, "nodes": [], "sighted": ["a", "b"] });
        assert_eq!(table(&waiting), "state fail, reported by a\ndiscovered nodes: a, b\n");
        assert_eq!(
            table(&json!({ "enabled": false, "node": "a" })),
            "a is standalone (cluster.enabled is false)\n"
        );
    }
}
