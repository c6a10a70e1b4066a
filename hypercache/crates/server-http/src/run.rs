//! Runs commands on behalf of an HTTP request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::http::StatusCode;
use hypercache_cluster_routing::{Outbox, routed};
use hypercache_command::spec::{Flags, Run, SessionCommand};
use hypercache_command::table::table;
use hypercache_command::{Call, Command, Flow, error};
use hypercache_command_engine::Completion;
use hypercache_resp::frame::{Frame, decode_own};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_security::acl::log::DenialContext;
use hypercache_session::identity::Identity;
use hypercache_session::parked::{Answer, Waiting};
use hypercache_session::session::{Frontend, Thread};
use hypercache_session::{Activity, Client, Session, pause};
use hypercache_store::Store;
use hypercache_telemetry::{BatchSample, Sent, TraceContext, nanoseconds};

use crate::HttpState;
use crate::memory::ResponseMemory;
use crate::problem::Problem;

/// The client and the trace of a request.
#[derive(Debug, Clone)]
pub struct Caller {
    pub address: SocketAddr,
    pub local_address: SocketAddr,
    /// The ID of the HTTP connection.
    pub client_id: u64,
    /// None if the client is not authenticated.
    pub user: Option<Arc<Identity>>,
    /// The span of the request.
    pub trace: TraceContext,
}

impl Caller {
    /// The user, address and connection ID, for an audit event.
    pub fn audited(&self) -> (&str, SocketAddr, u64) {
        (self.user.as_ref().map_or("", |user| user.name()), self.address, self.client_id)
    }
}

/// A session for the commands of one request: they count as one batch.
pub struct Runner<'a> {
    state: &'a HttpState,
    session: Session,
    received: Instant,
    commands: u32,
    /// The total bytes of the commands' arguments, and of their replies.
    bytes: (usize, usize),
    /// The remaining reply size budget.
    reply_bytes_left: usize,
    memory: ResponseMemory,
}

/// The replies to commands that are run together.
#[derive(Default)]
struct Replies {
    all: Vec<Result<Frame, Problem>>,
    /// How many of them are final. The others may still be forwarded, or fail to commit.
    complete: usize,
    /// For each command that waits to be forwarded, its index and whether it writes.
    forwarded: Vec<(usize, bool)>,
}

impl<'a> Runner<'a> {
    pub fn new(state: &'a HttpState, caller: &Caller, store: &Store) -> Self {
        let client = Arc::new(Client::new(caller.client_id, caller.address, caller.local_address));
        let mut session = Session::new(client, Frontend::Http, caller.user.clone(), rand::random());
        session.select(store.selected());
        session.set_protocol(Protocol::Resp3);
        session.thread = Thread::Shared;
        session.set_trace(Some(caller.trace.clone()));
        let received = Instant::now();
        session.begin_batch(received);
        Self {
            state,
            session,
            received,
            commands: 0,
            bytes: (0, 0),
            reply_bytes_left: usize::MAX,
            memory: ResponseMemory::default(),
        }
    }

    /// Limits the total size of further replies. The reply to a write is delivered even if it exceeds the limit.
    pub fn limit_replies(&mut self, bytes: usize) {
        self.reply_bytes_left = bytes;
    }

    /// Checks that the caller may run `command`, given with its subcommand, for a route that does the same work without
    /// running it. A denial is recorded as if the command had been sent.
    pub fn permit(&self, command: &str) -> Result<(), Problem> {
        let args = OwnedArgs::new(command.split(' '));
        let command = table().resolve(args.view());
        if !command.spec.flags.has(Flags::PERMISSION_ONLY) {
            self.require(command)?;
        }
        let call = Call { command, args: args.view(), received: self.received, position: 0 };
        let checked = self.state.authenticator.check(&call, &self.session, DenialContext::TopLevel);
        checked.map_err(|(denied, user)| denied.reply(&user, &call).into())
    }

    /// Declares the commands of the transaction that follows, so that a client rule can delay its start.
    pub fn anticipate<'b>(&mut self, commands: impl Iterator<Item = &'b OwnedArgs>) {
        for args in commands.map(OwnedArgs::view) {
            let call =
                Call { command: self.state.names.resolve(args), args, received: self.received, position: 0 };
            self.state.clients.rules.anticipate(&call, &mut self.session);
        }
    }

    /// Refuses a route that stands for a renamed or disabled command.
    pub fn require_named(&self, command: &str) -> Result<(), Problem> {
        if self.state.names.is_default() {
            return Ok(());
        }
        table().find(command.as_bytes()).map_or(Ok(()), |command| self.require(command))
    }

    fn require(&self, command: &Command) -> Result<(), Problem> {
        if !self.state.names.hides(command) {
            return Ok(());
        }
        let detail = format!("{} is renamed or disabled on this node", command.name);
        Err(Problem::new(StatusCode::FORBIDDEN, "NOT_OVER_HTTP", detail))
    }

    /// Runs one command of a route, unless it is renamed or disabled.
    pub fn run(
        &mut self,
        parts: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> impl Future<Output = Result<Frame, Problem>> {
        self.run_owned(OwnedArgs::new(parts))
    }

    /// As `run`.
    pub async fn run_owned(&mut self, args: OwnedArgs) -> Result<Frame, Problem> {
        let command = table().resolve(args.view());
        self.require(command)?;
        self.run_resolved(command, &args).await
    }

    /// Runs a command that the client has named.
    pub async fn run_given(&mut self, args: &OwnedArgs) -> Result<Frame, Problem> {
        self.run_resolved(self.state.names.resolve(args.view()), args).await
    }

    /// Runs a command for a backup or a restore, even if it is renamed or disabled, or a client rule matches it.
    pub async fn run_internal(
        &mut self,
        parts: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Frame, Problem> {
        let args = OwnedArgs::new(parts);
        self.exempt().run_resolved(table().resolve(args.view()), &args).await
    }

    /// Runs commands as a pipeline: they share their round trips to other nodes, and their wait for the WAL and the
    /// replicas. Stops after a failure that `is_fatal`. The caller checks whether the commands are renamed or disabled.
    pub async fn run_batch(
        &mut self,
        commands: impl Iterator<Item = OwnedArgs>,
        is_fatal: impl Fn(&Problem) -> bool,
    ) -> Vec<Result<Frame, Problem>> {
        let mut replies = Replies::default();
        for args in commands {
            let checked = replies.complete;
            let reply = self.start(table().resolve(args.view()), &args, &mut replies).await;
            let fails = |reply: &Result<Frame, Problem>| reply.as_ref().is_err_and(&is_fatal);
            let stops = fails(&reply) || replies.all[checked..replies.complete].iter().any(fails);
            replies.all.push(reply);
            if stops {
                break;
            }
        }
        self.complete(&mut replies).await;
        replies.all
    }

    /// Exempts the commands of a backup or a restore from the client rules.
    pub fn exempt(&mut self) -> &mut Self {
        self.session.rules.exempt();
        self
    }

    async fn run_resolved(&mut self, command: &'static Command, args: &OwnedArgs) -> Result<Frame, Problem> {
        let mut replies = Replies::default();
        replies.all = vec![self.start(command, args, &mut replies).await];
        self.complete(&mut replies).await;
        replies.all.remove(0)
    }

    /// Runs a command that follows the `earlier` ones, and returns its preliminary reply. Waits first if `CLIENT PAUSE`
    /// applies to the command.
    async fn start(
        &mut self,
        command: &'static Command,
        args: &OwnedArgs,
        earlier: &mut Replies,
    ) -> Result<Frame, Problem> {
        if let Some(writes) = pause::concerns(command.spec)
            && self.state.pause.holds(writes)
        {
            self.complete(earlier).await;
            self.wait(writes).await?;
        }
        let mut reply = ReplyWriter::new(Protocol::Resp3);
        let writes = self.writes(command);
        if writes {
            self.memory.prepare_write(&mut reply)?;
        } else {
            reply.limit(self.reply_bytes_left);
        }
        loop {
            match self.execute(command, args, &mut reply)? {
                Flow::Hold => self.complete(earlier).await,
                Flow::Later => {
                    earlier.forwarded.push((earlier.all.len(), writes));
                    return Ok(Frame::Null);
                }
                _ => break,
            }
            self.wait_for_release().await;
        }
        while let Some(waiting) = self.session.unpark() {
            waiting.over().await;
            if !routed::resend(&waiting, &mut self.session) {
                self.receive(&waiting, &mut reply)?;
            }
        }
        if !writes {
            reply.release();
        }
        self.read(writes, reply.bytes())
    }

    /// Waits until a held command can run again.
    async fn wait_for_release(&mut self) {
        let Some(hold) = &mut self.session.hold else { return tokio::task::yield_now().await };
        let began = Instant::now();
        hold.released().await;
        if self.session.rules.is_delayed() {
            self.restart_timing();
        } else {
            self.session.defer().waited.hold_ns += nanoseconds(began.elapsed());
        }
    }

    /// Makes the replies final: waits for the forwarded commands, the WAL and the replicas. Then reports the commands.
    async fn complete(&mut self, replies: &mut Replies) {
        let first = std::mem::replace(&mut replies.complete, replies.all.len());
        if first == replies.complete {
            return;
        }
        if let Some(outbox) = self.session.routing.outbox.take::<Outbox>() {
            for (one, (at, writes)) in outbox.deliver().await.into_iter().zip(replies.forwarded.drain(..)) {
                one.measure(&*self.state.executor, &mut self.session);
                replies.all[at] =
                    one.reply.map_err(Problem::from).and_then(|reply| self.read(writes, &reply));
            }
        }
        // A failed command may still have written something.
        if let Some(due) = self.session.take_pending_commit() {
            let (durability, meters) = (&self.state.durability, self.state.telemetry.meters());
            if let Err(failure) = durability.commit_batch(&due, &mut self.session, meters).await {
                replies.all[first..].fill(Err(Problem::not_durable(&failure)));
            }
        }
        self.state.executor.settle(&mut self.session);
    }

    /// Whether a command may change data when it is sent now.
    fn writes(&self, command: &Command) -> bool {
        let is_write = |command: &Command| command.spec.flags.has(Flags::WRITE);
        match (&self.session.transaction, command.spec.run) {
            (Some(transaction), Run::Session(SessionCommand::Exec)) => {
                transaction.queued.iter().any(|queued| is_write(queued.command))
            }
            _ => is_write(command),
        }
    }

    /// Takes the reply to a parked command: a long one, a forwarded `WATCH` or `EXEC`, or an admin command.
    fn receive(&mut self, waiting: &Waiting, reply: &mut ReplyWriter) -> Result<(), Problem> {
        let parked = &waiting.parked;
        let Some(Answer::Ran { reply: written, result, due, took }) = parked.take() else {
            return Err(Problem::internal("a forwarded command returned no reply"));
        };
        self.session.await_commit(due);
        let completion =
            Completion { result: &result, took, remote: parked.remote.get(), reply_bytes: written.len() };
        self.state.executor.completed(&parked.call(), &mut self.session, completion);
        result?;
        reply.adopt(written);
        Ok(())
    }

    /// Waits until the pause is over, or the node stops.
    async fn wait(&mut self, writes: bool) -> Result<(), Problem> {
        let mut stopping = self.state.stopping.clone();
        tokio::select! {
            () = self.state.pause.released(writes) => {}
            _ = stopping.wait_for(|stopping| *stopping) => return Err(Problem::stopping()),
        }
        self.restart_timing();
        Ok(())
    }

    /// As in RESP, the latency of a command counts from the end of a pause, or of a client rule's delay.
    fn restart_timing(&mut self) {
        self.received = Instant::now();
        self.session.begin_batch(self.received);
    }

    fn execute(
        &mut self,
        command: &'static Command,
        args: &OwnedArgs,
        reply: &mut ReplyWriter,
    ) -> Result<Flow, Problem> {
        let call = Call { command, args: args.view(), received: self.received, position: self.commands };
        // The waits of earlier commands are not part of this command's execution.
        self.session.timer.resume();
        // Only the first command can be shed, so that a request that has started runs to completion.
        if self.commands == 0
            && let Some(refusal) = self.state.load.overload.refusal(command)
        {
            self.state.executor.refused(&call, &mut self.session, &refusal);
            return Err(refusal.into());
        }
        self.commands += 1;
        let flow = self.state.executor.execute(&call, &mut self.session, reply)?.flow;
        self.commands -= u32::from(flow == Flow::Hold);
        self.bytes.0 += if flow == Flow::Hold { 0 } else { call.args.bytes() };
        Ok(flow)
    }

    fn read(&mut self, writes: bool, reply: &[u8]) -> Result<Frame, Problem> {
        self.memory.add(writes, reply)?;
        self.bytes.1 += reply.len();
        let left = self.reply_bytes_left.checked_sub(reply.len());
        self.reply_bytes_left = left.or(writes.then_some(0)).ok_or(error::REPLY_TOO_LONG)?;
        decode_own(reply).ok_or_else(|| Problem::internal("cannot decode a command's reply"))
    }
}

impl Drop for Runner<'_> {
    fn drop(&mut self) {
        let telemetry = &self.state.telemetry;
        self.state.executor.settle(&mut self.session);
        self.session.end_batch(self.commands);
        self.session.emit_records(telemetry, Sent::default());
        // `MeteredStream` counts the bytes at the socket.
        let proto = self.session.proto();
        telemetry.meters().batch(BatchSample { proto, commands: self.commands, bytes_in: 0, bytes_out: 0 });
        let (client, commands) = (&self.session.client, self.commands.into());
        let (bytes_in, bytes_out) = (self.bytes.0 as u64, self.bytes.1 as u64);
        client.labels().library = Some("http".into());
        client.note(
            self.session.timer.last(),
            Activity { command: 0, commands, bytes_in, bytes_out, query_bytes: 0 },
        );
        self.state.clients.collect_request(client);
    }
}
