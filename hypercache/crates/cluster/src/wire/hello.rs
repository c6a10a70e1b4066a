//! How two nodes get to know each other on a new connection: who they are, which cluster they mean, and that both know its secret.
//!
//! Each tells who it is with a number that it has drawn for this connection. Then each proves that it knows the key of the cluster, over
//! what both have told. So nobody learns the key, and what was said once is of no use a second time.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use serde::Serialize;
use thiserror::Error;

use crate::NodeId;
use crate::identity::ClusterId;
use crate::peers::Lane;
use crate::secret::Key;
use crate::wire::stream::FramedStream;

/// The versions of the node protocol that this build speaks. A connection uses the highest one that both ends offer.
///
/// A new version is for changes to the framing. New request kinds and Raft entries need a feature level instead.
pub const PROTOCOLS: RangeInclusive<u32> = 4..=4;

/// How long all of it may take.
pub const HELLO_TIME: Duration = Duration::from_secs(3);

/// Longest frame that is taken from somebody who has not proved anything.
const BYTES_MAX: usize = 4096;
/// Longest reason for a refusal that is believed.
const REASON_CHARS_MAX: usize = 300;

const CALLER: &[u8] = b"caller";
const DOOR: &[u8] = b"door";

/// Who a node is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The lowest protocol version offered. Builds that do not negotiate require it to equal theirs.
    pub protocol: u32,
    /// The highest protocol version offered. Builds that do not negotiate omit it.
    #[serde(default)]
    pub protocol_max: Option<u32>,
    /// Version of the program, for people.
    pub version: String,
    /// Name of the cluster.
    pub cluster: String,
    /// The cluster that it belongs to; none: none yet.
    pub belongs_to: Option<ClusterId>,
    /// Its number.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Drawn by chance for this connection.
    pub nonce: [u64; 2],
    /// Whom the caller means to reach.
    pub to: Option<NodeId>,
    /// What the caller wants the connection for.
    pub lane: Option<Lane>,
}

/// A word of the conversation.
#[derive(Debug, Serialize, Deserialize)]
enum Word {
    Hello(Introduction),
    Proof(Vec<u8>),
    Welcome,
    Refused(String),
}

/// Why two nodes do not talk to each other.
#[derive(Debug, Error)]
pub enum HelloError {
    /// The connection has failed.
    #[error("{0}")]
    Connection(#[from] io::Error),
    /// This node refuses the other.
    #[error("{0}")]
    Refuses(String),
    /// The other node refuses this one.
    #[error("the peer rejected this node: {0}")]
    Refused(String),
}

impl Introduction {
    fn protocols(&self) -> RangeInclusive<u32> {
        self.protocol..=self.protocol_max.unwrap_or(self.protocol)
    }

    /// The highest protocol version that both nodes offer.
    pub fn negotiate(&self, other: &Self) -> Option<u32> {
        let (mine, theirs) = (self.protocols(), other.protocols());
        let highest = *mine.end().min(theirs.end());
        (mine.contains(&highest) && theirs.contains(&highest)).then_some(highest)
    }

    /// Whether this node may talk to another.
    fn meet(&self, other: &Self) -> Result<(), String> {
        if self.negotiate(other).is_none() {
            let offer = |node: &Self| match node.protocols().into_inner() {
                (lowest, highest) if lowest == highest => format!("version {lowest}"),
                (lowest, highest) => format!("versions {lowest} to {highest}"),
            };
            return Err(format!(
                "cluster protocol mismatch: the peer uses {} and this node {} (HyperCache {} and {})",
                offer(other),
                offer(self),
                other.version,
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
            return Err(format!(
                "both nodes have ID {}: one data directory is a copy of the other",
                self.node
            ));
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

/// Introduces this node to one that it has called; who that is.
///
/// # Errors
/// One of the two refuses the other, or the connection fails.
pub async fn call(
    stream: &mut FramedStream,
    me: &Introduction,
    key: &Key,
) -> Result<Introduction, HelloError> {
    let mine = say(stream, &Word::Hello(me.clone())).await?;
    let (theirs, word) = hear(stream).await?;
    let Word::Hello(other) = word else { return Err(unexpected(word)) };
    if let Err(reason) = me.meet(&other).and_then(|()| stream.certifies(&other.name)) {
        return refuse(stream, reason).await;
    }
    let word = hear(stream).await?.1;
    let Word::Proof(proof) = word else { return Err(unexpected(word)) };
    if !key.is_proved(DOOR, &[&mine, &theirs], &proof) {
        return refuse(stream, format!("{} has a different cluster secret", other.name)).await;
    }
    say(stream, &Word::Proof(key.prove(CALLER, &[&mine, &theirs]).to_vec())).await?;
    match hear(stream).await?.1 {
        Word::Welcome => Ok(other),
        word => Err(unexpected(word)),
    }
}

/// Gets to know a node that has called this one.
///
/// # Errors
/// As `call`.
pub async fn answer(
    stream: &mut FramedStream,
    me: &Introduction,
    key: &Key,
) -> Result<Introduction, HelloError> {
    let (theirs, word) = hear(stream).await?;
    let Word::Hello(other) = word else { return Err(unexpected(word)) };
    if let Err(reason) = me.meet(&other).and_then(|()| stream.certifies(&other.name)) {
        return refuse(stream, reason).await;
    }
    if other.to.is_some_and(|to| to != me.node) {
        let reason =
            format!("the connection reached node {} ({}) instead of the intended node", me.node, me.name);
        return refuse(stream, reason).await;
    }
    let mine = say(stream, &Word::Hello(me.clone())).await?;
    say(stream, &Word::Proof(key.prove(DOOR, &[&theirs, &mine]).to_vec())).await?;
    let word = hear(stream).await?.1;
    let Word::Proof(proof) = word else { return Err(unexpected(word)) };
    if !key.is_proved(CALLER, &[&theirs, &mine], &proof) {
        return refuse(stream, format!("{} has a different cluster secret", other.name)).await;
    }
    say(stream, &Word::Welcome).await?;
    Ok(other)
}

async fn say(stream: &mut FramedStream, word: &Word) -> Result<Vec<u8>, HelloError> {
    let bytes = serde_json::to_vec(word).map_err(io::Error::other)?;
    stream.send(&bytes).await?;
    Ok(bytes)
}

async fn hear(stream: &mut FramedStream) -> Result<(Bytes, Word), HelloError> {
    let bytes = stream.receive(BYTES_MAX).await?;
    let word = serde_json::from_slice(&bytes);
    word.map(|word| (bytes, word)).map_err(|_| HelloError::Refuses("malformed handshake message".to_owned()))
}

async fn refuse(stream: &mut FramedStream, reason: String) -> Result<Introduction, HelloError> {
    // It is told why, if it still listens.
    drop(say(stream, &Word::Refused(reason.clone())).await);
    Err(HelloError::Refuses(reason))
}

fn unexpected(word: Word) -> HelloError {
    match word {
        Word::Refused(reason) => {
            let shown = reason.chars().filter(|c| !c.is_control()).take(REASON_CHARS_MAX).collect();
            HelloError::Refused(shown)
        }
        Word::Hello(_) | Word::Proof(_) | Word::Welcome => {
            HelloError::Refuses("unexpected handshake message".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config::Secret;
    use hypercache_tls::nodes::NodeStream;
    use tokio::net::TcpListener;
    use tokio::net::TcpStream;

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
        }
    }

    fn key(secret: &str) -> Key {
        Key::new("shop", Some(&Secret(secret.to_owned())))
    }

    type Met = Result<Introduction, HelloError>;

    fn framed(stream: TcpStream) -> FramedStream {
        FramedStream::new(NodeStream::Plain(Box::new(stream)))
    }

    async fn meet(caller: (Introduction, Key), door: (Introduction, Key)) -> (Met, Met) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connecting = TcpStream::connect(listener.local_addr().unwrap());
        let (connected, accepted) = tokio::join!(connecting, listener.accept());
        let (mut connected, mut accepted) = (framed(connected.unwrap()), framed(accepted.unwrap().0));
        tokio::join!(call(&mut connected, &caller.0, &caller.1), answer(&mut accepted, &door.0, &door.1))
    }

    #[tokio::test]
    async fn who_knows_the_secret_is_welcome() {
        let (one, two) =
            (introduction(1), Introduction { belongs_to: Some(ClusterId(5)), ..introduction(2) });
        let (met, answered) = meet((one.clone(), key("s")), (two.clone(), key("s"))).await;
        assert_eq!((met.unwrap(), answered.unwrap()), (two, one));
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
            let (met, answered) = meet((one, key("s")), (two, key("s"))).await;
            assert_eq!([met.is_ok(), answered.is_ok()], [expected.is_some(); 2]);
        }
    }

    #[test]
    fn a_build_that_does_not_negotiate_sees_version_4() {
        let mut json = serde_json::to_value(introduction(1)).unwrap();
        assert_eq!(json["protocol"], 4);
        json.as_object_mut().unwrap().remove("protocol_max").unwrap();
        let released: Introduction = serde_json::from_value(json).unwrap();
        assert_eq!(introduction(2).negotiate(&released), Some(4));
    }

    #[tokio::test]
    async fn strangers_are_refused_and_both_know_why() {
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
                "the peer uses version 9",
            ),
            (
                Introduction { belongs_to: Some(ClusterId(2)), ..introduction(2) },
                "s",
                "the peer belongs to 0000000000000002",
            ),
            (introduction(1), "s", "both nodes have ID 1"),
            (Introduction { to: Some(NodeId(7)), ..introduction(2) }, "s", "instead of the intended node"),
        ] {
            let (met, answered) = meet((two, key(secret)), (one(), key("s"))).await;
            let (met, answered) = (met.unwrap_err().to_string(), answered.unwrap_err().to_string());
            // Who cannot prove anything to a caller is told by the caller, all else by who is called.
            assert!(met.contains(reason) || answered.contains(reason), "{met} | {answered}");
            assert!(
                met.contains("rejected this node") || answered.contains("rejected this node"),
                "{met} | {answered}"
            );
        }
    }

    #[tokio::test]
    async fn who_talks_something_else_gets_no_further() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for junk in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"\x02\0\0\0{}", b"\xff\xff\xff\x0fabc"] {
            let mut stranger = TcpStream::connect(address).await.unwrap();
            tokio::io::AsyncWriteExt::write_all(&mut stranger, junk).await.unwrap();
            drop(stranger);
            let mut accepted = framed(listener.accept().await.unwrap().0);
            assert!(answer(&mut accepted, &introduction(1), &key("s")).await.is_err());
        }
    }
}
