//! One RESP connection: read, run the batch in place, write, and again.

mod conversation;
mod ending;
mod gathering;
mod measuring;
mod oversized;
mod receiving;
mod sending;
#[cfg(test)]
mod tests;
mod waiting;

pub(super) use conversation::Admission;
pub(super) use conversation::Conversation;

use std::cell::Cell;
use std::future::Future;
use std::future::poll_fn;
use std::hint::cold_path;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use tokio::io::AsyncRead;
use tokio::io::AsyncWrite;

use crate::client::Activity;
use crate::client::Client;
use crate::client::CloseReason;
use crate::client::Session;
use crate::client::pause;
use crate::client::pending_commit::PendingCommit;
use crate::client::session::ReplyMode;
use crate::command::Call;
use crate::command::Command;
use crate::command::Execution;
use crate::command::Flow;
use crate::command::ReplyError;
use crate::command::context::ahead::Lookahead;
use crate::command::spec::NodeCommand;
use crate::command::spec::Run;
use crate::command::spec::SessionCommand;
use crate::command::table::Recent;
use crate::engine::Executor;
use crate::engine::transaction;
use crate::resp::ReplyWriter;
use crate::resp::request::Parser;
use crate::resp::request::ProtocolError;
use crate::resp::request::is_http_word;
use crate::resp::written::Written;
use crate::server::Shared;
use crate::server::connection::conversation::Closing;
use crate::server::connection::ending::Ending;
use crate::server::connection::gathering::Gathering;
use crate::server::connection::measuring::Backlog;
use crate::server::round;
use crate::server::seating::Seat;
use crate::server::worker::Buffers;
use crate::telemetry::BatchSample;
use crate::telemetry::Event;
use crate::telemetry::Sent;
use crate::telemetry::events::connection::CrossProtocolBlocked;
use crate::telemetry::events::connection::ProtocolViolated;

/// Replies that have grown to this many bytes are sent before the batch goes on, so that a short pipeline of long replies
/// does not pile them all up.
const REPLY_BYTES_MAX: usize = 1 << 20;
/// Memory that the reply buffer keeps between batches.
const REPLY_BYTES_KEPT: usize = 256 * 1024;

/// How far a batch got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// All that arrived is run; more is needed.
    Read,
    /// Something was read, and is run once the others of the round have read.
    Arrived,
    /// There is more to run once the replies are sent.
    Run,
    /// A command has to wait for `CLIENT PAUSE` to end; whether it may change data.
    Paused { writes: bool },
    /// A command waits for the database that it names to be created, or for a partition's leader.
    Held,
    /// The session waits for the reply to a command.
    Waiting,
    /// Other nodes have yet to answer what is theirs of the batch.
    Gathering,
    /// The connection ends once the replies are sent.
    End(Ending),
}

/// What a connection hears from others.
enum News {
    /// It is to end.
    Cut(CloseReason),
    /// Messages may be redirected to it.
    Target,
    /// The node stops.
    Stopping,
}

/// Serves a connection until it ends, or comes back because its seat has to be renewed.
///
/// There may be many that do nothing. So what they may wait for one day has no room in this future, but gets some when it comes to that.
pub(super) fn serve<S>(
    stream: S,
    conversation: Box<Conversation>,
    shared: Arc<Shared>,
    buffers: Rc<Buffers>,
) -> impl Future<Output = Option<Box<Conversation>>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let Conversation { session, seat, parser, pending, closing } = *conversation;
    let mut connection = Connection {
        stream,
        session,
        shared,
        buffers,
        seat,
        parser,
        pending,
        gathering: None,
        backlog: None,
        watchful_batches: 0,
        unsent: Written::default(),
        unflushed: 0,
        awaited: None,
        ready: None,
        gives_way: false,
        sent: Sent::default(),
        filled: false,
        recent: Recent::default(),
        closing,
    };
    connection.expect_waits();
    async move {
        let ended = connection.run().await;
        connection.leave(ended)
    }
}

struct Connection<S> {
    stream: S,
    session: Session,
    shared: Arc<Shared>,
    buffers: Rc<Buffers>,
    seat: Seat,
    parser: Parser,
    /// Input that is no whole command yet, or not run yet.
    pending: Vec<u8>,
    /// The batch that waits for other nodes, if one does.
    gathering: Option<Box<Gathering>>,
    backlog: Option<Box<Backlog>>,
    /// How many more batches are deferred from their first command; see `measuring`.
    watchful_batches: u8,
    /// Replies that the socket did not take at once.
    unsent: Written,
    /// Bytes of replies that it took at once and whole. One that encrypts may hold them until it is flushed.
    unflushed: usize,
    /// What `unsent` waits for, if for anything.
    awaited: Option<PendingCommit>,
    /// Since when `unsent` could be sent; none: all is.
    ready: Option<Instant>,
    /// Others of its thread have their turn before `unsent` is sent.
    gives_way: bool,
    /// How the last replies went out.
    sent: Sent,
    /// The last read took all that it had room for: more is likely to have arrived.
    filled: bool,
    /// The command that came last: most clients send the same one again and again.
    recent: Recent,
    /// Told when dropped, as the last of all, and so also when a command panics and takes the connection with it.
    closing: Closing,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Why it has ended; none: it owes no reply, and it may be another thread's turn.
    async fn run(&mut self) -> Option<Ending> {
        let (client, shared) = (Arc::clone(&self.session.client), Arc::clone(&self.shared));
        let (stopping, is_target) = (Cell::new(false), Cell::new(false));
        let news = || match client.is_cut() {
            Some(cut) => Some(News::Cut(cut)),
            None if !stopping.get() && *shared.stopping.borrow() => Some(News::Stopping),
            None if !is_target.get() && client.tracking.is_target() => Some(News::Target),
            None => None,
        };
        let mut heard = std::pin::pin!(client.until(&news));
        let mut progress = Progress::Read;
        loop {
            // A script runs elsewhere: what it lets its client hear has its place after its reply.
            let reads = matches!(progress, Progress::Read | Progress::Waiting);
            let listens = reads && self.session.may_hear() && self.session.receives();
            let mut step = tokio::select! {
                biased;
                step = self.step(progress) => step,
                () = client.mailbox.filled(), if listens => Ok(progress),
                heard_of = &mut heard => {
                    match heard_of {
                        News::Cut(cut) => return Some(Ending::Cut(cut)),
                        // From here on it listens.
                        News::Target => is_target.set(true),
                        News::Stopping => {
                            // What arrived before the stop may not have been noticed yet: the runtime looks at the sockets
                            // before it comes back here, and then all of it is read.
                            stopping.set(true);
                            tokio::task::yield_now().await;
                        }
                    }
                    heard.set(client.until(&news));
                    continue;
                }
                // What others have been asked for is answered.
                () = std::future::ready(()), if stopping.get() && progress != Progress::Gathering => return Some(Ending::Shutdown),
            };
            if matches!(step, Ok(Progress::Arrived)) {
                round::give_way().await;
                self.buffers.round.look_ahead(&shared.registry);
                step = Ok(poll_fn(|cx| Poll::Ready(self.run_pending(cx, self.pending.len()))).await);
            }
            // After the replies of the batch, so that a subscription is confirmed before its first message, and what a
            // command changes is told after its reply, even where others have it run.
            self.take_mail(&client);
            if std::mem::take(&mut self.gives_way) {
                round::give_way().await;
            }
            if let Some(due) = self.awaited.take()
                && let Err(ending) = Box::pin(self.wait_for_log(due, &client)).await
            {
                return Some(ending);
            }
            let unsent = self.unsent.len() + std::mem::take(&mut self.unflushed);
            // A stop waits for replies under way; only being killed cuts them off.
            let flushed = tokio::select! {
                biased;
                flushed = self.flush() => flushed,
                cut = held_up(&shared, &client, unsent) => return Some(Ending::Cut(cut)),
            };
            self.tell();
            match flushed.and(step) {
                Ok(Progress::End(ending)) => return Some(ending),
                Ok(next) => match client.is_cut() {
                    Some(cut) => return Some(Ending::Cut(cut)),
                    None => progress = next,
                },
                Err(_) => return Some(Ending::Error),
            }
            // Whoever sends without end gets one buffer's worth of the thread at a time; then the others have their turn.
            if std::mem::take(&mut self.filled) || progress == Progress::Run {
                tokio::task::yield_now().await;
            }
            if shared.seating.is_revised(&self.seat) && progress == Progress::Read && !stopping.get() {
                return None;
            }
        }
    }

    /// Gives up what is the thread's; what is left, unless it has ended.
    fn leave(mut self, ended: Option<Ending>) -> Option<Box<Conversation>> {
        if let Some(ending) = ended {
            self.closing.ending = ending;
            self.settle_abandoned();
            self.session.tell_kept(&self.shared.telemetry, self.sent);
            return None;
        }
        let Self { session, seat, parser, pending, closing, .. } = self;
        Some(Box::new(Conversation { session, seat, parser, pending, closing }))
    }

    /// Has the messages sent that wait for the client, if it may hear them now.
    fn take_mail(&mut self, client: &Client) {
        // An invalidation must not overtake the reply to a forwarded read.
        if self.session.may_hear() && client.mailbox.waiting_bytes() > 0 && self.gathering.is_none() {
            let take = || client.mailbox.take();
            let waiting = self.session.waiting();
            let mail = waiting.map_or_else(|| Some(take()), |waiting| waiting.parked.while_waiting(take));
            self.unsent.extend(&mail.unwrap_or_default());
            client.note_unsent(self.unsent.len());
        }
    }

    /// Tells of what has gone out. A batch of which others answer a part is told as a whole.
    fn tell(&mut self) {
        if let Some(ready) = self.ready.take() {
            self.note_flush(ready);
        }
        if self.gathering.is_none() {
            self.session.tell_kept(&self.shared.telemetry, std::mem::take(&mut self.sent));
        }
    }

    /// Goes one step on: reads, or runs what is there.
    async fn step(&mut self, progress: Progress) -> io::Result<Progress> {
        Ok(match progress {
            Progress::Read if self.pending.is_empty() && !self.parser.is_discarding() => self.read().await,
            Progress::Read => self.read_more().await?,
            Progress::Run => poll_fn(|cx| Poll::Ready(self.run_pending(cx, 0))).await,
            Progress::Paused { writes } => {
                let pause = Arc::clone(&self.shared.pause);
                Box::pin(pause.released(writes)).await;
                poll_fn(|cx| Poll::Ready(self.run_pending(cx, 0))).await
            }
            Progress::Held => {
                if let Some(hold) = &mut self.session.hold {
                    Box::pin(hold.released()).await;
                }
                poll_fn(|cx| Poll::Ready(self.run_pending(cx, 0))).await
            }
            Progress::Waiting => Box::pin(self.wait()).await?,
            Progress::Gathering => Box::pin(self.gather()).await,
            Progress::Arrived | Progress::End(_) => progress,
        })
    }

    /// Runs the commands in `input` one after the other; their replies are in the thread's reply buffer then.
    fn batch(&mut self, input: &[u8], received: usize) -> Progress {
        let buffers = Rc::clone(&self.buffers);
        let reply = &mut *buffers.reply.borrow_mut();
        reply.clear(REPLY_BYTES_KEPT);
        // Whoever killed this client was told so: what arrives afterwards does nothing, however soon it arrives.
        if let Some(cut) = self.session.client.is_cut() {
            return Progress::End(Ending::Cut(cut));
        }
        reply.set_protocol(self.session.protocol());
        let arrived = Instant::now();
        self.session.begin_batch(arrived);
        if self.backlog.is_some() {
            self.resume_backlog(arrived);
        }
        let (mut commands, mut last) = (0, self.session.client.last_command());
        let mut lookahead = Lookahead::default();
        // Whoever passes its limit runs nothing more of its batch.
        let hard = self.session.client.output_limit().hard_bytes;
        let most = if hard == 0 { REPLY_BYTES_MAX } else { hard.min(REPLY_BYTES_MAX as u64) as usize };
        let progress = loop {
            let limits = self.shared.settings.request_limits(self.session.user.is_some());
            match self.parser.advance(input, &limits) {
                Ok(true) => {}
                Ok(false) => break Progress::Read,
                Err(error) => break self.violated(&error, reply),
            }
            let args = self.parser.args(input);
            let command = self.recent.resolve(args);
            if let Some(writes) = self.may_be_held(command)
                && self.shared.pause.holds(writes)
            {
                cold_path();
                self.parser.rewind();
                break Progress::Paused { writes };
            }
            if tells_of_clients(command) {
                cold_path();
                self.session.client.note_query_bytes(self.parser.in_hand(input));
            }
            lookahead.step(command, (&self.parser, input), &self.shared.registry, self.session.store);
            let call = Call { command, args, received: arrived, position: commands };
            commands += 1;
            last = command.id;
            let flow = if let Some(refusal) = self.buffers.overload.refusal(command) {
                cold_path();
                self.session.spoil_transaction();
                self.shared.executor.refused(&call, &mut self.session, &refusal);
                conclude(Err(refusal), &mut self.session, reply.len(), reply)
            } else {
                answer(&*self.shared.executor, &call, &mut self.session, reply)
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
            if reply.len() >= most {
                break Progress::Run;
            }
        };
        if progress != Progress::Read || self.backlog.is_some() {
            self.note_backlog(progress, input, arrived);
        }
        let progress = self.ask_others(progress, commands, reply);
        self.end_batch(last, commands, (received, self.parser.unread(input)), reply.len());
        progress
    }

    /// Whether `CLIENT PAUSE` concerns a command, and if so whether it may change data. What is only queued for `EXEC`
    /// does nothing yet.
    fn may_be_held(&self, command: &Command) -> Option<bool> {
        if self.session.transaction.is_some() && !transaction::runs_at_once(command) {
            return None;
        }
        pause::concerns(command.spec)
    }

    #[cold]
    fn violated(&self, error: &ProtocolError, reply: &mut ReplyWriter) -> Progress {
        if *error == ProtocolError::Http {
            return self.block_http();
        }
        let text = error.to_string();
        let client = &self.session.client;
        ProtocolViolated { protocol: "resp", client: client.address, client_id: client.id, message: &text }
            .emit();
        reply.error("ERR", &text);
        Progress::End(Ending::Protocol)
    }

    /// Ends the connection after `command`. An unknown command does that only if it is part of an HTTP request.
    #[cold]
    fn closed_by(&self, command: &Command) -> Progress {
        if matches!(command.spec.run, Run::Unknown) { self.block_http() } else { Progress::End(Ending::Quit) }
    }

    /// Closes the connection without a reply, as Redis does.
    #[cold]
    fn block_http(&self) -> Progress {
        let client = &self.session.client;
        CrossProtocolBlocked { client: client.address, client_id: client.id }.emit();
        Progress::End(Ending::Protocol)
    }

    #[inline]
    fn end_batch(&mut self, command: u16, commands: u32, (received, unread): (usize, usize), sent: usize) {
        if unread > 0 {
            self.session.extend_trace();
        }
        self.session.end_batch(commands);
        self.note(command, commands, (received, unread), sent);
    }

    fn note(&self, command: u16, commands: u32, (received, unread): (usize, usize), sent: usize) {
        self.session.client.note(
            self.session.laps.last(),
            Activity {
                command,
                commands: commands.into(),
                bytes_in: received as u64,
                bytes_out: sent as u64,
                query_bytes: unread as u64,
            },
        );
        self.shared.telemetry.meters().batch(BatchSample {
            proto: self.session.proto(),
            commands,
            bytes_in: received as u64,
            bytes_out: sent as u64,
        });
    }

    /// Lets others see what this connection makes the node hold.
    fn account(&self) {
        let client = &self.session.client;
        client.note_query_free(self.pending.capacity() - self.pending.len());
        self.shared.clients.account(client);
    }
}

/// Counts so many bytes of replies that the socket has not taken, and waits until their client is cut off; why it is.
async fn held_up(shared: &Shared, client: &Client, unsent: usize) -> CloseReason {
    client.note_unsent(unsent);
    shared.clients.account(client);
    client.until_cut().await
}

/// Runs one command and writes its reply or error, unless the client wants none.
#[inline(always)]
fn answer(executor: &dyn Executor, call: &Call<'_>, session: &mut Session, reply: &mut ReplyWriter) -> Flow {
    let mark = reply.len();
    match executor.execute(call, session, reply) {
        // Its reply, and with it whether the client wants one, comes later.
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

/// Writes the error, if it is one, and takes back what was written after `mark` where the client wants no reply.
#[inline(always)]
fn conclude(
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
        reply.truncate(mark);
    }
    session.reply_mode = session.reply_mode.next();
    append_messages(session, reply);
    flow
}

/// Appends the waiting messages to the replies, even if the client has switched replies off.
///
/// They must leave in the same write. A caching client that has the reply to its own write, but not the invalidation, would
/// serve the old value.
#[inline(always)]
fn append_messages(session: &Session, reply: &mut ReplyWriter) {
    let mailbox = &session.client.mailbox;
    if mailbox.waiting_bytes() > 0 {
        cold_path();
        reply.raw(&mailbox.take());
    }
}

/// Whether a command's reply may tell of its own connection's input, which Redis still has in its buffer then.
fn tells_of_clients(command: &Command) -> bool {
    matches!(command.spec.run, Run::Session(SessionCommand::ClientInfo) | Run::Node(NodeCommand::ClientList))
}

/// Whether what a command writes is a message rather than a reply, which nobody can switch off.
fn confirms_subscription(command: &Command) -> bool {
    use SessionCommand::{PSubscribe, PUnsubscribe, SSubscribe, SUnsubscribe, Subscribe, Unsubscribe};
    let Run::Session(command) = command.spec.run else { return false };
    matches!(command, PSubscribe | PUnsubscribe | SSubscribe | SUnsubscribe | Subscribe | Unsubscribe)
}
