//! Encrypts gossip datagrams with a key derived from the cluster secret, and drops those that fail authentication.
//!
//! | Bytes | Content |
//! | --- | --- |
//! | 4 | `HCG2` |
//! | 16 | A random salt, chosen at startup. The sender's key is derived from it and the cluster key. |
//! | 8 | The number of datagrams sent before, used as the nonce |
//! | | The gossip message and its sender's `Label`, encrypted with AES-256-GCM, and its 16-byte tag |
//!
//! While the secret is rotated, a node uses the key that the receiver last used, or both keys if it has not heard from
//! the receiver recently.
//!
//! A replayed datagram has no effect, because the gossip protocol has its own heartbeat and version counters.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::error::Unspecified;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::ForeignDatagramDropped;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::gossip::contacts::{Contacts, Handling};
use crate::gossip::pacing::Pacing;
use crate::gossip::seeds::Seeds;
use crate::label::Label;
use crate::network::DatagramSocket;
use crate::secret::Key;
use crate::wire::hello::UPGRADE_STEP;

const MAGIC: [u8; 4] = *b"HCG2";
const SALT_BYTES: usize = 16;
const COUNT_BYTES: usize = 8;
const HEAD_BYTES: usize = MAGIC.len() + SALT_BYTES + COUNT_BYTES;
const PURPOSE: &[u8] = b"gossip";
/// The largest UDP payload over IPv4.
const DATAGRAM_BYTES_MAX: usize = 65_507;
/// How long a peer's choice of key is remembered. The peer may restart with another key.
const KEY_MEMORY: Duration = Duration::from_secs(2);

/// Datagram counters.
#[derive(Debug, Default)]
pub struct Counts {
    pub sent: AtomicU64,
    /// Received from nodes of this cluster.
    pub received: AtomicU64,
    /// Dropped because they were malformed or failed authentication.
    pub dropped: AtomicU64,
}

/// The encrypted transport for chitchat.
pub struct Datagrams {
    /// Taken by `open`, which is called once.
    pub socket: Mutex<Option<Box<dyn DatagramSocket>>>,
    pub key: Key,
    pub state: Arc<SocketState>,
}

/// The state that the socket shares with `Gossip`.
pub struct SocketState {
    pub counts: Counts,
    /// Decides which messages are omitted.
    pub pacing: Pacing,
    pub seeds: Seeds,
    pub contacts: Arc<Contacts>,
    /// Notified for each message that chitchat receives.
    pub received: Notify,
}

#[async_trait::async_trait]
impl Transport for Datagrams {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let socket = self.socket.lock().take();
        Ok(Box::new(Sealed {
            socket: socket.ok_or_else(|| io::Error::other(format!("{address} is already open")))?,
            keys: self.key.each().collect(),
            seals: self.key.each().map(|key| Seal::new(&key, rand::random())).collect::<Result<_, _>>()?,
            used: BTreeMap::new(),
            state: Arc::clone(&self.state),
            incoming: vec![0; DATAGRAM_BYTES_MAX],
        }))
    }
}

struct Sealed {
    socket: Box<dyn DatagramSocket>,
    keys: Vec<Key>,
    /// One for each key.
    seals: Vec<Seal>,
    /// The index of the key that each peer last used, and when.
    used: BTreeMap<SocketAddr, (usize, Instant)>,
    state: Arc<SocketState>,
    incoming: Vec<u8>,
}

impl Sealed {
    fn drop_datagram(&self, address: SocketAddr, message: &str) {
        self.state.counts.dropped.fetch_add(1, Relaxed);
        ForeignDatagramDropped { address, message }.emit();
    }
}

#[async_trait::async_trait]
impl Socket for Sealed {
    /// Send errors are ignored like any other packet loss: the next round repeats the state.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let SocketState { pacing, contacts, seeds, .. } = &*self.state;
        let (label, is_request) =
            (contacts.label(seeds.contains(to)), matches!(message, ChitchatMessage::Syn { .. }));
        // A node that is not a member needs the referrals with which seeds answer its requests.
        let asks_seed = is_request && label.is_to_seed && !label.is_member();
        if !asks_seed && pacing.is_redundant(to, &message) || is_request && !contacts.may_dial(to) {
            return Ok(());
        }
        self.used.retain(|_, (_, at)| at.elapsed() < KEY_MEMORY);
        let (mut message, used) = (message.serialize_to_vec(), self.used.get(&to).map(|(index, _)| *index));
        label.write(&mut message);
        for index in used.map_or(0..self.seals.len(), |index| index..index + 1) {
            let Ok(datagram) = self.seals[index].close(&message) else { continue };
            if datagram.len() <= DATAGRAM_BYTES_MAX && self.socket.send(&datagram, to).await.is_ok() {
                self.state.counts.sent.fetch_add(1, Relaxed);
            }
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            // An error here means that an earlier datagram was not delivered.
            let Ok((length, from)) = self.socket.receive(&mut self.incoming).await else { continue };
            match decode(&self.keys, self.incoming.get(..length).unwrap_or_default()) {
                Ok((_, _, None)) => {
                    self.state.contacts.note_older_release(from);
                    self.drop_datagram(from, &format!("the sender runs an older release; {UPGRADE_STEP}"));
                }
                Ok((index, message, Some(label))) => {
                    self.used.insert(from, (index, Instant::now()));
                    self.state.seeds.received(from);
                    self.state.counts.received.fetch_add(1, Relaxed);
                    let SocketState { contacts, seeds, .. } = &*self.state;
                    let Handling { is_accepted, refers } =
                        contacts.receive(from, seeds.contains(from), &label, &message);
                    if refers {
                        self.send(from, ChitchatMessage::BadCluster).await?;
                    }
                    if !is_accepted {
                        continue;
                    }
                    self.state.pacing.received(from);
                    self.state.received.notify_one();
                    return Ok((from, message));
                }
                Err(reason) => self.drop_datagram(from, reason),
            }
        }
    }
}

/// The encryption state of one sender.
struct Seal {
    salt: [u8; SALT_BYTES],
    key: LessSafeKey,
    count: u64,
}

impl Seal {
    fn new(key: &Key, salt: [u8; SALT_BYTES]) -> Result<Self, Unspecified> {
        Ok(Self { salt, key: key_of(key, &salt)?, count: 0 })
    }

    fn close(&mut self, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
        let count = self.count.to_le_bytes();
        self.count += 1;
        let mut datagram = [&MAGIC[..], &self.salt, &count, message].concat();
        let tag = self.key.seal_in_place_separate_tag(
            nonce(count),
            Aad::from(MAGIC),
            &mut datagram[HEAD_BYTES..],
        )?;
        datagram.extend_from_slice(tag.as_ref());
        Ok(datagram)
    }
}

fn key_of(key: &Key, salt: &[u8]) -> Result<LessSafeKey, Unspecified> {
    UnboundKey::new(&AES_256_GCM, &key.derive(PURPOSE, &[salt])).map(LessSafeKey::new)
}

fn nonce(count: [u8; COUNT_BYTES]) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..COUNT_BYTES].copy_from_slice(&count);
    Nonce::assume_unique_for_key(nonce)
}

/// Returns the index of the key that a datagram was encrypted with, its message and its label. Releases before
/// 0.5.0 send no label.
fn decode(keys: &[Key], datagram: &[u8]) -> Result<(usize, ChitchatMessage, Option<Label>), &'static str> {
    let mut failure = "";
    for (index, key) in keys.iter().enumerate() {
        // A failed attempt overwrites the datagram.
        match open(key, &mut datagram.to_vec()) {
            Ok(mut bytes) => {
                let message =
                    ChitchatMessage::deserialize(&mut bytes).map_err(|_| "malformed gossip message")?;
                return Ok((index, message, Label::read(bytes)));
            }
            Err(reason) => failure = reason,
        }
    }
    Err(failure)
}

/// Decrypts a datagram in place and returns its message.
fn open<'a>(key: &Key, datagram: &'a mut [u8]) -> Result<&'a [u8], &'static str> {
    const NO_DATAGRAM: &str = "not a HyperCache gossip datagram";
    let (head, message) = datagram.split_at_mut_checked(HEAD_BYTES).ok_or(NO_DATAGRAM)?;
    let (magic, head) = head.split_at(MAGIC.len());
    let (salt, count) = head.split_at(SALT_BYTES);
    let count = <[u8; COUNT_BYTES]>::try_from(count).map_err(|_| NO_DATAGRAM)?;
    if magic != MAGIC {
        return Err(NO_DATAGRAM);
    }
    let opened = key_of(key, salt).and_then(|key| key.open_in_place(nonce(count), Aad::from(MAGIC), message));
    opened
        .map(|message| &*message)
        .map_err(|_| "the sender belongs to another cluster or has a different cluster secret")
}

/// A datagram as the releases before 0.5.0 send it.
#[cfg(test)]
pub(crate) fn without_label(key: &Key) -> Vec<u8> {
    Seal::new(key, [7; 16]).unwrap().close(&ChitchatMessage::BadCluster.serialize_to_vec()).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tampered_datagram_is_rejected() {
        let key = Key::new("shop", None);
        let datagram = Seal::new(&key, [7; 16]).unwrap().close(b"message").unwrap();
        assert_eq!(open(&key, &mut datagram.clone()), Ok(&b"message"[..]));
        for at in 0..datagram.len() {
            let mut changed = datagram.clone();
            changed[at] ^= 1;
            assert!(open(&key, &mut changed).is_err(), "byte {at}");
            assert!(open(&key, &mut datagram[..at].to_vec()).is_err(), "cut at {at}");
        }
        assert!(open(&Key::new("pages", None), &mut datagram.clone()).is_err());
    }

    #[test]
    fn datagrams_are_encrypted_and_never_repeat() {
        let key = Key::new("shop", None);
        let (mut one, mut other) = (Seal::new(&key, [1; 16]).unwrap(), Seal::new(&key, [2; 16]).unwrap());
        let datagrams = [&mut one, &mut other].map(|seal| [(); 2].map(|()| seal.close(b"message").unwrap()));
        let bodies: std::collections::BTreeSet<&[u8]> =
            datagrams.iter().flatten().map(|sent| &sent[HEAD_BYTES..]).collect();
        assert_eq!(bodies.len(), 4);
        assert!(
            bodies.iter().all(|body| !body.windows(4).any(|part| b"message".windows(4).any(|of| of == part)))
        );
    }
}
