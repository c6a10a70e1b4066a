//! Script and function calls: the rules that apply to them, and the thread that they may run on.

use std::time::{Duration, Instant};

use hypercache_command::spec::ScriptCommand;
use hypercache_command::{Outcome, ReplyError, args};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::script_gate::Overdue;
use hypercache_telemetry::nanoseconds;

use crate::scripts::NO_SCRIPT;
use crate::shebang::Flags;
use crate::track_record::{Ended, TrackRecord};
use crate::{Interpreters, Scripting, Stage};

/// A script that takes at least this long runs on the script thread, where it does not delay unrelated
/// clients.
pub const LONG: Duration = Duration::from_millis(1);
/// The largest command, in bytes, that is recorded in full for `FUNCTION STATS` while it runs.
const COMMAND_BYTES_KEPT: usize = 64 * 1024;
/// The length of a SHA-1 digest in hexadecimal.
const DIGEST_DIGITS: usize = 40;

/// The rules that apply to a running script.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// The script must not write.
    pub read_only: bool,
    /// The script may write when the memory limit is reached.
    pub allow_oom: bool,
    /// The script's flags imply that it needs memory, so it does not start when the memory limit is reached.
    pub refused_when_full: bool,
    /// The script has no loops or function definitions, so it always terminates.
    pub is_straight: bool,
    /// The script writes, and enough consecutive runs have been short.
    pub is_proven: bool,
}

impl Rules {
    /// Derives the rules from a script's flags, which are `None` without a shebang line. `reading` is true
    /// for the `_RO` commands.
    fn of(flags: Option<Flags>, reading: bool) -> Result<Self, ReplyError> {
        let Some(flags) = flags else { return Ok(Self { read_only: reading, ..Self::default() }) };
        let no_writes = flags.has(Flags::NO_WRITES);
        if reading && !no_writes {
            return Err(ReplyError::err("Can not execute a script with write flag using *_ro command."));
        }
        let allow_oom = flags.has(Flags::ALLOW_OOM);
        let refused_when_full = !allow_oom && !no_writes;
        Ok(Self { read_only: no_writes, allow_oom, refused_when_full, ..Self::default() })
    }
}

/// A call of a script or function.
#[derive(Clone, Copy)]
struct Called<'a> {
    kind: Overdue,
    /// The script's digest or the function's name.
    name: &'a str,
    rules: Rules,
    record: &'a TrackRecord,
    /// The calling command.
    args: Args<'a>,
    /// The number of declared keys.
    keys: usize,
}

impl<'a> Called<'a> {
    /// The call's keys and arguments.
    fn given(&self) -> (Args<'a>, Args<'a>) {
        (self.args.from(3).first(self.keys), self.args.from(3 + self.keys))
    }

    /// The part of the command that other clients can see while it runs.
    fn shown(&self) -> Args<'a> {
        if self.args.bytes() <= COMMAND_BYTES_KEPT { self.args } else { self.args.first(2) }
    }
}

impl Scripting {
    pub(super) fn eval(
        &self,
        interpreters: &mut Interpreters,
        command: ScriptCommand,
        args: Args<'_>,
        stage: &mut dyn Stage,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        use ScriptCommand as C;
        let by_digest = matches!(command, C::EvalSha | C::EvalShaRo);
        if by_digest && args[1].len() != DIGEST_DIGITS {
            return Err(NO_SCRIPT);
        }
        let keys = numkeys(args, args::integer(&args[2])?)?;
        let script = if by_digest {
            interpreters.scripts.find(&args[1]).ok_or(NO_SCRIPT)?
        } else {
            interpreters.scripts.load(&args[1])?
        };
        let rules = Rules::of(script.value.flags, matches!(command, C::EvalRo | C::EvalShaRo))?;
        let rules = Rules { is_straight: script.value.is_straight, ..rules };
        let called = Called {
            kind: Overdue::Script,
            name: &script.digest,
            rules,
            record: &script.value.record,
            args,
            keys,
        };
        self.perform(called, stage, |stage| interpreters.scripts.run(&script, called.given(), stage, reply))
    }

    /// Prepares the stage, runs `body`, and updates the track record. May defer the call to the script
    /// thread.
    fn perform(
        &self,
        called: Called<'_>,
        stage: &mut dyn Stage,
        body: impl FnOnce(&mut dyn Stage) -> Outcome,
    ) -> Outcome {
        let time_slice = stage.time_slice();
        let declares_writes =
            !called.rules.read_only && (called.rules.allow_oom || called.rules.refused_when_full);
        let runs_elsewhere = match stage.needs_leader() {
            Some(_) => declares_writes || called.record.take_forward(),
            None => time_slice.is_some() && called.record.runs_elsewhere(),
        };
        if runs_elsewhere {
            stage.defer();
            return Ok(());
        }
        stage.begin(Rules { is_proven: called.record.is_proven(), ..called.rules }, called.given().0)?;
        let began = Instant::now();
        let ending = self.running.begin((called.kind, called.name), called.shown(), (began, time_slice));
        let outcome = body(stage);
        let took = began.elapsed();
        let (is_long, has_ended) = (took >= LONG, !ending.is_deferred());
        if !has_ended {
            stage.defer();
        }
        let amounts = [has_ended.into(), nanoseconds(took), (has_ended && outcome.is_err()).into()];
        self.usage.add(&called.record.meter, called.name, amounts);
        match stage.needs_leader() {
            Some(needs_leader) if needs_leader || is_long => called.record.leave_replica(needs_leader),
            Some(_) => {}
            None if is_long => called.record.note(Ended::Long),
            None => called.record.note(if has_ended { Ended::Short } else { Ended::BeforeWriting }),
        }
        outcome
    }

    pub(super) fn fcall(
        &self,
        interpreters: &Interpreters,
        reading: bool,
        args: Args<'_>,
        stage: &mut dyn Stage,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        let function = interpreters.functions.find(&args[1]).ok_or(ReplyError::err("Function not found"))?;
        let count = args::integer(&args[2]).map_err(|_| ReplyError::err("Bad number of keys provided"))?;
        let keys = numkeys(args, count)?;
        let rules = Rules::of(Some(function.flags), reading)?;
        let called = Called {
            kind: Overdue::Function,
            name: &function.name,
            rules,
            record: &function.record,
            args,
            keys,
        };
        self.perform(called, stage, |stage| {
            interpreters.functions.run(function, called.given(), stage, reply)
        })
    }
}

fn numkeys(args: Args<'_>, count: i64) -> Result<usize, ReplyError> {
    let count = usize::try_from(count).map_err(|_| ReplyError::err("Number of keys can't be negative"))?;
    if count > args.len() - 3 {
        return Err(ReplyError::err("Number of keys can't be greater than number of args"));
    }
    Ok(count)
}
