//! Reads keys without blocking the server for long or filling its output buffer.

use bytes::Bytes;
use hypercache_data::rdb::payload;
use hypercache_data::value::Value;
use hypercache_data::value::element::Element;
use hypercache_data::value::hash::{Hash, Pair};
use hypercache_data::value::limits::Limits;
use hypercache_data::value::list::{End, List};
use hypercache_data::value::set::Set;
use hypercache_data::value::string::Str;
use hypercache_data::value::zset::ZSet;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;

use crate::migrate::error::{Result, unexpected};
use crate::migrate::peer;
use crate::migrate::peer::Peer;
use crate::migrate::value::Dumped;
use crate::process::now;

/// The most memory whose keys one pipeline dumps. The replies count against the source's `maxmemory`.
const BATCH_BYTES: u64 = 256 << 10;
/// A larger value is read in pieces.
const WHOLE_BYTES_MAX: u64 = 1 << 20;
/// The assumed size of a key if the server refuses `MEMORY USAGE`.
const ASSUMED_BYTES: u64 = 8 << 10;
const PIECE_BYTES: usize = 256 << 10;
const PIECE_ELEMENTS_MAX: usize = 2048;

/// A key's name, and its memory on the source if that is known.
#[derive(Clone)]
pub(super) struct SizedKey {
    pub name: Bytes,
    pub bytes: Option<u64>,
}

impl SizedKey {
    pub(super) fn is_large(&self) -> bool {
        self.bytes > Some(WHOLE_BYTES_MAX)
    }
}

pub(super) fn measure(server: &mut Peer, keys: Vec<Bytes>) -> Result<Vec<SizedKey>> {
    let commands: Vec<_> = keys.iter().map(|key| OwnedArgs::new([&b"MEMORY"[..], b"USAGE", key])).collect();
    let size = |reply| match reply {
        Frame::Integer(bytes) => Some(i64::unsigned_abs(bytes)),
        Frame::Null => Some(0),
        _ => None,
    };
    let replies = server.try_pipeline(&commands)?;
    Ok(keys.into_iter().zip(replies).map(|(name, reply)| SizedKey { name, bytes: size(reply) }).collect())
}

/// Splits keys into the arguments of `read`. A large key is alone.
pub(super) fn batches(mut keys: &[SizedKey]) -> impl Iterator<Item = &[SizedKey]> {
    std::iter::from_fn(move || {
        let mut total = 0;
        let fits = |key: &&SizedKey| {
            total += key.bytes.unwrap_or(ASSUMED_BYTES);
            total <= BATCH_BYTES
        };
        let count = keys.iter().take_while(fits).count().max(1);
        keys.split_off(..count)
    })
}

/// Reads one batch. Without `has_exact_ttls`, expiration times are derived from `PTTL`.
pub(super) fn read(
    server: &mut Peer,
    keys: &[SizedKey],
    has_exact_ttls: bool,
) -> Result<Vec<Option<Dumped>>> {
    let ttl = |key: &SizedKey| {
        OwnedArgs::new([if has_exact_ttls { &b"PEXPIRETIME"[..] } else { b"PTTL" }, &key.name])
    };
    let replies = if let [key] = keys
        && key.is_large()
        && let Some(value) = read_in_pieces(server, &key.name)?
    {
        let payload = (!value.is_empty_collection()).then(|| payload::uncompressed(value.view()));
        let mut replies = vec![payload.map_or(Frame::Null, |payload| Frame::Bulk(payload.into()))];
        replies.extend(server.pipeline(&[ttl(key)])?);
        replies
    } else {
        let commands = keys.iter().flat_map(|key| [OwnedArgs::new([b"DUMP", &key.name[..]]), ttl(key)]);
        server.pipeline(&commands.collect::<Vec<_>>())?
    };
    let base = if has_exact_ttls { 0 } else { now() };
    let dumped = |replies: &[Frame; 2]| match replies {
        [Frame::Null, _] | [_, Frame::Integer(-2)] => Ok(None),
        [Frame::Bulk(payload), Frame::Integer(time)] => Ok(Some(Dumped {
            payload: payload.clone(),
            deadline: u64::try_from(*time).ok().map(|time| base + time),
        })),
        _ => Err(unexpected()),
    };
    replies.as_chunks().0.iter().map(dumped).collect()
}

/// None if the type has no pieces, or a command is refused. A value that changes meanwhile may come out mixed, which
/// the next comparison finds.
fn read_in_pieces(server: &mut Peer, key: &[u8]) -> Result<Option<Value>> {
    let (mut value, command): (Value, &[u8]) = match &peer::bytes(server.call([b"TYPE", key])?)?[..] {
        b"string" => return read_string(server, key),
        b"list" => (List::new().into(), b"LRANGE"),
        b"set" => (Set::new().into(), b"SSCAN"),
        b"zset" => (ZSet::new().into(), b"ZSCAN"),
        b"hash" => (Hash::new().into(), b"HSCAN"),
        _ => return Ok(None),
    };
    let (mut cursor, mut count, mut offset) = (Bytes::from_static(b"0"), 2, 0);
    loop {
        let is_list = command == b"LRANGE";
        let reply = if is_list {
            let range = [offset, offset + count - 1].map(|index: usize| index.to_string());
            server.try_call([command, key, range[0].as_bytes(), range[1].as_bytes()])?
        } else {
            server.try_call([command, key, &cursor, b"COUNT", count.to_string().as_bytes()])?
        };
        let Some(reply) = reply else { return Ok(None) };
        let elements;
        (cursor, elements) = if is_list { (cursor, peer::strings(reply)?) } else { peer::page(reply)? };
        offset += elements.len();
        let is_last = if is_list { elements.len() < count } else { cursor == "0" };
        extend(server, key, &mut value, &elements)?;
        if is_last {
            return Ok(Some(value));
        }
        let is_small = elements.iter().map(Bytes::len).sum::<usize>() < PIECE_BYTES;
        count = if is_small { PIECE_ELEMENTS_MAX.min(2 * count) } else { count.div_ceil(2) };
    }
}

fn read_string(server: &mut Peer, key: &[u8]) -> Result<Option<Value>> {
    let mut text = Vec::new();
    loop {
        let range = [text.len(), text.len() + PIECE_BYTES - 1].map(|index| index.to_string());
        let Some(reply) = server.try_call([b"GETRANGE", key, range[0].as_bytes(), range[1].as_bytes()])?
        else {
            return Ok(None);
        };
        let piece = peer::bytes(reply)?;
        text.extend_from_slice(&piece);
        if piece.len() < PIECE_BYTES {
            return Ok(Some(Str::Growing(text).into()));
        }
    }
}

fn extend(server: &mut Peer, key: &[u8], value: &mut Value, elements: &[Bytes]) -> Result<()> {
    let (limits, pairs) = (&Limits::DEFAULT, elements.as_chunks::<2>().0);
    match value {
        Value::List(list) => elements.iter().for_each(|element| list.push(End::Right, element, limits)),
        Value::Set(set) => elements.iter().for_each(|member| _ = set.insert(Element::Bytes(member), limits)),
        Value::ZSet(zset) => {
            for [member, score] in pairs {
                let score =
                    String::from_utf8_lossy(score).parse::<f64>().ok().filter(|score| !score.is_nan());
                zset.set(member, score.ok_or_else(unexpected)?, limits);
            }
        }
        Value::Hash(hash) if !pairs.is_empty() => {
            let mut command =
                OwnedArgs::new([b"HPEXPIRETIME", key, b"FIELDS", pairs.len().to_string().as_bytes()]);
            pairs.iter().for_each(|[field, _]| command.push(field));
            // A server without field TTLs refuses the command.
            let times = server.try_pipeline(&[command])?.pop().and_then(|reply| peer::items(reply).ok());
            for (at, [field, value]) in pairs.iter().enumerate() {
                let deadline = match times.as_ref().and_then(|times| times.get(at)) {
                    Some(Frame::Integer(-2)) => continue,
                    Some(Frame::Integer(time)) => u64::try_from(*time).ok(),
                    _ => None,
                };
                hash.set(Pair::new(field, value, None), limits);
                if deadline.is_some() {
                    hash.set_deadline(field, deadline);
                }
            }
        }
        _ => {}
    }
    Ok(())
}
