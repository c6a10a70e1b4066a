//! Runs Lua functions on behalf of a client, in one of the node's two Lua states.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use hypercache_command::ReplyError;
use hypercache_command::error::REPLY_TOO_LONG;
use hypercache_resp::{Protocol, ReplyWriter};
use mlua::{HookTriggers, Lua, Result, Table, Value, VmState};

use crate::api::{Exchange, Host};
use crate::running::Running;
use crate::sandbox::{Callee, Sandbox};
use crate::stack::Item;
use crate::{api, heap, reply, sandbox};

/// The number of Lua instructions between two checks of whether the script must stop.
const INSTRUCTIONS_PER_CHECK: u32 = 10_000;

/// The standard error codes. Any other code is specific to the script, and stays part of the message.
const PREFIXES: &[&str] = &[
    "ERR",
    "WRONGTYPE",
    "NOSCRIPT",
    "OOM",
    "BUSY",
    "BUSYKEY",
    "BUSYGROUP",
    "NOGROUP",
    "NOAUTH",
    "WRONGPASS",
    "NOPERM",
    "READONLY",
    "EXECABORT",
    "MOVED",
    "CROSSSLOT",
    "UNKILLABLE",
    "NOTBUSY",
    "LOADING",
    "MISCONF",
    "NOREPLICAS",
];

/// A Lua state and its connection to the server.
pub struct Machine {
    pub sandbox: Sandbox,
    exchange: Rc<RefCell<Exchange>>,
}

impl Machine {
    /// Creates a state. `extend` can add to the `redis` table.
    pub fn new(running: &Arc<Running>, extend: fn(&Lua, &Table) -> Result<()>) -> Result<Self> {
        let exchange = Rc::default();
        let watch = Arc::clone(running);
        let sandbox = Sandbox::new(
            move || watch.poll(),
            |lua, globals| {
                let redis = api::open(lua, &exchange, running.version)?;
                extend(lua, &redis)?;
                globals.raw_set("redis", redis)
            },
        )?;
        sandbox.alias("server", "redis")?;
        let running = Arc::clone(running);
        let triggers = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK);
        sandbox.lua().set_global_hook(triggers, move |lua, _| match running.poll() {
            Ok(()) => heap::adjust(lua).map(|()| VmState::Continue),
            Err(fault) => Err(mlua::Error::external(fault)),
        })?;
        Ok(Self { sandbox, exchange })
    }

    /// Bytes used by the Lua state.
    pub fn used_bytes(&self) -> usize {
        self.sandbox.lua().used_memory()
    }

    /// Calls a function on behalf of `host` and writes its result. If it fails, the error names the script
    /// `name`.
    pub fn run(
        &self,
        name: &str,
        callee: Callee<'_>,
        host: &mut dyn Host,
        reply: &mut ReplyWriter,
    ) -> std::result::Result<(), ReplyError> {
        self.exchange.borrow_mut().protocol = Protocol::Resp2;
        let write = |value: Item<'_>| match returned_error(value)? {
            Some(error) => Ok(Err(error)),
            None => loop {
                let mark = reply.len();
                reply.guard(true);
                let written = reply::from_lua(value, self.exchange.borrow().protocol, reply);
                break match (reply.end_guard(mark).map_err(ReplyError::from), written) {
                    (Err(cut), _) if api::ask_for_memory(|host| host.make_room_after(&cut)) => continue,
                    (Err(cut), _) => Ok(Err(cut)),
                    (_, Err(_)) if reply.is_full() => Ok(Err(REPLY_TOO_LONG)),
                    (_, written) => written.map(Ok),
                };
            },
        };
        match api::serve(host, || self.sandbox.call(callee, write)) {
            Ok(Ok(written)) => written,
            Ok(Err(fault)) => Err(heap::explain(self.sandbox.lua(), self.failed(name, &fault))),
            Err(error) => Err(self.failed(name, &Value::Error(error.into()))),
        }
    }

    fn failed(&self, name: &str, fault: &Value) -> ReplyError {
        let Value::Table(table) = fault else {
            let text = match fault {
                Value::String(text) => text.to_string_lossy(),
                Value::Error(error) => sandbox::message(error),
                _ => "execution failure".to_owned(),
            };
            return ReplyError::relayed("ERR", format!("Error running script {name}, {text}"));
        };
        let field = |field: &str| {
            let value = table.raw_get::<Value>(field).ok()?;
            let text = self.sandbox.lua().coerce_string(value).ok().flatten();
            text.map(|text| String::from_utf8_lossy(heap::message(&text.as_bytes())).into_owned())
        };
        let mut text = field("err").unwrap_or_else(|| "ERR unknown error".to_owned());
        if let (Some(source), Some(line)) = (field("source"), field("line")) {
            text.push_str(&format!(" script: {name}, on {source}:{line}."));
        }
        error_reply(&text)
    }
}

/// The error reply, if the script returned a table with an `err` string.
fn returned_error(value: Item<'_>) -> Result<Option<ReplyError>> {
    let Item::Table(table) = value else { return Ok(None) };
    table.field("err", |text| match text {
        Item::String(text) => Ok(Some(error_reply(&String::from_utf8_lossy(heap::message(text))))),
        _ => Ok(None),
    })
}

/// Builds an error reply from text that begins with an error code.
pub fn error_reply(text: &str) -> ReplyError {
    let (prefix, rest) = text.split_once(' ').unwrap_or((text, ""));
    match PREFIXES.iter().find(|known| **known == prefix) {
        Some(prefix) => ReplyError::relayed(prefix, rest.to_owned()),
        None => ReplyError::relayed("", text.to_owned()),
    }
}
