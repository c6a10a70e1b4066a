//! Measures the requests to each other node, and logs when a node stays unresponsive.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use hypercache_cluster::peers::CallError;
use hypercache_telemetry::events::routing::{PeerAnswers, PeerFails};
use hypercache_telemetry::{Event, catalogue, nanoseconds};
use metrics::{Counter, Histogram};
use parking_lot::Mutex;

/// A node is logged as failing after it has been unresponsive for this long.
const LOG_AFTER: Duration = Duration::from_secs(1);

/// A period in which a node has not responded.
#[derive(Debug, Clone, Copy)]
struct Silence {
    since: Instant,
    is_logged: bool,
}

#[derive(Debug)]
struct Link {
    name: String,
    answered: Counter,
    duration: Histogram,
    /// None while the node responds.
    silence: Option<Silence>,
}

impl Link {
    fn to(name: &str) -> Self {
        let answered = catalogue::CLUSTER_FORWARDED_BATCHES.of(&[name, outcome(None)]);
        Self {
            name: name.to_owned(),
            answered,
            duration: catalogue::CLUSTER_FORWARD_DURATION.of(&[name]),
            silence: None,
        }
    }
}

#[derive(Debug, Default)]
pub struct Links(Mutex<BTreeMap<NodeId, Link>>);

impl Links {
    /// Records the outcome and the duration of a request. A refusal counts as a response.
    pub fn note(&self, (node, name): (NodeId, &str), error: Option<&CallError>, took: Duration) {
        let mut links = self.0.lock();
        let link = links.entry(node).or_insert_with(|| Link::to(name));
        if link.name != name {
            *link = Link { silence: link.silence, ..Link::to(name) };
        }
        link.duration.record(took.as_secs_f64());
        match error {
            None => link.answered.increment(1),
            Some(_) => catalogue::CLUSTER_FORWARDED_BATCHES.of(&[name, outcome(error)]).increment(1),
        }
        match error.filter(|error| !matches!(error, CallError::Refused(_))) {
            None => {
                let ended = link.silence.take().filter(|silence| silence.is_logged);
                drop(links);
                if let Some(silence) = ended {
                    PeerAnswers { node: name, duration_ns: nanoseconds(silence.since.elapsed()) }.emit();
                }
            }
            Some(error) => {
                let silence = link.silence.get_or_insert(Silence { since: Instant::now(), is_logged: false });
                let duration = silence.since.elapsed();
                let should_log = !silence.is_logged && duration >= LOG_AFTER;
                silence.is_logged |= should_log;
                drop(links);
                if should_log {
                    let (duration_ns, message) = (nanoseconds(duration), error.to_string());
                    PeerFails { node: name, duration_ns, message: &message }.emit();
                }
            }
        }
    }
}

fn outcome(error: Option<&CallError>) -> &'static str {
    match error {
        None => "answered",
        Some(CallError::Unreachable(_)) => "unreachable",
        Some(CallError::Lost(_)) => "lost",
        Some(CallError::Refused(_)) => "refused",
    }
}
