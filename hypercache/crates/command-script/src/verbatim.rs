//! Runs the scripts that a source propagates as calls instead of as their writes: Redis 4 and earlier, and
//! Redis 5 and 6 with `lua-replicate-commands no`.
//!
//! The scripts have a Lua state of their own, and the caller runs their commands.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use hypercache_command::spec::{Flags, NodeCommand, Run, ScriptCommand, SessionCommand};
use hypercache_command::table::table;
use hypercache_command::{Outcome, ReplyError};
use hypercache_config as config;
use hypercache_config::Config;
use hypercache_config::setting::Slot;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_resp::frame::{Frame, decode_own};
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::Registry;

use crate::{Fault, Host, Rules, STACK_BYTES, Scripting, Stage};

/// The RESP2 reply to a script's command, or the error that the script sees.
pub type Answer = Result<Vec<u8>, ReplyError>;

/// How a call has ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Ending {
    /// The script has returned.
    Returned,
    /// The script has raised an error, as it may have on the source.
    Raised,
    /// The script could not start.
    Refused(ReplyError),
}

/// The scripts of one source. The Lua state is created on first use.
#[derive(Default)]
pub struct Verbatim(Option<Scripting>);

impl Verbatim {
    /// Runs `EVAL`, `EVALSHA` or a subcommand of `SCRIPT`. `call` runs the script's data commands and `SELECT`.
    ///
    /// # Errors
    /// `call` has failed, which aborts the script.
    pub fn run<E>(
        &mut self,
        command: ScriptCommand,
        args: Args<'_>,
        mut call: impl FnMut(Args<'_>) -> Result<Answer, E>,
    ) -> Result<Ending, E> {
        let spec = table().resolve(args);
        if !spec.spec.takes(args.len()) {
            return Ok(Ending::Refused(ReplyError::arity(&spec.lower_name())));
        }
        let scripting = match self.0.take().map_or_else(new_scripting, Ok) {
            Ok(scripting) => &*self.0.insert(scripting),
            Err(error) => return Ok(Ending::Refused(error)),
        };
        thread::scope(|scope| {
            let ((requests, requested), (answered, answers)) = (mpsc::channel(), mpsc::channel());
            let mut relay = Relay { requests, answers, has_begun: false };
            let script = move || {
                let (mut interpreters, mut reply) = (scripting.enter()?, ReplyWriter::new(Protocol::Resp2));
                // The source gives every script the same random numbers.
                let reseed = OwnedArgs::new(["EVAL", "math.randomseed(0)", "0"]);
                scripting.run(
                    &mut interpreters,
                    ScriptCommand::Eval,
                    reseed.view(),
                    &mut relay,
                    &mut reply,
                )?;
                relay.has_begun = false;
                match scripting.run(&mut interpreters, command, args, &mut relay, &mut reply) {
                    Err(_) if relay.has_begun => Ok(Ending::Raised),
                    outcome => outcome.map(|()| Ending::Returned),
                }
            };
            let builder = thread::Builder::new().name("source-script".to_owned()).stack_size(STACK_BYTES);
            let script = match builder.spawn_scoped(scope, script) {
                Ok(script) => script,
                Err(error) => return Ok(Ending::Refused(ReplyError::relayed("ERR", error.to_string()))),
            };
            for request in requested {
                drop(answered.send(call(request.view())?));
            }
            Ok(script
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                .unwrap_or_else(Ending::Refused))
        })
    }
}

fn new_scripting() -> Result<Scripting, ReplyError> {
    let config = Config::default();
    let cache = config::Cache { shards: 1, miss_ratio_curves: false, ..config.cache };
    let registry = Registry::new(&config.stores, &cache, HashSeed(0));
    registry.settings.set(const { Slot::of("scripts.busy_after") }, 0);
    let scripting = Scripting::new(Arc::new(registry), config.node.redis_version)?;
    // The source sends only the digest of a script that it has sent before.
    scripting.enter()?.keep_all_scripts();
    Ok(scripting)
}

/// Passes a script's commands to the calling thread.
struct Relay {
    requests: mpsc::Sender<OwnedArgs>,
    answers: mpsc::Receiver<Answer>,
    has_begun: bool,
}

impl Host for Relay {
    fn call(&mut self, args: Args<'_>, reply: &mut ReplyWriter) -> Result<(), Fault> {
        let command = table().resolve(args);
        let is_allowed = matches!(command.spec.run, Run::Data(_) if !command.spec.flags.has(Flags::NOSCRIPT))
            || matches!(
                command.spec.run,
                Run::Session(SessionCommand::Select) | Run::Node(NodeCommand::Publish)
            );
        if !is_allowed || !command.spec.takes(args.len()) {
            return Err(Fault::Reply(b"ERR This Redis command is not allowed from script".to_vec()));
        }
        self.requests.send(args.to_owned()).map_err(|_| Fault::Killed)?;
        match self.answers.recv().map_err(|_| Fault::Killed)? {
            Ok(bytes) if command.spec.flags.has(Flags::SORTED) => write_sorted(&bytes, reply),
            Ok(bytes) => reply.raw(&bytes),
            Err(error) => reply.error(error.prefix, &error.text),
        }
        Ok(())
    }

    fn may_run(&mut self, _: Args<'_>) -> Option<bool> {
        Some(true)
    }
}

impl Stage for Relay {
    fn begin(&mut self, _: Rules, _: Args<'_>) -> Outcome {
        self.has_begun = true;
        Ok(())
    }

    fn changed(&mut self) {}

    fn time_slice(&self) -> Option<Duration> {
        None
    }

    fn defer(&mut self) {}
}

fn write_sorted(bytes: &[u8], reply: &mut ReplyWriter) {
    let Some(Frame::Array(items)) = decode_own(bytes) else { return reply.raw(bytes) };
    let mut members: Vec<_> = items
        .iter()
        .filter_map(|item| if let Frame::Bulk(member) = item { Some(member) } else { None })
        .collect();
    members.sort_unstable();
    reply.strings(members);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sha1;

    #[test]
    fn no_script_of_the_source_is_evicted() {
        let mut scripts = Verbatim::default();
        let mut run = |command, args: &[&str]| {
            scripts.run(command, OwnedArgs::new(args).view(), |_| Err::<Answer, ()>(())).unwrap()
        };
        run(ScriptCommand::ScriptFlush, &["SCRIPT", "FLUSH"]);
        for number in 0..600 {
            run(ScriptCommand::Eval, &["EVAL", &format!("return {number}"), "0"]);
        }
        assert_eq!(run(ScriptCommand::EvalSha, &["EVALSHA", &sha1(b"return 0"), "0"]), Ending::Returned);
    }
}
