//! Prepares the servers for a phase: finds those that are reachable, and creates its stores.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_resp::frame::Frame;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::client::{LinkError, RespConnection};
use crate::incident;
use crate::plan::{ClientOptions, Phase, Plan, Transport};

/// The connect timeout for a server that was reachable earlier.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between connection attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A store that is dedicated to one phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DedicatedStore {
    pub name: &'static str,
    /// The arguments for `STORE CREATE`.
    pub settings: &'static [&'static str],
}

/// Removes unreachable targets from the phase, unless all are unreachable.
///
/// Applies after the first round: a user who stops one node wants to see the others continue. Each later round tries
/// all targets again.
pub async fn with_reachable_targets(phase: &Phase) -> Phase {
    let mut reachable = Vec::new();
    for target in phase.targets.iter() {
        if matches!(timeout(PROBE_TIMEOUT, TcpStream::connect(target)).await, Ok(Ok(_))) {
            reachable.push(target.clone());
        }
    }
    let targets = if reachable.is_empty() { Arc::clone(&phase.targets) } else { reachable.into() };
    Phase { targets, ..phase.clone() }
}

/// Returns the client options for `phase`, creating its dedicated store if necessary. It has none if the user chose
/// a store, or if the server has no named stores, like Redis.
pub async fn options(
    plan: &Plan,
    phase: &mut Phase,
    interrupted: &watch::Receiver<bool>,
) -> Result<ClientOptions, LinkError> {
    incident::setup::create_stores(plan, phase, interrupted).await?;
    let usual = &plan.options;
    let mut own = phase.store.filter(|_| usual.store.is_none());
    if phase.transport == Transport::Http || own.is_none() {
        return Ok(usual.clone());
    }
    let until = Instant::now() + plan.args.wait;
    for target in phase.targets.iter() {
        let mut connection = open(target, plan, until, interrupted).await?;
        let deadline = Instant::now() + plan.args.timeout;
        if let Some(store) = own {
            let exists = ensure_store(&mut connection, store.name, store.settings, deadline).await?;
            own = own.filter(|_| exists);
        }
    }
    let store = own.map(|own| own.name.to_owned()).or_else(|| usual.store.clone());
    Ok(ClientOptions { store, ..usual.clone() })
}

/// Connects, retrying until `until`.
pub async fn open(
    target: &str,
    plan: &Plan,
    until: Instant,
    interrupted: &watch::Receiver<bool>,
) -> Result<RespConnection, LinkError> {
    loop {
        let opened = RespConnection::open(target, &plan.options, Instant::now() + plan.args.timeout).await;
        let decided = matches!(opened, Ok(_) | Err(LinkError::Refused { .. }));
        if decided || Instant::now() >= until || *interrupted.borrow() {
            return opened;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Creates a store if it is missing. Returns false if the server has no named stores.
pub async fn ensure_store(
    connection: &mut RespConnection,
    name: &str,
    settings: &[&str],
    deadline: Instant,
) -> Result<bool, LinkError> {
    let words = ["STORE", "CREATE", name].into_iter().chain(settings.iter().copied());
    let mut create: Vec<&[u8]> = words.map(str::as_bytes).collect();
    // A scenario that limits a store needs it to fill, and the generated values compress well.
    if settings.contains(&"MAXMEMORY") {
        create.extend(["VALUECOMPRESSION", "no"].map(str::as_bytes));
    }
    while lacks_store(connection, name, deadline).await? || !can_select(connection, name, deadline).await? {
        match connection.require("STORE CREATE", &create, deadline).await {
            Ok(()) => break,
            // Another node created the store, and this node has not applied the change yet.
            Err(LinkError::Refused { reply, .. }) if reply.contains("exists already") => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }

            Err(LinkError::Refused { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Waits at most `patience` for a store that another node has created. Creating it again would log an error.
pub async fn await_store(
    connection: &mut RespConnection,
    name: &str,
    patience: Duration,
) -> Result<(), LinkError> {
    let until = Instant::now() + patience;
    while Instant::now() < until && lacks_store(connection, name, Instant::now() + patience).await? {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

/// Whether the server lists its stores, and this one is not among them. A `SELECT` that fails would count as a client
/// error in the node's diagnosis.
async fn lacks_store(
    connection: &mut RespConnection,
    name: &str,
    deadline: Instant,
) -> Result<bool, LinkError> {
    let is_name = |value: &Frame| matches!(value, Frame::Bulk(listed) if **listed == *name.as_bytes());
    // The name is each store's first field.
    let is_it = |store: &Frame| match store {
        Frame::Array(fields) => fields.get(1).is_some_and(is_name),
        Frame::Map(fields) => fields.first().is_some_and(|(_, value)| is_name(value)),
        _ => true,
    };
    let reply = connection.query(&[b"STORE", b"LIST"], deadline).await?;
    Ok(matches!(reply, Frame::Array(stores) if !stores.iter().any(is_it)))
}

async fn can_select(
    connection: &mut RespConnection,
    name: &str,
    deadline: Instant,
) -> Result<bool, LinkError> {
    match connection.require("SELECT", &[b"SELECT", name.as_bytes()], deadline).await {
        Ok(()) => Ok(true),
        Err(LinkError::Refused { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
