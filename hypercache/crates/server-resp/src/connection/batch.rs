//! Runs a batch: the complete requests in a connection's input.

use std::hint::cold_path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster_routing::Router;
use hypercache_command::context::ahead;
use hypercache_command::spec::{Flags, NodeCommand, Run, SessionCommand};
use hypercache_command::table::Recent;
use hypercache_command::{Call, Command, Execution, Flow, ReplyError};
use hypercache_command_engine::{Executor, transaction};
use hypercache_resp::ReplyWriter;
use hypercache_resp::request::{Parser, ProtocolError, is_http_word};
use hypercache_session::session::ReplyMode;
use hypercache_session::{Activity, Session, pause};
use hypercache_telemetry::events::connection::{CrossProtocolBlocked, ProtocolViolated};
use hypercache_telemetry::{BatchSample, Event};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::Shared;
use crate::connection::end_reason::EndReason;
use crate::connection::invalidations::CachingBatch;
use crate::connection::{Connection, Progress, REPLY_BYTES_RETAINED};

/// Replies are sent mid-batch at this size, so that a short pipeline of large replies does not buffer them all.
const REPLY_BYTES_MAX: usize = 1 << 20;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Runs the commands in `input` in order, and leaves their replies in the thread's reply buffer.
    pub(super) fn batch(&mut self, input: &[u8], received: usize) -> Progress {
        let buffers = Rc::clone(&self.buffers);
        let reply = &mut *buffers.reply.borrow_mut();
        reply.clear(REPLY_BYTES_RETAINED);
        // `CLIENT KILL` has already replied, so no later input may run, however soon it arrives.
        if let Some(reason) = self.session.client.close_reason() {
            return Progress::End(EndReason::Disconnected(reason));
        }
        let arrived = self.begin_batch(reply);
        let (mut commands, mut last) = (0, self.session.client.last_command());
        let (shared, executor) = (&*self.shared, &*self.shared.executor);
        // A client that exceeds its output limit must run no more of its batch.
        let hard = self.session.client.output_limit().hard_bytes;
        let reply_limit = if hard == 0 { REPLY_BYTES_MAX } else { hard.min(REPLY_BYTES_MAX as u64) as usize };
        let progress = loop {
            if !self.parser.advance_ahead() {
                match parse((&mut self.parser, &mut self.recent), input, shared, &self.session) {
                    Ok(true) => {}
                    Ok(false) => break Progress::Read,
                    Err(error) => break self.violated(&error, reply),
                }
            }
            let args = self.parser.args(input);
            let command = self.recent.resolve(args);
            if shared.node.pause.is_active()
                && let Some(progress) = self.instead_of(command)
            {
                cold_path();
                self.parser.rewind();
                break progress;
            }
            if reports_query_buffer(command) {
                cold_path();
                self.session.client.note_query_bytes(self.parser.buffered_bytes(input));
            }
            if let Some(batch) = &mut self.caching {
                batch.note(command, &self.session);
            }
            let call = Call { command, args, received: arrived, position: commands };
            commands += 1;
            last = command.id;
            let flow = if let Some(refusal) = buffers.overload.refusal(command) {
                cold_path();
                self.session.fail_transaction();
                executor.refused(&call, &mut self.session, &refusal);
                conclude(Err(refusal), &mut self.session, reply.len(), reply)
            } else {
                answer(executor, &call, &mut self.session, reply)
            };
            match flow {
                Flow::Continue | Flow::Later => {}
                Flow::Hold => {
                    self.parser.rewind();
                    commands -= 1;
                    break if self.session.hold.is_some() { Progress::Held } else { Progress::Run };
                }
                Flow::Close => break self.closed_by(command),
                Flow::Wait => break Progress::Waiting,
            }
            if reply.len() >= reply_limit {
                break Progress::Run;
            }
        };
        if progress != Progress::Read || self.backlog.is_some() {
            self.note_backlog(progress, input, arrived);
        }
        let progress = self.forward_batch(progress, commands, reply);
        self.end_batch(last, commands, (received, self.parser.unread(input)), reply.len());
        progress
    }

    /// Returns the time at which the batch has arrived.
    #[inline(always)]
    fn begin_batch(&mut self, reply: &mut ReplyWriter) -> Instant {
        reply.set_protocol(self.session.protocol());
        if self.session.client.tracking.receives_invalidations() {
            self.caching = CachingBatch::begin(&self.session, reply);
        }
        let arrived = Instant::now();
        self.session.begin_batch(arrived);
        if self.backlog.is_some() {
            self.resume_backlog(arrived);
        }
        arrived
    }

    /// What the connection does if `CLIENT PAUSE` or a shutdown prevents a command from running. Neither affects a
    /// command that is only queued for `EXEC`.
    #[cold]
    fn instead_of(&self, command: &Command) -> Option<Progress> {
        if self.session.transaction.is_some() && !transaction::runs_immediately(command) {
            return None;
        }
        if self.shared.node.pause.refuses(command.spec) {
            return Some(Progress::End(EndReason::Shutdown));
        }
        let writes = pause::concerns(command.spec).filter(|writes| self.shared.node.pause.holds(*writes))?;
        Some(Progress::Paused { writes })
    }

    #[cold]
    pub(super) fn violated(&self, error: &ProtocolError, reply: &mut ReplyWriter) -> Progress {
        if *error == ProtocolError::Http {
            return self.block_http();
        }
        let text = error.to_string();
        let client = &self.session.client;
        ProtocolViolated { protocol: "resp", client: client.address, client_id: client.id, message: &text }
            .emit();
        reply.error("ERR", &text);
        Progress::End(EndReason::Protocol)
    }

    /// Ends the connection after `command`. An unknown command ends it only if the command is part of an HTTP request.
    #[cold]
    fn closed_by(&self, command: &Command) -> Progress {
        if matches!(command.spec.run, Run::Unknown) {
            self.block_http()
        } else {
            Progress::End(EndReason::Quit)
        }
    }

    /// Closes the connection without a reply, as Redis does.
    #[cold]
    fn block_http(&self) -> Progress {
        let client = &self.session.client;
        CrossProtocolBlocked { client: client.address, client_id: client.id }.emit();
        Progress::End(EndReason::Protocol)
    }

    #[inline]
    fn end_batch(&mut self, command: u16, commands: u32, (received, unread): (usize, usize), sent: usize) {
        if unread > 0 {
            self.session.extend_trace();
        } else {
            self.session.rules.end_pipeline();
        }
        self.session.end_batch(commands);
        self.note(command, commands, (received, unread), sent);
    }

    pub(super) fn note(&self, command: u16, commands: u32, (received, unread): (usize, usize), sent: usize) {
        self.session.client.note(
            self.session.timer.last(),
            Activity {
                command,
                commands: commands.into(),
                bytes_in: received as u64,
                bytes_out: sent as u64,
                query_bytes: unread as u64,
            },
        );
        self.shared.node.telemetry.meters().batch(BatchSample {
            proto: self.session.proto(),
            commands,
            bytes_in: received as u64,
            bytes_out: sent as u64,
        });
    }
}

/// Parses the next request. In a pipeline it also parses the following requests, and prefetches their keys.
#[inline(never)]
fn parse(
    (parser, recent): (&mut Parser, &mut Recent),
    input: &[u8],
    shared: &Shared,
    session: &Session,
) -> Result<bool, ProtocolError> {
    let limits = shared.node.settings.request_limits(session.user.is_some());
    let is_complete = parser.advance(input, &limits)?;
    if is_complete && parser.unread(input) > 0 {
        let command = recent.resolve(parser.args(input));
        let follows = |router: &Arc<Router>| router.follows_unsharded(session.store);
        if command.spec.flags.has(Flags::WRITE) && shared.node.router.as_ref().is_some_and(follows) {
            // These writes are forwarded, so this thread does not look up their keys.
            parser.parse_ahead(input, &limits, ahead::TOGETHER - 1);
        } else {
            ahead::parse_and_prefetch(
                command,
                (parser, input, &limits),
                &shared.node.registry,
                session.store,
            );
        }
    }
    Ok(is_complete)
}

/// Runs one command and writes its reply or error, unless the client wants none.
#[inline(always)]
fn answer(executor: &dyn Executor, call: &Call<'_>, session: &mut Session, reply: &mut ReplyWriter) -> Flow {
    let mark = reply.len();
    match executor.execute(call, session, reply) {
        // The reply comes later, and the reply mode is applied then.
        Ok(Execution { flow: flow @ (Flow::Wait | Flow::Later | Flow::Hold), .. }) => flow,
        Err(_) if is_http(call) => Flow::Close,
        result if confirms_subscription(call.command) => {
            let mode = std::mem::replace(&mut session.reply_mode, ReplyMode::On);
            let flow = conclude(result, session, mark, reply);
            session.reply_mode = mode.next();
            flow
        }
        result => conclude(result, session, mark, reply),
    }
}

/// Whether a failed command is named `POST` or `Host:`. The parser catches the inline forms.
#[cold]
#[inline(never)]
fn is_http(call: &Call<'_>) -> bool {
    is_http_word(&call.args[0])
}

/// Writes the error, if any. Discards the reply after `mark` if the client has turned replies off.
#[inline(always)]
pub(super) fn conclude(
    result: Result<Execution, ReplyError>,
    session: &mut Session,
    mark: usize,
    reply: &mut ReplyWriter,
) -> Flow {
    let flow = match result {
        Ok(execution) => execution.flow,
        Err(error) => {
            cold_path();
            reply.error(error.prefix, &error.text);
            Flow::Continue
        }
    };
    if session.reply_mode != ReplyMode::On {
        cold_path();
        reply.truncate(mark);
        session.reply_mode = session.reply_mode.next();
    }
    append_messages(session, reply);
    flow
}

/// Appends the waiting messages to the replies, even if the client has switched replies off.
///
/// The messages and the replies must be sent in the same write. A caching client that has the reply to its own write,
/// but not the invalidation, would serve the old value.
#[inline(always)]
pub(super) fn append_messages(session: &Session, reply: &mut ReplyWriter) {
    let mailbox = &session.client.mailbox;
    if mailbox.waiting_bytes() > 0 {
        cold_path();
        reply.messages(&mailbox.take_after());
    }
}

/// Whether a command reports its own connection's query buffer, which in Redis still holds that command.
fn reports_query_buffer(command: &Command) -> bool {
    matches!(command.spec.run, Run::Session(SessionCommand::ClientInfo) | Run::Node(NodeCommand::ClientList))
}

/// Whether a command's output is a push message, which `CLIENT REPLY` cannot suppress.
fn confirms_subscription(command: &Command) -> bool {
    use SessionCommand::{PSubscribe, PUnsubscribe, SSubscribe, SUnsubscribe, Subscribe, Unsubscribe};
    let Run::Session(command) = command.spec.run else { return false };
    matches!(command, PSubscribe | PUnsubscribe | SSubscribe | SUnsubscribe | Subscribe | Unsubscribe)
}
