//! Encodes WAL records. A record holds requests in execution order, each with its stamp, and is recovered atomically.
//!
//! A request consists of these fields. Numbers are varints (`value::varint`), except for the seed.
//!
//! - The store.
//! - One byte of flags. The upper four bits hold the format version minus 1.
//! - The time in Unix milliseconds.
//! - If flagged: the random seed (8 bytes, little-endian).
//! - If flagged: the default TTL in milliseconds.
//! - The number of arguments, and the length and bytes of each.
//!
//! A record can also hold notes, which are not commands. A note is laid out as a request for store 0, which no WAL
//! uses, with one argument that starts with the byte `NOTE`. A build that does not know notes skips them like the
//! requests of a dropped store.

use hypercache_data::value::varint;
use hypercache_resp::Args;
use hypercache_resp::args::Span;
use thiserror::Error;

/// The request used its random seed.
const SEEDED: u8 = 1;
/// The store has a default TTL.
const TIMED: u8 = 2;

/// The format version that this build writes, and the highest that it reads.
pub const VERSION: u8 = 1;
/// The position of the version in the flags.
const VERSION_SHIFT: u32 = 4;

/// The first byte of a note. No command name starts with it.
const NOTE: u8 = 0xf5;

/// The most arguments of a request. A Redis primary can send this many.
const ARGUMENTS_MAX: u64 = i32::MAX as u64;

/// The inputs that make a request's replay deterministic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplayInputs {
    /// The store's permanent id.
    pub store: u64,
    /// Unix milliseconds.
    pub now: u64,
    /// The random seed; 0 if the request used no randomness.
    pub seed: u64,
    /// The store's default TTL in milliseconds; 0 means none.
    pub default_ttl: u64,
}

/// A decoded request.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    pub inputs: ReplayInputs,
    /// The command name and its arguments.
    pub args: Args<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Malformed {
    /// The bytes are not requests.
    #[error("malformed command at byte {at} of the record")]
    Bytes {
        /// The offset in the record.
        at: usize,
    },
    /// A newer build wrote it.
    #[error(
        "the record has format version {0}, but this build reads only version {VERSION}; start the newer build that wrote it"
    )]
    Version(u8),
}

pub fn push<'a>(
    record: &mut Vec<u8>,
    with: ReplayInputs,
    args: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
) {
    let bytes: usize = args.clone().map(<[u8]>::len).sum();
    record.reserve(bytes + 5 * args.len() + 32);
    let number = |record: &mut Vec<u8>, number: u64| varint::push(record, number as usize);
    number(record, with.store);
    let flag = |number: u64, flag: u8| if number == 0 { 0 } else { flag };
    record.push(flag(with.seed, SEEDED) | flag(with.default_ttl, TIMED));
    number(record, with.now);
    if with.seed != 0 {
        record.extend_from_slice(&with.seed.to_le_bytes());
    }
    if with.default_ttl != 0 {
        number(record, with.default_ttl);
    }
    varint::push(record, args.len());
    for arg in args {
        varint::push(record, arg.len());
        record.extend_from_slice(arg);
    }
}

/// Adds a note of less than 127 bytes to a record. `now` matters only if the note comes first.
pub fn push_note(record: &mut Vec<u8>, now: u64, note: &[u8]) {
    record.extend_from_slice(&[0, 0]);
    varint::push(record, now as usize);
    record.extend_from_slice(&[1, note.len() as u8 + 1, NOTE]);
    record.extend_from_slice(note);
}

/// The time of a record's first request in Unix milliseconds, or `None` if it is malformed.
pub fn time(record: &[u8]) -> Option<u64> {
    parse(record, 0, &mut Vec::new()).ok().map(|(inputs, _)| inputs.now)
}

/// Decodes records, reusing its buffers.
#[derive(Debug, Default)]
pub struct Requests {
    spans: Vec<Span>,
    /// Scratch space for the requests that are checked in advance.
    checked: Vec<Span>,
}

impl Requests {
    /// Passes each request of a record to `take`, in order. The whole record is validated first, so `take` is never
    /// called for a malformed one.
    pub fn read(&mut self, record: &[u8], mut take: impl FnMut(Request<'_>)) -> Result<(), Malformed> {
        self.read_with_notes(record, &mut take, |_| {})
    }

    /// The request of a record that holds nothing else, as most do. For any other record, use `read`.
    pub fn only<'a>(&'a mut self, record: &'a [u8]) -> Option<Request<'a>> {
        let (inputs, end) = parse(record, 0, &mut self.spans).ok()?;
        let args = Args::new(record, &self.spans);
        let is_note = inputs.store == 0 && args[0].first() == Some(&NOTE);
        (end == record.len() && !is_note).then_some(Request { inputs, args })
    }

    /// As `read`, and passes each note to `note`.
    pub fn read_with_notes(
        &mut self,
        record: &[u8],
        mut take: impl FnMut(Request<'_>),
        mut note: impl FnMut(&[u8]),
    ) -> Result<(), Malformed> {
        // Most records have one request, which is parsed only once.
        let (mut inputs, mut next) = parse(record, 0, &mut self.spans)?;
        let (mut at, mut check) = (0, next);
        while check < record.len() {
            check = parse(record, check, &mut self.checked)?.1;
        }
        loop {
            let args = Args::new(&record[at..next], &self.spans);
            match &args[0] {
                [NOTE, content @ ..] if inputs.store == 0 => note(content),
                _ => take(Request { inputs, args }),
            }
            if next == record.len() {
                return Ok(());
            }
            at = next;
            (inputs, next) = parse(record, at, &mut self.spans)?;
        }
    }
}

/// Parses the request at `begin`, and returns its stamp and its end offset. `spans` receives its arguments, relative to
/// `begin`.
fn parse(record: &[u8], begin: usize, spans: &mut Vec<Span>) -> Result<(ReplayInputs, usize), Malformed> {
    let mut cursor = Cursor { record, at: begin };
    let store = cursor.number()?;
    let flags = cursor.take(1)?[0];
    if flags >> VERSION_SHIFT >= VERSION {
        return Err(Malformed::Version((flags >> VERSION_SHIFT) + 1));
    }
    if flags & !(SEEDED | TIMED) != 0 {
        return Err(Malformed::Bytes { at: cursor.at });
    }
    let now = cursor.number()?;
    let seed = if flags & SEEDED == 0 {
        0
    } else {
        let bytes = cursor.take(8)?;
        bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    };
    let default_ttl = if flags & TIMED == 0 { 0 } else { cursor.number()? };
    let count = cursor.number()?;
    if count == 0 || count > ARGUMENTS_MAX {
        return Err(Malformed::Bytes { at: cursor.at });
    }
    spans.clear();
    for _ in 0..count {
        let length = cursor.number()?;
        let length = usize::try_from(length).map_err(|_| Malformed::Bytes { at: cursor.at })?;
        let start = cursor.at - begin;
        cursor.take(length)?;
        if cursor.at - begin > u32::MAX as usize {
            return Err(Malformed::Bytes { at: cursor.at });
        }
        spans.push(Span::new(start, length));
    }
    Ok((ReplayInputs { store, now, seed, default_ttl }, cursor.at))
}

struct Cursor<'a> {
    record: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let end = self.at.checked_add(count).ok_or(Malformed::Bytes { at: self.at })?;
        let taken = self.record.get(self.at..end).ok_or(Malformed::Bytes { at: self.at })?;
        self.at = end;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u64, Malformed> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(Malformed::Bytes { at: self.at })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    type Owned = (ReplayInputs, Vec<Vec<u8>>);

    fn encode(requests: &[Owned]) -> Vec<u8> {
        let mut record = Vec::new();
        for (inputs, args) in requests {
            push(&mut record, *inputs, args.iter().map(Vec::as_slice));
        }
        record
    }

    fn decode(record: &[u8]) -> Result<Vec<Owned>, Malformed> {
        let mut found = Vec::new();
        Requests::default().read(record, |request| {
            found.push((request.inputs, request.args.iter().map(<[u8]>::to_vec).collect()));
        })?;
        Ok(found)
    }

    fn request() -> impl Strategy<Value = Owned> {
        let number = prop_oneof![Just(0), any::<u64>(), 0..300_u64];
        let args = prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 1..5);
        ((number.clone(), any::<u64>(), number.clone(), number), args)
            .prop_map(|((store, now, seed, default_ttl), args)| {
                (ReplayInputs { store, now, seed, default_ttl }, args)
            })
            .prop_filter("a note is not a request", |(with, args)| {
                with.store != 0 || args[0].first() != Some(&NOTE)
            })
    }

    proptest! {
        #[test]
        fn only_returns_the_request_of_a_record_with_one(requests in prop::collection::vec(request(), 1..3)) {
            let record = encode(&requests);
            let mut reader = Requests::default();
            let found = reader.only(&record);
            let found = found.map(|one| (one.inputs, one.args.iter().map(<[u8]>::to_vec).collect()));
            prop_assert_eq!(found, decode(&record).unwrap().pop().filter(|_| requests.len() == 1));
            prop_assert!(reader.only(&record[..record.len() - 1]).is_none());
            let mut note = Vec::new();
            push_note(&mut note, 0, b"position");
            prop_assert!(reader.only(&note).is_none());
        }
    }

    #[test]
    fn notes_are_kept_apart_from_requests() {
        let request = (ReplayInputs { store: 0, now: 5, ..ReplayInputs::default() }, vec![b"DEL".to_vec()]);
        let mut record = encode(std::slice::from_ref(&request));
        push_note(&mut record, 0, b"position");
        let mut notes = Vec::new();
        Requests::default().read_with_notes(&record, |_| {}, |note| notes.push(note.to_vec())).unwrap();
        assert_eq!(notes, [b"position"]);
        assert_eq!((decode(&record), time(&record)), (Ok(vec![request]), Some(5)));
    }

    #[test]
    fn a_newer_version_is_not_reported_as_corruption() {
        let mut record = encode(&[(ReplayInputs::default(), vec![b"DEL".to_vec()])]);
        record[1] |= 1 << VERSION_SHIFT;
        assert_eq!(decode(&record), Err(Malformed::Version(2)));
    }

    proptest! {
        #[test]
        fn requests_round_trip_in_order(requests in prop::collection::vec(request(), 1..4)) {
            prop_assert_eq!(decode(&encode(&requests)), Ok(requests));
        }

        #[test]
        fn a_truncated_request_is_never_returned(requests in prop::collection::vec(request(), 1..4), cut in any::<prop::sample::Index>()) {
            let encoded = encode(&requests);
            let cut = cut.index(encoded.len());
            if let Ok(found) = decode(&encoded[..cut]) {
                prop_assert!(found.len() < requests.len() && found[..] == requests[..found.len()]);
            }
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            drop(decode(&bytes));
        }
    }
}
