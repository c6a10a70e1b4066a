//! The full sync: replaces the data of the stores that follow by the primary's RDB file.
//!
//! Empty stores are filled while the file arrives. Otherwise the file is first saved and checked, so that a failed transfer,
//! an unsupported type or a primary that has lost its data leaves the old data in place.

use std::collections::BTreeSet;
use std::io;
use std::io::{BufWriter, Read, Seek as _, Write as _};
use std::time::{Duration, Instant};

use hypercache_data::rdb::Loss;
use hypercache_data::rdb::file::window::Window;
use hypercache_data::rdb::file::{Entry, FileReader, Foreign, Item, describe_key};
use hypercache_data::value::number;
use hypercache_persistence_files::scratch;
use hypercache_telemetry::events::redis_replication::LinkSynced;
use hypercache_telemetry::{Event, catalogue, nanoseconds, operation};

use crate::follower::applier::Applier;
use crate::follower::link::{Link, Position, Socket};
use crate::follower::problem::{Problem, Remedy};
use crate::follower::wire::RdbTransfer;
use crate::follower::{Phase, guard};
use crate::primary::NODE_CAPABILITY;

/// How long the stream waits for the save of a full sync.
const SAVE_WAIT: Duration = Duration::from_secs(1);
/// While a saved file loads, the primary gets a keepalive this often.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Calls `observe` with each piece that is read.
struct Observed<R, F>(R, F);

impl<R: Read, F: FnMut(&[u8]) -> io::Result<()>> Read for Observed<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        (self.1)(&buffer[..count]).map(|()| count)
    }
}

/// Receives and loads the file. Returns the database that is selected at the start of the stream. `position` stays valid
/// for as long as the old data does, because another primary may be able to continue from it.
pub(super) fn full_sync(
    link: &Link<'_>,
    id: &str,
    socket: &mut Socket<'_>,
    applier: &mut Applier<'_>,
    position: &mut Option<Position>,
) -> Result<usize, Problem> {
    let (began, running) = (Instant::now(), operation::PRIMARY_SYNC.start());
    let mut status = link.follower.status.lock();
    (status.phase, status.sync_total_bytes, status.sync_read_bytes, status.sync_keys) =
        (Phase::Sync, None, 0, 0);
    drop(status);
    let result = running.scope(|| transfer(link, id, socket, applier, position));
    match &result {
        Ok(_) => {
            let status = link.follower.status.lock().clone();
            let (keys, bytes, duration_ns) =
                (status.sync_keys, status.sync_read_bytes, nanoseconds(began.elapsed()));
            running.scope(|| LinkSynced { primary: &link.primary, keys, bytes, duration_ns }.emit());
            running.succeed();
        }
        Err(problem) => running.fail("sync_failed", &problem.summary),
    }
    result
}

fn transfer(
    link: &Link<'_>,
    id: &str,
    socket: &mut Socket<'_>,
    applier: &mut Applier<'_>,
    position: &mut Option<Position>,
) -> Result<usize, Problem> {
    let follower = link.follower;
    let received = catalogue::PRIMARY_RECEIVED.of(&["rdb"]);
    let progress = |bytes: &[u8]| follower.status.lock().sync_read_bytes += bytes.len() as u64;
    let transfer = RdbTransfer::open(socket)?;
    follower.status.lock().sync_total_bytes = transfer.length();
    let transfer = Observed(transfer, |bytes: &[u8]| {
        received.increment(bytes.len() as u64);
        follower.node.telemetry.meters().redis_replication(bytes.len() as u64, 0);
        progress(bytes);
        Ok(())
    });
    // The data that an interrupted resync has loaded may be all that is left of the primary's data.
    let state = follower.state.lock().clone();
    let is_expendable = state.is_loading && !(state.history.is_some() && follower.guards(&state));
    let own = if is_expendable { 0 } else { follower.count_items()? };
    if own == 0 {
        *position = None;
        return load(link, id, transfer, applier);
    }
    let (mut file, mut offered) = (BufWriter::new(scratch::create(&follower.data_dir)?), 0);
    read(link, Observed(transfer, |bytes: &[u8]| file.write_all(bytes)), |item| {
        let is_library = matches!(item, Item::Function(_)) && link.route.is_none();
        offered += u64::from(is_library || matches!(item, Item::Entry(_)));
        match item {
            Item::Entry(entry) => applier.check_database(entry.database as usize),
            Item::Aux { name, value } if name == NODE_CAPABILITY.as_bytes() => applier.expect_store(&value),
            _ => Ok(()),
        }
    })?;
    check_loss(link, id, own, offered)?;
    let mut file = file.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.rewind()?;
    let mut status = follower.status.lock();
    status.sync_total_bytes = Some(std::mem::take(&mut status.sync_read_bytes));
    drop(status);
    let mut last_sent = Instant::now();
    let file = Observed(file, |bytes: &[u8]| {
        progress(bytes);
        if last_sent.elapsed() >= KEEPALIVE_INTERVAL {
            last_sent = Instant::now();
            socket.connection.send_newline();
            // The file is complete, so it is loaded even if the primary is gone.
            drop(socket.connection.flush());
        }
        link.check_current()
    });
    *position = None;
    load(link, id, file, applier)
}

/// Holds a guarded link instead of loading a file that lacks most of the data.
fn check_loss(link: &Link<'_>, id: &str, own: u64, offered: u64) -> Result<(), Problem> {
    let state = link.follower.state.lock().clone();
    // The operator's confirmation of another primary does not apply to this primary.
    link.check_wanted_in(&state)?;
    if !link.follower.guards(&state) || !guard::is_loss(own, offered, state.history.as_deref() == Some(id)) {
        return Ok(());
    }
    let summary = format!(
        "the primary seems to have lost its data: it has {offered} keys and libraries, and this server has {own}. \
         To keep these, send REPLICAOF NO ONE. To replace them, send REPLICAOF {} {}",
        link.address.host, link.address.port
    );
    Err(Problem::new(Remedy::Hold, summary))
}

fn load(link: &Link<'_>, id: &str, file: impl Read, applier: &mut Applier<'_>) -> Result<usize, Problem> {
    link.change(|state| state.is_loading = true)?;
    applier.clear()?;
    let (mut database, mut keys) = (0, 0_u64);
    read(link, file, |item| match item {
        Item::Entry(entry) => {
            keys += 1;
            if keys.is_multiple_of(1024) {
                link.follower.status.lock().sync_keys = keys;
            }
            applier.put(&entry)
        }
        Item::Function(code) => applier.load_library(&code),
        // A primary that is a replica itself passes its own primary's stream on, without a `SELECT` at the start.
        Item::Aux { name, value } if name == b"repl-stream-db" => {
            database = number::decimal(&value).and_then(|number| usize::try_from(number).ok()).unwrap_or(0);
            Ok(())
        }
        Item::Aux { name, value } => applier.read_field(&name, &value),
        _ => Ok(()),
    })?;
    applier.flush()?;
    link.follower.status.lock().sync_keys = keys;
    link.note_synced(id)?;
    // As in Redis, the files have the primary's data when the link is up. A long save continues beside the stream.
    if let Some(save) = link.follower.node.durability.save_flushed.get().cloned() {
        let (running, ended) = std::sync::mpsc::channel::<()>();
        // Without the thread, the snapshot thread saves within a second.
        drop(std::thread::Builder::new().name("save".to_owned()).spawn(move || {
            save();
            drop(running);
        }));
        ended.recv_timeout(SAVE_WAIT).ok();
    }
    Ok(database)
}

/// Reads a whole file, and passes on the items that this server can hold.
fn read(
    link: &Link<'_>,
    file: impl Read,
    mut each: impl FnMut(Item) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let mut reader = FileReader::open(Window::new(file), &link.follower.node.registry.limits())?;
    let mut indexes = BTreeSet::new();
    for item in &mut reader {
        match item? {
            Item::Entry(Entry { database, .. }) | Item::Foreign(Foreign { database, .. })
                if !link.takes(database as usize) => {}
            Item::Foreign(key) => {
                let summary = format!("the primary has a key of the unsupported type {}", key.type_name);
                return Err(
                    Problem::new(Remedy::Stop, summary).with_detail(describe_key(key.database, &key.key))
                );
            }
            Item::Loss { subject, loss: loss @ (Loss::RequiredMetadata | Loss::SlotImport) } => {
                return Err(Problem::new(Remedy::Stop, loss.to_string()).with_detail(subject));
            }
            Item::Loss { subject, loss: Loss::SearchIndex } => drop(indexes.insert(subject)),
            Item::Loss { loss, .. } => link.warn(loss),
            item => each(item)?,
        }
    }
    link.replace_indexes(indexes);
    // Reading to the end also consumes the mark of a diskless sync.
    if reader.into_window().ahead(1)?.is_empty() {
        Ok(())
    } else {
        Err(Problem::new(Remedy::Stop, "the primary's RDB file has bytes after its end"))
    }
}
