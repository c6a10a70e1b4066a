//! The `hypercache` binary: parses the command line, and runs a node or a subcommand.

// Unlike the standard macros, these do not panic when a reader such as `head` has closed the pipe.
#[macro_use(eprintln, println)]
extern crate anstream;

use std::io::{IsTerminal as _, Write as _, stderr};
use std::path::Path;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use hypercache_cli as cli;
use hypercache_cli::backup_restore::args::{Export, Import};
use hypercache_cli::{Invocation, backup_restore};
use hypercache_command_engine::version::VERSION;
use hypercache_config::redis_conf::DataFiles;
use hypercache_config::{Config, Loaded, Overrides, environment};
use hypercache_node::offline::import_export::{GoneBack, ImportOptions, Saver, Transfer, TransferError};
use hypercache_node::offline::{first_import, import_export, repair, settings as redis_settings};
use hypercache_node::terminal::Terminal;
use hypercache_node::{
    Abandoned, BUILD_NOTE, Node, advice, check_hidden_data, fall_back_to_stdout, start_telemetry,
    start_telemetry_with,
};
use hypercache_security::acl;
use hypercache_system::{allocator, os};
use hypercache_telemetry::events::config::ConfigWarned;
use hypercache_telemetry::{Event, Telemetry, is_for_people};
use tokio::signal::unix::{SignalKind, signal};

/// jemalloc limits fragmentation under churn, and provides memory statistics.
#[cfg(not(feature = "system-allocator"))]
#[global_allocator]
static ALLOCATOR: hypercache_system::allocator::Jemalloc = hypercache_system::allocator::Jemalloc;

/// jemalloc's options as a C string; `_RJEM_MALLOC_CONF` overrides them.
#[cfg(not(feature = "system-allocator"))]
#[expect(unsafe_code, reason = "the allocator looks for its options by this name, before `main`")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_OPTIONS: &u8 = &hypercache_system::allocator::OPTIONS.to_bytes_with_nul()[0];

/// How long logs and spans may take to flush at exit.
const FLUSH_TIME: Duration = Duration::from_secs(5);

/// The commit of this build. It is resolved here so that a new commit does not recompile the library.
const COMMIT: &str = match option_env!("BUILD_COMMIT") {
    Some(commit) if !commit.is_empty() => commit,
    _ => git_version::git_version!(args = ["--always", "--abbrev=7", "--exclude=*"], fallback = "unknown"),
};

/// Removes the variables of another Rust program with which a thread could not start, or would overflow its stack.
#[expect(unsafe_code, reason = "the libraries read these variables themselves")]
fn remove_thread_variables() {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    for (name, usable) in [("TOKIO_WORKER_THREADS", 1..=cores), ("RUST_MIN_STACK", 2 << 20..=64 << 20)] {
        if !environment::variable(name).and_then(|it| it.parse().ok()).is_some_and(|it| usable.contains(&it))
        {
            // SAFETY: `main` has not yet started a thread.
            unsafe { std::env::remove_var(name) };
        }
    }
}

fn main() -> ExitCode {
    remove_thread_variables();
    hypercache_system::build_info::set_commit(COMMIT);
    let go_back_request = std::env::var_os(environment::GO_BACK_VARIABLE).unwrap_or_default();
    match cli::parse() {
        Invocation::Archive(task) => cli::archive(&task),
        Invocation::Log(task) => cli::log(&task, repair::repair_directory),
        Invocation::Cluster(task) => cli::cluster(&task),
        Invocation::Migrate(args) => cli::migrate(&args),
        Invocation::Diagnose(args) => cli::diagnose(&args),
        Invocation::Report(task) => cli::report(&task),
        Invocation::Top(args) => cli::top(&args),
        Invocation::Completions { shell } => {
            cli::completions(shell);
            ExitCode::SUCCESS
        }
        Invocation::RedisVersion => {
            let (redis, bits) = (Config::default().node.redis_version, usize::BITS);
            println!(
                "Redis server v={redis} sha={COMMIT}:0 malloc=jemalloc bits={bits} build=hypercache-{VERSION}"
            );
            ExitCode::SUCCESS
        }
        Invocation::CheckConfig { file, print } => cli::check_config(&file, print, acl::configured::check),
        Invocation::CheckRedisConfig(flags) => cli::check_redis_config(&flags, acl::configured::check),
        Invocation::Healthcheck { url, tls, timeout } => cli::healthcheck(url.as_deref(), &tls, timeout),
        Invocation::Backup(args) => online(|| backup_restore::backup(args)),
        Invocation::Restore(args) => online(|| backup_restore::restore(args)),
        Invocation::Import(args) if args.url.is_some() => {
            online(|| backup_restore::import(args, import_export::replay_in_memory))
        }
        Invocation::Export(args) if args.url.is_some() || args.archive.is_some() => {
            online(|| backup_restore::export(args))
        }
        Invocation::Import(Import { file, allow_partial, node, into, database, .. }) => {
            transfer(&node.overrides, allow_partial, |config, telemetry| {
                let display = cli::ProgressDisplay::default();
                let progress = |phase, done, total| display.show(phase, done, total);
                let checks_room = std::env::var_os(environment::FIRST_IMPORT_VARIABLE).is_some();
                let options =
                    ImportOptions { allow_truncated: allow_partial, checks_room, progress: &progress };
                match &into {
                    Some(store) => {
                        import_export::import_into(config, telemetry, (&file, database), store, options)
                    }
                    None => import_export::import_with(config, telemetry, &file, options),
                }
            })
        }
        Invocation::Export(Export { file, server, store, allow_partial, node, .. }) => {
            transfer(&node.overrides, allow_partial, |config, telemetry| {
                import_export::export(&config, telemetry, &file, server, store.as_deref())
            })
        }
        Invocation::Run(flags) if !go_back_request.is_empty() => {
            go_back(&flags, &go_back_request.to_string_lossy())
        }
        Invocation::Run(flags) => match Config::load(&flags, environment::of_process()) {
            Ok(mut loaded) => {
                loaded.warnings.extend(redis_settings::at_first_import(&loaded.config, flags.redis.as_ref()));
                run(loaded)
            }
            Err(errors) if stderr().is_terminal() => failed(&format!(
                "{errors}\nCorrect this and start again; --help and \
                 docs/reference/configuration.md list the settings."
            )),
            Err(errors) => failed(&errors.to_string()),
        },
    }
}

/// Runs a command that works on a running node or an archive, and prints its summary.
fn online(work: impl FnOnce() -> Result<String, String>) -> ExitCode {
    os::prepare_process(true);
    import_export::limit_memory();
    work().map(|summary| println!("{summary}")).map_or_else(|reason| failed(&reason), |()| ExitCode::SUCCESS)
}

/// Runs a command that works on the data directory of a stopped node.
fn offline(flags: &Overrides, work: impl FnOnce(Loaded, &Telemetry) -> Result<(), String>) -> ExitCode {
    let mut loaded = match Config::load(flags, environment::of_process()) {
        Ok(loaded) => loaded,
        Err(errors) => return failed(&errors.to_string()),
    };
    let config = &mut loaded.config;
    os::prepare_process(config.node.disable_thp);
    // This command prints its own output, and the log files belong to the node.
    (config.telemetry.log.stdout, config.telemetry.log.files) = (false, false);
    let (telemetry, _guard) = match start_telemetry(config) {
        Ok(started) => started,
        Err(error) => return failed(&error.to_string()),
    };
    work(loaded, &telemetry).map_or_else(|message| failed(&message), |()| ExitCode::SUCCESS)
}

/// Runs an import or an export, and prints the result.
fn transfer(
    flags: &Overrides,
    allow_partial: bool,
    work: impl FnOnce(Config, &Telemetry) -> Result<Transfer, TransferError>,
) -> ExitCode {
    offline(flags, |loaded, telemetry| {
        let done = work(loaded.config, telemetry).map_err(|error| error.to_string())?;
        report(&done);
        if !done.left_out.is_empty() && !allow_partial {
            return Err(format!(
                "the result lacks {} keys; use --allow-partial to accept that",
                done.left_out.len()
            ));
        }
        Ok(())
    })
}

/// Writes the node's data to the files that Redis would load if it were started with the same arguments.
fn go_back(flags: &Overrides, request: &str) -> ExitCode {
    offline(flags, |Loaded { config, redis_files, .. }, telemetry| {
        let gone_back = import_export::go_back(&config, redis_files.as_ref(), telemetry, request);
        let GoneBack { transfer, summary } =
            gone_back.map_err(|error| format!("cannot go back to Redis: {error}"))?;
        transfer.iter().for_each(report);
        println!("{}: {summary}", redis_settings::review_going_back(&config, flags.redis.as_ref()));
        Ok(())
    })
}

fn report(done: &Transfer) {
    for reason in &done.left_out {
        eprintln!("skipped: {reason}");
    }
    for warning in &done.warnings {
        eprintln!("warning: {warning}");
    }
    let Transfer { keys, expired, functions, commands, left_out, .. } = done;
    println!(
        "{keys} keys and {functions} function libraries; replayed {commands} commands; skipped {expired} expired keys and {} other items",
        left_out.len()
    );
}

fn run(mut loaded: Loaded) -> ExitCode {
    match check_hidden_data(&loaded) {
        Ok(warning) => loaded.warnings.extend(warning),
        Err(refusal) => return failed(&refusal),
    }
    let Loaded { mut config, mut warnings, file, redis_files, .. } = loaded;
    os::prepare_process(config.node.disable_thp);
    allocator::release_temporary_memory();
    warnings.extend(fall_back_to_stdout(&mut config));
    let (terminal, console) = match is_for_people(&config.telemetry.log).then(Terminal::open).transpose() {
        Ok(opened) => opened.unzip(),
        Err(error) => return failed(&format!("cannot use the terminal: {error}{}", advice::RESOURCES)),
    };
    // Scripts read these plain lines. They are omitted if the terminal already shows the same text.
    let repeats = terminal.is_some() && stderr().is_terminal();
    if !(repeats && config.telemetry.log.stdout) {
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    }
    let (telemetry, guard) = match start_telemetry_with(&config, console) {
        Ok(started) => started,
        Err(error) => return failed(&format!("{error}{}", advice::telemetry(&error))),
    };
    for warning in &warnings {
        ConfigWarned { name: &warning.key, message: &warning.message }.emit();
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().thread_name("main").enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&format!("cannot start the runtime: {error}{}", advice::RESOURCES)),
    };
    let greeting = Greeting { terminal, repeats, as_redis: redis_files.is_some() };
    let served = runtime.block_on(serve(config, file, redis_files, telemetry, greeting));
    // The error comes after the log lines, where a person looks first.
    guard.shutdown(FLUSH_TIME);
    let ended = served.and_then(|abandoned| {
        let Some(node) = abandoned else { return Ok(()) };
        // Dropping the runtime would wait for tasks that the script blocks.
        std::mem::forget(runtime);
        node.close_wal()
    });
    ended.map_or_else(|message| failed(&message), |()| ExitCode::SUCCESS)
}

/// How a node reports that it has started.
struct Greeting {
    terminal: Option<Terminal>,
    /// Whether the addresses on standard error would repeat the banner.
    repeats: bool,
    as_redis: bool,
}

impl Greeting {
    fn print(self, node: &Node, id: &str, unix_socket: Option<&Path>) {
        if let Some(terminal) = self.terminal {
            terminal.greet(&node.banner);
        }
        if let Some(path) = unix_socket.filter(|_| !self.repeats) {
            eprintln!("listening on the Unix socket {}", path.display());
        }
        if self.as_redis {
            // Testcontainers and start scripts wait for this line of Redis's log.
            eprintln!("* Ready to accept connections");
        }
        if !self.repeats {
            BUILD_NOTE.inspect(|note| eprintln!("note: this build is {note}"));
            let [resp, http] = [node.resp_address(), node.http_address()].map(|address| {
                if address.port() == 0 { "no TCP port".to_owned() } else { address.to_string() }
            });
            eprintln!("hypercache {VERSION} {id}: RESP on {resp}, HTTP on {http}");
        }
    }
}

async fn serve(
    config: Config,
    config_file: Option<std::path::PathBuf>,
    redis_files: Option<DataFiles>,
    telemetry: Telemetry,
    greeting: Greeting,
) -> Result<Option<Abandoned>, String> {
    let (id, unix_socket) = (config.node.id.clone(), config.network.unix_socket.clone());
    let is_service = redis_files.is_some();
    let handle = |kind| {
        signal(kind).map_err(|error| format!("cannot install signal handlers: {error}{}", advice::RESOURCES))
    };
    let (mut interrupt, mut terminate) = (handle(SignalKind::interrupt())?, handle(SignalKind::terminate())?);
    // As in Redis, the node outlives the terminal that started it. SIGHUP only reloads certificates: a log file that
    // was moved away is recreated within a second, without a signal.
    let mut hangup = handle(SignalKind::hangup())?;
    // Nothing changes until the data is loaded, so a signal during startup exits immediately.
    // `select!` drops the futures that it owns before it runs a branch, and dropping a half-started or half-stopped node
    // can panic. It therefore only borrows them.
    let start = pin!(async move {
        first_import::run(&config, redis_files.as_ref()).await.map_err(|error| error.to_string())?;
        let saver = redis_files.map(Saver::boxed);
        Node::start(config, config_file, telemetry, None, saver).await.map_err(|error| error.to_string())
    });
    let started = tokio::select! {
        started = start => started,
        _ = interrupt.recv() => std::process::exit(130),
        _ = terminate.recv() => std::process::exit(143),
    };
    let mut node = started?;
    // This thread only waits from here on, so it releases the temporary memory of the startup.
    allocator::disable_thread_cache();
    allocator::purge();
    greeting.print(&node, &id, unix_socket.as_deref());
    let reason = loop {
        tokio::select! {
            _ = interrupt.recv() => break "SIGINT",
            _ = terminate.recv() => break "SIGTERM",
            _ = hangup.recv() => node.reload_certificates(),
            reason = node.shutdown_requested() => break reason,
        }
    };
    let (failure, rdb_file) = (node.failure(), node.rdb_file());
    // Redis ignores a repeated SIGTERM, which a start script and the container's supervisor may both send.
    // A supervisor also sends one after its stop command has run `SHUTDOWN`.
    let (again, mut exits_on_signal) = match reason {
        _ if is_service => ("send SIGINT", true),
        "SIGINT" | "SIGTERM" => ("signal again", true),
        _ => ("signal twice", false),
    };
    // The terminal may be gone, and `eprintln` would then panic before the data is saved.
    writeln!(stderr(), "stopping: {reason}; {again} to stop immediately").ok();
    let mut stop = pin!(node.stop(reason));
    let abandoned = loop {
        let status = tokio::select! {
            abandoned = &mut stop => break abandoned,
            _ = interrupt.recv() => 130,
            _ = terminate.recv(), if !is_service => 143,
        };
        if exits_on_signal {
            std::process::exit(status);
        }
        exits_on_signal = true;
    };
    match (abandoned, failure.or_else(|| rdb_file?.stop_error())) {
        (None, Some(failure)) => Err(failure),
        (abandoned, _) => Ok(abandoned),
    }
}

fn failed(message: &str) -> ExitCode {
    eprintln!("hypercache: {message}");
    ExitCode::FAILURE
}
