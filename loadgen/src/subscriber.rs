//! Subscribes to a phase's channel and measures delivery latency.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_resp::frame::Frame;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::client::RespConnection;
use crate::incident::services::Behaviour;
use crate::operation::Operation;
use crate::plan::{ClientOptions, Transport};
use crate::request::{CHANNEL, sent_at};
use crate::worker::Job;

/// How long to wait for the last messages of a phase.
pub const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// The client name of those that subscribe to a service's channel.
const SERVICE: &str = "storefront";

/// Starts the subscribers, spread over the targets, and waits until all have subscribed. Starts none if the phase does
/// not publish. Dropping the set stops them.
pub async fn start(job: &Arc<Job>) -> JoinSet<()> {
    let mut subscribers = JoinSet::new();
    let publishes = job.phase.workload.mix.operations().any(|operation| operation == Operation::Publish);
    let publisher =
        job.phase.services.iter().find(|service| matches!(service.behaviour, Behaviour::Publishes(_)));
    let (channel, name) = match publisher {
        Some(publisher) => (publisher.prefix.as_bytes(), Some(SERVICE.to_owned())),
        None if publishes && job.phase.transport == Transport::Resp => (CHANNEL, None),
        None => return subscribers,
    };
    let (subscribed, mut waiting) = mpsc::unbounded_channel::<()>();
    let deadline = Instant::now() + job.timeout;
    for number in 0..job.phase.subscribers {
        let (job, subscribed) = (Arc::clone(job), subscribed.clone());
        let (channel, options) =
            (channel.to_vec(), ClientOptions { name: name.clone(), ..job.options.clone() });
        subscribers.spawn(async move {
            let target = &job.phase.targets[number % job.phase.targets.len()];
            let mut subscribed = Some(subscribed);
            // A missing subscriber is no reason to abort the run.
            loop {
                if let Ok(mut connection) =
                    RespConnection::open(target, &options, Instant::now() + job.timeout).await
                {
                    let received = connection.listen(&channel, |frame, at| {
                        // The first frame confirms the subscription. Dropping the sender signals that.
                        drop(subscribed.take());
                        if let Some(sent) = message(&frame).and_then(sent_at) {
                            let began = job.phase.workload.began;
                            job.stats.slot(0).record_message(at.saturating_duration_since(began + sent));
                        }
                    });
                    received.await.ok();
                }
                drop(subscribed.take());
                tokio::time::sleep(RECONNECT_INTERVAL).await;
            }
        });
    }
    drop(subscribed);
    // Nothing is ever sent: `recv` returns when every sender has been dropped.
    tokio::time::timeout_at(deadline.into(), waiting.recv()).await.ok();
    subscribers
}

/// Returns the payload of a message, or `None` for other frames.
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
    fn only_message_frames_have_a_payload() {
        let bulk = |text: &'static str| Frame::Bulk(Bytes::from_static(text.as_bytes()));
        let received = [bulk("message"), bulk("loadgen:news"), bulk("15:abc")].to_vec();
        assert_eq!(message(&Frame::Push(received.clone())), Some(&b"15:abc"[..]));
        assert_eq!(message(&Frame::Array(received)).and_then(sent_at), Some(Duration::from_nanos(15)));
        let confirmed = [bulk("subscribe"), bulk("loadgen:news"), Frame::Integer(1)].to_vec();
        assert_eq!(message(&Frame::Array(confirmed)), None);
    }
}
