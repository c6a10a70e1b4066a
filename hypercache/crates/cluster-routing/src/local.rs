//! A client inside the node. Its commands pass the same executors as a connection's commands, so they are routed,
//! persisted, replicated and measured. The client blocks its thread.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use hypercache_command::table::table;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_engine::{Completion, Executor};
use hypercache_data::value::number;
use hypercache_persistence::durability::Durability;
use hypercache_resp::frame::{Frame, decode_own};
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::identity::Identity;
use hypercache_session::parked::Answer;
use hypercache_session::session::Frontend;
use hypercache_session::{Client, Session};
use hypercache_store::Selected;
use hypercache_telemetry::{BatchSample, Sent, Telemetry};
use tokio::runtime::Handle;

use crate::{Outbox, merge, routed};

/// A pipeline is flushed after this many commands.
const BATCH_COMMANDS: u32 = 1024;
/// A pipeline is flushed after this many bytes.
const BATCH_BYTES: usize = 1 << 20;
/// The capacity that the reply buffer keeps between commands.
const REPLY_BYTES_KEPT: usize = 64 << 10;

const NOT_RUNNING: ReplyError = ReplyError::new("TRYAGAIN", "the node is starting or stopping");

/// Creates local clients.
pub struct LocalClients {
    durability: Arc<Durability>,
    telemetry: Telemetry,
    /// Weak, because the executor owns the node's state, which owns `LocalClients`.
    running: OnceLock<(Weak<dyn Executor>, Handle)>,
}

/// A command that failed.
#[derive(Debug)]
pub struct Failure {
    /// The failed command's name; empty if the writes could not be committed.
    pub command: &'static str,
    /// The failed command's error.
    pub error: ReplyError,
}

/// One session.
pub struct LocalClient {
    executor: Arc<dyn Executor>,
    runtime: Handle,
    durability: Arc<Durability>,
    telemetry: Telemetry,
    session: Session,
    reply: ReplyWriter,
    received: Instant,
    commands: u32,
    bytes: usize,
    /// The sum of the integer replies.
    sum: u64,
}

impl LocalClients {
    pub fn new(durability: &Arc<Durability>, telemetry: &Telemetry) -> Self {
        Self { durability: Arc::clone(durability), telemetry: telemetry.clone(), running: OnceLock::new() }
    }

    /// Sets the executor, and the runtime for the tasks that commands start.
    pub fn start(&self, executor: &Arc<dyn Executor>, runtime: Handle) {
        self.running.get_or_init(|| (Arc::downgrade(executor), runtime));
    }

    /// Runs `work` with a new client, which appears under `address`. `link` is 0 unless the client applies a primary's
    /// stream.
    ///
    /// # Errors
    /// The node is not running.
    pub fn with_client<T>(
        &self,
        (id, address): (u64, SocketAddr),
        (user, link): (Option<Arc<Identity>>, u32),
        work: impl FnOnce(&mut LocalClient) -> T,
    ) -> Result<T, ReplyError> {
        let (executor, runtime) = self.running.get().ok_or(NOT_RUNNING)?;
        let _context = runtime.enter();
        let mut session =
            Session::new(Arc::new(Client::new(id, address, address)), Frontend::Resp, user, rand::random());
        session.link = link;
        session.rules.exempt();
        let mut client = LocalClient {
            executor: executor.upgrade().ok_or(NOT_RUNNING)?,
            runtime: runtime.clone(),
            durability: Arc::clone(&self.durability),
            telemetry: self.telemetry.clone(),
            session,
            reply: ReplyWriter::new(Protocol::Resp2),
            received: Instant::now(),
            commands: 0,
            bytes: 0,
            sum: 0,
        };
        Ok(work(&mut client))
    }
}

impl LocalClient {
    /// Selects a store and sets the client's name. Its commands do not count as accesses to their keys.
    pub fn act_in(&mut self, store: Selected, name: &str) {
        self.session.select(store);
        self.session.client.set_name(Some(name.into()));
        self.session.client.set_no_touch(true);
    }

    /// Returns and resets the sum of the integer replies to commands that did not block. Call `flush` first.
    pub fn take_sum(&mut self) -> u64 {
        std::mem::take(&mut self.sum)
    }

    /// Adds a command to the pipeline and discards its reply.
    ///
    /// # Errors
    /// This or an earlier command has failed.
    pub fn send(&mut self, args: Args<'_>) -> Result<(), Failure> {
        self.try_send(args)?.map_err(|error| Failure { command: &table().resolve(args).name, error })
    }

    /// As `send`. The inner error is this command's error, if that error is known immediately.
    ///
    /// # Errors
    /// An earlier command has failed, or this command has failed on another node.
    pub fn try_send(&mut self, args: Args<'_>) -> Result<Result<(), ReplyError>, Failure> {
        let result = self.execute(args)?;
        if self.commands >= BATCH_COMMANDS || self.bytes >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(result)
    }

    /// Runs a command and returns its reply. A write may not be committed until `flush`.
    ///
    /// # Errors
    /// This or an earlier command has failed.
    pub fn call<B: AsRef<[u8]>>(&mut self, parts: impl IntoIterator<Item = B>) -> Result<Frame, Failure> {
        let args = OwnedArgs::new(parts);
        let (command, bytes) = (&table().resolve(args.view()).name, self.call_raw(args.view())?);
        decode_own(bytes).ok_or(Failure { command, error: merge::UNREADABLE })
    }

    /// As `call`, with the reply in RESP2.
    ///
    /// # Errors
    /// This or an earlier command has failed.
    pub fn call_raw(&mut self, args: Args<'_>) -> Result<&[u8], Failure> {
        self.deliver()?;
        self.execute(args)?.map_err(|error| Failure { command: &table().resolve(args).name, error })?;
        self.deliver()?;
        Ok(self.reply.bytes())
    }

    /// Waits until every command has run, and its writes are persisted and replicated.
    ///
    /// # Errors
    /// A command has failed, or its writes may be lost.
    pub fn flush(&mut self) -> Result<(), Failure> {
        let delivered = self.deliver();
        let committed = self.session.take_pending_commit().map_or(Ok(()), |due| {
            self.runtime.block_on(self.durability.commit_batch(
                &due,
                &mut self.session,
                self.telemetry.meters(),
            ))
        });
        self.end_batch();
        delivered?;
        committed.map_err(|uncertain| Failure { command: "", error: uncertain.error() })
    }

    fn end_batch(&mut self) {
        let commands = std::mem::take(&mut self.commands);
        self.bytes = 0;
        self.executor.settle(&mut self.session);
        self.session.end_batch(commands);
        self.session.emit_records(&self.telemetry, Sent::default());
        if commands > 0 {
            let proto = self.session.proto();
            self.telemetry.meters().batch(BatchSample { proto, commands, bytes_in: 0, bytes_out: 0 });
        }
    }

    fn execute(&mut self, args: Args<'_>) -> Result<Result<(), ReplyError>, Failure> {
        let command = table().resolve(args);
        if self.commands == 0 {
            self.received = Instant::now();
            self.session.begin_batch(self.received);
        }
        let call = Call { command, args, received: self.received, position: self.commands };
        self.commands += 1;
        self.bytes += args.bytes();
        loop {
            self.reply.clear(REPLY_BYTES_KEPT);
            match self.executor.execute(&call, &mut self.session, &mut self.reply).map(|done| done.flow) {
                Ok(Flow::Hold) => self.hold()?,
                Ok(Flow::Wait) => return Ok(self.wait()),
                result => {
                    self.sum = self.sum.wrapping_add(count_in(self.reply.bytes()));
                    return Ok(result.map(drop));
                }
            }
        }
    }

    /// Waits until a held command can run again.
    fn hold(&mut self) -> Result<(), Failure> {
        match (self.session.routing.outbox.is_some(), &mut self.session.hold) {
            (true, _) => self.deliver()?,
            (false, Some(hold)) => self.runtime.block_on(hold.released()),
            (false, None) => std::thread::sleep(Duration::from_millis(1)),
        }
        self.session.timer.resume();
        Ok(())
    }

    /// Waits for the reply to a parked command.
    fn wait(&mut self) -> Result<(), ReplyError> {
        while let Some(waiting) = self.session.unpark() {
            self.runtime.block_on(waiting.over());
            if routed::resend(&waiting, &mut self.session) {
                continue;
            }
            let (result, took) = match waiting.parked.take() {
                Some(Answer::Ran { reply, result, took, due }) => {
                    self.session.await_commit(due);
                    self.reply.raw(&reply);
                    (result, took)
                }
                Some(Answer::Unserved) | None => (Ok(Execution::default()), Duration::ZERO),
            };
            let completion =
                Completion { result: &result, took, remote: None, reply_bytes: self.reply.len() };
            self.executor.completed(&waiting.parked.call(), &mut self.session, completion);
            self.session.timer.resume();
            result?;
        }
        Ok(())
    }

    /// Sends the commands that wait to be forwarded. The reply buffer then has the last command's reply.
    fn deliver(&mut self) -> Result<(), Failure> {
        let Some(outbox) = self.session.routing.outbox.take::<Outbox>() else { return Ok(()) };
        let (mut outcome, mut last) = (Ok(()), None);
        for delivered in self.runtime.block_on(outbox.deliver()) {
            delivered.measure(&*self.executor, &mut self.session);
            let command = &delivered.call().command.name;
            match delivered.reply {
                Ok(reply) => {
                    self.sum = self.sum.wrapping_add(count_in(&reply));
                    last = Some(reply);
                }
                Err(error) => outcome = outcome.and(Err(Failure { command, error })),
            }
        }
        self.session.timer.resume();
        self.reply.clear(REPLY_BYTES_KEPT);
        self.reply.raw(&last.unwrap_or_default());
        outcome
    }
}

/// The value of a positive integer reply, or 0.
fn count_in(reply: &[u8]) -> u64 {
    let digits = reply.strip_prefix(b":").and_then(|rest| rest.strip_suffix(b"\r\n"));
    digits.and_then(number::decimal).and_then(|count| count.try_into().ok()).unwrap_or(0)
}

impl Drop for LocalClient {
    fn drop(&mut self) {
        // The caller has abandoned what is not flushed.
        self.session.routing.outbox.clear();
        self.end_batch();
    }
}
