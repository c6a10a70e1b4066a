//! The wire format of forwarded batches.
//!
//! A batch is a list of RESP requests. The first request names the client on whose behalf the commands run, or concerns
//! remote sessions. For each command, the answer has a tag byte, a length (4 bytes, little-endian) and a body: `+` with
//! the reply for the client, or `>` with the version of the map in which another node leads the keys (8 bytes,
//! little-endian). The answer may also carry measurements (`report`).

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, Bytes};
use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{Kind, Request};
use hypercache_cluster_replication::fsync_query::Writes;
use hypercache_data::value::number;
use hypercache_resp::reply::write_header;
use hypercache_resp::{Args, Protocol};
use hypercache_session::Session;
use hypercache_session::session::Frontend;
use hypercache_session::tracking_mode::Mode;
use hypercache_store::Registry;

use crate::forward::memory::AnswerLimit;
use crate::scripts::Digest;

/// The number of low bits in a forwarded client's ID that come from its ID on its own node. The higher bits identify
/// that node.
const CLIENT_BITS: u32 = 31;

const HTTP: i64 = 1;
const RESP3: i64 = 1 << 1;
const NO_TOUCH: i64 = 1 << 2;
const UNRESTRICTED: i64 = 1 << 3;
const TOGETHER: i64 = 1 << 4;
const BEGINS: i64 = 1 << 5;
/// The flag for `BatchHeader::tracks`.
const TRACKS: i64 = 1 << 6;
/// Always set, because a leader of 0.5.0 sends no `report` without it.
const REPORTS: i64 = 1 << 12;
/// The bit offset of `BatchHeader::leadership` in the flags.
const LEADERSHIP_SHIFT: u32 = 16;
/// The bit offset of `BatchHeader::lease`, in milliseconds, in the flags.
const LEASE_SHIFT: u32 = 48;
/// A longer lease is reported as this many milliseconds.
const LEASE_MILLIS_MAX: u64 = (1 << 14) - 1;

/// The client on whose behalf a forwarded batch runs, and the batch's options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchHeader {
    /// The client's ID on its own node.
    pub client: u64,
    /// The client's address.
    pub address: SocketAddr,
    /// The client's name; empty if it has none.
    pub name: String,
    /// The user name; empty if the client is not authenticated.
    pub user: String,
    /// Whether the user has no ACL restrictions.
    pub unrestricted: bool,
    /// The name of the selected store.
    pub store: String,
    pub frontend: Frontend,
    pub protocol: Protocol,
    /// The largest answer that the sender can hold.
    pub answer_limit: AnswerLimit,
    /// `CLIENT NO-TOUCH` is on.
    pub no_touch: bool,
    /// The keys that the client reads are tracked for client-side caching.
    pub tracks: bool,
    /// The batch has transactions, so a node begins it only if the node leads all its keys. Once a request has not run,
    /// the node skips all later requests.
    pub together: bool,
    /// The ID of the remote session, or 0 for none.
    pub session_id: u64,
    /// Whether this batch opens the remote session.
    pub begins: bool,
    /// The `ClusterMap::leadership` that a store-wide command was planned with; 0: not given.
    pub leadership: u32,
    /// How long the sender's lease still lasts, if a remote session begins.
    pub lease: Duration,
    /// See `Session::link`. It is written only if it is not 0.
    pub link: u32,
}

/// The first request of a forwarded batch, which gives its type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForwardRequest {
    /// Runs a client's commands, which follow.
    Run(BatchHeader),
    /// Renews these remote sessions.
    Stay(Vec<u64>),
    /// Ends a remote session.
    Leave(u64),
    /// Starts or renews the sender's subscription to client-side caching events. The answer is the subscription's id.
    Track,
    /// Asks for the sources of scripts. The answer has an `Outcome::Ran` for each source that the receiver knows.
    Scripts(Vec<Digest>),
    /// Asks a replica to fsync these writes. The answer lists those that it has fsynced. Both lists are JSON.
    Fsync(Vec<Writes>),
    /// The sender's lease. It is written as `STAY 0 process milliseconds`.
    Lease {
        /// The sender's process; see `remote_session::process_of`.
        process: u64,
        /// How long the lease still lasts.
        left: Duration,
    },
}

impl BatchHeader {
    pub fn of(session: &Session, registry: &Registry) -> Self {
        let (client, user) = (&session.client, session.user.as_ref());
        Self {
            client: client.id,
            address: client.address,
            name: client.labels().short_name().unwrap_or_default().to_owned(),
            user: session.user_name().unwrap_or_default().to_owned(),
            unrestricted: user.is_some_and(|user| user.is_unrestricted()),
            store: registry.selected(session.selected()).map(|store| store.name()).unwrap_or_default(),
            frontend: if session.may_wait() { Frontend::Resp } else { Frontend::Http },
            protocol: session.protocol(),
            answer_limit: AnswerLimit::current(),
            no_touch: client.no_touch(),
            tracks: client.tracking.remembers(),
            together: false,
            session_id: 0,
            begins: false,
            leadership: 0,
            lease: Duration::ZERO,
            link: session.link,
        }
    }

    /// The tracking mode of the client on the leader, which reports its reads under the id that it has on its own node.
    pub fn tracking_mode(&self) -> Option<Mode> {
        self.tracks.then(|| Mode { redirect: self.client, ..Mode::default() })
    }

    fn flags(&self) -> i64 {
        let when = |is: bool, flag: i64| if is { flag } else { 0 };
        when(self.frontend == Frontend::Http, HTTP)
            | when(self.protocol == Protocol::Resp3, RESP3)
            | self.answer_limit.flags()
            | when(self.no_touch, NO_TOUCH)
            | when(self.unrestricted, UNRESTRICTED)
            | when(self.together, TOGETHER)
            | when(self.begins, BEGINS)
            | when(self.tracks, TRACKS)
            | REPORTS
            | i64::from(self.leadership) << LEADERSHIP_SHIFT
            | (lease_millis(self.lease) << LEASE_SHIFT) as i64
    }

    /// Writes this header as the first request of a batch.
    pub(super) fn write(&self, batch: &mut Vec<u8>) {
        let [mut flags, mut client, mut session_id, mut link] = [itoa::Buffer::new(); 4];
        let parts = [
            "RUN",
            flags.format(self.flags()),
            client.format(self.client),
            &address_text(self.address),
            &self.name,
            &self.user,
            &self.store,
            session_id.format(self.session_id),
            link.format(self.link),
        ];
        push(batch, parts[..parts.len() - usize::from(self.link == 0)].iter().map(|part| part.as_bytes()));
    }

    fn read(args: Args<'_>) -> Option<Self> {
        if !(8..=9).contains(&args.len()) {
            return None;
        }
        let text = |index: usize| std::str::from_utf8(&args[index]).ok();
        let flags = number::decimal(&args[1])?;
        Some(Self {
            client: unsigned(&args[2])?,
            address: text(3)?.parse().ok()?,
            name: text(4)?.to_owned(),
            user: text(5)?.to_owned(),
            store: text(6)?.to_owned(),
            session_id: unsigned(&args[7])?,
            link: args.get(8).map_or(Some(0), |link| unsigned(link)?.try_into().ok())?,
            unrestricted: flags & UNRESTRICTED != 0,
            frontend: if flags & HTTP == 0 { Frontend::Resp } else { Frontend::Http },
            protocol: if flags & RESP3 == 0 { Protocol::Resp2 } else { Protocol::Resp3 },
            answer_limit: AnswerLimit::from_flags(flags),
            no_touch: flags & NO_TOUCH != 0,
            tracks: flags & TRACKS != 0,
            together: flags & TOGETHER != 0,
            begins: flags & BEGINS != 0,
            leadership: (flags >> LEADERSHIP_SHIFT) as u32,
            lease: Duration::from_millis((flags >> LEASE_SHIFT) as u64 & LEASE_MILLIS_MAX),
        })
    }
}

/// The id under which a leader runs the commands of a client of node `from`. It is unique in the cluster.
pub fn forwarded_client_id(from: NodeId, own: u64) -> u64 {
    u64::from(from.0.max(1)) << CLIENT_BITS | own & ((1 << CLIENT_BITS) - 1)
}

/// The inverse of `forwarded_client_id`. None if the client is not one of node `from`.
pub fn own_client_id(from: NodeId, forwarded: u64) -> Option<u64> {
    (forwarded >> CLIENT_BITS == u64::from(from.0.max(1))).then_some(forwarded & ((1 << CLIENT_BITS) - 1))
}

/// A faster `SocketAddr::to_string`; the standard version takes about 2,000 instructions.
fn address_text(address: SocketAddr) -> String {
    let SocketAddr::V4(address) = address else { return address.to_string() };
    let (mut text, mut digits) = (String::with_capacity("255.255.255.255:65535".len()), itoa::Buffer::new());
    for (octet, separator) in address.ip().octets().into_iter().zip(['.', '.', '.', ':']) {
        text.push_str(digits.format(octet));
        text.push(separator);
    }
    text + digits.format(address.port())
}

fn lease_millis(left: Duration) -> u64 {
    left.as_millis().min(LEASE_MILLIS_MAX.into()) as u64
}

fn unsigned(digits: &[u8]) -> Option<u64> {
    number::decimal(digits).and_then(|number| u64::try_from(number).ok())
}

impl ForwardRequest {
    /// Builds an RPC request that has no commands after this one.
    pub fn alone(&self, deadline: Duration) -> Request {
        let mut body = Vec::new();
        self.write(&mut body);
        Request::new(Kind::Forward, body, deadline)
    }

    /// Writes the first request of a batch.
    pub fn write(&self, batch: &mut Vec<u8>) {
        match self {
            Self::Run(head) => head.write(batch),
            Self::Stay(remote_sessions) => {
                let numbers: Vec<String> = remote_sessions.iter().map(u64::to_string).collect();
                let parts = std::iter::once(&b"STAY"[..]).chain(numbers.iter().map(String::as_bytes));
                push(batch, parts.collect::<Vec<_>>().into_iter());
            }
            Self::Track => push(batch, [&b"TRACK"[..]].into_iter()),
            Self::Scripts(digests) => push(batch, [&b"SCRIPTS"[..], digests.as_flattened()].into_iter()),
            Self::Fsync(writes) => {
                let writes = serde_json::to_vec(writes).expect("the list has only numbers");
                push(batch, [&b"FSYNC"[..], &writes].into_iter());
            }
            Self::Lease { process, left } => Self::Stay(vec![0, *process, lease_millis(*left)]).write(batch),
            Self::Leave(session_id) => push(batch, [b"LEAVE", session_id.to_string().as_bytes()].into_iter()),
        }
    }

    /// Parses the first request of a batch. Returns none if it is unknown or malformed.
    pub fn read(args: Args<'_>) -> Option<Self> {
        match args.get(0)? {
            b"RUN" => BatchHeader::read(args).map(Self::Run),
            b"STAY" => {
                let numbers: Vec<u64> = args.from(1).iter().map(unsigned).collect::<Option<_>>()?;
                Some(match numbers[..] {
                    [0, process, millis] => {
                        Self::Lease { process, left: Duration::from_millis(millis.min(LEASE_MILLIS_MAX)) }
                    }
                    _ => Self::Stay(numbers),
                })
            }
            b"TRACK" => Some(Self::Track),
            b"SCRIPTS" => Some(Self::Scripts(args.get(1)?.as_chunks().0.to_vec())),
            b"FSYNC" => serde_json::from_slice(args.get(1)?).ok().map(Self::Fsync),
            b"LEAVE" => args.get(1).and_then(unsigned).map(Self::Leave),
            _ => None,
        }
    }
}

/// Appends a request to a batch.
pub fn push<'a>(batch: &mut Vec<u8>, args: impl ExactSizeIterator<Item = &'a [u8]> + Clone) {
    batch.reserve(encoded_bytes_max(args.clone()));

    write_header(batch, b'*', args.len() as i64);
    for arg in args {
        write_header(batch, b'$', arg.len() as i64);
        batch.extend_from_slice(arg);
        batch.extend_from_slice(b"\r\n");
    }
}

/// The most that `push` adds for these arguments.
pub fn encoded_bytes_max<'a>(args: impl Iterator<Item = &'a [u8]>) -> usize {
    args.map(|arg| arg.len() + 16).sum::<usize>() + 16
}

/// The outcome of a forwarded command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome<R = Bytes> {
    /// The command ran. The value is the command's reply.
    Ran(R),
    /// The command did not run. The number is the version of the node's map, and `CommandReport` has the reason.
    Elsewhere(u64),
}

impl<R: AsRef<[u8]>> Outcome<R> {
    pub fn write(&self, answer: &mut Vec<u8>) {
        let version;
        let (mark, bytes) = match self {
            Self::Ran(reply) => (b'+', reply.as_ref()),
            Self::Elsewhere(number) => {
                version = number.to_le_bytes();
                (b'>', &version[..])
            }
        };
        answer.push(mark);
        // Replies are limited to far less than 4 GiB; see `resp::reply`.
        answer.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
        answer.extend_from_slice(bytes);
    }
}

impl Outcome {
    /// Takes the next outcome from the front of an answer. Returns none if it is truncated or malformed.
    pub fn take(answer: &mut Bytes) -> Option<Self> {
        let (mark, length) = (*answer.first()?, answer.get(1..5)?.first_chunk().copied()?);
        let length = u32::from_le_bytes(length) as usize;
        if answer.len() - 5 < length {
            return None;
        }
        answer.advance(5);
        let bytes = answer.split_to(length);
        match mark {
            b'+' => Some(Self::Ran(bytes)),
            b'>' => Some(Self::Elsewhere(u64::from_le_bytes(bytes[..].try_into().ok()?))),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_resp::request::{Limits, Parser};
    use proptest::prelude::*;

    use super::*;

    const LIMITS: Limits =
        Limits { bulk_bytes: 1 << 20, arguments: 1000, inline_bytes: 0, authenticated: true };

    fn read(batch: &[u8]) -> Option<ForwardRequest> {
        let mut parser = Parser::default();
        assert_eq!(parser.advance(batch, &LIMITS), Ok(true));
        ForwardRequest::read(parser.args(batch))
    }

    fn head() -> impl Strategy<Value = BatchHeader> {
        let flags = any::<[bool; 8]>();
        let number = 0..i64::MAX as u64;
        (
            (number.clone(), number),
            any::<(u16, bool, u32)>(),
            ("[a-z ]{0,9}", "\\PC{0,9}", "[a-z]{1,9}"),
            flags,
        )
            .prop_map(
                |((client, session_id), (port, v6, leadership), (name, user, store), flags)| BatchHeader {
                    link: 7,
                    answer_limit: AnswerLimit::current(),
                    client,
                    session_id,
                    address: if v6 {
                        ([0, 0, 0, 0, 0, 0, 0, 1], port).into()
                    } else {
                        ([10, 0, 0, 1], port).into()
                    },
                    name,
                    user,
                    store,
                    unrestricted: flags[0],
                    frontend: if flags[1] { Frontend::Http } else { Frontend::Resp },
                    protocol: if flags[2] { Protocol::Resp3 } else { Protocol::Resp2 },
                    no_touch: flags[3],
                    together: flags[4],
                    begins: flags[5],
                    tracks: flags[6],
                    leadership,
                    lease: Duration::from_millis(client % (LEASE_MILLIS_MAX + 1)),
                },
            )
    }

    proptest! {
        #[test]
        fn requests_round_trip(head in head(), remote_sessions in prop::collection::vec(1..i64::MAX as u64, 0..9)) {
            let leave = remote_sessions.first().copied().unwrap_or(7);
            let lease = ForwardRequest::Lease { process: leave, left: head.lease };
            let scripts = ForwardRequest::Scripts(vec![[b'a'; 40]; remote_sessions.len()]);
            for message in [lease, scripts, ForwardRequest::Track, ForwardRequest::Run(head), ForwardRequest::Stay(remote_sessions), ForwardRequest::Leave(leave)] {
                let mut batch = Vec::new();
                message.write(&mut batch);
                prop_assert_eq!(read(&batch), Some(message));
            }
        }

        #[test]
        fn outcomes_round_trip_in_order_and_truncated_ones_are_rejected(
            replies in prop::collection::vec(prop_oneof![
                prop::collection::vec(any::<u8>(), 0..40).prop_map(|bytes| Outcome::Ran(bytes.into())),
                any::<u64>().prop_map(Outcome::Elsewhere),
            ], 1..6),
            missing in 1..5_usize,
        ) {
            let mut answer = Vec::new();
            replies.iter().for_each(|reply| reply.write(&mut answer));
            let take_all = |mut answer: Bytes| std::iter::from_fn(move || Outcome::take(&mut answer)).collect::<Vec<_>>();
            prop_assert_eq!(&take_all(Bytes::copy_from_slice(&answer)), &replies);
            answer.truncate(answer.len() - missing);
            prop_assert_eq!(&take_all(answer.into())[..], &replies[..replies.len() - 1]);
        }
    }
}
