//! The `redis` table: the API through which scripts call the server.

use std::cell::RefCell;
use std::rc::Rc;

use hypercache_base::budget;
use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_command::ReplyError;
use hypercache_command::error::{Cause, NO_MEMORY};
use hypercache_config::RedisVersion;
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::script::{ScriptLogged, ScriptLoggedDetail, ScriptWarned};
use mlua::{Lua, Result, Table};
use scoped_tls_hkt::scoped_thread_local;

use crate::arguments::Arguments;
use crate::library::{ARGUMENTS_MAX, add};
use crate::stack::Item;
use crate::{fault, heap, reply};

/// The Valkey version whose scripting API is implemented.
const VALKEY_VERSION: RedisVersion = RedisVersion(9, 1, 0);

/// The server's side of a running script.
pub trait Host {
    /// Runs a command and writes its reply, which may be an error reply. Returns an error if the command did
    /// not run.
    fn call(&mut self, args: Args<'_>, reply: &mut ReplyWriter) -> std::result::Result<(), fault::Fault>;

    /// Whether the caller may run this command, or `None` if the command is unknown.
    fn may_run(&mut self, args: Args<'_>) -> Option<bool>;

    /// Evicts keys until this many bytes are free. Returns whether they are.
    fn make_room(&mut self, _bytes: usize) -> bool {
        false
    }

    /// Doubles the free memory if `error` is the refusal of a reply, whose size is unknown. Returns whether to retry.
    fn make_room_after(&mut self, error: &ReplyError) -> bool {
        error.is(Cause::LargeRequest)
            && self.make_room(BUDGET.free_bytes(Purpose::Script).max(budget::BYTES_MIN).saturating_mul(2))
    }
}

// Lua callbacks outlive the host that a script runs for, so they cannot capture it.
scoped_thread_local!(static mut HOST: for<'a> &'a mut (dyn Host + 'a));

/// Runs `work` with `host` serving the calls that its scripts make.
pub fn serve<R>(host: &mut dyn Host, work: impl FnOnce() -> R) -> R {
    HOST.set(host, work)
}

/// Asks the host of the running script to free memory. Returns false if there is none.
pub fn ask_for_memory(ask: impl FnOnce(&mut dyn Host) -> bool) -> bool {
    HOST.is_set() && HOST.with(|host| ask(host))
}

/// The reply buffer capacity that is retained between a script's commands.
const REPLY_BYTES_KEPT: usize = 64 * 1024;

/// The total size of one command's arguments, in bytes. A script can pass one large string thousands of
/// times, and each is copied.
const COMMAND_BYTES_MAX: usize = 1 << 30;
/// A command whose arguments are all at most this long is too small to need a check.
const SHORT_ARGUMENT_BYTES: usize = (2 << 20) / ARGUMENTS_MAX;
/// `redis.log` truncates a message to this many bytes.
const LOG_BYTES_MAX: usize = 1 << 20;

/// The buffers that carry commands and replies between a script and the server.
#[derive(Debug, Default)]
pub struct Exchange {
    /// The command, name first.
    args: OwnedArgs,
    /// The protocol version of the replies that the script receives.
    pub protocol: Protocol,
    reply: ReplyWriter,
}

impl Exchange {
    /// Copies the arguments of a Lua call into a command, and passes it to `see_to` with the current host.
    fn ask<R>(
        &mut self,
        args: &Arguments<'_, '_>,
        see_to: impl FnOnce(&mut dyn Host, Args<'_>, &mut ReplyWriter) -> R,
    ) -> Result<R> {
        self.args.clear();
        if args.len() == 0 {
            return Err(fault::reply("ERR Please specify at least one argument for this redis lib call"));
        }
        let mut is_measured = false;
        for index in 0..args.len() {
            match args.value(index) {
                Item::String(text) if text.len() > SHORT_ARGUMENT_BYTES && !is_measured => {
                    check_command_size(args)?;
                    is_measured = true;
                    self.args.push(text);
                }
                Item::String(text) => self.args.push(text),
                Item::Number(number) if number as i64 as f64 == number && number as i64 != i64::MAX => {
                    self.args.push(itoa::Buffer::new().format(number as i64).as_bytes());
                }
                Item::Number(number) => self.args.push(reply::number_text(number).as_bytes()),
                _ => {
                    return Err(fault::reply(
                        "ERR Lua redis lib command arguments must be strings or integers",
                    ));
                }
            }
        }
        if !HOST.is_set() {
            return Err(fault::reply("ERR redis.call/pcall can only be called inside a script invocation"));
        }
        self.reply.clear(REPLY_BYTES_KEPT);
        self.reply.set_protocol(self.protocol);
        Ok(HOST.with(|host| see_to(host, self.args.view(), &mut self.reply)))
    }
}

#[cold]
fn check_command_size(args: &Arguments<'_, '_>) -> Result<()> {
    let bytes = |index| if let Item::String(text) = args.value(index) { text.len() } else { 0 };
    let total: usize = (0..args.len()).map(bytes).sum();
    if total > COMMAND_BYTES_MAX {
        return Err(fault::reply("ERR the arguments of a command called from a script exceed 1 GiB"));
    }
    heap::check(2 * total).map_err(|_| fault::reply(NO_MEMORY.to_string()))
}

/// Builds the `redis` table that scripts and functions have in common.
pub fn open(lua: &Lua, exchange: &Rc<RefCell<Exchange>>, version: RedisVersion) -> Result<Table> {
    let table = lua.create_table()?;
    let own = Rc::clone(exchange);
    add(lua, &table, "call", move |args| call(&mut own.borrow_mut(), args))?;
    let own = Rc::clone(exchange);
    add(lua, &table, "pcall", move |args| {
        call(&mut own.borrow_mut(), args).or_else(|error| match error.downcast_ref::<fault::Fault>() {
            Some(fault::Fault::Reply(text)) => reply::push_error(args.stack, text),
            _ => Err(error),
        })
    })?;
    log_and_version(lua, &table, version)?;
    add(lua, &table, "sha1hex", |args| {
        if args.len() != 1 {
            return Err(fault::reply("ERR wrong number of arguments"));
        }
        // As in Redis, a value that is neither a string nor a number hashes as the empty string.
        args.stack.push_string(sha1(args.stack.text(0)?.unwrap_or_default()))
    })?;
    replies(lua, &table)?;
    let own = Rc::clone(exchange);
    add(lua, &table, "setresp", move |args| {
        if args.len() != 1 {
            return Err(fault::reply("ERR redis.setresp() requires one argument."));
        }
        own.borrow_mut().protocol = match args.stack.number(0) {
            Some(2.0) => Protocol::Resp2,
            Some(3.0) => Protocol::Resp3,
            _ => return Err(fault::reply("ERR RESP version must be 2 or 3.")),
        };
        Ok(())
    })?;
    replication(lua, &table)?;
    let own = Rc::clone(exchange);
    add(lua, &table, "acl_check_cmd", move |args| {
        match own.borrow_mut().ask(args, |host, command, _| host.may_run(command))? {
            Some(allowed) => args.stack.push(allowed),
            None => Err(fault::reply("ERR Invalid command passed to redis.acl_check_cmd()")),
        }
    })?;
    Ok(table)
}

/// Adds the calls that only `EVAL` scripts have. They do nothing, as in Redis outside a debugging session.
pub fn debugging(lua: &Lua, table: &Table) -> Result<()> {
    add(lua, table, "breakpoint", |args| args.stack.push(false))?;
    add(lua, table, "debug", |_| Ok(()))?;
    add(lua, table, "replicate_commands", |args| args.stack.push(true))
}

/// Adds the functions and constants that are also available while a library loads.
pub fn log_and_version(lua: &Lua, table: &Table, version: RedisVersion) -> Result<()> {
    add(lua, table, "log", log)?;
    for (name, level) in [("LOG_DEBUG", 0), ("LOG_VERBOSE", 1), ("LOG_NOTICE", 2), ("LOG_WARNING", 3)] {
        table.raw_set(name, level)?;
    }
    table.raw_set("SERVER_NAME", "hypercache")?;
    table.raw_set("VALKEY_VERSION", VALKEY_VERSION.to_string())?;
    table.raw_set("VALKEY_VERSION_NUM", VALKEY_VERSION.number())?;
    table.raw_set("REDIS_VERSION", version.to_string())?;
    table.raw_set("REDIS_VERSION_NUM", version.number())
}

/// The SHA-1 digest of `text` in lowercase hexadecimal.
pub fn sha1(text: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digest = sha1_smol::Sha1::from(text).digest().bytes();
    let mut digits = [0; 40];
    for (pair, byte) in digits.as_chunks_mut::<2>().0.iter_mut().zip(digest) {
        pair.copy_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    }
    String::from_utf8(digits.to_vec()).expect("the digits are ASCII")
}

fn call(exchange: &mut Exchange, args: &mut Arguments<'_, '_>) -> Result<()> {
    let free = BUDGET.recent_free_bytes();
    let called = exchange.ask(args, |host, command, reply| host.call(command, reply));
    let is_large = exchange.args.view().extent() + exchange.reply.len() >= budget::BYTES_MIN;
    if is_large || BUDGET.recent_free_bytes() != free {
        exchange.args = OwnedArgs::default();
        exchange.reply.release();
        heap::adjust(args.stack.lua())?;
    }
    called?.map_err(mlua::Error::external)?;
    let pushed = match exchange.reply.bytes() {
        [b'-', text @ ..] => Err(fault::reply(text.strip_suffix(b"\r\n").unwrap_or(text))),
        reply => reply::to_lua(args.stack, reply),
    };
    if is_large {
        exchange.reply.clear(REPLY_BYTES_KEPT);
    }
    pushed
}

fn replies(lua: &Lua, table: &Table) -> Result<()> {
    add(lua, table, "error_reply", |args| {
        let Some(text) = only_string(args)? else { return Ok(()) };
        let text = text.strip_prefix(b"-").unwrap_or(text).trim_ascii_end();
        // A message without an error code gets `ERR`.
        let prefix: &[u8] = if text.contains(&b' ') { b"" } else { b"ERR " };
        reply::push_tagged(args.stack, "err", &[prefix, text].concat())
    })?;
    add(lua, table, "status_reply", |args| {
        only_string(args)?.map_or(Ok(()), |text| reply::push_tagged(args.stack, "ok", text))
    })
}

/// Returns the only argument if it is a string. Otherwise pushes an error reply.
fn only_string<'lua>(args: &mut Arguments<'_, 'lua>) -> Result<Option<&'lua [u8]>> {
    if args.len() == 1 && matches!(args.value(0), Item::String(_)) {
        return args.stack.text(0);
    }
    reply::push_tagged(args.stack, "err", b"ERR wrong number or type of arguments").map(|()| None)
}

fn replication(lua: &Lua, table: &Table) -> Result<()> {
    // In Redis these flags select whether writes reach the AOF and the replicas. Here they are only
    // validated.
    for (name, flags) in
        [("REPL_NONE", 0), ("REPL_AOF", 1), ("REPL_SLAVE", 2), ("REPL_REPLICA", 2), ("REPL_ALL", 3)]
    {
        table.raw_set(name, flags)?;
    }
    add(lua, table, "set_repl", |args| {
        if args.len() != 1 {
            return Err(fault::reply("ERR redis.set_repl() requires one argument."));
        }
        let flags = args.stack.number(0).unwrap_or(0.0) as i64;
        if flags & !3 != 0 {
            return Err(fault::reply(
                "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
            ));
        }
        Ok(())
    })
}

fn log(args: &mut Arguments<'_, '_>) -> Result<()> {
    if args.len() < 2 {
        return Err(fault::reply("ERR redis.log() requires two arguments or more."));
    }
    let level = args
        .stack
        .number(0)
        .ok_or_else(|| fault::reply("ERR First argument must be a number (log level)."))?;
    if !(0.0..4.0).contains(&level) {
        return Err(fault::reply("ERR Invalid log level."));
    }
    let (mut parts, mut bytes_left) = (Vec::new(), LOG_BYTES_MAX);
    for index in 1..args.len() {
        let Some(part) = args.stack.text(index)?.filter(|_| bytes_left > 0) else { continue };
        let part = &part[..part.len().min(bytes_left)];
        bytes_left -= part.len();
        parts.push(String::from_utf8_lossy(part));
    }
    let text = parts.join(" ");
    match level as u8 {
        0 | 1 => ScriptLoggedDetail { text: &text }.emit(),
        2 => ScriptLogged { text: &text }.emit(),
        _ => ScriptWarned { text: &text }.emit(),
    }
    Ok(())
}
