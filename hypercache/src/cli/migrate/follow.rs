//! Migration by replication: `REPLICAOF`, a comparison of all keys, and the cut-over.

use std::io;
use std::time::Duration;
use std::time::Instant;

use crate::cli::ProgressDisplay;
use crate::cli::migrate::Migration;
use crate::cli::migrate::about;
use crate::cli::migrate::value::Dumped;
use crate::rdb::file::describe_key;
use crate::resp_client::Info;
use crate::resp_client::Server;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A link that cannot be established for this long is given up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A cut-over needs a source that has received no write for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// How often a key that differs is compared again.
const RECHECKS: usize = 5;
const RECHECK_KEYS: usize = 256;
/// The number of differing keys that are listed.
const LISTED_KEYS: usize = 20;
/// How the link's error begins if the source has answered `PSYNC` with one.
const REFUSAL: &str = "the primary refuses PSYNC: ";

pub(super) enum Followed {
    /// The verdict.
    Safe(String),
    /// The source does not allow replication, for this reason. The target is unchanged.
    Refused(String),
}

/// A key that differed.
struct Suspect {
    database: u64,
    key: Vec<u8>,
    /// The source has changed it during a comparison.
    has_changed: bool,
}

pub(super) fn run(migration: &mut Migration, primary: &Server, cuts_over: bool) -> io::Result<Followed> {
    let settings = link_settings(primary);
    for (name, value) in &settings {
        migration
            .target
            .call([&b"CONFIG"[..], b"SET", name.as_bytes(), value])
            .map_err(about("the target"))?;
    }
    let port = primary.address.port.to_string();
    migration.target.call(["REPLICAOF", &primary.address.host, &port]).map_err(about("the target"))?;
    if let Some(error) = await_sync(migration)? {
        release(migration, &settings)?;
        return match error.strip_prefix(REFUSAL) {
            Some(reason) => Ok(Followed::Refused(format!("the source refuses PSYNC ({reason})"))),
            None => Err(io::Error::other(format!(
                "the target cannot follow {}: {error}; see --primary-address and --method scan",
                primary.address
            ))),
        };
    }
    let (keys, changing) = verify(migration)?;
    let unverified = if changing == 0 {
        String::new()
    } else {
        format!(", except {changing} that change too often to be compared")
    };
    let info = catch_up(migration)?;
    info.text("master_link_warnings").into_iter().for_each(|text| eprintln!("warning: {text}"));
    if !cuts_over {
        return Ok(Followed::Safe(format!(
            "the target follows the source, and all {keys} keys are equal{unverified}. Stop the source's writers, then run \
             this command with --cut-over, or send REPLICAOF NO ONE to the target"
        )));
    }
    let before = migration.source.changes()?;
    std::thread::sleep(QUIET_TIME);
    catch_up(migration)?;
    if migration.source.changes()? != before {
        return Err(io::Error::other(
            "the source still receives writes; stop its writers first. The target keeps following it",
        ));
    }
    release(migration, &settings)?;
    Ok(Followed::Safe(format!("all {keys} keys are equal{unverified}, and the target accepts writes")))
}

/// The parameters by which the target connects as this command does.
fn link_settings(primary: &Server) -> Vec<(&'static str, Vec<u8>)> {
    let user = Some(primary.user.clone()).filter(|user| !user.is_empty());
    let settings = [
        ("masteruser", user),
        ("masterauth", primary.password.clone()),
        ("tls-replication", primary.tls.as_ref().map(|_| b"yes".to_vec())),
    ];
    settings.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

fn release(migration: &mut Migration, settings: &[(&str, Vec<u8>)]) -> io::Result<()> {
    migration.target.call(["REPLICAOF", "NO", "ONE"]).map_err(about("the target"))?;
    let mut names = settings.iter().map(|(name, _)| *name);
    names
        .try_for_each(|name| migration.target.call(["CONFIG", "UNSET", name]).map(drop))
        .map_err(about("the target"))
}

/// The target's `INFO replication`. Fails if the link has stopped or was ended by someone else.
fn link(migration: &mut Migration, doing: &str) -> io::Result<Info> {
    migration.check_deadline(doing)?;
    let info = migration.target.info("replication").map_err(about("the target"))?;
    match (info.text("master_link_state"), info.text("master_link_error")) {
        (None, _) => Err(io::Error::other("the target no longer follows the source")),
        (Some("stopped"), error) => Err(io::Error::other(format!(
            "the link has stopped: {}. The target stays read-only until REPLICAOF NO ONE",
            error.unwrap_or_default()
        ))),
        _ => Ok(info),
    }
}

/// Waits for the full sync. Returns the link's error if it has never come that far.
fn await_sync(migration: &mut Migration) -> io::Result<Option<String>> {
    let (began, mut has_connected) = (Instant::now(), false);
    let (bytes, keys) = (ProgressDisplay::default(), ProgressDisplay::counting_keys());
    let total_keys = migration.count_keys().map_err(about("the source"))?;
    loop {
        let info = link(migration, "waiting for the full sync")?;
        let number = |name| info.number(name).unwrap_or(0);
        has_connected |= info.text("master_link_down_since_seconds").is_some_and(|seconds| seconds != "-1");
        match (info.text("master_link_state"), info.text("master_link_error")) {
            (Some("connected"), _) => return Ok(None),
            (Some("sync"), _) if number("master_sync_keys") > 0 => {
                bytes.clear();
                keys.show("loading", number("master_sync_keys").min(total_keys), total_keys);
                has_connected = true;
            }
            (Some("sync"), _) => {
                bytes.show("receiving", number("master_sync_read_bytes"), number("master_sync_total_bytes"));
                has_connected = true;
            }
            (Some("connect"), Some(error))
                if !has_connected && (is_forbidden(error) || began.elapsed() > CONNECT_TIMEOUT) =>
            {
                return Ok(Some(error.to_owned()));
            }
            _ => {}
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn is_forbidden(error: &str) -> bool {
    error
        .strip_prefix(REFUSAL)
        .is_some_and(|reason| reason.starts_with("NOPERM") || reason.starts_with("ERR unknown"))
}

/// Waits until the target has everything that the source has now.
fn catch_up(migration: &mut Migration) -> io::Result<Info> {
    loop {
        let source = migration.source.nodes[0].info("replication").map_err(about("the source"))?;
        loop {
            let info = link(migration, "waiting for the target to catch up")?;
            let is_up = info.text("master_link_status") == Some("up");
            if is_up && info.text("master_replid") != source.text("master_replid") {
                std::thread::sleep(POLL_INTERVAL);
                break;
            }
            if is_up && info.number("slave_repl_offset") >= source.number("master_repl_offset") {
                return Ok(info);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Compares all keys. Returns their number, and how many of them never held still.
fn verify(migration: &mut Migration) -> io::Result<(u64, usize)> {
    catch_up(migration)?;
    let mut suspects = Vec::new();
    let keys = migration.compare("comparing", |found| {
        suspects.push(Suspect { database: found.database, key: found.key.to_vec(), has_changed: false });
        Ok(())
    })?;
    for _ in 0..RECHECKS {
        let mut left = Vec::new();
        for chunk in suspects
            .chunk_by(|one, other| one.database == other.database)
            .flat_map(|it| it.chunks(RECHECK_KEYS))
        {
            left.append(&mut recheck(migration, chunk)?);
        }
        suspects = left;
    }
    let (changing, different): (Vec<_>, Vec<_>) =
        suspects.into_iter().partition(|suspect| suspect.has_changed);
    for Suspect { database, key, .. } in different.iter().take(LISTED_KEYS) {
        eprintln!("differs: {}", describe_key(*database as u32, key));
    }
    match different.len() {
        0 => Ok((keys, changing.len())),
        count => Err(io::Error::other(format!("{count} keys differ; it is not safe to switch"))),
    }
}

/// Reads keys of one database from the source, then from the target once it has caught up, then from the source again.
/// Returns those for which the target matches neither reading.
fn recheck(migration: &mut Migration, suspects: &[Suspect]) -> io::Result<Vec<Suspect>> {
    let reader = migration.reader();
    migration.select(suspects[0].database)?;
    let read = |server: &mut _| -> io::Result<Vec<Option<Dumped>>> {
        suspects.iter().for_each(|suspect| reader.ask(server, &suspect.key));
        suspects.iter().map(|_| reader.read(server)).collect()
    };
    let before = read(&mut migration.source.nodes[0]).map_err(about("the source"))?;
    catch_up(migration)?;
    let found = read(&mut migration.target).map_err(about("the target"))?;
    let after = read(&mut migration.source.nodes[0]).map_err(about("the source"))?;
    let same = |left: &[Option<Dumped>], right: &[Option<Dumped>], at: usize| {
        reader.are_equal(left[at].as_ref(), right[at].as_ref())
    };
    let differing = suspects
        .iter()
        .enumerate()
        .filter(|(at, _)| !same(&before, &found, *at) && !same(&after, &found, *at));
    let again = |(at, it): (usize, &Suspect)| Suspect {
        database: it.database,
        key: it.key.clone(),
        has_changed: it.has_changed || !same(&before, &after, at),
    };
    Ok(differing.map(again).collect())
}
