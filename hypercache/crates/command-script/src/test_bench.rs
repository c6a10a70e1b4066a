//! Runs scripts without a node.

use std::sync::Arc;
use std::time::Duration;

use hypercache_command::Outcome;
use hypercache_command::spec::ScriptCommand;
use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::Registry;

use crate::{Fault, Host, Rules, Scripting, Stage};

/// Deeply nested data needs a large stack, especially in debug builds.
const STACK_BYTES: usize = 64 << 20;

/// A host with four commands: `ECHO`, `RAW` (whose argument is its reply), `FAIL` and `PANIC`.
pub struct Echo;

impl Host for Echo {
    fn call(&mut self, args: Args<'_>, reply: &mut ReplyWriter) -> Result<(), Fault> {
        match &args[0] {
            b"ECHO" if args.len() == 2 => reply.bulk(&args[1]),
            b"FAIL" => reply.error("FAILED", "as asked for"),
            b"PANIC" => panic!("as asked for"),
            b"RAW" => reply.raw(&args[1]),
            _ => return Err(Fault::Reply(b"ERR Unknown Redis command called from script".to_vec())),
        }
        Ok(())
    }

    fn may_run(&mut self, args: Args<'_>) -> Option<bool> {
        match &args[0] {
            b"ECHO" => Some(true),
            b"FAIL" => Some(false),
            _ => None,
        }
    }
}

impl Stage for Echo {
    fn begin(&mut self, _: Rules, _: Args<'_>) -> Outcome {
        Ok(())
    }

    fn changed(&mut self) {}

    fn time_slice(&self) -> Option<Duration> {
        None
    }

    fn defer(&mut self) {
        unreachable!("this stage has no time limit");
    }
}

/// A `Scripting` with the default configuration.
pub fn scripting() -> Scripting {
    let config = Config::default();
    let registry = Registry::new(&config.stores, &config.cache, HashSeed(1));
    Scripting::new(Arc::new(registry), config.node.redis_version).unwrap()
}

/// Runs a command and returns its RESP reply.
pub fn answer(scripting: &Scripting, command: ScriptCommand, protocol: Protocol, parts: &[&[u8]]) -> String {
    let run = || {
        let args = OwnedArgs::new(parts);
        let mut reply = ReplyWriter::new(protocol);
        let mut interpreters = scripting.enter().unwrap();
        match scripting.run(&mut interpreters, command, args.view(), &mut Echo, &mut reply) {
            Ok(()) => String::from_utf8_lossy(reply.bytes()).into_owned(),
            Err(error) if error.prefix.is_empty() => format!("-{}", error.text),
            Err(error) => format!("-{error}"),
        }
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, run);
        thread.unwrap().join().unwrap()
    })
}

/// Returns the string that a script returns, or `-` and its error without the error code and the script's
/// digest and position.
pub fn evaluate(script: &str) -> String {
    evaluate_with(script, &[])
}

/// Like `evaluate`, with arguments.
pub fn evaluate_with(script: &str, arguments: &[&[u8]]) -> String {
    let mut parts = vec![&b"EVAL"[..], script.as_bytes(), b"0"];
    parts.extend(arguments);
    let reply = answer(&scripting(), ScriptCommand::Eval, Protocol::Resp2, &parts);
    if let Some(error) = reply.strip_prefix("-ERR ") {
        let text = error.split(" script: ").next().unwrap();
        return format!("-{text}");
    }
    match reply.strip_suffix("\r\n").and_then(|reply| reply.split_once("\r\n")) {
        Some((header, text)) if header.starts_with('$') => text.to_owned(),
        _ => reply,
    }
}
