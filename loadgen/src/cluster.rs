//! A client of a Redis Cluster: it asks the node that has the key, and follows when that says that another one has it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use std::time::Instant;

use futures_util::future::join_all;
use hypercache_protocol::resp::frame::Frame;
use hypercache_protocol::resp::frame::Kind;
use parking_lot::Mutex;

use crate::answer::Answer;
use crate::client::LinkError;
use crate::client::RespConnection;
use crate::link::Exchange;
use crate::link::judge;
use crate::operation::Operation;
use crate::plan::Admission;
use crate::request::Generator;
use crate::request::write_command;
use crate::slots::Address;
use crate::slots::SlotMap;
use crate::slots::address;
use crate::slots::slot_of;
use crate::trace::Trace;

/// How often a request is sent on.
const REDIRECTS_MAX: usize = 5;

/// Time between two questions for the map.
const MAP_PAUSE: Duration = Duration::from_millis(100);

/// What a node may take to tell the map before another one is asked.
const MAP_PATIENCE: Duration = Duration::from_millis(500);

/// One client, with a connection to each node that it has asked for something.
#[derive(Debug)]
pub struct ClusterClient {
    admission: Admission,
    /// The node that was asked first; it gets what concerns no key.
    home: Address,
    map: SlotMap,
    connections: BTreeMap<Address, RespConnection>,
    /// Whether a node has said or shown that the map is old.
    stale: bool,
    asked: Instant,
    /// Requests of the group that got no answer.
    lost: u64,
}

/// A request on its way.
#[derive(Debug, Clone)]
struct Letter {
    /// Position in its group.
    number: usize,
    /// Where its bytes are.
    bytes: Range<usize>,
    node: Address,
    /// Whether the node has to be told that the slot is on its way there.
    asking: bool,
}

/// What all nodes' replies of one round go into.
struct Round<'g> {
    generator: &'g mut Generator,
    operations: &'g [Operation],
    answers: &'g mut [Option<Answer>],
    redirected: Vec<Letter>,
    moved: bool,
}

impl ClusterClient {
    /// Connects to one node and asks it for the map.
    ///
    /// # Errors
    /// When it cannot be reached by `deadline`, refuses, or is in no cluster.
    pub async fn open(target: &str, admission: &Admission, deadline: Instant) -> Result<Self, LinkError> {
        let mut connection = RespConnection::open(target, admission, deadline).await?;
        let map = ask_map(&mut connection, target, deadline).await?;
        let (admission, home) = (admission.clone(), Address::from(target));
        let connections = BTreeMap::from([(home.clone(), connection)]);
        Ok(Self { admission, home, map, connections, stale: false, asked: Instant::now(), lost: 0 })
    }

    /// Sends each request of the group to the node that has its key, and collects the answers; what a node does not answer counts as
    /// failed.
    ///
    /// # Errors
    /// When no node can be reached any more.
    pub async fn carry(
        &mut self,
        exchange: &mut Exchange,
        generator: &mut Generator,
        deadline: Instant,
    ) -> Result<(), LinkError> {
        if self.stale && self.asked.elapsed() >= MAP_PAUSE {
            self.refresh(deadline).await?;
        }
        self.lost = 0;
        let out = &mut exchange.out;
        let mut letters: Vec<Letter> = Vec::with_capacity(exchange.operations.len());
        for (number, operation) in exchange.operations.iter().enumerate() {
            let start = out.len();
            generator.write_resp(*operation, out);
            let key = operation.key_position().and_then(|position| argument(&out[start..], position));
            let node = key.and_then(|key| self.map.node(slot_of(key))).unwrap_or(&self.home).clone();
            letters.push(Letter { number, bytes: start..out.len(), node, asking: false });
        }
        let mut answers = vec![None; letters.len()];
        for _ in 0..=REDIRECTS_MAX {
            if letters.is_empty() {
                break;
            }
            let round = Round {
                generator: &mut *generator,
                operations: &exchange.operations,
                answers: &mut answers,
                redirected: Vec::new(),
                moved: false,
            };
            letters = self.deliver(letters, out, exchange.trace, round, deadline).await;
        }
        for (operation, answer) in exchange.operations.iter().zip(answers) {
            let lost = || Answer::failed(*operation, "REDIRECTS", Instant::now());
            exchange.answers.push(answer.unwrap_or_else(lost));
        }
        exchange.unanswered = self.lost;
        exchange.sent = out.len() as u64;
        exchange.received = self.connections.values_mut().map(RespConnection::take_received).sum();
        if self.connections.is_empty() { Err(LinkError::Closed) } else { Ok(()) }
    }

    /// Sends letters to all their nodes at the same time; gives those that have to go elsewhere.
    async fn deliver(
        &mut self,
        mut letters: Vec<Letter>,
        bytes: &[u8],
        trace: Option<Trace>,
        round: Round<'_>,
        deadline: Instant,
    ) -> Vec<Letter> {
        // Those for one node keep their order.
        letters.sort_by(|one, other| one.node.cmp(&other.node));
        let by_node = letters.chunk_by(|one, other| one.node == other.node);
        let round = Mutex::new(round);
        let deliveries = by_node.clone().map(|letters| {
            let node = &letters[0].node;
            let connection = self.connections.remove(node);
            let (admission, round) = (&self.admission, &round);
            async move {
                let mut connection = match connection {
                    Some(connection) => connection,
                    None => RespConnection::open(node, admission, deadline).await?,
                };
                hand_over(&mut connection, letters, bytes, trace, round, deadline).await?;
                Ok::<_, LinkError>(connection)
            }
        });
        let delivered = join_all(deliveries).await;
        let Round { operations, answers, redirected, moved, .. } = round.into_inner();
        self.stale |= moved;
        for (letters, connection) in by_node.zip(delivered) {
            let error = match connection {
                Ok(connection) => {
                    self.connections.insert(letters[0].node.clone(), connection);
                    continue;
                }
                Err(error) => error,
            };
            // Somebody else may have its slots soon.
            self.stale = true;
            for &Letter { number, .. } in letters {
                if answers[number].is_none() && redirected.iter().all(|letter| letter.number != number) {
                    answers[number] = Some(Answer::failed(operations[number], error.label(), Instant::now()));
                    self.lost += 1;
                }
            }
        }
        redirected
    }

    /// Sends one command to the node that has the key, which is its first argument, and insists on an answer that is not an error.
    ///
    /// # Errors
    /// When there is no answer, or an error.
    pub async fn require(
        &mut self,
        command: &'static str,
        arguments: &[&[u8]],
        deadline: Instant,
    ) -> Result<(), LinkError> {
        let node = self.map.node(slot_of(arguments[1])).unwrap_or(&self.home);
        let mut connection = RespConnection::open(node, &self.admission, deadline).await?;
        connection.require(command, arguments, deadline).await
    }

    /// Asks one node after the other for the map, until one tells it.
    async fn refresh(&mut self, deadline: Instant) -> Result<(), LinkError> {
        self.asked = Instant::now();
        let mut nodes: Vec<Address> = self.map.nodes().cloned().collect();
        nodes.push(self.home.clone());
        nodes.sort_unstable();
        nodes.dedup();
        // Those that have answered before come first.
        nodes.sort_by_key(|node| !self.connections.contains_key(node));
        let mut failure = LinkError::Closed;
        for node in nodes {
            let by = deadline.min(Instant::now() + MAP_PATIENCE);
            let connection = match self.connections.remove(&node) {
                Some(connection) => Ok(connection),
                None => RespConnection::open(&node, &self.admission, by).await,
            };
            let told = match connection {
                Ok(mut connection) => ask_map(&mut connection, &node, by).await.map(|map| (map, connection)),
                Err(error) => Err(error),
            };
            match told {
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

async fn ask_map(
    connection: &mut RespConnection,
    node: &str,
    deadline: Instant,
) -> Result<SlotMap, LinkError> {
    let reply = connection.ask(&[b"CLUSTER", b"SLOTS"], deadline).await?;
    SlotMap::read(&reply, node).ok_or_else(|| LinkError::Refused {
        command: "CLUSTER SLOTS",
        reply: match reply {
            Frame::Error(text) => String::from_utf8_lossy(&text).into_owned(),
            _ => "the reply lists no slots".to_owned(),
        },
    })
}

/// Sends letters to one node, and puts the replies into the round.
async fn hand_over(
    connection: &mut RespConnection,
    letters: &[Letter],
    bytes: &[u8],
    trace: Option<Trace>,
    round: &Mutex<Round<'_>>,
    deadline: Instant,
) -> Result<(), LinkError> {
    let mut out = Vec::with_capacity(letters.iter().map(|letter| letter.bytes.len()).sum());
    // What the replies answer; none is for what goes ahead of a request.
    let mut expected: Vec<Option<&Letter>> = Vec::with_capacity(letters.len() + 1);
    let trace = trace.filter(|_| connection.takes_traces);
    if let Some(trace) = trace {
        write_command(&mut out, &[b"CLIENT", b"TRACECONTEXT", trace.parent().as_bytes()]);
        expected.push(None);
    }
    for letter in letters {
        if letter.asking {
            write_command(&mut out, &[b"ASKING"]);
            expected.push(None);
        }
        out.extend_from_slice(&bytes[letter.bytes.clone()]);
        expected.push(Some(letter));
    }
    let mut refused = false;
    let exchanged =
        connection.exchange(&out, expected.len(), deadline, |reply, raw, kind, at| match expected[reply] {
            Some(letter) => round.lock().take(letter, raw, kind, at),
            None => refused |= reply == 0 && trace.is_some() && matches!(kind, Kind::Error(_)),
        });
    exchanged.await?;
    connection.takes_traces &= !refused;
    Ok(())
}

impl Round<'_> {
    fn take(&mut self, letter: &Letter, raw: &[u8], kind: Kind<'_>, at: Instant) {
        if let Kind::Error(b"MOVED" | b"ASK") = kind
            && let Some(node) = elsewhere(raw, &letter.node)
        {
            let asking = kind == Kind::Error(b"ASK");
            self.moved |= !asking;
            self.redirected.push(Letter { node: node.into(), asking, ..letter.clone() });
            return;
        }
        let request = (letter.number, self.operations[letter.number]);
        self.answers[letter.number] = Some(judge(self.generator, request, raw, kind, at));
    }
}

/// The address in `-MOVED 3999 127.0.0.1:6381`.
fn elsewhere(raw: &[u8], asked: &str) -> Option<String> {
    let (host, port) = std::str::from_utf8(raw).ok()?.split_ascii_whitespace().nth(2)?.rsplit_once(':')?;
    Some(address(host, port, asked))
}

/// An argument of a command as it is sent; 0 is its name.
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
        assert_eq!(elsewhere(b"-MOVED 1 b:7\r\n", "a:1"), Some("b:7".to_owned()));
        assert_eq!(elsewhere(b"-ASK 1 :7\r\n", "a:1"), Some("a:7".to_owned()));
        assert_eq!(elsewhere(b"-MOVED\r\n", "a:1"), None);
    }
}
