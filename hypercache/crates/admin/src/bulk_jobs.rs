//! `BULK DELETE` and `BULK EXPIRE`: background jobs that change the keys that match a pattern. `FT.DROPINDEX`
//! deletes documents with such a job too.
//!
//! The node that accepts a job runs it (`run`). It asks the leaders for the matching keys (`scan`) and sends ordinary
//! commands for them. The other nodes hold a record of the job, so that they can report its interruption (`status`).

mod job;
mod permission;
mod room;
mod run;
mod scan;
pub mod status;
mod table;

use std::sync::Arc;
use std::time::Duration;

use hypercache_cluster::survey::{Responder, Scope};
use hypercache_cluster_routing::local::LocalClients;
use hypercache_command::{ReplyError, error};
use hypercache_command_dispatch::Services;
use hypercache_session::Session;
use hypercache_store::clock::unix_millis;
pub use job::{Action, Documents, Job, Request, State};
pub use run::Task;

use crate::bulk_jobs::job::Stop;
use crate::bulk_jobs::table::Table;

/// How long a stopping node waits for its jobs.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(5);

/// The jobs that this node runs or knows of.
pub struct BulkJobs {
    /// This node's name.
    name: String,
    node: Services,
    local: Arc<LocalClients>,
    /// Distinguishes this process from earlier ones of the node.
    process: u64,
    table: Table,
}

impl BulkJobs {
    pub fn new(name: String, node: Services, local: Arc<LocalClients>) -> Arc<Self> {
        Arc::new(Self { name, node, local, process: rand::random(), table: Table::default() })
    }

    /// Adds the queries that other nodes send.
    pub fn register(self: &Arc<Self>, responder: Responder) -> Responder {
        responder.with::<scan::Scan>(self).with::<status::Lookup>(self).with::<status::Announcement>(self)
    }

    /// Makes a job on the session's store, but does not start it.
    ///
    /// # Errors
    /// The user lacks a permission, or the store does not accept writes.
    pub fn prepare(self: &Arc<Self>, request: Request, session: &Session) -> Result<Task, ReplyError> {
        let Services { registry, authenticator, durability, .. } = &self.node;
        let store = registry.selected(session.selected()).ok_or(error::NO_STORE)?;
        let user = permission::check_start(authenticator, session, &request, store)?;
        if !request.dry_run {
            if registry.following.covers(store.index()) {
                return Err(error::READ_ONLY);
            }
            durability.admit_to(store)?;
        }
        let job = Job {
            id: format!("{:016x}", rand::random::<u64>()),
            node: self.name.clone(),
            process: self.process,
            store: store.name(),
            user: user.name().to_string(),
            request,
            started: unix_millis(),
            ..Job::default()
        };
        Ok(Task::new(Arc::clone(self), job, (session, user), store))
    }

    /// Starts a job on the session's store, and returns its id.
    ///
    /// # Errors
    /// As for `prepare`, or too many jobs are running.
    pub fn start(self: &Arc<Self>, request: Request, session: &Session) -> Result<String, ReplyError> {
        let task = self.prepare(request, session)?;
        self.table.add_own(task.job.clone())?;
        let id = task.job.id.clone();
        std::thread::Builder::new().name("bulk".to_owned()).spawn(move || drop(task.run())).map_err(
            |error| {
                let text = format!("cannot start a thread: {error}");
                self.table.update(&id, |job| job.end(Err(Stop::Failed(text.clone()))));
                self.table.release();
                ReplyError::with_prefix("TRYAGAIN", text)
            },
        )?;
        Ok(id)
    }

    /// Fails the running jobs and refuses new ones. Blocks until the other nodes know the results.
    pub fn stop(&self) {
        let reason = format!("{} was shut down before the job finished", self.name);
        self.table.close(&Stop::Failed(reason), SHUTDOWN_WAIT);
    }

    fn all_nodes(&self) -> Scope {
        Scope::all(&self.name, self.node.cluster.as_deref())
    }
}
