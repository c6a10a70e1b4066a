//! The filters of `CLIENT LIST` and `CLIENT KILL`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;

use hypercache_command::{ReplyError, error};
use hypercache_data::value::number::decimal;
use hypercache_resp::Args;
use hypercache_session::Client;

use crate::client::info;
use crate::{Context, NodeState};

const BAD_ID: ReplyError = ReplyError::err("Invalid client ID");
const ID_NOT_POSITIVE: ReplyError = ReplyError::err("client-id should be greater than 0");

/// The client flags that Valkey knows. Some never occur here.
const FLAGS: &str = "ABEIMNOPRSTUbcdeirtux";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    List,
    Kill,
}

type Condition<'a> = Box<dyn Fn(&Client) -> bool + 'a>;

/// Selects the clients that meet all of its conditions.
#[derive(Default)]
pub struct Filter<'a> {
    /// The arguments of `ID`, in their order.
    ids: Option<Vec<u64>>,
    excluded_ids: BTreeSet<u64>,
    /// The conditions by option name. A repeated option replaces the earlier one.
    conditions: BTreeMap<String, Condition<'a>>,
    skips_caller: bool,
}

impl<'a> Filter<'a> {
    /// The filter of `CLIENT KILL ip:port`.
    pub fn by_address(address: &'a [u8]) -> Self {
        Self {
            conditions: [("ADDR".to_owned(), has_address(address, |client| client.address))].into(),
            ..Self::default()
        }
    }

    /// Parses the options after the subcommand.
    pub fn read(action: Action, args: Args<'a>, node: &NodeState) -> Result<Self, ReplyError> {
        let mut filter = Self { skips_caller: action == Action::Kill, ..Self::default() };
        let mut words = (2..).map_while(|at| args.get(at)).peekable();
        while let Some(option) = words.next() {
            let option = String::from_utf8_lossy(option).to_ascii_uppercase();
            let value = words.next().ok_or(error::SYNTAX)?;
            let more_numbers = std::iter::from_fn(|| words.next_if(|word| decimal(word).is_some()));
            let ids = std::iter::once(value).chain(more_numbers);
            match option.as_str() {
                "ID" if action == Action::List => {
                    filter.ids = Some(ids.map(any_id).collect::<Result<_, _>>()?)
                }
                "ID" => filter.ids = Some(ids.map(positive_id).collect::<Result<_, _>>()?),
                "NOT-ID" => filter.excluded_ids.extend(ids.map(positive_id).collect::<Result<Vec<_>, _>>()?),
                "SKIPME" if value.eq_ignore_ascii_case(b"YES") => filter.skips_caller = true,
                "SKIPME" if value.eq_ignore_ascii_case(b"NO") => filter.skips_caller = false,
                _ => {
                    let condition = condition(&option, value, node)?;
                    filter.conditions.insert(option, condition);
                }
            }
        }
        Ok(filter)
    }

    /// The matching clients, each once.
    pub fn select(self, cx: &Context<'_>) -> Vec<Arc<Client>> {
        let caller = self.skips_caller.then_some(cx.session.client.id);
        let conditions: Vec<_> = self.conditions.into_values().collect();
        let matches = |client: &Arc<Client>| {
            conditions.iter().all(|holds| holds(client))
                && Some(client.id) != caller
                && !self.excluded_ids.contains(&client.id)
        };
        let Some(mut ids) = self.ids else {
            let mut clients = cx.node.clients.matching(matches);
            clients.sort_unstable_by_key(|client| client.id);
            return clients;
        };
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(*id));
        ids.into_iter().filter_map(|id| cx.node.clients.get(id)).filter(matches).collect()
    }
}

/// Parses an option that takes one value.
fn condition<'a>(option: &str, value: &'a [u8], node: &NodeState) -> Result<Condition<'a>, ReplyError> {
    let negated = option.strip_prefix("NOT-");
    let is = move |text: Option<&str>| text.is_some_and(|text| text.as_bytes() == value);
    let holds: Condition<'a> = match negated.unwrap_or(option) {
        "ADDR" => has_address(value, |client| client.address),
        "LADDR" => has_address(value, |client| client.local_address),
        "IP" => {
            let ip = as_shown(value);
            Box::new(move |client| Some(client.address.ip()) == ip && client.unix_socket.get().is_none())
        }
        "NAME" => Box::new(move |client| is(client.labels().name.as_deref())),
        "LIB-NAME" => Box::new(move |client| is(client.labels().library.as_deref())),
        "LIB-VER" => Box::new(move |client| is(client.labels().library_version.as_deref())),
        "USER" if node.authenticator.users.find(value).is_none() => {
            return Err(ReplyError::text(format!("No such user '{}'", String::from_utf8_lossy(value))));
        }
        "USER" => Box::new(move |client| client.has_user(|user| is(Some(user)))),
        "TYPE" => {
            let kind = Kind::read(value)?;
            Box::new(move |client| Kind::of(client) == kind)
        }
        "DB" => {
            let store = store_index(option, value, node)?;
            Box::new(move |client| client.store() == store)
        }
        "FLAGS" => {
            let wanted = letters(option, value, FLAGS)?;
            Box::new(move |client| wanted.chars().all(|flag| info::flags(client).contains(flag)))
        }
        "CAPA" => {
            let wanted = letters(option, value, "r")?;
            Box::new(move |client| wanted.is_empty() || client.labels().follows_redirects)
        }
        "MAXAGE" if negated.is_none() => {
            let age = seconds("maxage", value)?;
            Box::new(move |client| client.since.elapsed().as_secs() >= age)
        }
        "IDLE" if negated.is_none() => {
            let idle = seconds("idle", value)?;
            Box::new(move |client| client.idle().as_secs() >= idle)
        }
        _ => return Err(error::SYNTAX),
    };
    Ok(if negated.is_some() { Box::new(move |client| !holds(client)) } else { holds })
}

fn has_address(text: &[u8], of: fn(&Client) -> SocketAddr) -> Condition<'_> {
    let (address, socket) = (as_shown(text), text.strip_suffix(b":0"));
    Box::new(move |client| match client.unix_socket.get() {
        Some(path) => Some(path.as_bytes()) == socket,
        None => Some(of(client)) == address,
    })
}

/// Parses an address. Redis compares texts, so only the spelling of `CLIENT LIST` counts.
fn as_shown<T: FromStr + ToString>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok().filter(|it: &T| it.to_string().as_bytes() == text)
}

/// An ID for `CLIENT LIST`, which accepts numbers that no client can have.
fn any_id(word: &[u8]) -> Result<u64, ReplyError> {
    Ok(u64::try_from(decimal(word).ok_or(BAD_ID)?).unwrap_or(0))
}

fn positive_id(word: &[u8]) -> Result<u64, ReplyError> {
    decimal(word).filter(|id| *id > 0).map(i64::unsigned_abs).ok_or(ID_NOT_POSITIVE)
}

fn integer(name: &str, value: &[u8]) -> Result<i64, ReplyError> {
    decimal(value).ok_or_else(|| ReplyError::text(format!("{name} is not an integer or out of range")))
}

fn seconds(name: &str, value: &[u8]) -> Result<u64, ReplyError> {
    let seconds = u64::try_from(integer(name, value)?).ok().filter(|seconds| *seconds > 0);
    seconds.ok_or_else(|| ReplyError::text(format!("{name} should be greater than 0")))
}

fn store_index(option: &str, value: &[u8], node: &NodeState) -> Result<usize, ReplyError> {
    let last = node.registry.database_count().saturating_sub(1);
    let index = usize::try_from(integer(option, value)?).ok();
    let index = index.filter(|index| *index <= last || node.registry.get(*index).is_some());
    index.ok_or_else(|| ReplyError::text(format!("{option} number should be between 0 and {last}")))
}

/// The distinct letters of `value`, which must all be `known`.
fn letters(option: &str, value: &[u8], known: &str) -> Result<String, ReplyError> {
    let value = String::from_utf8_lossy(value);
    if value.chars().all(|letter| known.contains(letter)) {
        return Ok(known.chars().filter(|letter| value.contains(*letter)).collect());
    }
    let (subject, filter) =
        option.strip_prefix("NOT-").map_or((option, "provided"), |subject| (subject, option));
    Err(ReplyError::text(format!(
        "Unknown {} found in the {filter} filter: {value}",
        subject.to_ascii_lowercase()
    )))
}

/// Redis's client types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Normal,
    Master,
    Replica,
    Pubsub,
}

impl Kind {
    /// The link to a primary is not a client. A monitor is a normal one.
    fn of(client: &Client) -> Self {
        match () {
            () if client.is_replica() => Self::Replica,
            () if client.subscriptions.any() => Self::Pubsub,
            () => Self::Normal,
        }
    }

    fn read(word: &[u8]) -> Result<Self, ReplyError> {
        match &word.to_ascii_lowercase()[..] {
            b"normal" => Ok(Self::Normal),
            b"master" | b"primary" => Ok(Self::Master),
            b"replica" | b"slave" => Ok(Self::Replica),
            b"pubsub" => Ok(Self::Pubsub),
            _ => Err(ReplyError::text(format!("Unknown client type '{}'", String::from_utf8_lossy(word)))),
        }
    }
}
