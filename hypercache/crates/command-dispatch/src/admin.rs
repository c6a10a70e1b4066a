//! The operations that the dispatcher delegates to the `admin` crate.

use hypercache_cluster::Cluster;
use hypercache_command::context::Locks;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;

use crate::Outcome;

/// The operations that need the whole node. An ordinary data command, transaction or script calls none of them.
pub trait Admin: Send + Sync {
    /// Runs a command about the node.
    fn run(&self, call: &Call<'_>, session: &mut Session, reply: &mut ReplyWriter) -> Outcome;

    /// Runs a data command that has `Flags::WRAPPED`. `locks` belong to a transaction or a script.
    fn run_wrapped<'a>(
        &'a self,
        call: &Call<'_>,
        session: &mut Session,
        locks: Option<&mut Locks<'a>>,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError>;

    /// Creates the databases that a command names, or drops the indexes of a flush. Returns none if the command can run now.
    fn prepare(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Flow>, ReplyError>;

    /// Runs a command that changes the cluster's users or libraries. Returns none for any other command, and in a
    /// transaction.
    fn edit_shared_state(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Flow>, ReplyError>;

    /// Whether the function libraries are cluster metadata.
    fn shares_libraries(&self) -> bool;

    /// Creates a numbered database for a script. Blocks the thread.
    fn create_database(&self, index: usize, session: &Session) -> Result<(), ReplyError>;

    /// Remembers the search indexes of a flush that has run in a transaction or a script.
    fn note_flush(&self, call: &Call<'_>, session: &mut Session);

    /// Drops the indexes that `note_flush` has remembered.
    fn drop_flushed_indexes(&self, session: &mut Session);

    /// Whether the cluster's newest metadata has no Redis primary.
    fn has_stopped_following(&self, cluster: &Cluster) -> bool;

    /// Whether `HELLO` reports the node as a replica.
    fn is_replica(&self, session: &Session) -> bool;

    /// Checks a `PING` from a Sentinel.
    fn admit_sentinel(&self, session: &Session) -> Result<(), ReplyError>;

    /// Notes that a command was refused because the data is not loaded or not writable.
    fn note_refusal(&self, session: &Session);
}
