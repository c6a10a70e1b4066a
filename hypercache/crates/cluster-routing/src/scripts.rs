//! Makes the script caches of all nodes act as one for unsharded stores.
//!
//! Each node records the source of every script that it runs or forwards. A leader that gets an unknown digest fetches
//! the source from the other nodes first. A client's `EVALSHA` therefore still works after a failover that its
//! connection has survived. This matters in a pipeline or a transaction, where the client cannot fall back to `EVAL`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use hypercache_command::script_cache::ScriptCache;
use hypercache_command::spec::{Run, ScriptCommand};
use hypercache_command::{Call, Command, Execution};
use hypercache_resp::Args;
use hypercache_session::Session;
use hypercache_session::hold::Hold;
use parking_lot::RwLock;

use crate::Router;
use crate::forward::protocol::{ForwardRequest, Outcome};
use crate::routed::held;

/// The relayed message for a `SCRIPT FLUSH` in a transaction.
pub(super) const FORGET_SCRIPTS: &[u8] = b"FORGET-SCRIPTS";
/// How long a node may take to return sources.
const FETCH_DEADLINE: Duration = Duration::from_secs(1);
/// The `Hold::database` of a command that waits for a fetch.
const FETCHING: usize = usize::MAX - 1;

/// A SHA-1 digest in lower-case hexadecimal digits.
pub type Digest = [u8; 40];

/// The sources that a node knows.
#[derive(Debug, Default)]
pub struct ScriptSources(RwLock<ScriptCache<()>>);

impl ScriptSources {
    /// Records the source in an `EVAL`, `EVAL_RO` or `SCRIPT LOAD`, or the use of a digest. Ignores other commands.
    pub fn record(&self, command: &Command, args: Args<'_>) {
        let source = match command.spec.run {
            Run::Script(ScriptCommand::Eval | ScriptCommand::EvalRo) => args.get(1),
            Run::Script(ScriptCommand::ScriptLoad) => args.get(2),
            _ => None,
        };
        match source {
            Some(source) => self.insert(source),
            None => digests(command, args).for_each(|digest| drop(self.get(&digest))),
        }
    }

    fn insert(&self, source: &[u8]) {
        if self.0.read().with_source(source).is_some() {
            return;
        }
        let digest = sha1_smol::Sha1::from(source).digest().to_string();
        let mut cache = self.0.write();
        if cache.with_source(source).is_none() {
            cache.insert(&digest, source, (), 0);
            cache.evict();
        }
    }

    /// Exempts a recorded source from eviction, after its `SCRIPT LOAD` has run on this node.
    pub fn pin(&self, source: &[u8]) {
        let mut cache = self.0.write();
        if let Some(script) = cache.with_source(source).cloned() {
            // If memory is short, the source stays evictable. The compiled script is pinned in any case.
            cache.pin(&script).ok();
        }
    }

    /// The source with this digest.
    pub fn get(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.read().with_digest(str::from_utf8(digest).ok()?).map(|script| Arc::clone(&script.source))
    }

    pub fn held_bytes(&self) -> usize {
        self.0.read().own_bytes()
    }

    /// Forgets all sources.
    pub fn clear(&self) {
        let forgotten = std::mem::take(&mut *self.0.write());
        drop(forgotten);
    }

    /// Whether a command calls a function or a recorded script, and so may run at a replica. A script that is sent only once
    /// is thus compiled only by the leader. A sharded store's leaders fetch no sources, so they must get every `EVAL`.
    pub(super) fn is_shared(&self, call: &Call<'_>, is_unsharded: bool) -> bool {
        match call.command.spec.run {
            Run::Script(ScriptCommand::Eval | ScriptCommand::EvalRo) => {
                is_unsharded && self.0.read().with_source(&call.args[1]).is_some()
            }
            Run::Script(command) => {
                command.is_call() && self.missing(call.command, call.args).next().is_none()
            }
            _ => false,
        }
    }

    /// The digests in a command whose sources are not known.
    pub(super) fn missing<'a>(
        &'a self,
        command: &Command,
        args: Args<'a>,
    ) -> impl Iterator<Item = Digest> + use<'a> {
        digests(command, args).filter(|digest| self.get(digest).is_none())
    }

    /// The answer to `ForwardRequest::Scripts`.
    pub(super) fn export(&self, digests: &[Digest]) -> Bytes {
        let mut answer = Vec::new();
        digests
            .iter()
            .filter_map(|digest| self.get(digest))
            .for_each(|source| Outcome::Ran(source).write(&mut answer));
        answer.into()
    }
}

/// The well-formed digests in an `EVALSHA`, `EVALSHA_RO`, `SCRIPT EXISTS` or `SCRIPT SHOW`.
pub fn digests<'a>(command: &Command, args: Args<'a>) -> impl Iterator<Item = Digest> + use<'a> {
    let positions = match command.spec.run {
        Run::Script(ScriptCommand::EvalSha | ScriptCommand::EvalShaRo) => 1..2,
        Run::Script(ScriptCommand::ScriptExists | ScriptCommand::ScriptShow) => 2..args.len(),
        _ => 0..0,
    };
    positions.filter_map(move |at| parse(args.get(at)?))
}

fn parse(text: &[u8]) -> Option<Digest> {
    let mut digest = Digest::try_from(text).ok()?;
    digest.make_ascii_lowercase();
    Some(digest)
}

impl Router {
    /// Makes the other nodes forget their sources, for a `SCRIPT FLUSH` that runs only on this node.
    pub fn forget_scripts_elsewhere(&self) {
        if let Some(relay) = self.relay.get() {
            relay.send_to_all(&[FORGET_SCRIPTS], drop);
        }
    }

    /// Fetches sources from the nodes that are up.
    pub(super) async fn fetch_scripts(&self, digests: Vec<Digest>) {
        let (map, me) = (Arc::clone(&self.view.map()), self.view.me());
        let others: Vec<_> = map.live().filter(|node| Some(*node) != me).collect();
        if let Some(relay) = self.relay.get() {
            // Deliver pending messages first, so that no node returns a source that a relayed `SCRIPT FLUSH` is about
            // to remove.
            for node in &others {
                relay.delivered_to(*node).await;
            }
        }
        let request = ForwardRequest::Scripts(digests).alone(FETCH_DEADLINE);
        let calls = others.into_iter().map(|node| self.peers.call(node, request.clone()));
        for mut answer in join_all(calls).await.into_iter().flatten() {
            while let Some(Outcome::Ran(source)) = Outcome::take(&mut answer) {
                self.scripts.insert(&source);
            }
        }
    }

    /// Holds a local command while the `missing` sources are fetched, at most once. Returns `None` if the command can
    /// proceed.
    pub(super) fn await_scripts(
        self: &Arc<Self>,
        missing: Vec<Digest>,
        session: &mut Session,
    ) -> Option<Execution> {
        let has_fetched = session.hold.take_if(|hold| hold.database == FETCHING).is_some();
        if has_fetched || missing.is_empty() {
            return None;
        }
        if session.routing.outbox.is_none() {
            let router = Arc::clone(self);
            let fetched = Hold::until(async move { router.fetch_scripts(missing).await });
            session.hold = Some(Box::new(Hold { database: FETCHING, ..fetched }));
        }
        Some(held())
    }
}
