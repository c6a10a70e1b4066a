//! A RESP connection to a node that may be down, slow or cut off.

use std::io::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, text, wire};

/// The error of a command that was not sent. Like the next one, it is no server's error code.
pub const UNREACHABLE: &str = "UNREACHABLE";
/// The error of a command whose connection closed or timed out.
pub const NO_REPLY: &str = "NOREPLY";

/// A reply, or the text of an error.
pub type Reply = Result<Frame, String>;

/// Encoded commands.
#[derive(Default)]
pub struct Pipeline {
    pub bytes: Vec<u8>,
    commands: usize,
}

impl Pipeline {
    pub fn of(commands: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut pipeline = Self::default();
        commands.into_iter().for_each(|command| pipeline.push(command.as_ref()));
        pipeline
    }

    /// Adds a command of words.
    pub fn push(&mut self, command: &str) {
        self.bytes.extend_from_slice(&encode(command));
        self.commands += 1;
    }

    /// Adds the start of a command, which this many arguments must follow.
    pub fn begin(&mut self, name: &str, arguments: usize) {
        write!(self.bytes, "*{}\r\n", arguments + 1).expect("a vector accepts all bytes");
        self.argument(name.as_bytes());
        self.commands += 1;
    }

    pub fn argument(&mut self, argument: &[u8]) {
        write!(self.bytes, "${}\r\n", argument.len()).expect("a vector accepts all bytes");
        self.bytes.extend_from_slice(argument);
        self.bytes.extend_from_slice(b"\r\n");
    }
}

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
        without_errors(self.exchange(bytes, commands)?)
            .map(|mut replies| replies.pop().unwrap_or(Frame::Null))
    }

    /// All replies, including errors. It fails only if the connection does.
    pub fn replies(&mut self, pipeline: &Pipeline) -> Result<Vec<Frame>, String> {
        self.exchange(&pipeline.bytes, pipeline.commands)
    }

    /// All replies, or the first error.
    pub fn all_succeed(&mut self, pipeline: &Pipeline) -> Result<Vec<Frame>, String> {
        without_errors(self.replies(pipeline)?)
    }

    /// The sum of the replies that are integers.
    pub fn sum(&mut self, pipeline: &Pipeline) -> Result<u64, String> {
        let number = |reply: &Frame| if let Frame::Integer(number) = reply { *number as u64 } else { 0 };
        Ok(self.all_succeed(pipeline)?.iter().map(number).sum())
    }

    fn exchange(&mut self, bytes: &[u8], commands: usize) -> Result<Vec<Frame>, String> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => self.connect().map_err(|error| format!("{UNREACHABLE} {error}"))?,
        };
        let replies = exchange(&mut client, bytes, commands)?;
        self.client = Some(client);
        Ok(replies)
    }

    fn connect(&self) -> Result<Client, String> {
        let mut client = Client::try_connect(self.address).map_err(|error| error.to_string())?;
        client.set_timeout(self.timeout);
        for command in &self.setup {
            without_errors(exchange(&mut client, &encode(command), 1)?)?;
        }
        Ok(client)
    }
}

pub fn encode(command: &str) -> Vec<u8> {
    wire(&command.split_whitespace().collect::<Vec<_>>())
}

/// The name of an encoded command.
pub fn name_in(encoded: &[u8]) -> String {
    String::from_utf8_lossy(encoded).lines().nth(2).unwrap_or_default().to_owned()
}

/// An error means that the connection is unusable.
fn exchange(client: &mut Client, bytes: &[u8], commands: usize) -> Result<Vec<Frame>, String> {
    if !client.try_send(bytes) {
        return Err(format!("{NO_REPLY} the request could not be sent"));
    }
    (0..commands).map(|_| client.read_reply().map_err(|error| format!("{NO_REPLY} {error}"))).collect()
}

fn without_errors(replies: Vec<Frame>) -> Result<Vec<Frame>, String> {
    replies.iter().find_map(error_in).map_or(Ok(replies), Err)
}

pub fn error_in(reply: &Frame) -> Option<String> {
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
