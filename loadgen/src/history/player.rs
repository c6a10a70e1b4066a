//! What clients do with the keys of a history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_protocol::resp::frame::Frame;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::watch;

use crate::history::caller::Caller;
use crate::history::list::Push;
use crate::history::operation::Operation;
use crate::history::operation::Outcome;
use crate::history::register::Action;
use crate::history::register::Answer;

/// Numbers that are written lie so far apart that increments do not make one of another.
const STRIDE: i64 = 1_000_000;

/// As Redis's documentation has locks given back.
const RELEASE: &[u8] =
    b"if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) else return 0 end";

/// What a key is there for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// All that can be done with a number.
    Register,
    /// Increments alone.
    Counter,
    /// Pushes.
    List,
    /// Locks that one client at a time may have.
    Lock,
}

impl Purpose {
    /// What several such keys are called.
    pub const fn plural(self) -> &'static str {
        match self {
            Self::Register => "registers",
            Self::Counter => "counters",
            Self::List => "lists",
            Self::Lock => "locks",
        }
    }
}

/// What one client has done with one key.
#[derive(Debug, Default)]
pub struct Played {
    /// Commands about a number.
    pub operations: Vec<Operation<Action, Answer>>,
    /// Elements pushed.
    pub pushes: Vec<Push>,
    /// How often what went wrong.
    pub errors: BTreeMap<String, u64>,
}

impl Played {
    /// Takes in what another client has done with the same key.
    pub fn add(&mut self, other: Self) {
        self.operations.extend(other.operations);
        self.pushes.extend(other.pushes);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

/// A client of one key.
#[derive(Debug)]
pub struct Player {
    /// The key.
    pub key: String,
    /// What for.
    pub purpose: Purpose,
    /// Its mean pause.
    pub pause: Duration,
    /// Draws what comes next.
    pub chance: SmallRng,
    /// The next number that nobody has used.
    pub next: Arc<AtomicI64>,
}

impl Player {
    /// Asks until `over` turns true.
    pub async fn play(mut self, mut caller: Caller, mut over: watch::Receiver<bool>) -> Played {
        let (mut played, mut seen, mut held) = (Played::default(), 0, None);
        while !*over.borrow() {
            match self.purpose {
                Purpose::List => {
                    let element = self.next.fetch_add(1, Relaxed);
                    played.pushes.extend(push(&mut caller, &self.key, element).await);
                }
                Purpose::Lock => {
                    let action = held.map_or_else(|| Action::Create(self.fresh()), Action::Release);
                    if let Some(operation) = run(&mut caller, &self.key, action).await {
                        held = still_held(&operation);
                        played.operations.push(operation);
                    }
                }
                Purpose::Register | Purpose::Counter => {
                    let action = self.draw(seen);
                    if let Some(operation) = run(&mut caller, &self.key, action).await {
                        if let Outcome::Answered { answer: Answer::Value(Some(value)), .. } =
                            operation.outcome
                        {
                            seen = value;
                        }
                        played.operations.push(operation);
                    }
                }
            }
            let pause = self.pause.mul_f64(self.chance.random_range(0.0..2.0));
            tokio::time::timeout(pause, over.wait_for(|over| *over)).await.ok();
        }
        played.errors = caller.errors;
        played
    }

    /// A number that nobody has written.
    fn fresh(&self) -> i64 {
        self.next.fetch_add(1, Relaxed) * STRIDE
    }

    /// What comes next; `seen` is the last number that this client has read.
    fn draw(&mut self, seen: i64) -> Action {
        let draw = self.chance.random_range(0..100);
        if self.purpose == Purpose::Counter {
            return if draw < 75 { Action::Incr } else { Action::Get };
        }
        match draw {
            0..35 => Action::Get,
            35..55 => Action::Set(self.fresh()),
            55..75 => Action::Incr,
            75..87 => Action::Swap { from: seen, to: self.fresh() },
            87..93 => Action::Create(self.fresh()),
            _ => Action::Del,
        }
    }
}

/// What a client has to give back after this: also what it may have taken without being told.
fn still_held(operation: &Operation<Action, Answer>) -> Option<i64> {
    match (operation.action, operation.outcome) {
        (Action::Create(mine), Outcome::Answered { answer: Answer::Done(true), .. } | Outcome::Unknown) => {
            Some(mine)
        }
        (Action::Release(mine), Outcome::Refused | Outcome::Unknown) => Some(mine),
        _ => None,
    }
}

/// Runs a command about a number; `None`: it could not be sent.
pub async fn run(caller: &mut Caller, key: &str, action: Action) -> Option<Operation<Action, Answer>> {
    let key = key.as_bytes();
    let (called, outcome) = match action {
        Action::Get => caller.ask(&[b"GET", key]).await,
        Action::Set(value) => caller.ask(&[b"SET", key, value.to_string().as_bytes()]).await,
        Action::Create(value) => caller.ask(&[b"SET", key, value.to_string().as_bytes(), b"NX"]).await,
        Action::Swap { from, to } => {
            let (from, to) = (from.to_string(), to.to_string());
            caller.ask(&[b"SET", key, to.as_bytes(), b"IFEQ", from.as_bytes()]).await
        }
        Action::Incr => caller.ask(&[b"INCR", key]).await,
        Action::Del => caller.ask(&[b"DEL", key]).await,
        Action::Release(value) => {
            caller.ask(&[b"EVAL", RELEASE, b"1", key, value.to_string().as_bytes()]).await
        }
    }?;
    Some(Operation { action, called, outcome: outcome.read(|frame| answer(action, &frame)) })
}

/// What a reply means; `None`: it is none to this command.
fn answer(action: Action, reply: &Frame) -> Option<Answer> {
    match (action, reply) {
        (Action::Get, Frame::Null) => Some(Answer::Value(None)),
        (Action::Get, Frame::Bulk(text)) => number(text).map(|value| Answer::Value(Some(value))),
        (Action::Incr, Frame::Integer(value)) => Some(Answer::Value(Some(*value))),
        (Action::Del | Action::Release(_), Frame::Integer(removed)) => Some(Answer::Done(*removed == 1)),
        (Action::Set(_) | Action::Create(_) | Action::Swap { .. }, Frame::Simple(_)) => {
            Some(Answer::Done(true))
        }
        (Action::Create(_) | Action::Swap { .. }, Frame::Null) => Some(Answer::Done(false)),
        _ => None,
    }
}

async fn push(caller: &mut Caller, key: &str, element: i64) -> Option<Push> {
    let (called, outcome) = caller.ask(&[b"RPUSH", key.as_bytes(), element.to_string().as_bytes()]).await?;
    let length = |frame| if let Frame::Integer(length) = frame { Some(length) } else { None };
    Some(Operation { action: element, called, outcome: outcome.read(length) })
}

/// The elements of a list; `None`: it could not be read.
pub async fn elements(caller: &mut Caller, key: &str) -> Option<Vec<i64>> {
    let (_, outcome) = caller.ask(&[b"LRANGE", key.as_bytes(), b"0", b"-1"]).await?;
    let Outcome::Answered { answer: Frame::Array(items), .. } = outcome else {
        return None;
    };
    items.iter().map(|item| if let Frame::Bulk(text) = item { number(text) } else { None }).collect()
}

fn number(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
