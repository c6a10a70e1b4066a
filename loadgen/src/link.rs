//! Sends pipelines of requests over RESP, Redis Cluster or HTTP.

use std::time::Instant;

use hypercache_resp::frame::{Frame, FrameLimits, Kind, decode};

use crate::client::{LinkError, RespConnection};
use crate::cluster::ClusterClient;
use crate::http::{HttpConnection, body_bytes};
use crate::operation::Operation;
use crate::plan::{ClientOptions, Transport};
use crate::request::Generator;
use crate::response::{Response, Verdict};
use crate::trace::Trace;

#[derive(Debug)]
pub enum Link {
    Resp(Box<RespConnection>),
    Cluster(Box<ClusterClient>),
    Http(Box<HttpConnection>),
}

/// A pipeline in flight. Reused between pipelines to avoid allocations.
#[derive(Debug, Default)]
pub struct Exchange {
    pub operations: Vec<Operation>,
    /// In request order. Shorter than `operations` if the connection failed.
    pub responses: Vec<Response>,
    /// The number of requests that got no reply.
    pub unanswered: u64,
    /// Bytes written.
    pub sent: u64,
    /// Bytes read.
    pub received: u64,
    pub trace: Option<Trace>,
    /// The buffer for the RESP-encoded requests.
    pub out: Vec<u8>,
}

impl Exchange {
    /// A larger buffer is freed after use.
    const KEEP_BYTES: usize = 1024 * 1024;

    /// Generates a pipeline of `size` requests.
    pub fn draw(&mut self, generator: &mut Generator, size: usize) {
        generator.begin_group();
        self.operations.clear();
        self.operations.extend((0..size).map(|_| generator.operation()));
        self.responses.clear();
        (self.unanswered, self.sent, self.received) = (0, 0, 0);
    }

    /// Fails every request that has no response yet.
    pub fn fail_rest(&mut self, error: &'static str, at: Instant) {
        let answered = self.responses.len();
        let rest = &self.operations[answered..];
        self.responses.extend(rest.iter().map(|operation| Response::failed(*operation, error, at)));
        self.unanswered += rest.len() as u64;
    }
}

impl Link {
    pub async fn open(
        transport: Transport,
        target: &str,
        options: &ClientOptions,
        deadline: Instant,
    ) -> Result<Self, LinkError> {
        Ok(match transport {
            Transport::Resp if options.cluster => {
                Self::Cluster(Box::new(ClusterClient::open(target, options, deadline).await?))
            }
            Transport::Resp => Self::Resp(Box::new(RespConnection::open(target, options, deadline).await?)),
            Transport::Http => Self::Http(Box::new(HttpConnection::open(target, options, deadline).await?)),
        })
    }

    /// Sends the pipeline and collects its responses. After a failure, `exchange` has those received so far.
    pub async fn send_pipeline(
        &mut self,
        exchange: &mut Exchange,
        generator: &mut Generator,
        deadline: Instant,
    ) -> Result<(), LinkError> {
        exchange.out.clear();
        let result = match self {
            Self::Resp(connection) => resp(connection, exchange, generator, deadline).await,
            Self::Cluster(client) => client.send_pipeline(exchange, generator, deadline).await,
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
    let Exchange { operations, responses, trace, out, .. } = exchange;
    let ahead = connection.write_trace(*trace, out);
    for operation in &*operations {
        generator.write_resp(*operation, out);
    }
    let on_reply = |number, raw: &[u8], kind: Kind<'_>, at| {
        responses.push(evaluate(generator, (number, operations[number]), raw, kind, at));
    };
    let result = connection.exchange_traced(out, (ahead, operations.len()), deadline, on_reply).await;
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
        let request = generator.http(operation, &connection.host, &connection.query);
        exchange.sent += body_bytes(&request);
        let status = connection.send(request, exchange.trace, deadline).await?;
        exchange.received += connection.take_received();
        exchange.responses.push(Response::from_status(operation, status, Instant::now()));
    }
    Ok(())
}

/// Classifies and verifies the reply to one request of the pipeline.
#[inline(always)]
pub fn evaluate(
    generator: &mut Generator,
    (number, operation): (usize, Operation),
    raw: &[u8],
    kind: Kind<'_>,
    at: Instant,
) -> Response {
    if operation == Operation::Scan {
        generator.set_cursor(next_cursor(raw));
    }
    let mut response = Response::from_reply(operation, None, kind, at);
    if let Some(fault) = generator.check(number, raw, kind, at) {
        response.verdict = Verdict::Error(fault.label().into());
    }
    response
}

/// The cursor in a `SCAN` reply, or 0 if there is none.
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
