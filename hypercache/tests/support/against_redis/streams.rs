//! Streams compared with Redis, and the parts of their replies that may differ.

use hypercache_resp::frame::Frame;

/// Zeroes the parts of a reply that may differ. Idle times differ because the two servers get a command at different
/// moments. Consumer counts differ because Redis 7.0 creates a consumer on its first delivery, and 7.2 on its first
/// read.
pub fn comparable(frame: Frame) -> Frame {
    match frame {
        Frame::Array(frames) => {
            let mut frames: Vec<Frame> = frames.into_iter().map(comparable).collect();
            if let [Frame::Bulk(id), Frame::Bulk(_), Frame::Integer(idle), Frame::Integer(_)] =
                frames.as_mut_slice()
                && id.contains(&b'-')
            {
                *idle = 0;
            }
            for at in 1..frames.len() {
                if names_consumers(&frames[at - 1]) {
                    zero(&mut frames[at]);
                }
            }
            Frame::Array(frames)
        }
        Frame::Map(mut pairs) => {
            pairs.iter_mut().filter(|(key, _)| names_consumers(key)).for_each(|(_, value)| zero(value));
            Frame::Map(pairs)
        }
        other => other,
    }
}

fn names_consumers(frame: &Frame) -> bool {
    matches!(frame, Frame::Bulk(name) if **name == *b"consumers")
}

fn zero(frame: &mut Frame) {
    if let Frame::Integer(number) = frame {
        *number = 0;
    }
}
