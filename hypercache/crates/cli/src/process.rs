//! What the subcommands need from their process: its configuration, clock, signals and exit status.

use std::fmt::Display;
use std::process::ExitCode;
use std::time::SystemTime;

use hypercache_base::epoch::since_epoch;
use hypercache_config::{Config, Overrides, environment};
use tokio::signal::unix::{SignalKind, signal};

/// The configuration in the environment and in the `HYPERCACHE_CONFIG` file.
pub fn config() -> Result<Config, String> {
    let loaded = Config::load(&Overrides::default(), environment::of_process());
    Ok(loaded.map_err(|errors| errors.to_string())?.config)
}

/// Prints the error, if there is one.
pub fn exit_code(outcome: Result<(), impl Display>) -> ExitCode {
    outcome.map_or_else(fail, |()| ExitCode::SUCCESS)
}

pub fn fail(reason: impl Display) -> ExitCode {
    eprintln!("{reason}");
    ExitCode::FAILURE
}

/// Calls `handle` on another thread after each SIGINT or SIGTERM, with the signal's conventional exit status.
pub fn on_signal(handle: impl Fn(i32) + Send + 'static) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _context = runtime.enter();
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    std::thread::spawn(move || {
        loop {
            handle(runtime.block_on(async {
                tokio::select! { _ = interrupt.recv() => 130, _ = terminate.recv() => 143 }
            }));
        }
    });
    Ok(())
}

/// The time in Unix milliseconds.
pub fn now() -> u64 {
    since_epoch(SystemTime::now()).as_millis() as u64
}
