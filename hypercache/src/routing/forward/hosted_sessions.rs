//! The remote sessions that this node holds for other nodes' clients, for as long as those nodes confirm them.

use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::client::Client;
use crate::client::CloseReason;
use crate::client::Session;
use crate::cluster::NodeId;
use crate::routing::forward::remote_session::STAY_INTERVAL;

/// A visit ends when nothing was heard of it for so long.
const SILENCE_MAX: Duration = STAY_INTERVAL.saturating_mul(5);
/// Visits that there may be; far more than clients wait at the same time.
const VISITS_MAX: usize = 100_000;

/// A node and the number that it has given a visit.
type Key = (NodeId, u64);

struct HostedSession {
    client: Arc<Client>,
    heard: Instant,
    /// None while requests of it are run.
    session: Option<Box<Session>>,
}

/// All guests.
#[derive(Default)]
pub struct HostedSessions(Mutex<HashMap<Key, HostedSession>>);

/// What is known of a visit.
pub enum Found {
    /// It has just begun.
    New,
    /// Its session, which is to be brought back.
    Session(Box<Session>),
    /// It is over, or there are too many.
    Over,
}

impl HostedSessions {
    /// The session of a visit; a new visit, whose client this is, has none yet. A visit that begins again replaces
    /// the earlier attempt.
    pub fn take(&self, key: Key, begins: bool, client: &Arc<Client>) -> Found {
        let mut hosted = self.0.lock();
        if let Some(guest) = hosted.get_mut(&key).filter(|_| !begins) {
            guest.heard = Instant::now();
            return guest.session.take().map_or(Found::Over, Found::Session);
        }
        if !begins || hosted.len() >= VISITS_MAX {
            return Found::Over;
        }
        let guest = HostedSession { client: Arc::clone(client), heard: Instant::now(), session: None };
        if let Some(replaced) = hosted.insert(key, guest) {
            drop(hosted);
            replaced.client.cut(CloseReason::Killed);
        }
        Found::New
    }

    /// Brings a session back, unless the visit has ended meanwhile.
    pub fn put_back(&self, key: Key, session: Box<Session>) {
        if let Some(guest) = self.0.lock().get_mut(&key)
            && Arc::ptr_eq(&guest.client, &session.client)
        {
            guest.session = Some(session);
        }
    }

    /// Notes that visits go on.
    pub fn stay(&self, from: NodeId, remote_sessions: &[u64]) {
        let (now, mut hosted) = (Instant::now(), self.0.lock());
        for visit in remote_sessions {
            if let Some(guest) = hosted.get_mut(&(from, *visit)) {
                guest.heard = now;
            }
        }
    }

    /// Ends a visit; what it waits for is given up.
    pub fn leave(&self, key: Key) {
        let guest = self.0.lock().remove(&key);
        if let Some(guest) = guest {
            guest.client.cut(CloseReason::Killed);
        }
    }

    /// Ends the visits that nothing was heard of.
    pub fn sweep(&self, now: Instant) {
        let silent = |guest: &HostedSession| now.saturating_duration_since(guest.heard) > SILENCE_MAX;
        let gone: Vec<Key> =
            self.0.lock().iter().filter(|(_, guest)| silent(guest)).map(|(key, _)| *key).collect();
        gone.into_iter().for_each(|key| self.leave(key));
    }

    /// How many there are.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.0.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::session::Frontend;

    #[test]
    fn a_visit_lasts_as_long_as_it_is_confirmed() {
        let (hosted, here) = (HostedSessions::default(), std::net::SocketAddr::from(([127, 0, 0, 1], 1)));
        let client = Arc::new(Client::new(1, here, here));
        let (first, second) = ((NodeId(1), 7), (NodeId(2), 7));
        assert!(matches!(hosted.take(first, false, &client), Found::Over), "nobody knows it");
        assert!(matches!(hosted.take(first, true, &client), Found::New));
        assert!(matches!(hosted.take(first, false, &client), Found::Over), "its session is in use");
        hosted.put_back(first, Box::new(Session::new(Arc::clone(&client), Frontend::Resp, None, 1)));
        assert!(matches!(hosted.take(first, false, &client), Found::Session(_)));
        assert!(matches!(hosted.take(second, true, &client), Found::New));
        let again = Arc::new(Client::new(1, here, here));
        assert!(matches!(hosted.take(second, true, &again), Found::New));
        assert!(client.is_cut().is_some() && again.is_cut().is_none());
        hosted.sweep(Instant::now() + SILENCE_MAX / 2);
        assert_eq!(hosted.len(), 2);
        hosted.leave(second);
        assert!(again.is_cut().is_some());
        hosted.sweep(Instant::now() + SILENCE_MAX * 2);
        assert_eq!(hosted.len(), 0);
    }
}
