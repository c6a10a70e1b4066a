//! Subscribers: they hear what a phase publishes, and tell how long it was on its way.

use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use hypercache_protocol::resp::frame::Frame;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::client::RespConnection;
use crate::operation::Operation;
use crate::plan::Door;
use crate::request::CHANNEL;
use crate::request::sent_at;
use crate::worker::Job;

/// What the last messages of a phase may take.
pub const FAREWELL: Duration = Duration::from_millis(100);

/// Starts the subscribers of a phase, spread over its servers, and waits until all have subscribed. There are none where nothing is
/// published. They leave when they are dropped.
pub async fn start(job: &Arc<Job>) -> JoinSet<()> {
    let mut subscribers = JoinSet::new();
    let publishes = job.phase.workload.mix.operations().any(|operation| operation == Operation::Publish);
    if job.phase.door == Door::Http || !publishes {
        return subscribers;
    }
    let (subscribed, mut waiting) = mpsc::unbounded_channel::<()>();
    let deadline = Instant::now() + job.timeout;
    for number in 0..job.phase.subscribers {
        let (job, subscribed) = (Arc::clone(job), subscribed.clone());
        subscribers.spawn(async move {
            let target = &job.phase.targets[number % job.phase.targets.len()];
            // Without a subscriber messages reach nobody, which is no reason to stop.
            let Ok(mut connection) = RespConnection::open(target, &job.admission, deadline).await else {
                return;
            };
            let mut subscribed = Some(subscribed);
            let heard = connection.listen(CHANNEL, |frame, at| {
                // The first frame confirms the subscription; dropping the sender tells that.
                drop(subscribed.take());
                let sent = message(&frame).and_then(sent_at);
                if let Some(sent) = sent {
                    let began = job.phase.workload.began;
                    job.board.slot(0).record_message(at.saturating_duration_since(began + sent));
                }
            });
            heard.await.ok();
        });
    }
    drop(subscribed);
    // Nothing is ever sent: it ends when all senders are gone.
    tokio::time::timeout_at(deadline.into(), waiting.recv()).await.ok();
    subscribers
}

/// The text of a message; `None` for other frames.
fn message(frame: &Frame) -> Option<&[u8]> {
    let (Frame::Array(parts) | Frame::Push(parts)) = frame else { return None };
    match parts.as_slice() {
        [Frame::Bulk(kind), _, Frame::Bulk(text)] if kind == "message" => Some(text),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn only_messages_are_heard() {
        let bulk = |text: &'static str| Frame::Bulk(Bytes::from_static(text.as_bytes()));
        let heard = [bulk("message"), bulk("loadgen:news"), bulk("15:abc")].to_vec();
        assert_eq!(message(&Frame::Push(heard.clone())), Some(&b"15:abc"[..]));
        assert_eq!(message(&Frame::Array(heard)).and_then(sent_at), Some(Duration::from_nanos(15)));
        let confirmed = [bulk("subscribe"), bulk("loadgen:news"), Frame::Integer(1)].to_vec();
        assert_eq!(message(&Frame::Array(confirmed)), None);
    }
}
