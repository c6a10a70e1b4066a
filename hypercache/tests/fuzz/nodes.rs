//! Fuzzes the decoders of node-to-node messages.

use bytes::{Bytes, BytesMut};
use hypercache_cluster::wire::frame;
use hypercache_cluster_replication::message;
use hypercache_cluster_replication::message::Message;
use hypercache_cluster_routing::forward::protocol::{ForwardRequest, Outcome};
use hypercache_resp::OwnedArgs;

/// The number of decoders. The first input byte selects one.
pub const KINDS: u8 = 4;

/// Checks that the input is rejected or survives a round trip.
pub fn run(data: &[u8]) {
    let Some((kind, data)) = data.split_first() else { return };
    let bytes = Bytes::copy_from_slice(data);
    match kind % KINDS {
        0 => frames(data),
        1 => {
            if let Ok(message) = Message::read(bytes) {
                assert_eq!(Message::read(message.write().into()).as_ref(), Ok(&message));
            }
        }
        2 => {
            if let Ok(states) = message::read_states(bytes.clone()) {
                let again = message::read_states(message::write_states(&states).into());
                assert_eq!(again, Ok(states));
            }
            if let Ok((last, runs)) = message::read_runs(bytes) {
                assert_eq!(message::read_runs(message::write_runs(last, &runs).into()), Ok((last, runs)));
            }
        }
        _ => forwarded(data, bytes),
    }
}

/// Decodes each frame both as a request and as a response.
fn frames(data: &[u8]) {
    let mut incoming = BytesMut::from(data);
    while let Ok(Some(frame)) = frame::take(&mut incoming) {
        if let Ok((number, frame::RequestFrame::Request(request))) = frame::read_request(frame.clone()) {
            let mut written = BytesMut::new();
            frame::put_request(&mut written, number, &request);
            let again = frame::take(&mut written)
                .expect("the frame is within the size limit")
                .expect("the frame is complete");
            let Ok((same, frame::RequestFrame::Request(again))) = frame::read_request(again) else {
                panic!("{request:?} does not survive a round trip");
            };
            assert_eq!((same, &again.body, again.deadline), (number, &request.body, request.deadline));
        }
        if let Ok(decoded) = frame::read_answer(frame) {
            let mut written = BytesMut::new();
            match &decoded {
                frame::ResponseFrame::Answer(number, answer) => {
                    frame::put_answer(&mut written, *number, answer)
                }
                frame::ResponseFrame::Leaves(taken) => frame::put_farewell(&mut written, *taken),
            }
            let again = frame::take(&mut written)
                .expect("the frame is within the size limit")
                .expect("the frame is complete");
            assert_eq!(frame::read_answer(again), Ok(decoded));
        }
    }
}

/// The header of a forwarded command, and the outcomes of forwarded commands.
fn forwarded(data: &[u8], mut answer: Bytes) {
    let args = OwnedArgs::new(data.split(|byte| *byte == b' '));
    if let Some(request) = ForwardRequest::read(args.view()) {
        request.write(&mut Vec::new());
    }
    while let Some(outcome) = Outcome::take(&mut answer) {
        let mut written = Vec::new();
        outcome.write(&mut written);
        assert_eq!(Outcome::take(&mut written.into()), Some(outcome));
    }
}
