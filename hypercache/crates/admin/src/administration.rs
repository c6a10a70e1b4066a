//! Connects the dispatcher to the node's state and to the handlers of this crate.

use std::sync::Arc;

use hypercache_cluster::Cluster;
use hypercache_command::context::Locks;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_dispatch::{Admin, Dispatch};
use hypercache_command_engine::Engine;
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;

use crate::databases::creation;
use crate::databases::creation::Creations;
use crate::shared_state::Editor;
use crate::{NodeState, Outcome, handler, indexes, role, shared_state, source_sentinel, wrapped};

pub(super) struct Administration {
    pub node: Arc<NodeState>,
    pub engine: Arc<Engine>,
    pub creations: Creations,
}

impl NodeState {
    /// A dispatcher that runs scripts on the calling thread.
    pub fn dispatcher(self: &Arc<Self>) -> Dispatch {
        let engine = Arc::new(self.engine());
        let admin = Administration {
            node: Arc::clone(self),
            engine: Arc::clone(&engine),
            creations: Creations::default(),
        };
        Dispatch::new(engine, self.services.clone(), Arc::new(admin))
    }
}

impl Admin for Administration {
    fn run(&self, call: &Call<'_>, session: &mut Session, reply: &mut ReplyWriter) -> Outcome {
        handler::run(call, session, &self.node, reply)
    }

    fn run_wrapped<'a>(
        &'a self,
        call: &Call<'_>,
        session: &mut Session,
        locks: Option<&mut Locks<'a>>,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        wrapped::run(call, session, (&self.node, &self.engine), locks, reply)
    }

    fn prepare(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Flow>, ReplyError> {
        self.prepare_databases(call, session, reply)
    }

    fn edit_shared_state(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Flow>, ReplyError> {
        self.run_if_edit(call, session, reply)
    }

    fn shares_libraries(&self) -> bool {
        shared_state::cluster_of(&self.node).is_some()
    }

    fn create_database(&self, index: usize, session: &Session) -> Result<(), ReplyError> {
        creation::create(&self.node, index, &Editor::of(session))
    }

    fn note_flush(&self, call: &Call<'_>, session: &mut Session) {
        indexes::flush::note(call, session, &self.node);
    }

    fn drop_flushed_indexes(&self, session: &mut Session) {
        indexes::flush::finish(session, &self.node);
    }

    fn has_stopped_following(&self, cluster: &Cluster) -> bool {
        self.node.redis_replication.follower.has_ended_in(cluster)
    }

    fn is_replica(&self, session: &Session) -> bool {
        role::is_replica(session, &self.node)
    }

    fn admit_sentinel(&self, session: &Session) -> Result<(), ReplyError> {
        source_sentinel::admit_ping(session, &self.node)
    }

    fn note_refusal(&self, session: &Session) {
        source_sentinel::note_refusal(session, &self.node);
    }
}
