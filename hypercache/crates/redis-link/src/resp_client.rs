//! A blocking RESP2 connection to another server, for replication, `MIGRATE` and `hypercache migrate`.

use std::io;
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use hypercache_config::ServerAddress;
use hypercache_resp::frame::{Frame, FrameLimits, decode};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// The most bytes of one read.
const READ_BYTES: usize = 256 << 10;

/// A server, and how to connect to it.
#[derive(Clone)]
pub struct Server {
    /// The server's address.
    pub address: ServerAddress,
    /// None for plaintext.
    pub tls: Option<Arc<ClientConfig>>,
    /// The user; empty for the default user.
    pub user: Vec<u8>,
    /// The password; none if the server needs no authentication.
    pub password: Option<Vec<u8>>,
}

trait Transport: Read + Write + Send {}
impl<T: Read + Write + Send> Transport for T {}

/// A connection. Requests are buffered until a reply is read.
pub struct Connection {
    socket: TcpStream,
    transport: Box<dyn Transport>,
    output: Vec<u8>,
    /// The received bytes are those from `start` to `end`.
    input: Vec<u8>,
    start: usize,
    end: usize,
}

impl Server {
    /// Connects and authenticates. `timeout` also applies to each later read and write.
    ///
    /// # Errors
    /// The server is unreachable, or refuses the credentials.
    pub fn connect(&self, timeout: Duration) -> io::Result<Connection> {
        let ServerAddress { host, port } = &self.address;
        let mut socket = Err(io::Error::other("the host name has no address"));
        for address in (host.as_str(), *port).to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&address, timeout));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        let transport: Box<dyn Transport> = match &self.tls {
            None => Box::new(socket.try_clone()?),
            Some(config) => {
                let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
                let tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
                Box::new(StreamOwned::new(tls, socket.try_clone()?))
            }
        };
        let mut connection =
            Connection { socket, transport, output: Vec::new(), input: Vec::new(), start: 0, end: 0 };
        if let Some(password) = &self.password {
            let user = Some(&self.user[..]).filter(|user| !user.is_empty());
            connection.call([&b"AUTH"[..]].into_iter().chain(user).chain([&password[..]]))?;
        }
        Ok(connection)
    }
}

impl Connection {
    /// The server's address.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn peer(&self) -> io::Result<std::net::SocketAddr> {
        self.socket.peer_addr()
    }

    /// Changes how long a read waits.
    ///
    /// # Errors
    /// The socket refuses.
    pub fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.set_read_timeout(Some(timeout))
    }

    /// Buffers a request.
    pub fn send<B: AsRef<[u8]>>(&mut self, args: impl IntoIterator<Item = B>) {
        let args: Vec<B> = args.into_iter().collect();
        self.output.extend_from_slice(format!("*{}\r\n", args.len()).as_bytes());
        for arg in args.iter().map(AsRef::as_ref) {
            self.output.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            self.output.extend_from_slice(arg);
            self.output.extend_from_slice(b"\r\n");
        }
    }

    /// Buffers an empty line, which has no reply.
    pub fn send_newline(&mut self) {
        self.output.push(b'\n');
    }

    /// Writes what is buffered.
    ///
    /// # Errors
    /// The connection has failed.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.output.is_empty() {
            return Ok(());
        }
        self.transport
            .write_all(&std::mem::take(&mut self.output))
            .and_then(|()| self.transport.flush())
            .map_err(explain)
    }

    /// The next reply, which may be an error reply.
    ///
    /// # Errors
    /// The connection has failed, or the server does not speak RESP.
    pub fn reply(&mut self) -> io::Result<Frame> {
        self.flush()?;
        let limits =
            FrameLimits { bulk_bytes: u32::MAX as usize, elements: 1 << 24, ..FrameLimits::default() };
        loop {
            let decoded = decode(self.received(), &limits);
            match decoded.map_err(|error| io::Error::other(format!("invalid reply: {error}")))? {
                Some((frame, bytes)) => {
                    self.consume(bytes);
                    return Ok(frame);
                }
                None => self.receive()?,
            }
        }
    }

    /// As `reply`, but an error reply is an error.
    ///
    /// # Errors
    /// As `reply`, or the server's error.
    pub fn success(&mut self) -> io::Result<Frame> {
        match self.reply()? {
            Frame::Error(text) => Err(io::Error::other(String::from_utf8_lossy(&text))),
            frame => Ok(frame),
        }
    }

    /// Sends a request and returns its reply.
    ///
    /// # Errors
    /// As `success`.
    pub fn call<B: AsRef<[u8]>>(&mut self, args: impl IntoIterator<Item = B>) -> io::Result<Frame> {
        self.send(args);
        self.success()
    }

    /// Runs `INFO`. An empty `section` selects the default sections.
    ///
    /// # Errors
    /// As `success`.
    pub fn info(&mut self, section: &str) -> io::Result<Info> {
        match self.call(["INFO", section].into_iter().filter(|word| !word.is_empty()))? {
            Frame::Bulk(text) => Ok(Info::new(&text)),
            _ => Err(io::Error::other("invalid reply to INFO")),
        }
    }

    /// The bytes that are received and not consumed.
    pub fn received(&self) -> &[u8] {
        &self.input[self.start..self.end]
    }

    /// Discards the first bytes of `received`.
    pub fn consume(&mut self, bytes: usize) {
        self.start += bytes;
    }

    /// Waits for more bytes.
    ///
    /// # Errors
    /// The connection has failed or ended. After `TimedOut` it can still be used.
    pub fn receive(&mut self) -> io::Result<()> {
        if self.start > 0 {
            self.input.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        if self.end == 0 && self.input.len() > 4 * READ_BYTES {
            self.input = Vec::new();
        }
        let limit = self.end + READ_BYTES;
        self.input.resize(self.input.len().max(limit), 0);
        loop {
            match self.transport.read(&mut self.input[self.end..limit]) {
                Ok(0) => return Err(explain(io::ErrorKind::UnexpectedEof.into())),
                Ok(bytes) => {
                    self.end += bytes;
                    return Ok(());
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(explain(error)),
            }
        }
    }
}

fn explain(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => {
            io::Error::new(io::ErrorKind::TimedOut, "the server did not respond in time")
        }
        io::ErrorKind::UnexpectedEof => {
            io::Error::new(io::ErrorKind::ConnectionAborted, "the server closed the connection")
        }
        _ => hypercache_tls::in_plain_words(error),
    }
}

/// The reply to `INFO`.
#[derive(Debug)]
pub struct Info(String);

impl Info {
    pub fn new(reply: &[u8]) -> Self {
        Self(String::from_utf8_lossy(reply).into_owned())
    }

    /// All names and values.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(|line| line.split_once(':'))
    }

    /// The value of a field.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.fields().find(|(field, _)| *field == name).map(|(_, value)| value)
    }

    /// The value of a numeric field.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }
}
