//! `hypercache migrate`: moves the data of a running Redis, Valkey or Redis Cluster, and says when it is safe to switch.

mod compare;
mod copy;
mod follow;
mod preflight;
mod source;
mod url;
mod value;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use std::time::Instant;

use clap::Args;
use clap::ValueEnum;

use crate::cli::TlsFlags;
use crate::cli::migrate::follow::Followed;
use crate::cli::migrate::source::Source;
use crate::cli::positive_duration;
use crate::config::ServerAddress;
use crate::resp_client::Connection;
use crate::resp_client::Server;

/// The time limit of each request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const HELP: &str = "Examples:
  hypercache migrate --from redis://redis:6379                 follow the source, and compare all keys
  hypercache migrate --from redis://redis:6379 --cut-over      after its writers have stopped: accept writes
  hypercache migrate --from rediss://app@redis:6380 --from-password-file password.txt --to redis://node-1:8080

The target follows the source as a replica, and keeps doing so after this command has ended. A Redis
Cluster, or a server that forbids PSYNC, is copied with SCAN and DUMP instead, in passes that end
when the source's writers have stopped.

Exits with 0 only after it has printed \"safe to switch\". docs/migration.md describes the steps.";

/// The arguments.
#[derive(Debug, Clone, Args)]
pub struct MigrateArgs {
    /// The source: redis://[USER[:PASSWORD]@]HOST[:PORT], or rediss:// for TLS. For a Redis Cluster, any node
    #[arg(long, value_name = "URL")]
    from: String,
    /// The RESP port of the target, or of any node of the target cluster
    #[arg(long, value_name = "URL", default_value = "redis://127.0.0.1:8080")]
    to: String,
    /// File that contains the source's password
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// File that contains the target's password
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
    /// The source's address as the target reaches it, if that differs from --from
    #[arg(long, value_name = "HOST:PORT")]
    primary_address: Option<ServerAddress>,
    /// How to move the data
    #[arg(long, value_enum, default_value = "auto")]
    method: Method,
    /// Delete the keys that the target already has
    #[arg(long)]
    replace: bool,
    /// Stop following and accept writes, if the source receives none
    #[arg(long)]
    cut_over: bool,
    /// Give up after this long
    #[arg(long, value_name = "DURATION", default_value = "6h", value_parser = positive_duration)]
    timeout: Duration,
    #[command(flatten)]
    tls: TlsFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Method {
    /// PSYNC if the source allows it, or else SCAN
    Auto,
    /// Follow the source as a replica
    Psync,
    /// Copy with SCAN and DUMP
    Scan,
}

/// Both sides of a migration.
struct Migration {
    source: Source,
    target: Connection,
    target_server: Server,
    deadline: Instant,
}

/// Runs the command.
pub fn migrate(args: &MigrateArgs) -> ExitCode {
    match run(args) {
        Ok(verdict) => {
            println!("safe to switch: {verdict}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("hypercache: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &MigrateArgs) -> io::Result<String> {
    let from =
        url::parse(&args.from, args.from_password_file.as_deref(), &args.tls).map_err(about("--from"))?;
    let to = url::parse(&args.to, args.to_password_file.as_deref(), &args.tls).map_err(about("--to"))?;
    let mut migration = Migration {
        source: Source::connect(&from).map_err(about(&format!("the source {}", from.address)))?,
        target: to.connect(REQUEST_TIMEOUT).map_err(about(&format!("the target {}", to.address)))?,
        target_server: to,
        deadline: Instant::now() + args.timeout.min(Duration::from_secs(1 << 32)),
    };
    let primary =
        Server { address: args.primary_address.clone().unwrap_or_else(|| from.address.clone()), ..from };
    let is_following = preflight::check(&mut migration, &primary.address, args.replace)?;
    let refusal = match args.method {
        Method::Scan if is_following => {
            return Err(io::Error::other("the target follows the source; run REPLICAOF NO ONE first"));
        }
        Method::Scan => return copy::run(&mut migration),
        _ if migration.source.is_cluster() => "a Redis Cluster has several primaries".to_owned(),
        _ => match follow::run(&mut migration, &primary, args.cut_over)? {
            Followed::Safe(verdict) => return Ok(verdict),
            Followed::Refused(reason) => reason,
        },
    };
    if args.method == Method::Psync {
        return Err(io::Error::other(format!("{refusal}; use --method scan")));
    }
    println!("{refusal}; copying with SCAN and DUMP");
    copy::run(&mut migration)
}

impl Migration {
    fn check_deadline(&self, doing: &str) -> io::Result<()> {
        if Instant::now() < self.deadline {
            return Ok(());
        }
        Err(io::Error::other(format!("timed out while {doing}; it is not safe to switch")))
    }
}

/// Says what an error concerns.
fn about(subject: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::other(format!("{subject}: {error}"))
}
