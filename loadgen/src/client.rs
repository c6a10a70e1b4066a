//! A pipelining RESP connection.

use std::io;
use std::pin::Pin;
use std::time::Instant;

use bytes::{Buf, BytesMut};
use hypercache_resp::frame::{Frame, FrameError, FrameLimits, Kind, decode, skip};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep_until, timeout_at};

use crate::plan::ClientOptions;
use crate::request::write_command;
use crate::trace::Trace;

/// The buffer space reserved for each read.
const READ_BYTES: usize = 64 * 1024;

/// A reply that exceeds these limits closes the connection.
const LIMITS: FrameLimits = FrameLimits {
    depth: 32,
    elements: 16 * 1024 * 1024,
    bulk_bytes: 512 * 1024 * 1024,
    line_bytes: 64 * 1024,
};

/// Why a connection failed or could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the server closed the connection")]
    Closed,
    #[error("the request timed out")]
    Timeout,
    #[error("the reply is not valid RESP: {0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Http(#[from] hyper::Error),
    /// The server rejected a setup command such as `AUTH`, `SELECT` or `HELLO`. Retrying does not help.
    #[error("the server rejected {command}: {reply}")]
    Refused { command: &'static str, reply: String },
}

impl LinkError {
    /// The error's label in reports.
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Io(_) | Self::Closed | Self::Http(_) => "CONNECTION",
            Self::Timeout => "TIMEOUT",
            Self::Frame(_) => "PROTOCOL",
            Self::Refused { .. } => "REFUSED",
        }
    }
}

#[derive(Debug)]
pub struct RespConnection {
    stream: TcpStream,
    input: BytesMut,
    /// Bytes read since the last `take_received`.
    received: u64,
    /// True until the server rejects `CLIENT TRACECONTEXT`.
    accepts_traces: bool,
    timer: DeadlineTimer,
}

/// One timer for successive deadlines. Few requests time out, so it is postponed only when it fires too early.
#[derive(Debug)]
struct DeadlineTimer(Pin<Box<Sleep>>);

impl DeadlineTimer {
    /// Awaits `awaited`, or times out at `deadline`.
    async fn run_until<T>(
        &mut self,
        deadline: Instant,
        awaited: impl Future<Output = T>,
    ) -> Result<T, LinkError> {
        if self.0.deadline() > deadline.into() {
            self.0.as_mut().reset(deadline.into());
        }
        tokio::pin!(awaited);
        loop {
            tokio::select! {
                biased;
                ended = &mut awaited => return Ok(ended),
                () = &mut self.0 => {}
            }
            if Instant::now() >= deadline {
                return Err(LinkError::Timeout);
            }
            self.0.as_mut().reset(deadline.into());
        }
    }
}

pub async fn connect(target: &str, deadline: Instant) -> Result<TcpStream, LinkError> {
    let stream = timeout_at(deadline.into(), TcpStream::connect(target)).await;
    let stream = stream.map_err(|_| LinkError::Timeout)??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl RespConnection {
    /// Connects and performs the handshake.
    pub async fn open(target: &str, options: &ClientOptions, deadline: Instant) -> Result<Self, LinkError> {
        let stream = connect(target, deadline).await?;
        let input = BytesMut::with_capacity(READ_BYTES);
        let timer = DeadlineTimer(Box::pin(sleep_until(deadline.into())));
        let mut connection = Self { stream, input, received: 0, accepts_traces: true, timer };
        connection.handshake(options, deadline).await?;
        Ok(connection)
    }

    async fn handshake(&mut self, options: &ClientOptions, deadline: Instant) -> Result<(), LinkError> {
        if options.resp3 {
            let mut hello: Vec<&[u8]> = vec![b"HELLO", b"3"];
            if let Some((user, password)) = &options.login {
                hello.extend([b"AUTH".as_slice(), user.as_deref().unwrap_or("default").as_bytes()]);
                hello.push(password.as_bytes());
            }
            self.require("HELLO", &hello, deadline).await?;
        } else if let Some((user, password)) = &options.login {
            let mut auth: Vec<&[u8]> = vec![b"AUTH"];
            auth.extend(user.as_deref().map(str::as_bytes));
            auth.push(password.as_bytes());
            self.require("AUTH", &auth, deadline).await?;
        }
        if let Some(store) = &options.store {
            self.require("SELECT", &[b"SELECT", store.as_bytes()], deadline).await?;
        }
        if !options.resp3 && options.login.is_none() && options.store.is_none() {
            // A command shows whether the peer speaks RESP and accepts this client.
            self.require("PING", &[b"PING"], deadline).await?;
        }
        // The name only identifies the client to the server, so an ACL denial is not an error.
        let name = options.name.as_deref().unwrap_or("loadgen");
        self.query(&[b"CLIENT", b"SETNAME", name.as_bytes()], deadline).await?;
        Ok(())
    }

    /// Sends one command. Fails on an error reply.
    pub async fn require(
        &mut self,
        command: &'static str,
        arguments: &[&[u8]],
        deadline: Instant,
    ) -> Result<(), LinkError> {
        match self.query(arguments, deadline).await? {
            // A server that is still loading its data is worth a retry.
            Frame::Error(reply) if reply.starts_with(b"LOADING") => {
                let reply = String::from_utf8_lossy(&reply).into_owned();
                Err(LinkError::Io(io::Error::new(io::ErrorKind::ConnectionRefused, reply)))
            }
            Frame::Error(reply) => {
                Err(LinkError::Refused { command, reply: String::from_utf8_lossy(&reply).into_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Sends one command and returns the reply, which may be an error reply.
    pub async fn query(&mut self, arguments: &[&[u8]], deadline: Instant) -> Result<Frame, LinkError> {
        let mut out = Vec::new();
        write_command(&mut out, arguments);
        let mut reply = None;
        self.exchange(&out, 1, deadline, |_, raw, _, _| reply = Some(decode(raw, &LIMITS))).await?;
        let frame = reply.transpose()?.flatten().map(|(frame, _)| frame);
        frame.ok_or(LinkError::Closed)
    }

    /// Sends `out` and passes each of the `expected` replies to `on_reply` (index, bytes, kind, time read).
    ///
    /// Keeps reading while writes block, to avoid a deadlock. Replies delivered before a failure remain valid.
    pub async fn exchange(
        &mut self,
        out: &[u8],
        expected: usize,
        deadline: Instant,
        mut on_reply: impl FnMut(usize, &[u8], Kind<'_>, Instant),
    ) -> Result<(), LinkError> {
        let mut unsent = out;
        let mut answered = 0;
        while answered < expected {
            if !unsent.is_empty() {
                match self.stream.try_write(unsent) {
                    Ok(written) => unsent = &unsent[written..],
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error.into()),
                }
            }
            if unsent.is_empty() {
                // Unlike a speculative read, this makes no system call until the socket is readable.
                self.reserve_input();
                match self.timer.run_until(deadline, self.stream.read_buf(&mut self.input)).await?? {
                    0 => return Err(LinkError::Closed),
                    read => self.received += read as u64,
                }
            } else if !self.read()? {
                let either = self.stream.ready(Interest::READABLE | Interest::WRITABLE);
                self.timer.run_until(deadline, either).await??;
                continue;
            }
            answered = self.replies(answered, expected, &mut on_reply)?;
        }
        Ok(())
    }

    /// Sends `out`, and returns the first error among the `expected` replies.
    pub async fn first_error(
        &mut self,
        out: &[u8],
        expected: usize,
        deadline: Instant,
    ) -> Result<Option<String>, LinkError> {
        let mut error = None;
        let on_reply = |_, raw: &[u8], kind: Kind<'_>, _| {
            if matches!(kind, Kind::Error(_)) {
                error.get_or_insert_with(|| String::from_utf8_lossy(&raw[1..]).trim_end().to_owned());
            }
        };
        self.exchange(out, expected, deadline, on_reply).await?;
        Ok(error)
    }

    /// Appends the command that makes the next ones part of `trace`. Returns the number of commands, 0 or 1.
    pub fn write_trace(&self, trace: Option<Trace>, out: &mut Vec<u8>) -> usize {
        let Some(trace) = trace.filter(|_| self.accepts_traces) else { return 0 };
        write_command(out, &[b"CLIENT", b"TRACECONTEXT", trace.parent().as_bytes()]);
        1
    }

    /// Like [`Self::exchange`], but withholds the replies to the `ahead` commands of [`Self::write_trace`].
    pub async fn exchange_traced(
        &mut self,
        out: &[u8],
        (ahead, expected): (usize, usize),
        deadline: Instant,
        mut on_reply: impl FnMut(usize, &[u8], Kind<'_>, Instant),
    ) -> Result<(), LinkError> {
        let mut refused = false;
        let on_any = |number: usize, raw: &[u8], kind: Kind<'_>, at| match number.checked_sub(ahead) {
            Some(number) => on_reply(number, raw, kind, at),
            None => refused = matches!(kind, Kind::Error(_)),
        };
        let result = self.exchange(out, ahead + expected, deadline, on_any).await;
        self.accepts_traces &= !refused;
        result
    }

    /// Subscribes to `channel` and passes on every frame, starting with the confirmation, until the connection fails.
    pub async fn listen(
        &mut self,
        channel: &[u8],
        mut on_frame: impl FnMut(Frame, Instant),
    ) -> Result<(), LinkError> {
        let mut out = Vec::new();
        write_command(&mut out, &[b"SUBSCRIBE", channel]);
        self.stream.write_all(&out).await?;
        loop {
            self.stream.readable().await?;
            if !self.read()? {
                continue;
            }
            let now = Instant::now();
            while let Some((frame, length)) = decode(&self.input, &LIMITS)? {
                self.input.advance(length);
                on_frame(frame, now);
            }
        }
    }

    fn reserve_input(&mut self) {
        if self.input.is_empty() {
            self.input.clear();
        }
        self.input.reserve(READ_BYTES);
    }

    /// Reads without blocking. Returns false if no data is available.
    fn read(&mut self) -> Result<bool, LinkError> {
        self.reserve_input();
        match self.stream.try_read_buf(&mut self.input) {
            Ok(0) => Err(LinkError::Closed),
            Ok(read) => {
                self.received += read as u64;
                Ok(true)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Delivers the complete replies in the buffer, all with the same timestamp.
    fn replies(
        &mut self,
        mut answered: usize,
        expected: usize,
        on_reply: &mut impl FnMut(usize, &[u8], Kind<'_>, Instant),
    ) -> Result<usize, LinkError> {
        let now = Instant::now();
        let mut used = 0;
        while answered < expected {
            let rest = &self.input[used..];
            let Some((length, kind)) = skip(rest, &LIMITS)? else { break };
            used += length;
            if !matches!(kind, Kind::Items { push: true, .. }) {
                on_reply(answered, &rest[..length], kind, now);
                answered += 1;
            }
        }
        self.input.advance(used);
        Ok(answered)
    }

    /// Bytes read since the last call.
    pub fn take_received(&mut self) -> u64 {
        std::mem::take(&mut self.received)
    }
}
