//! Applies the messages that another node has relayed.
//!
//! A request is a list of RESP arrays. Client ids in them have 8 bytes, little-endian. The answer has each message's number
//! of receivers in 4 bytes, little-endian.

use bytes::Bytes;
use hypercache_resp::Args;
use hypercache_resp::request::{Limits, Parser};
use hypercache_session::pubsub::Broker;
use hypercache_session::pubsub::tracking::{Change, Tracking};

use crate::Router;
use crate::busy::BUSY;
use crate::monitors::{MONITOR, MONITORED};
use crate::scripts::FORGET_SCRIPTS;

/// `READ client key ...`
pub(super) const READ: &[u8] = b"READ";
/// `CHANGED client key`
pub(super) const CHANGED: &[u8] = b"CHANGED";
/// `COMMITTED client key [client key ...]`
pub(super) const COMMITTED: &[u8] = b"COMMITTED";
/// `FLUSHED [client]`
pub(super) const FLUSHED: &[u8] = b"FLUSHED";

/// Applies the messages of a request, and returns the answer.
///
/// # Errors
/// A message is malformed. Those before it have been applied.
pub fn receive(body: &[u8], limits: &Limits, broker: &Broker, router: &Router) -> Result<Bytes, String> {
    let (mut parser, mut answer) = (Parser::default(), Vec::new());
    while parser.advance(body, limits).map_err(|error| error.to_string())? {
        let args = parser.args(body);
        let is = |name: &[u8]| args.len() == 3 && args[0].eq_ignore_ascii_case(name);
        // A Redis replica emits its own keyspace notifications.
        let is_notification = || args[1].starts_with(b"__key") || args[1].starts_with(b"__subkey");
        if is(b"PUBLISH") && !is_notification() || is(b"SPUBLISH") {
            router.registry.feed.append_global(args.iter());
        }
        let receivers = if is(b"PUBLISH") {
            broker.publish(&args[1], &args[2])
        } else if is(b"SPUBLISH") {
            broker.publish_to_shard(&args[1], &args[2])
        } else if args.get(0) == Some(FORGET_SCRIPTS) {
            router.scripts.clear();
            0
        } else if args.get(0) == Some(BUSY) {
            router.busy.apply(args).ok_or("malformed BUSY message")?;
            0
        } else if matches!(args.get(0), Some(MONITOR | MONITORED)) {
            router.monitors.apply(args).ok_or("malformed monitor message")?;
            0
        } else {
            let applied = router.tracking.get().and_then(|tracking| apply(args, tracking));
            applied.ok_or("unknown type of relayed message")?;
            0
        };
        answer.extend_from_slice(&u32::try_from(receivers).unwrap_or(u32::MAX).to_le_bytes());
    }
    Ok(answer.into())
}

/// Applies a client-side caching event. Returns none for any other message.
fn apply(args: Args<'_>, tracking: &Tracking) -> Option<()> {
    let client = |at: usize| Some(u64::from_le_bytes(args.get(at)?.try_into().ok()?));
    match args.get(0)? {
        READ => tracking.remember_for(client(1)?, args.from(2).iter()),
        CHANGED => tracking.invalidate_here(args.get(2)?, client(1)?),
        COMMITTED => {
            let change = |at: usize| Some((args.get(at + 1)?.into(), client(at)?));
            let changes: Vec<Change> = (1..args.len()).step_by(2).map(change).collect::<Option<_>>()?;
            tracking.broadcast_here(&changes);
        }
        FLUSHED => tracking.invalidate_all_here(client(1).unwrap_or(0)),
        _ => return None,
    }
    Some(())
}
