//! `hypercache why`, `stores`, `prefixes`, `queues` and `clients`, which print what the commands return with `TEXT`.

use std::ffi::OsString;
use std::io::{ErrorKind, Write as _};
use std::num::NonZeroUsize;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use hypercache_diagnosis_reports::clients::Clients;
use hypercache_diagnosis_reports::coverage::{Coverage, MissingNode};
use hypercache_diagnosis_reports::prefixes::Prefixes;
use hypercache_diagnosis_reports::queues::Queues;
use hypercache_diagnosis_reports::stores::Usage;
use hypercache_diagnosis_reports::why::Life;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode, utf8_percent_encode};
use serde::de::DeserializeOwned;

use crate::cluster::Connection;
use crate::json::Reply;
use crate::process;
use crate::process::now;

/// The exit status if a report lacks a node, as for `hypercache diagnose`.
const INCOMPLETE: u8 = 3;

const EMPTY_KEY: &str =
    "the key is empty. To explain the key with the empty name, send WHY \"\" TEXT with a Redis client";

const WHY_HELP: &str = "Examples:
  hypercache why user:1
  hypercache why --store sessions session:42 --json

Exit status: 0 whether or not the key exists, 1 if the node does not respond or refuses the request.";

macro_rules! help {
    ($examples:literal) => {
        help!($examples, "Rates cover about the last 20 seconds.")
    };
    ($examples:literal, $period:literal) => {
        concat!(
            "Examples:\n  ",
            $examples,
            "\n\n",
            $period,
            "\n\nExit status: 0, or 3 if a node is missing from the report, \
             or 1 if the node does not respond or refuses the request."
        )
    };
}

#[derive(Debug, Clone, Subcommand)]
pub enum Task {
    /// Explain a key: whether it exists, why it was removed, and which client wrote it
    #[command(after_help = WHY_HELP)]
    Why {
        /// The key
        #[arg(id = "key_name", value_name = "KEY")]
        key: OsString,
        /// The key's store, by name or database number, if it is not the one that the user starts in
        #[arg(long, value_name = "STORE")]
        store: Option<String>,
        #[command(flatten)]
        source: Source,
    },
    /// List each store's budget, use, hit ratio, evictions, commands and busiest user
    #[command(after_help = help!("hypercache stores\n  hypercache stores --json", "Counts are totals since each node started."))]
    Stores {
        /// Examine only this node instead of the whole cluster
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
        #[command(flatten)]
        source: Source,
    },
    /// List keys, memory, traffic and writers by key pattern
    #[command(after_help = help!("hypercache prefixes\n  hypercache prefixes --by misses --count 5"))]
    Prefixes {
        /// List only this store, by name or database number
        #[arg(long, value_name = "STORE")]
        store: Option<String>,
        /// The sort order [default: memory]
        #[arg(long, value_name = "FIGURE", ignore_case = true)]
        #[arg(value_parser = ["memory", "keys", "reads", "writes", "misses", "evictions", "bytes", "cpu", "saved"])]
        by: Option<String>,
        #[command(flatten)]
        rows: Rows,
    },
    /// List job queues and streams, the largest backlog first
    #[command(after_help = help!("hypercache queues\n  hypercache queues --store jobs --json"))]
    Queues {
        /// List only this store, by name or database number
        #[arg(long, value_name = "STORE")]
        store: Option<String>,
        #[command(flatten)]
        rows: Rows,
    },
    /// List CPU time, traffic and errors by client, the busiest first
    #[command(after_help = help!("hypercache clients\n  hypercache clients --by host --count 5"))]
    Clients {
        /// What a row stands for [default: client]
        #[arg(long, value_name = "GROUPING", ignore_case = true)]
        #[arg(value_parser = ["client", "name", "user", "library", "host", "script"])]
        by: Option<String>,
        #[command(flatten)]
        rows: Rows,
    },
}

#[derive(Debug, Clone, Args)]
pub struct Source {
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Args)]
pub struct Rows {
    /// List at most this many rows
    #[arg(long, value_name = "COUNT")]
    count: Option<NonZeroUsize>,
    /// Examine only this node instead of the whole cluster
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    source: Source,
}

pub fn report(task: &Task) -> ExitCode {
    match task {
        Task::Why { key, .. } if key.is_empty() => process::fail(EMPTY_KEY),
        Task::Why { key, store, source } => {
            let key = key.as_encoded_bytes();
            let path = format!("/api/why/{}", percent_encode(key, NON_ALPHANUMERIC));
            source
                .show(&with_query(&path, [("store", store.as_deref())]), |it: &Life, _| it.lines(key, now()))
        }
        Task::Stores { node, source } => {
            source.show(&with_query("/api/usage", [("node", node.as_deref())]), Usage::lines)
        }
        Task::Prefixes { store, by, rows } => {
            let options = [("store", store.as_deref()), ("by", by.as_deref())];
            rows.show("/api/prefixes", &options, |it: &Prefixes, missing| it.lines(by.as_deref(), missing))
        }
        Task::Queues { store, rows } => {
            rows.show("/api/queues", &[("store", store.as_deref())], Queues::lines)
        }
        Task::Clients { by, rows } => {
            rows.show("/api/clients", &[("by", by.as_deref())], |it: &Clients, missing| {
                it.lines(by.as_deref(), missing)
            })
        }
    }
}

impl Rows {
    fn show<T: DeserializeOwned>(
        &self,
        path: &str,
        options: &[(&str, Option<&str>)],
        render: impl Fn(&T, &[MissingNode]) -> Vec<String>,
    ) -> ExitCode {
        let count = self.count.map(|count| count.to_string());
        let own = [("count", count.as_deref()), ("node", self.node.as_deref())];
        self.source.show(&with_query(path, options.iter().copied().chain(own)), render)
    }
}

impl Source {
    fn show<T: DeserializeOwned>(
        &self,
        path: &str,
        render: impl Fn(&T, &[MissingNode]) -> Vec<String>,
    ) -> ExitCode {
        let outcome = self.connection.ask("GET", path).and_then(|reply| {
            let coverage: Coverage = reply.read()?;
            print(&reply, &render(&reply.read()?, coverage.missing()), self.json)?;
            Ok(if coverage.missing().is_empty() { ExitCode::SUCCESS } else { INCOMPLETE.into() })
        });
        outcome.unwrap_or_else(process::fail)
    }
}

/// A path with the options that have a value.
pub(crate) fn with_query<'a>(
    path: &str,
    options: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> String {
    let encode = |(name, value): (&str, Option<&str>)| {
        Some(format!("{name}={}", utf8_percent_encode(value?, NON_ALPHANUMERIC)))
    };
    let options: Vec<_> = options.into_iter().filter_map(encode).collect();
    if options.is_empty() { path.to_owned() } else { format!("{path}?{}", options.join("&")) }
}

/// Prints a report or its lines. A reader such as `head` may close the pipe early.
pub(crate) fn print(report: &Reply, lines: &[String], as_json: bool) -> Result<(), String> {
    let page = if as_json { report.to_string() } else { lines.join("\n") };
    match writeln!(std::io::stdout(), "{page}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(format!("cannot print the report: {error}"))
        }
        _ => Ok(()),
    }
}
