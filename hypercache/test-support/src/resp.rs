//! A blocking RESP client.

use std::io::{ErrorKind, Read, Write};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use hypercache_resp::frame::{Frame, FrameLimits, decode};
use socket2::Socket;

use crate::wait::TIMEOUT;
use crate::wait_for;

/// A connection.
pub struct Client {
    stream: Socket,
    buffer: Vec<u8>,
}

impl Client {
    /// Connects over TCP.
    pub fn connect(address: SocketAddr) -> Self {
        Self::try_connect(address).unwrap_or_else(|error| panic!("cannot connect to {address}: {error}"))
    }

    /// Connects to a server that may be down.
    pub fn try_connect(address: SocketAddr) -> std::io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Self::new(stream.into())
    }

    /// Connects from 127.0.0.`host`, which needs Linux unless `host` is 1.
    pub fn connect_from(host: u8, address: SocketAddr) -> Self {
        let socket = Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, host], 0)).into()).unwrap();
        socket.connect(&address.into()).unwrap();
        Self::new(socket).unwrap()
    }

    /// Connects to a Unix socket.
    pub fn connect_unix(path: &Path) -> Self {
        Self::new(UnixStream::connect(path).unwrap().into()).unwrap()
    }

    fn new(stream: Socket) -> std::io::Result<Self> {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Self { stream, buffer: Vec::new() })
    }

    /// Runs commands that semicolons separate, and returns the last reply with one element per line. A null is empty.
    /// The earlier commands must reply `OK`.
    #[track_caller]
    pub fn query(&mut self, commands: &str) -> String {
        let mut commands = commands.split(';');
        let last = commands.next_back().unwrap();
        for command in commands {
            assert_eq!(self.text(command), "OK", "{command}");
        }
        flatten(&self.run(last))
    }

    /// As `text`, but repeats a single-key command while the cluster refuses it without executing it.
    #[track_caller]
    pub fn text_when_served(&mut self, line: &str) -> String {
        text(&self.command_when_served(&line.split_whitespace().collect::<Vec<_>>()))
    }

    /// As `text_when_served`, for binary arguments. A busy machine can cause a failover at any time.
    #[track_caller]
    pub fn command_when_served<B: AsRef<[u8]>>(&mut self, parts: &[B]) -> Frame {
        let is_refusal = |reply: &Frame| matches!(reply, Frame::Error(error) if error.starts_with(b"CLUSTERDOWN") || error.starts_with(b"NOREPLICAS"));
        wait_for("the command is served", || Some(self.command(parts)).filter(|reply| !is_refusal(reply)))
    }

    /// As `text`, but returns `None` if the connection ends.
    pub fn try_text(&mut self, line: &str) -> Option<String> {
        self.try_send(&wire(&line.split_whitespace().collect::<Vec<_>>()));
        self.try_reply().as_ref().map(text)
    }

    /// Sends bytes as they are.
    pub fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.write_all(bytes.as_ref()).unwrap();
    }

    /// Sends bytes, and returns whether the connection accepted them.
    pub fn try_send(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_ok()
    }

    /// The next reply.
    pub fn reply(&mut self) -> Frame {
        self.try_reply().expect("the connection ended")
    }

    /// The next reply, or `None` if the connection has ended.
    pub fn try_reply(&mut self) -> Option<Frame> {
        match self.read_reply() {
            Ok(frame) => Some(frame),
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                None
            }
            Err(error) => panic!("{error}"),
        }
    }

    /// The next reply. The end of the connection and a timeout are errors.
    pub fn read_reply(&mut self) -> std::io::Result<Frame> {
        loop {
            if let Some(frame) = self.buffered_reply() {
                return Ok(frame);
            }
            let mut more = [0; 64 * 1024];
            match self.stream.read(&mut more)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                read => self.buffer.extend_from_slice(&more[..read]),
            }
        }
    }

    /// The next frame if it has already been received with an earlier one. It does not read from the socket.
    pub fn buffered_reply(&mut self) -> Option<Frame> {
        let (frame, used) = decode(&self.buffer, &FrameLimits::default()).unwrap()?;
        self.buffer.drain(..used);
        Some(frame)
    }

    /// Limits the time of each read and write. The default is a minute.
    pub fn set_timeout(&self, timeout: Duration) {
        self.stream.set_read_timeout(Some(timeout)).unwrap();
        self.stream.set_write_timeout(Some(timeout)).unwrap();
    }

    /// Sends a command of words and waits for its reply.
    pub fn run(&mut self, line: &str) -> Frame {
        self.command(&line.split_whitespace().collect::<Vec<_>>())
    }

    /// Sends a command and waits for its reply.
    pub fn command<B: AsRef<[u8]>>(&mut self, parts: &[B]) -> Frame {
        self.send(wire(parts));
        self.reply()
    }

    /// Sends a command of words, and returns its reply as [`text`].
    pub fn text(&mut self, line: &str) -> String {
        text(&self.run(line))
    }

    /// Waits until a part of the next reply has arrived.
    pub fn wait_for_data(&self) {
        assert_eq!(self.stream.peek(&mut [MaybeUninit::uninit()]).unwrap(), 1, "the connection ended");
    }

    /// Whether the other side has ended the connection and sent nothing more.
    pub fn has_ended(&mut self) -> bool {
        self.try_reply().is_none()
    }

    /// Waits until the server's kernel has acknowledged all sent bytes. Linux only.
    pub fn delivered(&self) {
        let port = format!(":{:04X}", self.port());
        wait_for("what was sent is delivered", || {
            let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
            let mut fields = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let own = fields.find(|fields| fields[1].ends_with(&port))?;
            own[4].starts_with("00000000:").then_some(())
        });
    }

    /// Closes the connection with a TCP reset.
    pub fn reset(self) {
        self.stream.set_linger(Some(Duration::ZERO)).unwrap();
    }

    /// The local port.
    pub fn port(&self) -> u16 {
        self.stream.local_addr().unwrap().as_socket().unwrap().port()
    }

    /// Ends the sending half.
    pub fn finish(&mut self) {
        self.stream.shutdown(std::net::Shutdown::Write).unwrap();
    }
}

/// A command as an array of bulk strings.
pub fn wire<B: AsRef<[u8]>>(parts: &[B]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", parts.len()).into_bytes();
    for part in parts {
        bytes.extend(format!("${}\r\n", part.as_ref().len()).bytes());
        bytes.extend_from_slice(part.as_ref());
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// A reply as text.
pub fn text(frame: &Frame) -> String {
    match frame {
        Frame::Simple(bytes) | Frame::Bulk(bytes) | Frame::Error(bytes) => {
            String::from_utf8_lossy(bytes).into_owned()
        }
        Frame::Integer(number) => number.to_string(),
        Frame::Null => "(nil)".to_owned(),
        other => format!("{other:?}"),
    }
}

fn flatten(frame: &Frame) -> String {
    match frame {
        Frame::Array(items) => items.iter().map(flatten).collect::<Vec<_>>().join("\n"),
        Frame::Null => String::new(),
        other => text(other),
    }
}
