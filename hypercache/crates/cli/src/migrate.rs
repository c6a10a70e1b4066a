//! `hypercache migrate`: moves the data of a running Redis, Valkey or Redis Cluster, and says when it is safe to
//! switch.

mod capacity;
mod compare;
mod copy;
mod error;
mod follow;
mod impact;
mod libraries;
mod peer;
mod preflight;
mod read;
mod route;
mod sentinel;
mod settings;
mod source;
mod stage;
mod target;
mod url;
mod value;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use hypercache_base::backoff::Backoff;
use hypercache_config::ServerAddress;
use hypercache_redis_link::follower::{Route, is_loss};
use hypercache_redis_link::parity::{Area, Comparison, Group};
use hypercache_redis_link::resp_client::Server;

use crate::migrate::error::{Error, Result, refuse};
use crate::migrate::peer::{Peer, Timeouts};
use crate::migrate::source::Source;
use crate::migrate::stage::{SharedStage, Stage};
use crate::migrate::url::Location;
use crate::{TlsFlags, positive_duration, process};

/// The backoff for repeating a failed request.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// The backoff for polling a healthy server until it reaches a state.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(200));

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
/// The source counts as idle if it receives no write for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// How long to retry a server that has never responded, which probably means a wrong address.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_millis(500);
/// If an attempt fails after running this long, the `--wait` period starts again.
const HEALTHY_ATTEMPT: Duration = Duration::from_secs(30);

pub(super) const HELP: &str = "Examples:
  hypercache migrate --from redis://redis:6379                 follow the source, and compare all keys
  hypercache migrate --from redis://redis:6379 --cut-over      after its writers have stopped: accept writes
  hypercache migrate --from redis://redis:6379 --carry-over users,persistence
  hypercache migrate --from redis://redis:6379/0 --into orders move one database into one store
  hypercache migrate --from rediss://app@redis:6380 --from-password-file password.txt --to redis://node-1:8080
  hypercache migrate --from redis+sentinel://sentinel-1,sentinel-2,sentinel-3/mymaster

The target follows the source as a replica, and keeps doing so after this command has ended. A Redis
Cluster, or a server that forbids PSYNC, is copied with SCAN and DUMP instead, in passes that end
when the source's writers have stopped.

Exits with 0 only if the data is equal, and a switch loses nothing but what --accept-loss names. The
last line then starts with \"safe to switch\". docs/migration.md describes the steps.";

/// The arguments.
#[derive(Debug, Clone, Args)]
pub struct MigrateArgs {
    /// The source: redis://[USER[:PASSWORD]@]HOST[:PORT], or rediss:// for TLS. For a Redis Cluster, any node.
    /// For Sentinel, redis+sentinel://[USER[:PASSWORD]@]HOST[:PORT][,HOST[:PORT]...]/SERVICE, or rediss+sentinel://
    #[arg(long, value_name = "URL")]
    from: String,
    /// The RESP port of the target, or of any node of the target cluster
    #[arg(long, value_name = "URL", default_value = "redis://127.0.0.1:8080")]
    to: String,
    /// Move only the database that --from names, as in redis://HOST/0, into this store. Other stores keep serving
    #[arg(long, value_name = "STORE", conflicts_with = "carry_over")]
    into: Option<String>,
    /// File that contains the source's password
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// File that contains the target's password
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
    /// User for the Sentinels; the credentials in --from are for the primary
    #[arg(long, value_name = "NAME", requires = "sentinel_password_file")]
    sentinel_user: Option<String>,
    /// File that contains the Sentinels' password
    #[arg(long, value_name = "FILE")]
    sentinel_password_file: Option<PathBuf>,
    /// The source's address as the target reaches it, if that differs from --from
    #[arg(long, value_name = "HOST:PORT")]
    primary_address: Option<ServerAddress>,
    /// How to move the data
    #[arg(long, value_enum, default_value = "auto")]
    method: Method,
    /// Delete the keys and function libraries that the target already has; with --into, only the keys of that store
    #[arg(long)]
    replace: bool,
    /// Stop following and accept writes, if the source receives none
    #[arg(long)]
    cut_over: bool,
    /// Give the target these settings of the source, separated by commas
    #[arg(long, value_name = "SETTINGS", value_delimiter = ',')]
    #[arg(value_parser = ["users", "eviction", "notifications", "persistence", "all"])]
    carry_over: Vec<String>,
    /// Go ahead although the switch loses these, separated by commas
    #[arg(long, value_name = "LOSSES", value_delimiter = ',', value_parser = Area::LOSSES.map(Area::word))]
    accept_loss: Vec<String>,
    /// Accept no loss, which is the default
    #[arg(long, hide = true, conflicts_with = "accept_loss")]
    strict: bool,
    /// How long to retry while the source or the target is unavailable, for example during a failover
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = positive_duration)]
    wait: Duration,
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

/// What the attempts of one run share.
struct Progress {
    stage: SharedStage,
    deadline: Instant,
    /// The database that --from names, or that --into has chosen.
    database: Option<u64>,
    /// This run has made the target a replica.
    has_attached: bool,
    /// The link has begun a full sync, so the target's data may have changed.
    has_synced: bool,
    /// The source's run IDs and its number of keys, at the last connection.
    last_source: Option<(String, u64)>,
    /// The last comparison of the settings.
    settings: Comparison,
    /// The messages about settings that have been printed.
    reported: Vec<String>,
}

/// One attempt, with its connections to both sides. A failover ends it, and the next one continues at the same stage.
struct Migration<'a> {
    args: &'a MigrateArgs,
    progress: &'a mut Progress,
    source: Source,
    target: Peer,
    /// None if all databases move.
    route: Option<Route>,
}

/// Runs the command.
pub fn migrate(args: &MigrateArgs) -> ExitCode {
    let stage = SharedStage::new(args.into.as_deref());
    stage.report_on_signal();
    let done = run(args, stage.clone()).map(|conclusion| println!("{conclusion}"));
    process::exit_code(done.map_err(|error| format!("hypercache: {error}. {}", stage.consequence())))
}

fn run(args: &MigrateArgs, stage: SharedStage) -> Result<String> {
    let (from, database, to) = url::parse_both(args)?;
    let began = Instant::now();
    let deadline = began + args.timeout.min(Duration::from_secs(1 << 32));
    let mut progress = Progress {
        stage,
        deadline,
        database,
        has_attached: false,
        has_synced: false,
        last_source: None,
        settings: Comparison::default(),
        reported: Vec::new(),
    };
    let (mut backoff, mut failing_since, mut reported) = (RETRY_BACKOFF, None, String::new());
    loop {
        let (attempt, mut has_connected) = (Instant::now(), false);
        let result = Migration::connect(args, &mut progress, (&from, &to)).and_then(|mut migration| {
            has_connected = true;
            let verdict = migration.run()?;
            Ok(settings::conclusion(&verdict, &migration.progress.settings))
        });
        let Err(error) = result else { return result };
        if has_connected && attempt.elapsed() > HEALTHY_ATTEMPT {
            (backoff, failing_since) = (RETRY_BACKOFF, None);
        }
        let is_final = match error {
            Error::Permanent(_) => true,
            // Another attempt could erase the writes that the target has accepted.
            _ if progress.stage.get() == Stage::CuttingOver => true,
            Error::Unreachable(_) if progress.last_source.is_none() => {
                began.elapsed() > FIRST_CONTACT_TIMEOUT
            }
            _ => failing_since.get_or_insert_with(Instant::now).elapsed() > args.wait,
        };
        if is_final || Instant::now() > deadline {
            return Err(error);
        }
        if reported != error.to_string() {
            reported = error.to_string();
            eprintln!("retrying: {reported}");
        }
        std::thread::sleep(backoff.next_delay());
    }
}

impl<'a> Migration<'a> {
    fn connect(
        args: &'a MigrateArgs,
        progress: &'a mut Progress,
        (from, to): (&Location, &Server),
    ) -> Result<Self> {
        let timeouts = Timeouts { request: REQUEST_TIMEOUT, busy: args.wait.min(BUSY_TIMEOUT) };
        let mut target = match Peer::connect("the target", to, timeouts) {
            // An earlier run or attempt may have given the target the source's users.
            Err(Error::Permanent(reason))
                if args.carries(Group::Users)
                    && (reason.contains("NOAUTH") || reason.contains("WRONGPASS")) =>
            {
                let Server { user, password, .. } = from.credentials().clone();
                Peer::connect("the target", &Server { user, password, ..to.clone() }, timeouts)
                    .or_else(|_| refuse(reason))
            }
            connected => connected,
        }?;
        let mut source = Source::connect(from, timeouts)?;
        let confine = |store| route::confine((&mut source, &mut progress.database), (&mut target, store));
        let route = args.into.as_deref().map(confine).transpose()?;
        let (processes, keys) = (source.processes(), source.count_keys()?);
        if let Some((earlier, earlier_keys)) = &progress.last_source
            && *earlier != processes
            && is_loss(*earlier_keys, keys, false)
        {
            return refuse(format!(
                "the source has restarted or failed over, and has {keys} keys instead of {earlier_keys}"
            ));
        }
        progress.last_source = Some((processes, keys));
        Ok(Self { args, progress, source, target, route })
    }

    /// Returns the verdict.
    fn run(&mut self) -> Result<String> {
        if self.progress.stage.get() == Stage::Unchanged {
            let is_following = self.preflight()?;
            self.carry_over_persistence()?;
            if self.may_follow() {
                self.attach(is_following)?;
            }
        }
        if self.progress.stage.get() == Stage::Following {
            match self.follow() {
                Err(Error::PsyncRefused(reason)) if self.args.method == Method::Auto => {
                    println!("{reason}; copying with SCAN and DUMP");
                }
                Err(Error::PsyncRefused(reason)) => return refuse(format!("{reason}; use --method scan")),
                verdict => return verdict,
            }
        }
        self.copy()
    }

    fn may_follow(&self) -> bool {
        self.args.method != Method::Scan && !self.source.is_cluster()
    }

    /// The source's address as the target reaches it.
    fn primary_address(&self) -> ServerAddress {
        self.args.primary_address.as_ref().unwrap_or(&self.source.nodes[0].server.address).clone()
    }

    fn check_deadline(&self, doing: &str) -> Result<()> {
        if Instant::now() < self.progress.deadline {
            return Ok(());
        }
        refuse(format!("timed out while {doing}; it is not safe to switch"))
    }
}
