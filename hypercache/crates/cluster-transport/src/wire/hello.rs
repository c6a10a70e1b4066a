//! The handshake on a new connection between nodes.
//!
//! Each node sends its identity, its cluster and a random nonce. Each then proves that it has the cluster key with a
//! MAC over both messages. The key is never revealed, and a handshake cannot be replayed.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::NodeId;
use crate::claim::Claim;
use crate::identity::ClusterId;
use crate::peers::Lane;
use crate::secret::{Key, PROOF_BYTES};
use crate::wire::stream::FramedStream;

/// The versions of the node protocol that this build speaks. A connection uses the highest one that both ends offer.
///
/// A new version is for changes to the framing. New request kinds and Raft entries need a feature level instead.
pub const PROTOCOLS: RangeInclusive<u32> = 5..=5;
/// What the operator has to do if a node is too old for a rolling upgrade.
pub const UPGRADE_STEP: &str = "stop all nodes, and start them with the newest release";

/// The handshake timeout.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// The frame size limit before the peer is authenticated.
const BYTES_MAX: usize = 4096;
/// A peer's reason for a refusal is truncated to this length.
const REASON_CHARS_MAX: usize = 300;

/// The end of the refusal text for a peer that has this node's ID.
const DUPLICATE: &str = "one data directory is a copy of the other";
/// The refusal of a connection from this very process.
pub const SELF: &str = "the node has reached itself";

const CALLER: &[u8] = b"caller";
const LISTENER: &[u8] = b"door";

/// The first handshake message of each node. That of every release must parse, so that its refusal can say why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The lowest protocol version offered.
    pub protocol: u32,
    /// The highest protocol version offered. The oldest releases omit it.
    pub protocol_max: Option<u32>,
    /// The HyperCache version, for error messages.
    pub version: String,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster that the node has joined, if any.
    pub belongs_to: Option<ClusterId>,
    pub node: NodeId,
    pub name: String,
    /// Random for each connection.
    pub nonce: [u64; 2],
    /// The node that the caller intends to reach.
    pub to: Option<NodeId>,
    /// The lane that the caller opens the connection for.
    pub lane: Option<Lane>,
    /// The node's claim.
    pub claim: Option<Claim>,
    /// Always true. Without it, a node of 0.5.0 proves only its oldest secret.
    #[serde(default)]
    pub takes_two_proofs: bool,
}

/// A handshake message.
#[derive(Debug, Serialize, Deserialize)]
enum HandshakeMessage {
    Hello(Box<Introduction>),
    Proof(Vec<u8>),
    Welcome,
    Refused(String),
    /// The listener is another process with the caller's ID. Sent only to a caller that has a claim.
    Duplicate,
}

/// Why a handshake failed.
#[derive(Debug, Error)]
pub enum HelloError {
    #[error("{0}")]
    Connection(#[from] io::Error),
    /// This node refuses the other.
    #[error("{0}")]
    Refuses(String),
    /// The other node refuses this one.
    #[error("the peer rejected this node: {0}")]
    Refused(String),
    #[error("both nodes have the same ID: {}", DUPLICATE)]
    Duplicate,
}

impl Introduction {
    fn protocols(&self) -> RangeInclusive<u32> {
        self.protocol..=self.protocol_max.unwrap_or(self.protocol)
    }

    /// The highest protocol version that both nodes offer.
    fn negotiate(&self, other: &Self) -> Option<u32> {
        let (mine, theirs) = (self.protocols(), other.protocols());
        let highest = *mine.end().min(theirs.end());
        (mine.contains(&highest) && theirs.contains(&highest)).then_some(highest)
    }

    fn process(&self) -> Option<u64> {
        self.claim.as_ref().map(|claim| claim.process)
    }

    /// Checks that the peer is compatible and belongs to the same cluster.
    fn check_peer(&self, other: &Self) -> Result<(), String> {
        if self.negotiate(other).is_none() {
            let offer = |node: &Self| match node.protocols().into_inner() {
                (lowest, highest) if lowest == highest => format!("version {lowest}"),
                (lowest, highest) => format!("versions {lowest} to {highest}"),
            };
            let step = if *other.protocols().end() < self.protocol {
                format!("; {UPGRADE_STEP}")
            } else {
                String::new()
            };
            // The peer logs this text too, so it names the nodes.
            return Err(format!(
                "cluster protocol mismatch: {} uses {} (HyperCache {}), and {} uses {} (HyperCache {}){step}",
                other.name,
                offer(other),
                other.version,
                self.name,
                offer(self),
                self.version
            ));
        }
        if other.cluster != self.cluster {
            return Err(format!(
                "cluster name mismatch: the peer has {:?} and this node has {:?}",
                other.cluster, self.cluster
            ));
        }
        if other.node == self.node {
            if self.process().is_some() && self.process() == other.process() {
                return Err(SELF.to_owned());
            }
            return Err(format!("both nodes have ID {}: {DUPLICATE}", self.node));
        }
        match (self.belongs_to, other.belongs_to) {
            (Some(mine), Some(theirs)) if mine != theirs => Err(format!(
                "cluster ID mismatch: the peer belongs to {theirs} and this node to {mine}, although the \
                 cluster names match"
            )),
            _ => Ok(()),
        }
    }
}

/// Runs the caller's side of the handshake, and returns the peer's introduction.
pub async fn call(
    stream: &mut FramedStream,
    me: &Introduction,
    key: &Key,
) -> Result<Introduction, HelloError> {
    let mine = send(stream, &HandshakeMessage::Hello(Box::new(me.clone()))).await?;
    let (theirs, message) = receive(stream).await?;
    let HandshakeMessage::Hello(other) = message else { return Err(unexpected(message)) };
    if let Err(reason) = me.check_peer(&other).and_then(|()| stream.certifies(&other.name)) {
        return refuse(stream, reason).await;
    }
    let message = receive(stream).await?.1;
    let HandshakeMessage::Proof(proof) = message else { return Err(unexpected(message)) };
    if !verify(key, LISTENER, &[&mine, &theirs], &proof) {
        return refuse(stream, format!("{} has a different cluster secret", other.name)).await;
    }
    send(stream, &HandshakeMessage::Proof(prove(key, CALLER, &[&mine, &theirs]))).await?;
    match receive(stream).await?.1 {
        HandshakeMessage::Welcome => Ok(*other),
        message => Err(unexpected(message)),
    }
}

/// Runs the listener's side of the handshake, and returns the peer's introduction. `admit` makes the final decision on
/// a peer that has proved the secret.
pub async fn answer(
    stream: &mut FramedStream,
    me: &Introduction,
    key: &Key,
    admit: impl FnOnce(&Introduction) -> Result<(), String>,
) -> Result<Introduction, HelloError> {
    let (theirs, message) = receive(stream).await?;
    let HandshakeMessage::Hello(other) = message else { return Err(unexpected(message)) };
    let is_other_process = other.process().is_some() && other.process() != me.process();
    if is_other_process && other.node == me.node && other.cluster == me.cluster {
        send(stream, &HandshakeMessage::Duplicate).await?;
        return Err(HelloError::Duplicate);
    }
    if let Err(reason) = me.check_peer(&other).and_then(|()| stream.certifies(&other.name)) {
        return refuse(stream, reason).await;
    }
    if other.to.is_some_and(|to| to != me.node) {
        let reason =
            format!("the connection reached node {} ({}) instead of the intended node", me.node, me.name);
        return refuse(stream, reason).await;
    }
    let mine = send(stream, &HandshakeMessage::Hello(Box::new(me.clone()))).await?;
    send(stream, &HandshakeMessage::Proof(prove(key, LISTENER, &[&theirs, &mine]))).await?;
    let message = receive(stream).await?.1;
    let HandshakeMessage::Proof(proof) = message else { return Err(unexpected(message)) };
    if !verify(key, CALLER, &[&theirs, &mine], &proof) {
        return refuse(stream, format!("{} has a different cluster secret", other.name)).await;
    }
    if let Err(reason) = admit(&other) {
        return refuse(stream, reason).await;
    }
    send(stream, &HandshakeMessage::Welcome).await?;
    Ok(*other)
}

/// Proves each of this node's secrets.
fn prove(key: &Key, purpose: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    key.each().flat_map(|key| key.prove(purpose, parts)).collect()
}

/// Whether the nodes have a secret in common.
fn verify(key: &Key, purpose: &[u8], parts: &[&[u8]], proofs: &[u8]) -> bool {
    proofs.chunks(PROOF_BYTES).take(2).any(|proof| key.each().any(|key| key.verify(purpose, parts, proof)))
}

async fn send(stream: &mut FramedStream, message: &HandshakeMessage) -> Result<Vec<u8>, HelloError> {
    let bytes = serde_json::to_vec(message).map_err(io::Error::other)?;
    stream.send(&bytes).await?;
    Ok(bytes)
}

async fn receive(stream: &mut FramedStream) -> Result<(Bytes, HandshakeMessage), HelloError> {
    let bytes = stream.receive(BYTES_MAX).await?;
    let message = serde_json::from_slice(&bytes);
    message
        .map(|message| (bytes, message))
        .map_err(|_| HelloError::Refuses("malformed handshake message".to_owned()))
}

async fn refuse(stream: &mut FramedStream, reason: String) -> Result<Introduction, HelloError> {
    // Send the reason, if the peer is still connected.
    drop(send(stream, &HandshakeMessage::Refused(reason.clone())).await);
    Err(HelloError::Refuses(reason))
}

fn unexpected(message: HandshakeMessage) -> HelloError {
    match message {
        HandshakeMessage::Refused(reason) => {
            let shown = reason.chars().filter(|c| !c.is_control()).take(REASON_CHARS_MAX).collect();
            HelloError::Refused(shown)
        }
        HandshakeMessage::Duplicate => HelloError::Duplicate,
        HandshakeMessage::Hello(_) | HandshakeMessage::Proof(_) | HandshakeMessage::Welcome => {
            HelloError::Refuses("unexpected handshake message".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config::Secret;
    use hypercache_tls::nodes::NodeStream;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    fn introduction(node: u32) -> Introduction {
        Introduction {
            protocol: *PROTOCOLS.start(),
            protocol_max: Some(*PROTOCOLS.end()),
            version: "1".to_owned(),
            cluster: "shop".to_owned(),
            belongs_to: None,
            node: NodeId(node),
            name: format!("node-{node}"),
            nonce: [1, node.into()],
            to: None,
            lane: None,
            claim: None,
            takes_two_proofs: true,
        }
    }

    fn key(secret: &str) -> Key {
        Key::new("shop", Some(&Secret(secret.to_owned())))
    }

    type Met = Result<Introduction, HelloError>;

    fn framed(stream: TcpStream) -> FramedStream {
        FramedStream::new(NodeStream::Plain(Box::new(stream)))
    }

    async fn handshake(caller: (Introduction, Key), server: (Introduction, Key)) -> (Met, Met) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connecting = TcpStream::connect(listener.local_addr().unwrap());
        let (connected, accepted) = tokio::join!(connecting, listener.accept());
        let (mut connected, mut accepted) = (framed(connected.unwrap()), framed(accepted.unwrap().0));
        tokio::join!(
            call(&mut connected, &caller.0, &caller.1),
            answer(&mut accepted, &server.0, &server.1, |_| Ok(()))
        )
    }

    #[tokio::test]
    async fn the_handshake_succeeds_with_the_same_secret() {
        let (one, two) =
            (introduction(1), Introduction { belongs_to: Some(ClusterId(5)), ..introduction(2) });
        let (met, answered) = handshake((one.clone(), key("s")), (two.clone(), key("s"))).await;
        assert_eq!((met.unwrap(), answered.unwrap()), (two, one));
    }

    #[tokio::test]
    async fn one_common_secret_is_enough() {
        let two = |new: &str, old: &str| key(new).with_previous("shop", Some(&Secret(old.to_owned())));
        for (other, is_common) in [
            (key("old"), true),
            (key("new"), true),
            (two("newer", "new"), true),
            (two("other", "older"), false),
        ] {
            let one = (introduction(1), two("new", "old"));
            let other = (introduction(2), other);
            for (caller, listener) in [(one.clone(), other.clone()), (other, one)] {
                let (met, answered) = handshake(caller, listener).await;
                assert_eq!([met.is_ok(), answered.is_ok()], [is_common; 2]);
            }
        }
    }

    #[tokio::test]
    async fn nodes_use_the_highest_version_that_both_offer() {
        for (one, two, expected) in [
            ((4, Some(6)), (5, Some(9)), Some(6)),
            ((4, Some(6)), (4, None), Some(4)),
            ((4, Some(5)), (6, Some(7)), None),
            ((4, Some(6)), (5, Some(3)), None),
        ] {
            let [one, two] = [(1, one), (2, two)].map(|(node, (protocol, protocol_max))| Introduction {
                protocol,
                protocol_max,
                ..introduction(node)
            });
            assert_eq!([one.negotiate(&two), two.negotiate(&one)], [expected; 2]);
            let (met, answered) = handshake((one, key("s")), (two, key("s"))).await;
            assert_eq!([met.is_ok(), answered.is_ok()], [expected.is_some(); 2]);
        }
    }

    #[tokio::test]
    async fn the_previous_release_is_accepted() {
        let previous = Introduction { protocol: 4, protocol_max: Some(5), ..introduction(2) };
        let (met, answered) = handshake((previous, key("s")), (introduction(1), key("s"))).await;
        assert!(met.is_ok() && answered.is_ok());
    }

    #[tokio::test]
    async fn both_ends_get_the_upgrade_step_when_an_older_release_calls() {
        let first_release = serde_json::json!({
            "protocol": 4, "version": "0.1.0", "cluster": "shop", "belongs_to": null, "node": 2,
            "name": "node-2", "nonce": [1, 2], "to": null, "lane": null,
        });
        let first_release = serde_json::from_value(first_release).unwrap();
        let fourth = Introduction {
            protocol: 4,
            protocol_max: Some(4),
            version: "0.4.0".to_owned(),
            ..introduction(2)
        };
        for older in [first_release, fourth] {
            let expected = format!(
                "cluster protocol mismatch: node-2 uses version 4 (HyperCache {}), and node-1 uses version 5 (HyperCache 1); \
                 {UPGRADE_STEP}",
                older.version
            );
            let (met, answered) = handshake((older, key("s")), (introduction(1), key("s"))).await;
            assert_eq!(met.unwrap_err().to_string(), format!("the peer rejected this node: {expected}"));
            assert_eq!(answered.unwrap_err().to_string(), expected);
        }
    }

    #[tokio::test]
    async fn an_incompatible_peer_is_refused_with_the_reason() {
        let one = || Introduction { belongs_to: Some(ClusterId(1)), ..introduction(1) };
        for (two, secret, reason) in [
            (introduction(2), "another", "has a different cluster secret"),
            (
                Introduction { cluster: "pages".to_owned(), ..introduction(2) },
                "s",
                "cluster name mismatch: the peer has \"pages\"",
            ),
            (
                Introduction { protocol: 9, protocol_max: None, ..introduction(2) },
                "s",
                "node-2 uses version 9",
            ),
            (
                Introduction { belongs_to: Some(ClusterId(2)), ..introduction(2) },
                "s",
                "the peer belongs to 0000000000000002",
            ),
            (introduction(1), "s", "both nodes have ID 1"),
            (Introduction { to: Some(NodeId(7)), ..introduction(2) }, "s", "instead of the intended node"),
        ] {
            let (met, answered) = handshake((two, key(secret)), (one(), key("s"))).await;
            let (met, answered) = (met.unwrap_err().to_string(), answered.unwrap_err().to_string());
            // The caller detects a wrong secret, and the listener detects everything else.
            assert!(met.contains(reason) || answered.contains(reason), "{met} | {answered}");
            assert!(
                met.contains("rejected this node") || answered.contains("rejected this node"),
                "{met} | {answered}"
            );
        }
    }

    #[tokio::test]
    async fn another_protocol_is_rejected() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for junk in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"\x02\0\0\0{}", b"\xff\xff\xff\x0fabc"] {
            let mut outsider = TcpStream::connect(address).await.unwrap();
            tokio::io::AsyncWriteExt::write_all(&mut outsider, junk).await.unwrap();
            drop(outsider);
            let mut accepted = framed(listener.accept().await.unwrap().0);
            assert!(answer(&mut accepted, &introduction(1), &key("s"), |_| Ok(())).await.is_err());
        }
    }
}
