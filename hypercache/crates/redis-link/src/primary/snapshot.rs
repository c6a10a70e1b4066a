//! Writes the RDB file of a full sync to a temporary file, so that a slow replica does not prolong the capture, and a key
//! that the replica could not read gives an error instead of a truncated file.

use std::fs::File;
use std::io::{BufWriter, Seek as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_backup::{ImageError, KeyReader, Source};
use hypercache_base::memory_policy::REDIS_REPLICA_LAG;
use hypercache_command::ReplyError;
use hypercache_command::context::Place;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{EntryRef, FileWriter, WriteError};
use hypercache_persistence_files::scratch;
use hypercache_store::captures::Work;
use hypercache_store::clock::unix_millis;
use hypercache_store::feed::{BACKLOG_BYTES, Need, Position, Setup, for_nodes};

use crate::primary::NODE_CAPABILITY;
use crate::primary::coverage::Coverage;
use crate::primary::probe::Profile;
use crate::primary::sender::Sender;

/// Until the file is ready, the replica gets an empty line this often.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The most bytes by which a replica may fall behind, unless the `REDIS_REPLICA_LAG` share of the memory limit is less.
const LAG_BYTES_MAX: u64 = 256 << 20;
/// How long the check of one key waits for its shard.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Snapshot {
    pub file: File,
    pub bytes: u64,
    /// Where the stream continues.
    pub position: Position,
    pub has_field_ttls: bool,
}

pub(super) struct SnapshotError {
    /// For logs and spans. It names no key.
    pub summary: String,
    /// For the client.
    pub reply: String,
}

impl SnapshotError {
    fn unmet(need: Need, key: &[u8]) -> Self {
        let error = WriteError::Refused { key: key.to_vec(), reason: need.reason() };
        Self { summary: need.reason().to_owned(), ..error.into() }
    }
}

macro_rules! from_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for SnapshotError {
            fn from(error: $error) -> Self {
                Self { summary: error.to_string(), reply: format!("cannot create the RDB file: {error}") }
            }
        }
    )*};
}
from_errors!(std::io::Error, ImageError, ReplyError, WriteError);

/// Fails without a capture if the data is known to have something that the replica could not load.
pub(super) fn check(sender: &Sender, profile: Profile) -> Result<(), SnapshotError> {
    if sender.options.omits_keys {
        return Ok(());
    }
    let (registry, capabilities) = (&sender.primary.node.registry, profile.capabilities(true));
    let coverage = sender.primary.coverage(sender.options.is_rdb_only)?;
    let used = registry.named().filter(|store| coverage.includes(store) && store.census().keys > 0);
    if let Some(need) = used.map(|store| Need::Database(store.index())).find(|need| !capabilities.meet(*need))
    {
        return Err(SnapshotError { summary: need.reason().to_owned(), reply: need.reason().to_owned() });
    }
    for (need, (store, key)) in
        registry.feed.examples().into_iter().filter(|(need, _)| !capabilities.meet(*need))
    {
        let Some(store) = registry.get(store).filter(|store| coverage.includes(store)) else { continue };
        let Place { shard, hash, .. } = Place::within(store, &key);
        let has_need = |shard: &Shard| {
            shard
                .see(HashedKey { bytes: &key, hash })
                .is_some_and(|entry| entry.with_value(Need::of) == Ok(Some(need)))
        };
        if store.keyspace().try_lock_for(shard, LOCK_TIMEOUT).is_some_and(|shard| has_need(&shard)) {
            return Err(SnapshotError::unmet(need, &key));
        }
    }
    Ok(())
}

pub(super) fn write(sender: &Sender, profile: Profile) -> Result<Snapshot, SnapshotError> {
    let (primary, options) = (&sender.primary, &sender.options);
    let mut last_sent = Instant::now();
    let mut keep_alive = || {
        let is_due = last_sent.elapsed() >= KEEPALIVE_INTERVAL;
        last_sent = if is_due { Instant::now() } else { last_sent };
        let sent = if is_due { sender.post(b"\n") } else { Ok(()) };
        sent.map_err(|_| ImageError::Failed("the client has disconnected".to_owned()))
    };
    let mut file = scratch::create(&primary.data_dir)?;
    let libraries = primary.node.scripting.libraries()?;
    let coverage = primary.coverage(options.is_rdb_only)?;
    let (indexes, mut fields) = (primary.indexes(&coverage), Vec::new());
    let (mut key_reader, position, format) =
        begin(sender, profile, (&coverage, &mut fields), || keep_alive().is_ok())?;
    if !options.is_rdb_only {
        primary.note_stream(&position.id, &coverage, &libraries, &indexes);
    }
    let mut writer = FileWriter::new(BufWriter::new(&mut file), format);
    if profile.is_node {
        writer.is_native = true;
        writer.aux(b"redis-ver", b"8.8.0")?;
        fields.push(for_nodes(0, [&b"SETINDEXES"[..], &indexes]));
        fields.iter().try_for_each(|command| writer.aux(NODE_CAPABILITY.as_bytes(), command))?;
    }
    libraries.iter().filter(|_| !options.omits_functions).try_for_each(|code| writer.function(code))?;
    let (now, mut selected) = (unix_millis(), None);
    let capabilities = profile.capabilities(true);
    while !options.omits_keys
        && let Some((store, entries)) = key_reader.next_entries()?
    {
        if selected.replace(store) != Some(store) {
            writer.database(store as u32, 0, 0)?;
        }
        // Expired keys are included, because the stream deletes them.
        for captured in &entries {
            let (entry, deadline) = (&captured.entry, captured.deadline());
            let idle = Some(entry.idle_seconds(now));
            let entry = EntryRef { key: entry.key(), value: entry.value(), deadline, idle, frequency: None };
            let mut needs = Need::of(entry.value).into_iter().chain([Need::Database(store)]);
            if let Some(need) = needs.find(|need| !capabilities.meet(*need)) {
                primary.node.registry.feed.add_example(need, (store, entry.key.to_vec()));
                return Err(SnapshotError::unmet(need, entry.key));
            }
            writer.entry(&entry).map_err(|error| match error {
                WriteError::Refused { reason, .. } => {
                    SnapshotError { summary: reason.to_owned(), ..error.into() }
                }
                error => error.into(),
            })?;
        }
        keep_alive()?;
    }
    drop(key_reader);
    drop(writer.finish()?);
    let bytes = file.stream_position()?;
    file.rewind()?;
    Ok(Snapshot { file, bytes, position, has_field_ttls: format != Format::Redis7_0 })
}

/// Waits for other captures. Then starts the capture and the replica's stream atomically, and chooses the oldest RDB
/// format that can hold the data. `stores` gets the commands that create the named stores of that moment.
fn begin(
    sender: &Sender,
    profile: Profile,
    (coverage, stores): (&Coverage, &mut Vec<Vec<u8>>),
    keep_waiting: impl FnMut() -> bool,
) -> Result<(KeyReader, Position, Format), ImageError> {
    let node = &sender.primary.node;
    let source = Source {
        registry: Arc::clone(&node.registry),
        durability: Arc::clone(&node.durability),
        view: node.cluster.as_ref().map(|cluster| Arc::clone(cluster.view())),
        data_dir: sender.primary.data_dir.clone(),
    };
    let claim =
        node.registry.captures.claim(Work::RedisSync, source.scope_of(coverage.partition()), keep_waiting);
    let claim = claim.ok_or_else(|| {
        ImageError::Failed("the client has disconnected, or the node is stopping".to_owned())
    })?;
    let id: String = (0..5).map(|_| format!("{:08x}", rand::random::<u32>())).collect();
    let memory = Some(node.registry.pressure.limit().bytes).filter(|bytes| *bytes > 0);
    let lag_bytes_max =
        memory.map_or(LAG_BYTES_MAX, |bytes| REDIS_REPLICA_LAG.of(bytes).clamp(BACKLOG_BYTES, LAG_BYTES_MAX));
    let (mut position, mut format) = (Position { id: id.clone(), offset: 0 }, Format::Redis7_0);
    let key_reader = source.key_reader(coverage.partition(), claim, || {
        let mut covered = node.registry.named().filter(|store| coverage.includes(store));
        stores.extend(covered.clone().filter(|store| !store.is_database()).map(|store| {
            for_nodes(0, [b"CREATESTORE", store.name().as_bytes(), store.index().to_string().as_bytes()])
        }));
        if profile.is_node {
            format = Format::Redis8_8;
        } else if profile.field_ttls != Some(false)
            && covered.any(|store| store.census().expiring_in_part > 0)
        {
            format = if profile.is_valkey { Format::Valkey9 } else { Format::Redis7_4 };
        }
        if !sender.options.is_rdb_only {
            let capabilities = profile.capabilities(format != Format::Redis7_0);
            let setup = Setup { id, group: coverage.group, lag_bytes_max };
            position = node.registry.feed.subscribe(sender.client.id, capabilities, setup);
        }
    })?;
    Ok((key_reader, position, format))
}
