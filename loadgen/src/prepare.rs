//! What a phase has of its own beside its connections: a store, and a snapshot at its beginning.

use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::client::LinkError;
use crate::client::RespConnection;
use crate::incident;
use crate::plan::Admission;
use crate::plan::Door;
use crate::plan::Phase;
use crate::plan::Plan;

/// How long a server may take to answer that has answered before.
const PATIENCE: Duration = Duration::from_secs(1);
/// Time between two attempts to reach a server.
const PAUSE: Duration = Duration::from_millis(100);

/// A store for one phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnStore {
    /// Its name.
    pub name: &'static str,
    /// Its rules, as `STORE CREATE` takes them.
    pub rules: &'static [&'static str],
}

/// The phase without the targets that do not answer at the moment, unless none does. To be asked for where they have answered before:
/// whoever stops a node of several wants to see how the others go on, and a later phase tries it again.
pub async fn with_who_answers(phase: &Phase) -> Phase {
    let mut answering = Vec::new();
    for target in phase.targets.iter() {
        if matches!(timeout(PATIENCE, TcpStream::connect(target)).await, Ok(Ok(_))) {
            answering.push(target.clone());
        }
    }
    let targets = if answering.is_empty() { Arc::clone(&phase.targets) } else { answering.into() };
    Phase { targets, ..phase.clone() }
}

/// How the connections of `phase` introduce themselves: to its own store, which is made where it is missing. With a server
/// that has no stores by name, such as Redis, and for a user who has chosen one, all phases use the same.
///
/// # Errors
/// When a server cannot be reached in time.
pub async fn admission(
    plan: &Plan,
    phase: &Phase,
    interrupted: &watch::Receiver<bool>,
) -> Result<Admission, LinkError> {
    incident::setup::create_stores(plan, phase, interrupted).await?;
    let usual = &plan.admission;
    let mut own = phase.store.filter(|_| usual.store.is_none());
    if phase.door == Door::Http || (own.is_none() && !phase.snapshot) {
        return Ok(usual.clone());
    }
    let until = Instant::now() + plan.wait;
    for target in phase.targets.iter() {
        let mut connection = open(target, plan, until, interrupted).await?;
        let deadline = Instant::now() + plan.timeout;
        if phase.snapshot {
            // Who keeps nothing on disk, or is at it already, refuses.
            accepts(&mut connection, &["BGSAVE"], deadline).await?;
        }
        if let Some(store) = own {
            let there = provide(&mut connection, store.name, store.rules, deadline).await?;
            own = own.filter(|_| there);
        }
    }
    let store = own.map(|own| own.name.to_owned()).or_else(|| usual.store.clone());
    Ok(Admission { store, ..usual.clone() })
}

/// Connects as soon as the server lets it, if that is before `until`.
pub async fn open(
    target: &str,
    plan: &Plan,
    until: Instant,
    interrupted: &watch::Receiver<bool>,
) -> Result<RespConnection, LinkError> {
    loop {
        let opened = RespConnection::open(target, &plan.admission, Instant::now() + plan.timeout).await;
        let decided = matches!(opened, Ok(_) | Err(LinkError::Refused { .. }));
        if decided || Instant::now() >= until || *interrupted.borrow() {
            return opened;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Makes a store where it is missing; false: the server has no stores by name.
pub async fn provide(
    connection: &mut RespConnection,
    name: &str,
    rules: &[&str],
    deadline: Instant,
) -> Result<bool, LinkError> {
    let create: Vec<&str> = ["STORE", "CREATE", name].iter().chain(rules).copied().collect();
    while !accepts(connection, &["SELECT", name], deadline).await? {
        match ask(connection, &create, deadline).await {
            Ok(()) => break,
            // It was made by another node of the cluster, and this one is about to hear of it.
            Err(LinkError::Refused { reply, .. }) if reply.contains("exists already") => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(LinkError::Refused { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

async fn accepts(
    connection: &mut RespConnection,
    words: &[&str],
    deadline: Instant,
) -> Result<bool, LinkError> {
    match ask(connection, words, deadline).await {
        Ok(()) => Ok(true),
        Err(LinkError::Refused { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn ask(connection: &mut RespConnection, words: &[&str], deadline: Instant) -> Result<(), LinkError> {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    connection.require("a setup command", &words, deadline).await
}
