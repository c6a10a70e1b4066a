//! Parses the command line: the node's flags and the subcommands.

// Unlike the standard macros, these do not panic when a reader such as `head` has closed the pipe.
#[macro_use(eprintln, print, println)]
extern crate anstream;

pub mod archive;
pub mod backup_restore;
mod check_config;
pub mod cluster;
pub mod diagnose;
mod healthcheck;
mod http;
mod json;
pub mod log;
pub mod migrate;
mod node_flags;
mod process;
mod progress;
mod redis_server;
pub mod reports;
#[path = "../../diagnosis-reports/src/tests/sample.rs"]
#[cfg(test)]
mod sample;
pub mod top;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use archive::archive;
pub use check_config::{check_config, check_redis_config};
use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::Shell;
pub use cluster::cluster;
pub use diagnose::diagnose;
pub use healthcheck::healthcheck;
pub use http::TlsFlags;
use hypercache_config::Overrides;
use hypercache_config::units::HumanDuration;
use hypercache_system::build_info::version_and_commit;
pub use log::log;
pub use migrate::migrate;
use node_flags::NodeFlags;
pub use progress::ProgressDisplay;
pub use reports::report;
pub use top::top;

/// Parses the process's command line. Exits after `--help`, `--version` or a usage error.
pub fn parse() -> Invocation {
    parse_from(&Vec::from_iter(std::env::args_os())).unwrap_or_else(|error| error.exit())
}

fn parse_from(line: &[OsString]) -> Result<Invocation, clap::Error> {
    let as_server = line.first().is_some_and(|program| redis_server::is_server(program));
    let mut arguments = line.get(1..).unwrap_or_default().to_vec();
    // A file without further arguments may be YAML, so `check_config` detects its format.
    let mut checks = false;
    if let [command, rest @ ..] = arguments.as_slice()
        && command == "check-config"
    {
        let rest: Vec<OsString> = rest.iter().filter(|word| *word != "--print").cloned().collect();
        if rest.len() > 1 || rest.iter().any(|word| word.as_encoded_bytes().starts_with(b"--")) {
            (checks, arguments) = (true, rest);
        }
    }
    if let Some(file) =
        line.get(1).map(Path::new).filter(|first| hypercache_config::redis_conf::has_yaml_extension(first))
        && !as_server
        && !file.as_os_str().as_encoded_bytes().starts_with(b"-")
    {
        let message = format!("{} is YAML, not a redis.conf; pass it with --config", file.display());
        return Err(CommandLine::command().error(ErrorKind::InvalidSubcommand, message));
    }
    let found = redis_server::split(as_server, &arguments, &CommandLine::command());
    let asks_for_help = |own: &[OsString]| checks && own.iter().any(|word| word == "--help" || word == "-h");
    let Some((redis, own)) = found.filter(|(_, own)| !asks_for_help(own)) else {
        let CommandLine { command, node } = CommandLine::try_parse_from(line)?;
        return Ok(command.unwrap_or(Invocation::Run(node.overrides)));
    };
    if own == ["--version"]
        && (as_server || arguments.first().is_some_and(|first| redis_server::is_server(first)))
    {
        return Ok(Invocation::RedisVersion);
    }
    let own = CommandLine::try_parse_from(std::iter::once("hypercache".into()).chain(own))?;
    if own.command.is_some() {
        let message = "a command cannot follow the arguments of redis-server";
        return Err(CommandLine::command().error(ErrorKind::ArgumentConflict, message));
    }
    let flags = own.node.overrides.with_redis(redis);
    Ok(if checks { Invocation::CheckRedisConfig(flags) } else { Invocation::Run(flags) })
}

const ABOUT: &str = "A Redis-compatible cache that explains itself";

const LONG_ABOUT: &str = "A Redis-compatible cache that explains itself.

Without a command, runs one node. Redis clients connect to 127.0.0.1:8080. The HTTP API, health checks and /metrics \
are at http://127.0.0.1:9080. On Ctrl-C or SIGTERM, the node finishes in-flight requests and exits.";

const EXAMPLES: &str = "Examples:
  hypercache                                          run a node with the defaults
  hypercache --config configs/node1-config.yaml       run a node with a configuration file
  hypercache --resp-addr 0.0.0.0:8080 --requirepass-file /run/secrets/hypercache
                                                      accept remote clients, with a password
  hypercache --persistence aof+snapshot               log each write, so that a crash loses none
  hypercache redis.conf --port 6380                   take the file and flags of redis-server
                                                      (see docs/reference/redis-conf.md)
  hypercache check-config configs/node1-config.yaml   validate a configuration file
  hypercache healthcheck                              check that a running node is ready
  hypercache log verify --data-dir data/node-1        verify the WAL and snapshots
  hypercache cluster status                           show the status of a cluster
  hypercache backup monday.hcb                        back up a running node or cluster
  hypercache migrate --from redis://redis:6379        move the data of a running Redis
  hypercache diagnose                                 list what is wrong, and what to do
  hypercache why user:1                               explain why a key is missing
  hypercache top                                      monitor a running node in the terminal

What to do next:
  redis-cli -p 8080 set greeting hello                write a key with any Redis client
  curl http://127.0.0.1:9080/health/ready             check that the node is ready
  curl http://127.0.0.1:9080/metrics                  read its Prometheus metrics

Precedence, highest first: flags, environment variables, the configuration file, defaults.
Each option has an environment variable: --resp-addr is HYPERCACHE_RESP_ADDR. The standard OTEL_*
variables are also supported. docs/reference/configuration.md describes every setting.";

#[derive(Debug, Parser)]
#[command(name = "hypercache", version = version_and_commit(), about = ABOUT, long_about = LONG_ABOUT, after_help = EXAMPLES)]
#[command(args_conflicts_with_subcommands = true, max_term_width = 100)]
struct CommandLine {
    #[command(subcommand)]
    command: Option<Invocation>,
    #[command(flatten)]
    node: NodeFlags,
}

/// What the command line asks for.
#[derive(Debug, Subcommand)]
pub enum Invocation {
    /// Run a node.
    #[command(skip)]
    Run(Overrides),
    /// Check the arguments of `redis-server`.
    #[command(skip)]
    CheckRedisConfig(Overrides),
    /// Print the version in the format of `redis-server --version`.
    #[command(skip)]
    RedisVersion,
    /// Validate a configuration file and report every error
    #[command(after_help = CHECK_EXAMPLES)]
    CheckConfig {
        /// The configuration file
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Print the effective configuration, with defaults and without passwords
        #[arg(long)]
        print: bool,
    },
    /// Back up a running cluster or standalone node to one archive
    #[command(after_help = backup_restore::args::BACKUP_HELP)]
    Backup(backup_restore::args::Backup),
    /// Restore an archive into a running cluster or standalone node
    #[command(after_help = backup_restore::args::RESTORE_HELP)]
    Restore(backup_restore::args::Restore),
    /// Import Redis or Valkey data into a running cluster or node, or into an empty data directory
    #[command(after_help = backup_restore::args::IMPORT_HELP)]
    Import(backup_restore::args::Import),
    /// Export a running cluster or node, an archive or a data directory to an RDB file for Redis or Valkey
    #[command(after_help = backup_restore::args::EXPORT_HELP)]
    Export(backup_restore::args::Export),
    /// Move the data of a running Redis, Valkey or Redis Cluster into a running cluster or node
    #[command(after_help = migrate::HELP)]
    Migrate(Box<migrate::MigrateArgs>),

    /// Check that a running node is ready; exits with 0 if it is, or prints the reason and exits with 1
    #[command(after_help = HEALTH_EXAMPLES)]
    Healthcheck {
        /// URL to check. Defaults to /health/ready at the address in HYPERCACHE_HTTP_ADDR or in the file
        /// named by HYPERCACHE_CONFIG, or else http://127.0.0.1:9080/health/ready
        #[arg(long, value_name = "URL")]
        url: Option<String>,
        #[command(flatten)]
        tls: TlsFlags,
        /// Time limit for the response, such as 500ms or 2s
        #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = positive_duration)]
        timeout: Duration,
    },
    /// Create a tar archive of the nodes' data files, or restore one into stopped nodes
    #[command(subcommand)]
    Archive(archive::Task),
    /// Inspect, verify or repair the WAL and snapshots
    #[command(subcommand)]
    Log(log::Task),
    /// Inspect and manage a cluster
    #[command(subcommand)]
    Cluster(cluster::Task),
    /// List what is wrong with a running cluster or node, with the culprit and what to do
    #[command(after_help = diagnose::HELP)]
    Diagnose(diagnose::DiagnoseArgs),
    #[command(flatten)]
    Report(reports::Task),
    /// Monitor a cluster or a node: traffic, latency, memory, hit ratio, hot keys, slow commands and cluster status
    #[command(after_help = top::EXAMPLES)]
    Top(top::TopArgs),
    /// Print a shell completion script
    #[command(after_help = COMPLETION_EXAMPLES)]
    Completions {
        /// The shell
        #[arg(value_name = "SHELL")]
        shell: Shell,
    },
}

const COMPLETION_EXAMPLES: &str = "Examples:
  source <(hypercache completions bash)                            for this shell
  hypercache completions bash > /etc/bash_completion.d/hypercache  for all users
  hypercache completions zsh > \"${fpath[1]}/_hypercache\"
  hypercache completions fish > ~/.config/fish/completions/hypercache.fish";

pub fn completions(shell: Shell) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut CommandLine::command(), "hypercache", &mut script);
    print!("{}", String::from_utf8_lossy(&script));
}

const CHECK_EXAMPLES: &str = "Examples:
  hypercache check-config configs/node1-config.yaml
  hypercache check-config configs/node1-config.yaml --print
  hypercache check-config redis.conf --maxmemory 1gb

For the file or flags of redis-server, prints the equivalent YAML.

Exits with 0 if the file is valid, or 1 if not. Each error is printed on its own line, with the
file, line, key and accepted values. Environment variables are ignored.";

const HEALTH_EXAMPLES: &str = "Examples:
  hypercache healthcheck
  hypercache healthcheck --url http://127.0.0.1:9080/health/live --timeout 500ms";

fn positive_duration(text: &str) -> Result<Duration, String> {
    let HumanDuration(duration) = text.parse()?;
    if duration.is_zero() { Err("must be greater than 0".to_owned()) } else { Ok(duration) }
}

#[cfg(test)]
mod tests {
    use hypercache_config::{Config, environment};

    use super::*;

    fn parse(arguments: &[&str]) -> Result<Invocation, clap::Error> {
        let arguments = std::iter::once("hypercache").chain(arguments.iter().copied());
        parse_from(&Vec::from_iter(arguments.map(OsString::from)))
    }

    #[test]
    fn the_clap_definition_is_valid() {
        CommandLine::command().debug_assert();
    }

    #[test]
    fn every_flag_sets_its_key() {
        let flags: Vec<String> = CommandLine::command()
            .get_arguments()
            .filter_map(|argument| argument.get_long())
            .filter(|flag| *flag != "config")
            .map(|flag| format!("--{flag}"))
            .collect();
        assert_eq!(flags.len(), 53);
        for flag in flags {
            let Ok(Invocation::Run(overrides)) = parse(&[&flag, "\u{1}"]) else { panic!("{flag}") };
            match Config::load(&overrides, std::iter::empty()) {
                // A flag that accepts any text changes the configuration. Any other fails with its own name and a known
                // key.
                Ok(found) => assert_ne!(found.config, Config::default(), "{flag}"),
                Err(errors) => {
                    let errors = errors.to_string();
                    assert!(
                        errors.starts_with(&format!("{flag}: ")) && !errors.contains("unknown key"),
                        "{errors}"
                    );
                }
            }
        }
    }

    #[test]
    fn every_flag_has_its_variable() {
        for flag in CommandLine::command().get_arguments().filter_map(|argument| argument.get_long()) {
            let variable = format!("HYPERCACHE_{}", flag.to_uppercase().replace('-', "_"));
            let known = environment::declared().any(|(name, _)| name == variable);
            assert!(known || variable == environment::CONFIG_VARIABLE, "{variable}");
        }
    }

    #[test]
    fn subcommands_conflict_with_node_flags() {
        assert!(parse(&["--node-id", "a", "check-config", "x.yaml"]).is_err());
        assert!(parse(&["check-config"]).is_err());
        assert!(parse(&["--nodeid", "a"]).is_err());
        assert!(parse(&["stray"]).is_err());
        assert!(parse(&["a.yaml"]).is_err_and(|error| error.to_string().contains("pass it with --config")));
        assert!(parse(&["--config=a.yaml"]).is_ok());
        assert!(parse(&["redis.conf", "top"]).is_err());
    }

    #[test]
    fn subcommands_are_parsed() {
        assert!(matches!(parse(&[]), Ok(Invocation::Run(_))));
        let Ok(Invocation::CheckConfig { file, print }) = parse(&["check-config", "x.yaml", "--print"])
        else {
            panic!("no check-config")
        };
        assert_eq!((file, print), (PathBuf::from("x.yaml"), true));
        let Ok(Invocation::Healthcheck { url, timeout, .. }) = parse(&["healthcheck"]) else {
            panic!("no healthcheck")
        };
        assert_eq!((url, timeout), (None, Duration::from_secs(2)));
        assert!(parse(&["healthcheck", "--timeout", "0s"]).is_err());
        assert!(parse(&["healthcheck", "--timeout", "2"]).is_err());
    }
}
