//! The remote sessions that this node holds for other nodes' clients, for as long as those nodes renew them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashMap;
use hypercache_base::budget::tables::{Held, Table, is_sparse};
use hypercache_cluster::NodeId;
use hypercache_session::{Client, CloseReason, Session};
use parking_lot::Mutex;

use crate::forward::remote_session::STAY_INTERVAL;

/// A session expires if it is not renewed for this long.
const SILENCE_MAX: Duration = STAY_INTERVAL.saturating_mul(5);
/// The limit on hosted sessions, far above the number of clients that block at the same time.
const SESSIONS_MAX: usize = 100_000;

/// The client's node, and the ID that the node gave the session.
type Key = (NodeId, u64);

struct HostedSession {
    client: Arc<Client>,
    renewed_at: Instant,
    /// None while the session is running commands.
    session: Option<Box<Session>>,
    _held: Held,
}

#[derive(Default)]
pub struct HostedSessions(Mutex<HashMap<Key, HostedSession>>);

/// The result of a session lookup.
pub enum Found {
    /// The session has just begun.
    New,
    /// The caller must return the session with `put_back`.
    Session(Box<Session>),
    /// The session has ended, or a limit is reached.
    Over,
}

impl HostedSessions {
    /// Takes a session out for a batch. With `begins`, registers a new one for `client`, which replaces any earlier
    /// attempt.
    pub fn take(&self, key: Key, begins: bool, client: &Arc<Client>) -> Found {
        let mut hosted = self.0.lock();
        if let Some(entry) = hosted.get_mut(&key).filter(|_| !begins) {
            entry.renewed_at = Instant::now();
            return entry.session.take().map_or(Found::Over, Found::Session);
        }
        if !begins || hosted.len() >= SESSIONS_MAX {
            return Found::Over;
        }
        let Ok(held) = Held::admit(Table::Sessions, size_of::<Session>() + size_of::<Client>()) else {
            return Found::Over;
        };
        let entry = HostedSession {
            client: Arc::clone(client),
            renewed_at: Instant::now(),
            session: None,
            _held: held,
        };
        if let Some(replaced) = hosted.insert(key, entry) {
            drop(hosted);
            replaced.client.disconnect(CloseReason::Killed);
        }
        Found::New
    }

    /// Returns a session, unless it has ended meanwhile.
    pub fn put_back(&self, key: Key, session: Box<Session>) {
        if let Some(entry) = self.0.lock().get_mut(&key)
            && Arc::ptr_eq(&entry.client, &session.client)
        {
            entry.session = Some(session);
        }
    }

    /// The number of a node's sessions that are taken out.
    pub fn count_busy(&self, from: NodeId) -> usize {
        self.0.lock().iter().filter(|((node, _), entry)| *node == from && entry.session.is_none()).count()
    }

    /// Renews a node's sessions.
    pub fn renew(&self, from: NodeId, remote_sessions: &[u64]) {
        let (now, mut hosted) = (Instant::now(), self.0.lock());
        for session_id in remote_sessions {
            if let Some(entry) = hosted.get_mut(&(from, *session_id)) {
                entry.renewed_at = now;
            }
        }
    }

    /// Ends a session and cancels its blocked command.
    pub fn end(&self, key: Key) {
        let entry = self.0.lock().remove(&key);
        if let Some(entry) = entry {
            entry.client.disconnect(CloseReason::Killed);
        }
    }

    /// Ends the sessions that have not been renewed.
    pub fn sweep(&self, now: Instant) {
        let silent = |entry: &HostedSession| now.saturating_duration_since(entry.renewed_at) > SILENCE_MAX;
        let gone: Vec<Key> =
            self.0.lock().iter().filter(|(_, entry)| silent(entry)).map(|(key, _)| *key).collect();
        gone.into_iter().for_each(|key| self.end(key));
        let mut hosted = self.0.lock();
        if is_sparse(hosted.len(), hosted.capacity()) {
            hosted.shrink_to_fit();
        }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.0.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use hypercache_session::session::Frontend;

    use super::*;

    #[test]
    fn a_remote_session_lasts_while_it_is_renewed() {
        let (hosted, here) = (HostedSessions::default(), std::net::SocketAddr::from(([127, 0, 0, 1], 1)));
        let client = Arc::new(Client::new(1, here, here));
        let (first, second) = ((NodeId(1), 7), (NodeId(2), 7));
        assert!(matches!(hosted.take(first, false, &client), Found::Over), "the session is unknown");
        assert!(matches!(hosted.take(first, true, &client), Found::New));
        assert!(matches!(hosted.take(first, false, &client), Found::Over), "its session is in use");
        hosted.put_back(first, Box::new(Session::new(Arc::clone(&client), Frontend::Resp, None, 1)));
        assert!(matches!(hosted.take(first, false, &client), Found::Session(_)));
        assert!(matches!(hosted.take(second, true, &client), Found::New));
        let again = Arc::new(Client::new(1, here, here));
        assert!(matches!(hosted.take(second, true, &again), Found::New));
        assert!(client.close_reason().is_some() && again.close_reason().is_none());
        hosted.sweep(Instant::now() + SILENCE_MAX / 2);
        assert_eq!(hosted.len(), 2);
        hosted.end(second);
        assert!(again.close_reason().is_some());
        hosted.sweep(Instant::now() + SILENCE_MAX * 2);
        assert_eq!(hosted.len(), 0);
    }
}
