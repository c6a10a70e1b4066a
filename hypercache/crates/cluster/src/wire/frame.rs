//! The frames that nodes exchange. All numbers are little-endian.
//!
//! | bytes | request | answer |
//! | --- | --- | --- |
//! | 4 | length of what follows | length of what follows |
//! | 8 | number of the request | number of the request |
//! | 1 | kind: see `Kind`, or one of `PING` and `GIVE_UP` | 0: answered, 1: refused, 2: see below |
//! | 1 | 1 where a trace context follows, else 0 | |
//! | 4 | milliseconds until an answer is of no use | |
//! | 25 | trace context, if any: trace, span, whether it is sampled | |
//! | | body | body; of a refusal the reason, as text |
//!
//! A node that stops says so by an answer of the kind 2. It has no body, and in the place of the number there is how many bytes of requests the
//! node has taken from the connection, lengths included: what comes after them was not even begun.

use std::time::Duration;

use bytes::Buf;
use bytes::BufMut;
use bytes::Bytes;
use bytes::BytesMut;
use hypercache_telemetry::TraceContext;
use thiserror::Error;

use crate::peers::Kind;
use crate::peers::Request;

/// Longest frame: more than the largest request that a client may make by default.
pub const FRAME_BYTES_MAX: usize = 1 << 30;

/// Asks for a sign of life; the answer is empty.
pub const PING: u8 = 0;
/// Nobody waits for the answer to the request of this number any more.
pub const GIVE_UP: u8 = 255;
/// The number of signs of life, which no request has.
pub const NO_REQUEST: u64 = u64::MAX;

const ANSWERED: u8 = 0;
const REFUSED: u8 = 1;
const LEAVES: u8 = 2;

/// What cannot be understood.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FrameError {
    /// It is longer than any may be.
    #[error("a frame of {0} bytes exceeds the size limit")]
    TooLong(usize),
    /// It ends too early, or has a value that means nothing.
    #[error("malformed frame")]
    Senseless,
}

/// What a node wants of another.
#[derive(Debug)]
pub enum Asked {
    /// An answer to this.
    Request(Request),
    /// A sign of life.
    Ping,
    /// That an earlier request be dropped.
    GiveUp,
}

/// What a node says that was asked.
#[derive(Debug, PartialEq, Eq)]
pub enum Said {
    /// The answer to the request of this number, or the reason why there is none.
    Answer(u64, Result<Bytes, String>),
    /// It answers nothing more, and has taken so many bytes of requests.
    Leaves(u64),
}

/// Takes the first frame from the bytes that have come, without its length; none while it is not whole.
///
/// # Errors
/// It is too long.
pub fn take(incoming: &mut BytesMut) -> Result<Option<Bytes>, FrameError> {
    let Some(head) = incoming.first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_le_bytes(*head) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(FrameError::TooLong(length));
    }
    if incoming.len() < 4 + length {
        return Ok(None);
    }
    incoming.advance(4);
    Ok(Some(incoming.split_to(length).freeze()))
}

/// The number, the kind and the total size of a request whose frame has begun to arrive.
pub fn announced(mut incoming: &[u8]) -> Option<(u64, Kind, usize)> {
    let (length, number) = (incoming.try_get_u32_le().ok()?, incoming.try_get_u64_le().ok()?);
    Some((number, Kind::from_number(*incoming.first()?)?, 4 + length as usize))
}

/// Adds a frame with these bytes and nothing else.
pub fn put_plain(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32_le(length(bytes.len()));
    out.put_slice(bytes);
}

/// Adds a request.
pub fn put_request(out: &mut BytesMut, number: u64, request: &Request) {
    let traced = if request.trace.is_some() { 25 } else { 0 };
    out.put_u32_le(length(14 + traced + request.body.len()));
    out.put_u64_le(number);
    out.put_u8(request.kind as u8);
    out.put_u8(u8::from(request.trace.is_some()));
    out.put_u32_le(u32::try_from(request.deadline.as_millis()).unwrap_or(u32::MAX));
    if let Some(trace) = &request.trace {
        out.put_u128_le(trace.trace_id);
        out.put_u64_le(trace.span_id);
        out.put_u8(u8::from(trace.sampled));
    }
    out.put_slice(&request.body);
}

/// Adds a request without a body: `PING` or `GIVE_UP`.
pub fn put_sign(out: &mut BytesMut, number: u64, sign: u8) {
    out.put_u32_le(14);
    out.put_u64_le(number);
    out.put_u8(sign);
    out.put_bytes(0, 5);
}

/// Makes the request whose frame begins there, and has not gone out yet, into nothing that anybody would do.
pub fn withdraw(out: &mut BytesMut, at: usize) {
    if let Some(kind) = out.get_mut(at.saturating_add(12)) {
        *kind = GIVE_UP;
    }
}

/// Reads what a node wants of another, and the number that the answer is to have.
///
/// # Errors
/// It makes no sense.
pub fn read_request(mut frame: Bytes) -> Result<(u64, Asked), FrameError> {
    if frame.len() < 14 {
        return Err(FrameError::Senseless);
    }
    let (number, kind, traced) = (frame.get_u64_le(), frame.get_u8(), frame.get_u8());
    let deadline = Duration::from_millis(frame.get_u32_le().into());
    let trace = match traced {
        0 => None,
        1 if frame.len() >= 25 => {
            let (trace_id, span_id) = (frame.get_u128_le(), frame.get_u64_le());
            Some(TraceContext { trace_id, span_id, sampled: frame.get_u8() == 1, remote: true, state: None })
        }
        _ => return Err(FrameError::Senseless),
    };
    let asked = match kind {
        PING => Asked::Ping,
        GIVE_UP => Asked::GiveUp,
        kind => {
            let kind = Kind::from_number(kind).ok_or(FrameError::Senseless)?;
            // A context without a trace or a span is none.
            let trace = trace.filter(|trace| trace.trace_id != 0 && trace.span_id != 0);
            Asked::Request(Request { kind, body: frame, deadline, trace })
        }
    };
    Ok((number, asked))
}

/// Adds an answer, or the reason why there is none.
pub fn put_answer(out: &mut BytesMut, number: u64, answer: &Result<Bytes, String>) {
    let (word, body) = match answer {
        Ok(body) => (ANSWERED, &body[..]),
        Err(reason) => (REFUSED, reason.as_bytes()),
    };
    out.put_u32_le(length(9 + body.len()));
    out.put_u64_le(number);
    out.put_u8(word);
    out.put_slice(body);
}

/// Adds that nothing more is answered, so many bytes of requests having been taken.
pub fn put_farewell(out: &mut BytesMut, taken: u64) {
    out.put_u32_le(9);
    out.put_u64_le(taken);
    out.put_u8(LEAVES);
}

/// Reads what a node says that was asked.
///
/// # Errors
/// It makes no sense.
pub fn read_answer(mut frame: Bytes) -> Result<Said, FrameError> {
    if frame.len() < 9 {
        return Err(FrameError::Senseless);
    }
    let (number, word) = (frame.get_u64_le(), frame.get_u8());
    match word {
        ANSWERED => Ok(Said::Answer(number, Ok(frame))),
        REFUSED => Ok(Said::Answer(number, Err(String::from_utf8_lossy(&frame).into_owned()))),
        LEAVES => Ok(Said::Leaves(number)),
        _ => Err(FrameError::Senseless),
    }
}

/// Whoever adds a frame has looked that it is not too long.
fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn only(mut bytes: BytesMut) -> Bytes {
        let frame = take(&mut bytes).unwrap().unwrap();
        assert!(bytes.is_empty());
        frame
    }

    #[test]
    fn requests_and_answers_survive_the_way() {
        let trace = TraceContext { trace_id: 7 << 100, span_id: 9, sampled: true, remote: true, state: None };
        for trace in [None, Some(trace)] {
            let body = Bytes::from_static(b"body");
            let request = Request { kind: Kind::Forward, body, deadline: Duration::from_secs(2), trace };
            let mut out = BytesMut::new();
            put_request(&mut out, 81, &request);
            let (81, Asked::Request(read)) = read_request(only(out)).unwrap() else { panic!("no request") };
            assert_eq!(
                (read.kind, &read.body, read.deadline),
                (request.kind, &request.body, request.deadline)
            );
            assert_eq!(read.trace, request.trace);
            let mut out = BytesMut::from(&b"before"[..]);
            put_request(&mut out, 82, &request);
            withdraw(&mut out, 6);
            assert!(matches!(read_request(only(out.split_off(6))), Ok((82, Asked::GiveUp))));
        }
        for answer in [Ok(Bytes::from_static(b"")), Err("no".to_owned())] {
            let mut out = BytesMut::new();
            put_answer(&mut out, u64::MAX, &answer);
            assert_eq!(read_answer(only(out)), Ok(Said::Answer(u64::MAX, answer)));
        }
        let mut out = BytesMut::new();
        put_farewell(&mut out, 1 << 40);
        assert_eq!(read_answer(only(out)), Ok(Said::Leaves(1 << 40)));
        let mut out = BytesMut::new();
        put_sign(&mut out, 5, GIVE_UP);
        assert!(matches!(read_request(only(out)), Ok((5, Asked::GiveUp))));
    }

    #[test]
    fn a_frame_is_taken_when_it_is_whole() {
        let mut whole = BytesMut::new();
        put_plain(&mut whole, b"first");
        put_plain(&mut whole, b"second");
        let mut incoming = BytesMut::new();
        let mut taken = Vec::new();
        for byte in whole {
            incoming.put_u8(byte);
            taken.extend(take(&mut incoming).unwrap());
        }
        assert_eq!(taken, [&b"first"[..], b"second"]);
        let mut long = BytesMut::from(&u32::MAX.to_le_bytes()[..]);
        assert_eq!(take(&mut long), Err(FrameError::TooLong(u32::MAX as usize)));
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let frame = Bytes::from(bytes);
            drop(read_request(frame.clone()));
            drop(read_answer(frame));
        }
    }
}
