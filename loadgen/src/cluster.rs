//! A Redis Cluster client: routes each request by hash slot, and follows `MOVED` and `ASK` redirects.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hypercache_resp::frame::{Frame, Kind};
use hypercache_resp::slot::slot_of;
use parking_lot::Mutex;

use crate::client::{LinkError, RespConnection};
use crate::link::{Exchange, evaluate};
use crate::operation::Operation;
use crate::plan::ClientOptions;
use crate::request::{Generator, write_command};
use crate::response::Response;
use crate::slots::{Address, SlotMap, address};
use crate::trace::Trace;

const REDIRECTS_MAX: usize = 5;

/// The minimum interval between slot map refreshes.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// How long a node may take to return the slot map before the next node is tried.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);

/// One client, with a connection to each node that it has used.
#[derive(Debug)]
pub struct ClusterClient {
    options: ClientOptions,
    /// The node that supplied the slot map. It receives the commands without a key.
    home: Address,
    map: SlotMap,
    connections: BTreeMap<Address, RespConnection>,
    /// Set by a `MOVED` redirect or a failed connection.
    stale: bool,
    refreshed_at: Instant,
    /// Requests of the current pipeline that got no reply.
    lost: u64,
}

#[derive(Debug, Clone)]
struct RoutedRequest {
    /// The index in the pipeline.
    number: usize,
    /// The range in the output buffer.
    bytes: Range<usize>,
    node: Address,
    /// Whether `ASKING` must precede the request.
    asking: bool,
}

/// Collects the replies of all nodes in one round of requests.
struct Round<'g> {
    generator: &'g mut Generator,
    operations: &'g [Operation],
    responses: &'g mut [Option<Response>],
    redirected: Vec<RoutedRequest>,
    moved: bool,
}

impl ClusterClient {
    /// Connects to one node and fetches the slot map.
    pub async fn open(target: &str, options: &ClientOptions, deadline: Instant) -> Result<Self, LinkError> {
        let mut connection = RespConnection::open(target, options, deadline).await?;
        let map = fetch_map(&mut connection, target, deadline).await?;
        let (options, home) = (options.clone(), Address::from(target));
        let connections = BTreeMap::from([(home.clone(), connection)]);
        Ok(Self { options, home, map, connections, stale: false, refreshed_at: Instant::now(), lost: 0 })
    }

    /// Routes each request of the pipeline and collects the responses. A request without a reply counts as failed.
    ///
    /// Returns an error only if no node is reachable.
    pub async fn send_pipeline(
        &mut self,
        exchange: &mut Exchange,
        generator: &mut Generator,
        deadline: Instant,
    ) -> Result<(), LinkError> {
        if self.stale && self.refreshed_at.elapsed() >= REFRESH_INTERVAL {
            self.refresh(deadline).await?;
        }
        self.lost = 0;
        let out = &mut exchange.out;
        let mut requests: Vec<RoutedRequest> = Vec::with_capacity(exchange.operations.len());
        for (number, operation) in exchange.operations.iter().enumerate() {
            let start = out.len();
            generator.write_resp(*operation, out);
            let key = operation.key_position().and_then(|position| argument(&out[start..], position));
            let node = key.map_or(&self.home, |key| self.owner(key)).clone();
            requests.push(RoutedRequest { number, bytes: start..out.len(), node, asking: false });
        }
        let mut responses = vec![None; requests.len()];
        for _ in 0..=REDIRECTS_MAX {
            if requests.is_empty() {
                break;
            }
            let round = Round {
                generator: &mut *generator,
                operations: &exchange.operations,
                responses: &mut responses,
                redirected: Vec::new(),
                moved: false,
            };
            requests = self.deliver(requests, out, exchange.trace, round, deadline).await;
        }
        for (operation, response) in exchange.operations.iter().zip(responses) {
            let lost = || Response::failed(*operation, "REDIRECTS", Instant::now());
            exchange.responses.push(response.unwrap_or_else(lost));
        }
        exchange.unanswered = self.lost;
        exchange.sent = out.len() as u64;
        exchange.received = self.connections.values_mut().map(RespConnection::take_received).sum();
        if self.connections.is_empty() { Err(LinkError::Closed) } else { Ok(()) }
    }

    /// Sends the requests to their nodes concurrently. Returns those that were redirected.
    async fn deliver(
        &mut self,
        mut requests: Vec<RoutedRequest>,
        bytes: &[u8],
        trace: Option<Trace>,
        round: Round<'_>,
        deadline: Instant,
    ) -> Vec<RoutedRequest> {
        // The sort is stable, so each node gets its requests in order.
        requests.sort_by(|one, other| one.node.cmp(&other.node));
        let by_node = requests.chunk_by(|one, other| one.node == other.node);
        let round = Mutex::new(round);
        let deliveries = by_node.clone().map(|requests| {
            let node = &requests[0].node;
            let connection = self.connections.remove(node);
            let (options, round) = (&self.options, &round);
            async move {
                let mut connection = match connection {
                    Some(connection) => connection,
                    None => RespConnection::open(node, options, deadline).await?,
                };
                send_to_node(&mut connection, requests, bytes, trace, round, deadline).await?;
                Ok::<_, LinkError>(connection)
            }
        });
        let delivered = join_all(deliveries).await;
        let Round { operations, responses, redirected, moved, .. } = round.into_inner();
        self.stale |= moved;
        for (requests, connection) in by_node.zip(delivered) {
            let error = match connection {
                Ok(connection) => {
                    self.connections.insert(requests[0].node.clone(), connection);
                    continue;
                }
                Err(error) => error,
            };
            // The node's slots may fail over soon.
            self.stale = true;
            for &RoutedRequest { number, .. } in requests {
                if responses[number].is_none() && redirected.iter().all(|request| request.number != number) {
                    responses[number] =
                        Some(Response::failed(operations[number], error.label(), Instant::now()));
                    self.lost += 1;
                }
            }
        }
        redirected
    }

    /// The address of the node that owns a key.
    pub fn owner(&self, key: &[u8]) -> &Address {
        self.map.node(slot_of(key)).unwrap_or(&self.home)
    }

    /// Tries each node in turn until one returns the slot map.
    async fn refresh(&mut self, deadline: Instant) -> Result<(), LinkError> {
        self.refreshed_at = Instant::now();
        let mut nodes: Vec<Address> = self.map.nodes().cloned().collect();
        nodes.push(self.home.clone());
        nodes.sort_unstable();
        nodes.dedup();
        // Try connected nodes first.
        nodes.sort_by_key(|node| !self.connections.contains_key(node));
        let mut failure = LinkError::Closed;
        for node in nodes {
            let node_deadline = deadline.min(Instant::now() + REFRESH_TIMEOUT);
            let fetch = async {
                let mut connection = match self.connections.remove(&node) {
                    Some(connection) => connection,
                    None => RespConnection::open(&node, &self.options, node_deadline).await?,
                };
                fetch_map(&mut connection, &node, node_deadline).await.map(|map| (map, connection))
            };
            match fetch.await {
                Ok((map, connection)) => {
                    (self.map, self.stale) = (map, false);
                    self.connections.insert(node.clone(), connection);
                    self.home = node;
                    return Ok(());
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

async fn fetch_map(
    connection: &mut RespConnection,
    node: &str,
    deadline: Instant,
) -> Result<SlotMap, LinkError> {
    let reply = connection.query(&[b"CLUSTER", b"SLOTS"], deadline).await?;
    SlotMap::read(&reply, node).ok_or_else(|| LinkError::Refused {
        command: "CLUSTER SLOTS",
        reply: match reply {
            Frame::Error(text) => String::from_utf8_lossy(&text).into_owned(),
            _ => "the reply lists no slots".to_owned(),
        },
    })
}

/// Sends requests to one node and records the replies in `round`.
async fn send_to_node(
    connection: &mut RespConnection,
    requests: &[RoutedRequest],
    bytes: &[u8],
    trace: Option<Trace>,
    round: &Mutex<Round<'_>>,
    deadline: Instant,
) -> Result<(), LinkError> {
    let mut out = Vec::with_capacity(requests.iter().map(|request| request.bytes.len()).sum());
    let ahead = connection.write_trace(trace, &mut out);
    // The request for each reply. `None` stands for `ASKING`.
    let mut expected: Vec<Option<&RoutedRequest>> = Vec::with_capacity(requests.len());
    for request in requests {
        if request.asking {
            write_command(&mut out, &[b"ASKING"]);
            expected.push(None);
        }
        out.extend_from_slice(&bytes[request.bytes.clone()]);
        expected.push(Some(request));
    }
    let on_reply = |reply: usize, raw: &[u8], kind: Kind<'_>, at| {
        if let Some(request) = expected[reply] {
            round.lock().take(request, raw, kind, at);
        }
    };
    connection.exchange_traced(&out, (ahead, expected.len()), deadline, on_reply).await
}

impl Round<'_> {
    fn take(&mut self, request: &RoutedRequest, raw: &[u8], kind: Kind<'_>, at: Instant) {
        if let Kind::Error(b"MOVED" | b"ASK") = kind
            && let Some(node) = redirect_target(raw, &request.node)
        {
            let asking = kind == Kind::Error(b"ASK");
            self.moved |= !asking;
            self.redirected.push(RoutedRequest { node: node.into(), asking, ..request.clone() });
            return;
        }
        let indexed = (request.number, self.operations[request.number]);
        self.responses[request.number] = Some(evaluate(self.generator, indexed, raw, kind, at));
    }
}

/// Parses the address in `-MOVED 3999 127.0.0.1:6381`.
fn redirect_target(raw: &[u8], source: &str) -> Option<String> {
    let (host, port) = std::str::from_utf8(raw).ok()?.split_ascii_whitespace().nth(2)?.rsplit_once(':')?;
    Some(address(host, port, source))
}

/// Returns an argument of a RESP-encoded command. Position 0 is the command name.
fn argument(command: &[u8], position: usize) -> Option<&[u8]> {
    let line = |rest: &[u8]| rest.iter().position(|byte| *byte == b'\r');
    let mut rest = &command[line(command)? + 2..];
    for skipped in 0..=position {
        let end = line(rest)?;
        let length: usize = std::str::from_utf8(rest.get(1..end)?).ok()?.parse().ok()?;
        let begin = end + 2;
        if skipped == position {
            return rest.get(begin..begin + length);
        }
        rest = rest.get(begin + length + 2..)?;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_in_commands() {
        let mut command = Vec::new();
        write_command(&mut command, &[b"EVAL", b"return 1\r\n", b"1", b"", b"x"]);
        let found = [0, 1, 3, 4, 5].map(|position| argument(&command, position));
        let expected: [Option<&[u8]>; 5] =
            [Some(b"EVAL"), Some(b"return 1\r\n"), Some(b""), Some(b"x"), None];
        assert_eq!(found, expected);
    }

    #[test]
    fn redirections_name_a_node() {
        assert_eq!(redirect_target(b"-MOVED 1 b:7\r\n", "a:1"), Some("b:7".to_owned()));
        assert_eq!(redirect_target(b"-ASK 1 :7\r\n", "a:1"), Some("a:7".to_owned()));
        assert_eq!(redirect_target(b"-MOVED\r\n", "a:1"), None);
    }
}
