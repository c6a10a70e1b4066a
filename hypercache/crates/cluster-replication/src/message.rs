//! The replication protocol's messages. All numbers are little-endian, and all input is treated as untrusted.
//!
//! A request starts with a byte for its kind, and its items fill the rest of the body. A response is a list of replica
//! states or, for a `CatchUpRequest`, a position and runs of entries.

use bytes::{Buf, BufMut, Bytes};
use hypercache_config::PlacementGroup;
use hypercache_store::streams::Partition;
use thiserror::Error;

use crate::backlog::{Position, Run};

const ENTRIES: u8 = 1;
const CATCH_UP: u8 = 2;
const SYNC_START: u8 = 3;
const SYNC_CHUNK: u8 = 4;
const SYNC_END: u8 = 5;
const CONFIRMED: u8 = 6;
const AWAIT_DRAINED: u8 = 7;
const SYNC_PART: u8 = 50;

/// The most entries to allocate for before they have been read.
const RESERVED_ENTRIES_MAX: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("malformed replication message")]
pub struct MalformedMessage;

/// A leader's entries for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionEntries {
    pub partition: Partition,
    /// The leader's generation.
    pub generation: u32,
    /// Empty if the leader only queries the replica's position.
    pub run: Run,
}

/// The last entry of a partition that its leader has confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Confirmed {
    pub partition: Partition,
    pub generation: u32,
    pub index: u64,
}

/// A new leader's request for the entries that it lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatchUpRequest {
    pub partition: Partition,
    /// The new leader's generation. After responding, the replica rejects older leaders.
    pub generation: u32,
    /// The new leader's position.
    pub last: Position,
}

/// A chunk of a full sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncChunk {
    pub partition: Partition,
    /// The random ID of the full sync.
    pub copy: u64,
    /// The store's cluster-wide ID.
    pub store: u64,
    /// When the full sync began, in Unix milliseconds.
    pub time: u64,
    /// Keys in the format of `persistence_files::snapshot`.
    pub entries: Bytes,
}

/// The start or the end of a full sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    pub partition: Partition,
    /// The leader's generation.
    pub generation: u32,
    /// The random ID of the full sync.
    pub copy: u64,
    /// The last entry that the image includes.
    pub last: Position,
}

/// A request from a leader to a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// Apply these entries. An empty list asks whether the node can take over a partition.
    Entries(Vec<PartitionEntries>),
    /// Like `Entries`, with the confirmed positions for the holders of read leases.
    Confirmed(Vec<Confirmed>, Vec<PartitionEntries>),
    /// Return the entries that the new leader lacks.
    CatchUpRequest(CatchUpRequest),
    /// Start a full sync, which replaces the replica's data.
    SyncStart(Mark),
    /// Load a chunk.
    SyncChunk(SyncChunk),
    /// Load a part of a large value. `entries` is a record with one `RESTORE` command.
    SyncPart(SyncChunk),
    /// The image is complete, and replication continues from it.
    SyncEnd(Mark),
    /// From a stopping replica: respond once the leader has answered its last request.
    AwaitDrained,
}

/// A replica's response for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaState {
    /// The replica has every entry up to this position.
    Has(Position),
    /// The replica is at this position, which is not the one that the leader expects.
    IsAt(Position),
    /// The replica cannot accept anything now, or not from this leader.
    Waits,
}

impl Message {
    pub fn write(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(256);
        match self {
            Self::Entries(portions) => {
                bytes.put_u8(ENTRIES);
                portions.iter().for_each(|portion| portion.write(&mut bytes));
            }
            Self::Confirmed(confirmed, portions) => {
                put_tagged(&mut bytes, CONFIRMED, &u32::try_from(confirmed.len()).unwrap_or(u32::MAX));
                confirmed.iter().for_each(|confirmed| confirmed.write(&mut bytes));
                portions.iter().for_each(|portion| portion.write(&mut bytes));
            }
            Self::CatchUpRequest(request) => put_tagged(&mut bytes, CATCH_UP, request),
            Self::SyncStart(mark) => put_tagged(&mut bytes, SYNC_START, mark),
            Self::SyncEnd(mark) => put_tagged(&mut bytes, SYNC_END, mark),
            Self::SyncChunk(chunk) => put_tagged(&mut bytes, SYNC_CHUNK, chunk),
            Self::SyncPart(part) => put_tagged(&mut bytes, SYNC_PART, part),
            Self::AwaitDrained => bytes.put_u8(AWAIT_DRAINED),
        }
        bytes
    }

    /// Decodes a message without copying its entries.
    pub fn read(mut bytes: Bytes) -> Result<Self, MalformedMessage> {
        let message = match u8::read(&mut bytes)? {
            ENTRIES => Self::Entries(read_to_end(&mut bytes)?),
            CONFIRMED => {
                let confirmed = (0..u32::read(&mut bytes)?).map(|_| Confirmed::read(&mut bytes));
                Self::Confirmed(confirmed.collect::<Result<_, _>>()?, read_to_end(&mut bytes)?)
            }
            CATCH_UP => Self::CatchUpRequest(CatchUpRequest::read(&mut bytes)?),
            SYNC_START => Self::SyncStart(Mark::read(&mut bytes)?),
            SYNC_END => Self::SyncEnd(Mark::read(&mut bytes)?),
            SYNC_CHUNK => Self::SyncChunk(SyncChunk::read(&mut bytes)?),
            SYNC_PART => Self::SyncPart(SyncChunk::read(&mut bytes)?),
            AWAIT_DRAINED => Self::AwaitDrained,
            _ => return Err(MalformedMessage),
        };
        if bytes.is_empty() { Ok(message) } else { Err(MalformedMessage) }
    }
}

/// Encodes the response to entries or a full sync message: one state per partition, in request order.
pub fn write_states(states: &[ReplicaState]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(states.len() * 17);
    for replica_state in states {
        match replica_state {
            ReplicaState::Has(pos) => put_tagged(&mut bytes, 0, pos),
            ReplicaState::IsAt(pos) => put_tagged(&mut bytes, 1, pos),
            ReplicaState::Waits => put_tagged(&mut bytes, 2, &Position::default()),
        }
    }
    bytes
}

pub fn read_states(mut bytes: Bytes) -> Result<Vec<ReplicaState>, MalformedMessage> {
    let mut states = Vec::new();
    while !bytes.is_empty() {
        let (tag, pos) = (u8::read(&mut bytes)?, Position::read(&mut bytes)?);
        states.push(match tag {
            0 => ReplicaState::Has(pos),
            1 => ReplicaState::IsAt(pos),
            2 => ReplicaState::Waits,
            _ => return Err(MalformedMessage),
        });
    }
    Ok(states)
}

/// Encodes the response to a `CatchUpRequest`: the replica's position, and the entries that the leader lacks.
pub fn write_runs(last: Position, runs: &[Run]) -> Vec<u8> {
    let mut bytes = Vec::new();
    last.write(&mut bytes);
    runs.iter().for_each(|run| run.write(&mut bytes));
    bytes
}

pub fn read_runs(mut bytes: Bytes) -> Result<(Position, Vec<Run>), MalformedMessage> {
    Ok((Position::read(&mut bytes)?, read_to_end(&mut bytes)?))
}

pub fn write_run(run: &Run) -> Vec<u8> {
    let mut bytes = Vec::new();
    run.write(&mut bytes);
    bytes
}

pub fn read_run(mut bytes: Bytes) -> Result<Run, MalformedMessage> {
    Run::read(&mut bytes)
}

fn put_tagged(bytes: &mut Vec<u8>, tag: u8, field: &impl Field) {
    bytes.put_u8(tag);
    field.write(bytes);
}

fn read_to_end<T: Field>(bytes: &mut Bytes) -> Result<Vec<T>, MalformedMessage> {
    let mut items = Vec::new();
    while !bytes.is_empty() {
        items.push(T::read(bytes)?);
    }
    Ok(items)
}

/// A part of a message.
trait Field: Sized {
    fn write(&self, bytes: &mut Vec<u8>);
    fn read(bytes: &mut Bytes) -> Result<Self, MalformedMessage>;
}

/// Encodes each struct as the listed fields, in that order.
macro_rules! layouts {
    ($($name:ident { $($field:ident),+ })+) => {$(
        impl Field for $name {
            fn write(&self, bytes: &mut Vec<u8>) {
                $(self.$field.write(bytes);)+
            }

            fn read(bytes: &mut Bytes) -> Result<Self, MalformedMessage> {
                Ok(Self { $($field: Field::read(bytes)?),+ })
            }
        }
    )+};
}

layouts! {
    Position { era, index }
    Run { after, era, entries }
    PartitionEntries { partition, generation, run }
    Confirmed { partition, generation, index }
    CatchUpRequest { partition, generation, last }
    Mark { partition, generation, copy, last }
    SyncChunk { partition, copy, store, time, entries }
}

macro_rules! integers {
    ($($name:ident: $get:ident),+) => {$(
        impl Field for $name {
            fn write(&self, bytes: &mut Vec<u8>) {
                bytes.put_slice(&self.to_le_bytes());
            }

            fn read(bytes: &mut Bytes) -> Result<Self, MalformedMessage> {
                bytes.$get().map_err(|_| MalformedMessage)
            }
        }
    )+};
}

integers!(u8: try_get_u8, u16: try_get_u16_le, u32: try_get_u32_le, u64: try_get_u64_le);

impl Field for Partition {
    fn write(&self, bytes: &mut Vec<u8>) {
        put_tagged(bytes, self.group.id(), &self.number);
    }

    fn read(bytes: &mut Bytes) -> Result<Self, MalformedMessage> {
        Ok(Self { group: PlacementGroup::from_id(u8::read(bytes)?), number: u16::read(bytes)? })
    }
}

/// The rest of the message.
impl Field for Bytes {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_slice(self);
    }

    fn read(bytes: &mut Bytes) -> Result<Self, MalformedMessage> {
        Ok(std::mem::take(bytes))
    }
}

/// A count, and each entry after its length.
impl Field for Vec<Bytes> {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.reserve(self.iter().map(|entry| entry.len() + 4).sum::<usize>() + 4);
        bytes.put_u32_le(u32::try_from(self.len()).unwrap_or(u32::MAX));
        for entry in self {
            bytes.put_u32_le(u32::try_from(entry.len()).unwrap_or(u32::MAX));
            bytes.put_slice(entry);
        }
    }

    fn read(bytes: &mut Bytes) -> Result<Self, MalformedMessage> {
        let count = u32::read(bytes)?;
        let mut entries = Vec::with_capacity((count as usize).min(RESERVED_ENTRIES_MAX));
        for _ in 0..count {
            let length = u32::read(bytes)? as usize;
            if bytes.len() < length {
                return Err(MalformedMessage);
            }
            entries.push(bytes.split_to(length));
        }
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn position() -> impl Strategy<Value = Position> {
        any::<(u64, u64)>().prop_map(|(era, index)| Position { era, index })
    }

    fn partition() -> impl Strategy<Value = Partition> {
        any::<(u8, u16)>().prop_map(|(id, number)| Partition { group: PlacementGroup::from_id(id), number })
    }

    fn bytes() -> impl Strategy<Value = Bytes> {
        prop::collection::vec(any::<u8>(), 0..50).prop_map(Bytes::from)
    }

    fn run() -> impl Strategy<Value = Run> {
        (position(), any::<u64>(), prop::collection::vec(bytes(), 0..4))
            .prop_map(|(after, era, entries)| Run { after, era, entries })
    }

    fn message() -> impl Strategy<Value = Message> {
        let portions = || {
            let portion = (partition(), any::<u32>(), run());
            prop::collection::vec(
                portion.prop_map(|(partition, generation, run)| PartitionEntries {
                    partition,
                    generation,
                    run,
                }),
                0..4,
            )
        };
        let confirmed = (partition(), any::<u32>(), any::<u64>())
            .prop_map(|(partition, generation, index)| Confirmed { partition, generation, index });
        let mark = || {
            (partition(), any::<u32>(), any::<u64>(), position())
                .prop_map(|(partition, generation, copy, last)| Mark { partition, generation, copy, last })
        };
        prop_oneof![
            portions().prop_map(Message::Entries),
            (prop::collection::vec(confirmed, 0..3), portions())
                .prop_map(|(confirmed, portions)| Message::Confirmed(confirmed, portions)),
            (partition(), any::<u32>(), position())
                .prop_map(|(partition, generation, last)| CatchUpRequest { partition, generation, last })
                .prop_map(Message::CatchUpRequest),
            mark().prop_map(Message::SyncStart),
            mark().prop_map(Message::SyncEnd),
            (partition(), any::<(u64, u64, u64)>(), bytes()).prop_map(
                |(partition, (copy, store, time), entries)| {
                    Message::SyncChunk(SyncChunk { partition, copy, store, time, entries })
                }
            ),
        ]
    }

    proptest! {
        #[test]
        fn messages_round_trip(message in message(), last in position(), runs in prop::collection::vec(run(), 0..3)) {
            prop_assert_eq!(Message::read(message.write().into()), Ok(message));
            prop_assert_eq!(read_runs(write_runs(last, &runs).into()), Ok((last, runs)));
            let states = [ReplicaState::Has(last), ReplicaState::IsAt(last), ReplicaState::Waits];
            prop_assert_eq!(read_states(write_states(&states).into()), Ok(states.to_vec()));
        }

        #[test]
        fn any_bytes_are_read_or_refused(kind in 0..7_u8, bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut message = vec![kind];
            message.extend(&bytes);
            drop((Message::read(message.into()), read_runs(bytes.clone().into()), read_states(bytes.into())));
        }
    }
}
