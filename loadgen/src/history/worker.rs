//! Generates and sends the operations of a history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_base::named_enum;
use hypercache_resp::frame::Frame;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::watch;

use crate::history::caller::Caller;
use crate::history::list::Push;
use crate::history::operation::{Operation, Outcome};
use crate::history::pipeline;
use crate::history::register::{Action, Response};

/// The distance between written values, so large that increments never turn one into another.
const STRIDE: i64 = 1_000_000;

/// The lock release script from the Redis documentation.
const RELEASE: &[u8] =
    b"if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) else return 0 end";

named_enum! {
    #[derive(PartialOrd, Ord)]
    pub enum KeyKind as plural {
        /// Takes every `Action` except `Release`.
        Register = "registers",
        /// Takes increments and reads, also in pipelines and transactions.
        Counter = "counters",
        List = "lists",
        Lock = "locks",
    }
}

/// The operations that clients have run on one key.
#[derive(Debug, Default)]
pub struct OperationLog {
    pub operations: Vec<Operation<Action, Response>>,
    pub pushes: Vec<Push>,
    /// Describes a pipeline whose commands ran out of order.
    pub order_fault: Option<String>,
    /// Counts by error message.
    pub errors: BTreeMap<String, u64>,
}

impl OperationLog {
    /// Merges another client's operations on the same key.
    pub fn add(&mut self, other: Self) {
        self.operations.extend(other.operations);
        self.pushes.extend(other.pushes);
        self.order_fault = self.order_fault.take().or(other.order_fault);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

/// A client of one key.
#[derive(Debug)]
pub struct Worker {
    pub key: String,
    pub kind: KeyKind,
    pub only_reads: bool,
    /// The mean think time.
    pub pause: Duration,
    pub rng: SmallRng,
    /// The next unused number, shared by all workers.
    pub next: Arc<AtomicI64>,
}

impl Worker {
    /// Sends commands until `over` becomes true.
    pub async fn work(mut self, mut caller: Caller, mut over: watch::Receiver<bool>) -> OperationLog {
        let (mut log, mut seen, mut held) = (OperationLog::default(), 0, None);
        while !*over.borrow() {
            match self.kind {
                KeyKind::List => {
                    let element = self.next.fetch_add(1, Relaxed);
                    log.pushes.extend(push(&mut caller, &self.key, element).await);
                }
                KeyKind::Lock => {
                    let action = held.map_or_else(|| Action::Create(self.fresh()), Action::Release);
                    if let Some(operation) = run(&mut caller, &self.key, action).await {
                        held = still_held(&operation);
                        log.operations.push(operation);
                    }
                }
                KeyKind::Counter if self.rng.random_bool(0.5) => {
                    let steps = pipeline::SHAPES[self.rng.random_range(..pipeline::SHAPES.len())];
                    let operations = pipeline::run(&mut caller, &self.key, steps).await;
                    log.order_fault = log.order_fault.or_else(|| pipeline::order_fault(&operations));
                    log.operations.extend(operations);
                }
                KeyKind::Register | KeyKind::Counter => {
                    let action = if self.only_reads { Action::Get } else { self.draw(seen) };
                    if let Some(operation) = run(&mut caller, &self.key, action).await {
                        if let Outcome::Answered { response: Response::Value(Some(value)), .. } =
                            operation.outcome
                        {
                            seen = value;
                        }
                        log.operations.push(operation);
                    }
                }
            }
            let pause = self.pause.mul_f64(self.rng.random_range(0.0..2.0));
            tokio::time::timeout(pause, over.wait_for(|over| *over)).await.ok();
        }
        log.errors = caller.errors;
        log
    }

    /// Returns a value that no client has written.
    fn fresh(&self) -> i64 {
        self.next.fetch_add(1, Relaxed) * STRIDE
    }

    /// Picks the next action. `seen` is the last value that this client read.
    fn draw(&mut self, seen: i64) -> Action {
        let draw = self.rng.random_range(0..100);
        if self.kind == KeyKind::Counter {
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

/// The token that the client must release next. An acquire with an unknown outcome may have succeeded.
fn still_held(operation: &Operation<Action, Response>) -> Option<i64> {
    match (operation.action, operation.outcome) {
        (
            Action::Create(mine),
            Outcome::Answered { response: Response::Done(true), .. } | Outcome::Unknown,
        ) => Some(mine),
        (Action::Release(mine), Outcome::Refused | Outcome::Unknown) => Some(mine),
        _ => None,
    }
}

/// Runs a register command. Returns `None` if it could not be sent.
pub async fn run(caller: &mut Caller, key: &str, action: Action) -> Option<Operation<Action, Response>> {
    let key = key.as_bytes();
    let (called, outcome) = match action {
        Action::Get => caller.query(&[b"GET", key]).await,
        Action::Set(value) => caller.query(&[b"SET", key, value.to_string().as_bytes()]).await,
        Action::Create(value) => caller.query(&[b"SET", key, value.to_string().as_bytes(), b"NX"]).await,
        Action::Swap { from, to } => {
            let (from, to) = (from.to_string(), to.to_string());
            caller.query(&[b"SET", key, to.as_bytes(), b"IFEQ", from.as_bytes()]).await
        }
        Action::Incr => caller.query(&[b"INCR", key]).await,
        Action::Del => caller.query(&[b"DEL", key]).await,
        Action::Release(value) => {
            caller.query(&[b"EVAL", RELEASE, b"1", key, value.to_string().as_bytes()]).await
        }
    }?;
    Some(Operation { action, called, outcome: outcome.read(|frame| response(action, &frame)) })
}

/// Interprets a reply. Returns `None` if it is not valid for the action.
pub fn response(action: Action, reply: &Frame) -> Option<Response> {
    match (action, reply) {
        (Action::Get, Frame::Null) => Some(Response::Value(None)),
        (Action::Get, Frame::Bulk(text)) => number(text).map(|value| Response::Value(Some(value))),
        (Action::Incr, Frame::Integer(value)) => Some(Response::Value(Some(*value))),
        (Action::Del | Action::Release(_), Frame::Integer(removed)) => Some(Response::Done(*removed == 1)),
        (Action::Set(_) | Action::Create(_) | Action::Swap { .. }, Frame::Simple(_)) => {
            Some(Response::Done(true))
        }
        (Action::Create(_) | Action::Swap { .. }, Frame::Null) => Some(Response::Done(false)),
        _ => None,
    }
}

async fn push(caller: &mut Caller, key: &str, element: i64) -> Option<Push> {
    let (called, outcome) = caller.query(&[b"RPUSH", key.as_bytes(), element.to_string().as_bytes()]).await?;
    let length = |frame| if let Frame::Integer(length) = frame { Some(length) } else { None };
    Some(Operation { action: element, called, outcome: outcome.read(length) })
}

/// Reads a whole list. Returns `None` on failure.
pub async fn elements(caller: &mut Caller, key: &str) -> Option<Vec<i64>> {
    let (_, outcome) = caller.query(&[b"LRANGE", key.as_bytes(), b"0", b"-1"]).await?;
    let Outcome::Answered { response: Frame::Array(items), .. } = outcome else {
        return None;
    };
    items.iter().map(|item| if let Frame::Bulk(text) = item { number(text) } else { None }).collect()
}

fn number(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
