//! The thread that runs the link if this node owns the link, and otherwise polls the owner for the link's status.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use hypercache_cluster::Cluster;
use hypercache_cluster::survey::Scope;
use hypercache_command::ReplyError;
use hypercache_command_script::STACK_BYTES;
use tokio::runtime::Handle;

use crate::follower::backoff::{Attempt, LinkBackoff};
use crate::follower::link::Link;
use crate::follower::state::State;
use crate::follower::{Follower, Status, StatusQuery};

/// How often the status is polled when another node owns the link.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a stopping node waits for the link to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to the supervisor thread. Dropping the handle asks the thread to stop.
pub struct Supervisor {
    follower: Arc<Follower>,
    thread: JoinHandle<()>,
}

impl Supervisor {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(follower: &Arc<Follower>, runtime: Handle) -> io::Result<Self> {
        let own = Arc::clone(follower);
        // The link may load function libraries, so its thread needs the stack size of a script thread.
        let builder = std::thread::Builder::new().name("primary-link".to_owned()).stack_size(STACK_BYTES);
        let thread = builder.spawn(move || own.node.telemetry.scope(|| own.supervise(&runtime)))?;
        Ok(Self { follower: Arc::clone(follower), thread })
    }

    /// Ends the link, and blocks until the thread exits or `STOP_TIMEOUT` passes.
    pub fn stop(self) {
        self.ask_to_stop();
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !self.thread.is_finished() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn ask_to_stop(&self) {
        let _state = self.follower.state.lock();
        self.follower.is_stopping.store(true, Relaxed);
        self.follower.changed.notify_all();
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.ask_to_stop();
    }
}

impl Follower {
    fn supervise(self: &Arc<Self>, runtime: &Handle) {
        // A standalone node has applied its configuration in `open`.
        let mut is_configured = self.node.cluster.is_none();
        let mut backoff = LinkBackoff::default();
        loop {
            let configured = if is_configured { Ok(true) } else { self.apply_configured() };
            is_configured = configured == Ok(true);
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| {
                is_configured && self.is_idle(state) && !self.is_stopping.load(Relaxed)
            });
            if self.is_stopping.load(Relaxed) {
                return;
            }
            let seen = (!self.is_idle(&state)).then(|| state.clone());
            drop(state);
            let claimed = seen.as_ref().map_or(Ok(None), |seen| self.claim(seen));
            match (&claimed, &seen) {
                (Ok(Some(claimed)), _) => Link::run(self, claimed),
                (_, Some(seen)) => self.watch(seen, runtime),
                (_, None) => {}
            }
            let pause = if configured.is_err() || claimed.is_err() {
                backoff.after(Attempt::default())
            } else {
                backoff = LinkBackoff::default();
                WATCH_INTERVAL
            };
            let mut state = self.state.lock();
            if !self.is_stopping.load(Relaxed) {
                self.changed.wait_for(&mut state, pause);
            }
        }
    }

    /// Whether there is no link to run. A held link resumes once the settings no longer guard it.
    fn is_idle(&self, state: &State) -> bool {
        state.primary.is_none() || state.error.is_some() && (!state.is_held || self.guards(state))
    }

    /// Makes this node the link's owner if it is the candidate. Returns the new state if the claim succeeded.
    fn claim(&self, seen: &State) -> Result<Option<State>, ReplyError> {
        if self.node.cluster.as_ref().is_some_and(|cluster| !self.is_candidate(cluster, seen)) {
            return Ok(None);
        }
        if seen.is_ending {
            // No link is running, so there is nothing to wait for.
            return self.finish_release().map(|_| None);
        }
        let mut is_claimed = false;
        let state = self.update(|state| {
            is_claimed = state.epoch == seen.epoch && !self.is_idle(state) && !state.is_ending;
            is_claimed.then(|| State {
                epoch: state.next_epoch(),
                owner: Some(self.me()),
                can_switch: true,
                error: None,
                is_held: false,
                ..state.clone()
            })
        })?;
        Ok(is_claimed.then_some(state))
    }

    /// Whether this node should own the link. A live owner retains the link. Otherwise the link goes to the leader of
    /// the route's store or of database 0, or of that store's first partition.
    fn is_candidate(&self, cluster: &Cluster, state: &State) -> bool {
        let (map, me) = (cluster.view().map(), cluster.me());
        let store = state.route().and_then(|route| self.node.registry.get(route.index));
        let leader = || map.partition(store.or(self.node.registry.get(0))?.group(), 0)?.leader;
        cluster.view().may_serve_at(Instant::now())
            && state.owner.filter(|owner| map.is_live(*owner)).or_else(leader) == Some(me)
    }

    /// Fetches the link's status from the node that owns the link.
    fn watch(self: &Arc<Self>, state: &State, runtime: &Handle) {
        let Some(owner) = self.owner_name(state).filter(|owner| *owner != self.name) else { return };
        let Ok(scope) = Scope::all(&self.name, self.node.cluster.as_deref()).filter(Some(&owner)) else {
            return;
        };
        let reply = runtime.block_on(scope.ask(StatusQuery, Arc::clone(self))).replies.pop();
        *self.status.lock() = reply.map_or_else(
            || {
                let error = Some(format!("node {owner}, which owns the link, does not respond"));
                Status { epoch: state.epoch, error, ..Status::default() }
            },
            |(_, status)| status,
        );
    }
}
