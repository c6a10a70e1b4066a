//! The frames that nodes exchange. All numbers are little-endian.
//!
//! | Bytes | Request | Response |
//! | --- | --- | --- |
//! | 4 | Length of the rest | Length of the rest |
//! | 8 | Request number | Request number |
//! | 1 | A `Kind`, `PING` or `GIVE_UP` | 0: success, 1: refusal in protocol 4, 2: shutdown, 3: refusal |
//! | 1 | 1 if a trace context follows, otherwise 0 | Only for type 3: a `Reason` |
//! | 4 | Timeout in milliseconds | |
//! | 25 | Optional trace context: trace ID, span ID, sampled flag | |
//! | | Body | Body, or the text of a refusal |
//!
//! A stopping node sends a shutdown frame. It has no body, and its number field holds the request bytes that the node
//! has consumed from the connection, including length prefixes. No later request was started.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use hypercache_telemetry::TraceContext;
use thiserror::Error;

use crate::peers::{Kind, Request};
use crate::refusal::{Reason, Refusal};

/// The frame size limit. It exceeds the default limit of a client request.
pub const FRAME_BYTES_MAX: usize = 1 << 30;

/// A keepalive request. The response is empty.
pub const PING: u8 = 0;
/// Cancels the request with this number.
pub const GIVE_UP: u8 = 255;
/// The request number in keepalive frames. No request uses it.
pub const NO_REQUEST: u64 = u64::MAX;

const ANSWERED: u8 = 0;
const LEAVES: u8 = 2;
const REFUSED: u8 = 3;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FrameError {
    #[error("a frame of {0} bytes exceeds the size limit")]
    TooLong(usize),
    /// The frame is truncated or has an invalid value.
    #[error("malformed frame")]
    Malformed,
}

/// A decoded request frame.
#[derive(Debug)]
pub enum RequestFrame {
    Request(Request),
    Ping,
    GiveUp,
}

/// A decoded response frame.
#[derive(Debug, PartialEq, Eq)]
pub enum ResponseFrame {
    /// A request's number, and its response or its refusal.
    Answer(u64, Result<Bytes, Refusal>),
    /// The peer is stopping, and has consumed this many request bytes.
    Leaves(u64),
}

/// Removes the first frame from the buffer and returns it without its length prefix. Returns none if it is incomplete.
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

/// Appends a frame with a raw payload.
pub fn put_plain(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32_le(length(bytes.len()));
    out.put_slice(bytes);
}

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

/// Appends a request without a body: `PING` or `GIVE_UP`.
pub fn put_sign(out: &mut BytesMut, number: u64, sign: u8) {
    out.put_u32_le(14);
    out.put_u64_le(number);
    out.put_u8(sign);
    out.put_bytes(0, 5);
}

/// Turns the unsent request at this offset into a no-op.
pub fn withdraw(out: &mut BytesMut, at: usize) {
    if let Some(kind) = out.get_mut(at.saturating_add(12)) {
        *kind = GIVE_UP;
    }
}

/// Decodes a request frame and its number.
pub fn read_request(mut frame: Bytes) -> Result<(u64, RequestFrame), FrameError> {
    if frame.len() < 14 {
        return Err(FrameError::Malformed);
    }
    let (number, kind, traced) = (frame.get_u64_le(), frame.get_u8(), frame.get_u8());
    let deadline = Duration::from_millis(frame.get_u32_le().into());
    let trace = match traced {
        0 => None,
        1 if frame.len() >= 25 => {
            let (trace_id, span_id) = (frame.get_u128_le(), frame.get_u64_le());
            Some(TraceContext { trace_id, span_id, sampled: frame.get_u8() == 1, remote: true, state: None })
        }
        _ => return Err(FrameError::Malformed),
    };
    let asked = match kind {
        PING => RequestFrame::Ping,
        GIVE_UP => RequestFrame::GiveUp,
        kind => {
            let kind = Kind::from_number(kind).ok_or(FrameError::Malformed)?;
            // A zero trace ID or span ID makes the context invalid.
            let trace = trace.filter(|trace| trace.trace_id != 0 && trace.span_id != 0);
            RequestFrame::Request(Request { kind, body: frame, deadline, trace })
        }
    };
    Ok((number, asked))
}

/// Appends a response or a refusal.
pub fn put_answer(out: &mut BytesMut, number: u64, answer: &Result<Bytes, Refusal>) {
    match answer {
        Ok(body) => put_response(out, number, [ANSWERED], body),
        Err(refusal) => put_response(out, number, [REFUSED, refusal.reason as u8], refusal.text.as_bytes()),
    }
}

#[inline]
fn put_response<const N: usize>(out: &mut BytesMut, number: u64, head: [u8; N], body: &[u8]) {
    out.put_u32_le(length(8 + N + body.len()));
    out.put_u64_le(number);
    out.put_slice(&head);
    out.put_slice(body);
}

/// Appends a shutdown frame. `taken` is the number of request bytes consumed.
pub fn put_farewell(out: &mut BytesMut, taken: u64) {
    put_response(out, taken, [LEAVES], &[]);
}

/// Decodes a response frame.
pub fn read_answer(mut frame: Bytes) -> Result<ResponseFrame, FrameError> {
    if frame.len() < 9 {
        return Err(FrameError::Malformed);
    }
    let (number, status) = (frame.get_u64_le(), frame.get_u8());
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match status {
        ANSWERED => Ok(ResponseFrame::Answer(number, Ok(frame))),
        REFUSED => {
            let reason = Reason::from_number(frame.try_get_u8().map_err(|_| FrameError::Malformed)?);
            Ok(ResponseFrame::Answer(number, Err(Refusal::new(reason, text(&frame)))))
        }
        LEAVES => Ok(ResponseFrame::Leaves(number)),
        _ => Err(FrameError::Malformed),
    }
}

/// Converts a length for a frame header. The caller has checked the size limit.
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
    fn requests_and_responses_round_trip() {
        let trace = TraceContext { trace_id: 7 << 100, span_id: 9, sampled: true, remote: true, state: None };
        for trace in [None, Some(trace)] {
            let body = Bytes::from_static(b"body");
            let request = Request { kind: Kind::Forward, body, deadline: Duration::from_secs(2), trace };
            let mut out = BytesMut::new();
            put_request(&mut out, 81, &request);
            let (81, RequestFrame::Request(read)) = read_request(only(out)).unwrap() else {
                panic!("no request")
            };
            assert_eq!(
                (read.kind, &read.body, read.deadline),
                (request.kind, &request.body, request.deadline)
            );
            assert_eq!(read.trace, request.trace);
            let mut out = BytesMut::from(&b"before"[..]);
            put_request(&mut out, 82, &request);
            withdraw(&mut out, 6);
            assert!(matches!(read_request(only(out.split_off(6))), Ok((82, RequestFrame::GiveUp))));
        }
        for answer in [Ok(Bytes::from_static(b"")), Err(Refusal::new(Reason::Busy, "no"))] {
            let mut out = BytesMut::new();
            put_answer(&mut out, u64::MAX, &answer);
            assert_eq!(read_answer(only(out)), Ok(ResponseFrame::Answer(u64::MAX, answer)));
        }
        let mut out = BytesMut::new();
        put_farewell(&mut out, 1 << 40);
        assert_eq!(read_answer(only(out)), Ok(ResponseFrame::Leaves(1 << 40)));
        let mut out = BytesMut::new();
        put_sign(&mut out, 5, GIVE_UP);
        assert!(matches!(read_request(only(out)), Ok((5, RequestFrame::GiveUp))));
    }

    #[test]
    fn every_reason_keeps_its_number() {
        for number in 0..=u8::MAX {
            let expected = if number <= Reason::NotPersisted as u8 { number } else { Reason::Other as u8 };
            assert_eq!(Reason::from_number(number) as u8, expected);
        }
    }

    #[test]
    fn a_frame_is_returned_once_complete() {
        let mut encoded = BytesMut::new();
        put_plain(&mut encoded, b"first");
        put_plain(&mut encoded, b"second");
        let mut incoming = BytesMut::new();
        let mut taken = Vec::new();
        for byte in encoded {
            incoming.put_u8(byte);
            taken.extend(take(&mut incoming).unwrap());
        }
        assert_eq!(taken, [&b"first"[..], b"second"]);
        let mut long = BytesMut::from(&u32::MAX.to_le_bytes()[..]);
        assert_eq!(take(&mut long), Err(FrameError::TooLong(u32::MAX as usize)));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let frame = Bytes::from(bytes);
            drop(read_request(frame.clone()));
            drop(read_answer(frame));
        }
    }
}
