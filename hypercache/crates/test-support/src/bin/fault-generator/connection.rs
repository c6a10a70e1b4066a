//! A RESP connection to a node that may be down, slow or cut off.

use std::net::SocketAddr;
use std::time::Duration;

use hypercache_protocol::resp::frame::Frame;
use hypercache_test_support::Client;
use hypercache_test_support::text;
use hypercache_test_support::wire;

/// The error of a command that was not sent. Like the next one, it is no server's error code.
pub const UNREACHABLE: &str = "UNREACHABLE";
/// The error of a command whose connection closed or timed out.
pub const NO_REPLY: &str = "NOREPLY";

/// A reply, or the text of an error.
pub type Reply = Result<Frame, String>;

/// Connects on demand, and again after a failure.
pub struct Connection {
    address: SocketAddr,
    timeout: Duration,
    setup: Vec<String>,
    client: Option<Client>,
}

impl Connection {
    pub fn new(address: SocketAddr, timeout: Duration) -> Self {
        Self { address, timeout, setup: Vec::new(), client: None }
    }

    /// Adds a command that runs after each connect.
    pub fn with(mut self, command: &str) -> Self {
        self.setup.push(command.to_owned());
        self
    }

    pub fn in_store(self, store: &str) -> Self {
        if store == "default" { self } else { self.with(&format!("SELECT {store}")) }
    }

    /// Runs the commands that semicolons separate as one pipeline. Returns the first error or the last reply.
    pub fn run(&mut self, commands: &str) -> Reply {
        let commands: Vec<_> = commands.split(';').map(encode).collect();
        self.send(&commands.concat(), commands.len())
    }

    /// As `run`, with the reply as text.
    pub fn text(&mut self, commands: &str) -> Result<String, String> {
        self.run(commands).map(|reply| text(&reply))
    }

    /// As `run`, for encoded commands.
    pub fn send(&mut self, bytes: &[u8], commands: usize) -> Reply {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => self.connect().map_err(|error| format!("{UNREACHABLE} {error}"))?,
        };
        let reply = exchange(&mut client, bytes, commands)?;
        self.client = Some(client);
        reply
    }

    fn connect(&self) -> Result<Client, String> {
        let mut client = Client::try_connect(self.address).map_err(|error| error.to_string())?;
        client.set_timeout(self.timeout);
        for command in &self.setup {
            exchange(&mut client, &encode(command), 1)??;
        }
        Ok(client)
    }
}

pub fn encode(command: &str) -> Vec<u8> {
    wire(&command.split_whitespace().collect::<Vec<_>>())
}

/// The outer error means that the connection is unusable.
fn exchange(client: &mut Client, bytes: &[u8], commands: usize) -> Result<Reply, String> {
    if !client.try_send(bytes) {
        return Err(format!("{NO_REPLY} the request could not be sent"));
    }
    let mut result = Ok(Frame::Null);
    for _ in 0..commands {
        let reply = client.read_reply().map_err(|error| format!("{NO_REPLY} {error}"))?;
        result = result.and_then(|_| error_in(&reply).map_or(Ok(reply), Err));
    }
    Ok(result)
}

fn error_in(reply: &Frame) -> Option<String> {
    match reply {
        Frame::Error(_) => Some(text(reply).replace("EXECABORT Transaction discarded because of: ", "")),
        Frame::Array(items) => items.iter().find_map(error_in),
        _ => None,
    }
}

/// The strings and numbers in a reply, in order.
pub fn leaves(reply: &Frame) -> Vec<String> {
    match reply {
        Frame::Array(items) => items.iter().flat_map(leaves).collect(),
        Frame::Null => Vec::new(),
        other => vec![text(other)],
    }
}

/// The first word of an error.
pub fn code(error: &str) -> &str {
    error.split(' ').next().unwrap_or_default()
}
