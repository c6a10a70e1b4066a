//! A connection through either door, carrying groups of requests.

use std::time::Instant;

use hypercache_protocol::resp::frame::Frame;
use hypercache_protocol::resp::frame::FrameLimits;
use hypercache_protocol::resp::frame::Kind;
use hypercache_protocol::resp::frame::decode;

use crate::answer::Answer;
use crate::answer::Verdict;
use crate::client::LinkError;
use crate::client::RespConnection;
use crate::cluster::ClusterClient;
use crate::http::HttpConnection;
use crate::http::body_bytes;
use crate::operation::Operation;
use crate::plan::Admission;
use crate::plan::Door;
use crate::request::Generator;
use crate::request::write_command;
use crate::trace::Trace;

/// One connection.
#[derive(Debug)]
pub enum Link {
    /// RESP.
    Resp(Box<RespConnection>),
    /// RESP, to whichever node of a cluster has the key.
    Cluster(Box<ClusterClient>),
    /// HTTP.
    Http(Box<HttpConnection>),
}

/// A group of requests under way; kept from group to group for its memory.
#[derive(Debug, Default)]
pub struct Exchange {
    /// What is sent, in order.
    pub operations: Vec<Operation>,
    /// What came back, in the same order; fewer when the connection broke.
    pub answers: Vec<Answer>,
    /// How many requests got no answer from a server.
    pub unanswered: u64,
    /// Bytes written.
    pub sent: u64,
    /// Bytes read.
    pub received: u64,
    /// The trace that they belong to, if to any.
    pub trace: Option<Trace>,
    /// Room for the requests as RESP.
    pub out: Vec<u8>,
}

impl Exchange {
    /// Memory kept for the next group; a larger buffer is given back.
    const KEEP_BYTES: usize = 1024 * 1024;

    /// Draws a group of `size` requests.
    pub fn draw(&mut self, generator: &mut Generator, size: usize) {
        generator.begin_group();
        self.operations.clear();
        self.operations.extend((0..size).map(|_| generator.operation()));
        self.answers.clear();
        (self.unanswered, self.sent, self.received) = (0, 0, 0);
    }

    /// Gives every request that has no answer the same one.
    pub fn fail_rest(&mut self, error: &'static str, at: Instant) {
        let answered = self.answers.len();
        let rest = &self.operations[answered..];
        self.answers.extend(rest.iter().map(|operation| Answer::failed(*operation, error, at)));
        self.unanswered += rest.len() as u64;
    }
}

impl Link {
    /// Connects.
    ///
    /// # Errors
    /// When the server cannot be reached by `deadline`, or refuses.
    pub async fn open(
        door: Door,
        target: &str,
        admission: &Admission,
        deadline: Instant,
    ) -> Result<Self, LinkError> {
        match door {
            Door::Resp if admission.cluster => {
                Ok(Self::Cluster(Box::new(ClusterClient::open(target, admission, deadline).await?)))
            }
            Door::Resp => Ok(Self::Resp(Box::new(RespConnection::open(target, admission, deadline).await?))),
            Door::Http => {
                let store = admission.store.as_deref();
                Ok(Self::Http(Box::new(HttpConnection::open(target, store, deadline).await?)))
            }
        }
    }

    /// Sends one command of the Redis protocol, whose first argument is a key, and insists on an answer that is not an error.
    ///
    /// # Errors
    /// When there is no answer, or an error; also over HTTP.
    pub async fn require(
        &mut self,
        command: &'static str,
        arguments: &[&[u8]],
        deadline: Instant,
    ) -> Result<(), LinkError> {
        match self {
            Self::Resp(connection) => connection.require(command, arguments, deadline).await,
            Self::Cluster(client) => client.require(command, arguments, deadline).await,
            Self::Http(_) => Err(LinkError::Refused {
                command,
                reply: "the command is not available over HTTP".to_owned(),
            }),
        }
    }

    /// Sends the group and collects its answers.
    ///
    /// # Errors
    /// When the connection broke or `deadline` passed; the answers until then are kept.
    pub async fn carry(
        &mut self,
        exchange: &mut Exchange,
        generator: &mut Generator,
        deadline: Instant,
    ) -> Result<(), LinkError> {
        exchange.out.clear();
        let result = match self {
            Self::Resp(connection) => resp(connection, exchange, generator, deadline).await,
            Self::Cluster(client) => client.carry(exchange, generator, deadline).await,
            Self::Http(connection) => http(connection, exchange, generator, deadline).await,
        };
        if exchange.out.capacity() > Exchange::KEEP_BYTES {
            exchange.out = Vec::new();
        }
        result
    }
}

async fn resp(
    connection: &mut RespConnection,
    exchange: &mut Exchange,
    generator: &mut Generator,
    deadline: Instant,
) -> Result<(), LinkError> {
    let Exchange { operations, answers, trace, out, .. } = exchange;
    let trace = trace.filter(|_| connection.takes_traces);
    if let Some(trace) = trace {
        write_command(out, &[b"CLIENT", b"TRACECONTEXT", trace.parent().as_bytes()]);
    }
    for operation in &*operations {
        generator.write_resp(*operation, out);
    }
    let ahead = usize::from(trace.is_some());
    let mut refused = false;
    let result = connection
        .exchange(out, ahead + operations.len(), deadline, |number, raw, kind, at| {
            let Some(number) = number.checked_sub(ahead) else {
                refused = matches!(kind, Kind::Error(_));
                return;
            };
            answers.push(judge(generator, (number, operations[number]), raw, kind, at));
        })
        .await;
    connection.takes_traces &= !refused;
    exchange.sent = exchange.out.len() as u64;
    exchange.received = connection.take_received();
    result
}

async fn http(
    connection: &mut HttpConnection,
    exchange: &mut Exchange,
    generator: &mut Generator,
    deadline: Instant,
) -> Result<(), LinkError> {
    for number in 0..exchange.operations.len() {
        let operation = exchange.operations[number];
        let mut request = generator.http(operation, &connection.host, &connection.query);
        if let Some(parent) = exchange.trace.and_then(|trace| trace.parent().try_into().ok()) {
            request.headers_mut().insert("traceparent", parent);
        }
        exchange.sent += body_bytes(&request);
        let status = connection.send(request, deadline).await?;
        exchange.received += connection.take_received();
        exchange.answers.push(Answer::from_status(operation, status, Instant::now()));
    }
    Ok(())
}

/// What became of a request of the group, as its reply tells.
#[inline(always)]
pub fn judge(
    generator: &mut Generator,
    (number, operation): (usize, Operation),
    raw: &[u8],
    kind: Kind<'_>,
    at: Instant,
) -> Answer {
    if operation == Operation::Scan {
        generator.set_cursor(next_cursor(raw));
    }
    let mut answer = Answer::from_reply(operation, generator.refusal(), kind, at);
    if let Some(fault) = generator.check(number, raw, kind, at) {
        answer.verdict = Verdict::Error(fault.label().into());
    }
    answer
}

/// Where a scan goes on; from the beginning when the answer does not say.
fn next_cursor(raw: &[u8]) -> u64 {
    let Ok(Some((Frame::Array(items), _))) = decode(raw, &FrameLimits::default()) else { return 0 };
    match items.first() {
        Some(Frame::Bulk(cursor)) => std::str::from_utf8(cursor).ok().and_then(|text| text.parse().ok()),
        _ => None,
    }
    .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors() {
        assert_eq!(next_cursor(b"*2\r\n$2\r\n17\r\n*0\r\n"), 17);
        assert_eq!(next_cursor(b"-ERR no\r\n"), 0);
    }
}
