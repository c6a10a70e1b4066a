//! Calls of scripts and functions: what holds for them, and where they may run.

use std::time::Duration;
use std::time::Instant;

use crate::command::Outcome;
use crate::command::ReplyError;
use crate::command::args;
use crate::command::spec::ScriptCommand;
use crate::resp::Args;
use crate::resp::ReplyWriter;
use crate::script::Scripting;
use crate::script::Stage;
use crate::script::World;
use crate::script::scripts::NO_SCRIPT;
use crate::script::shebang::Flags;
use crate::script::track_record::Ended;
use crate::script::track_record::TrackRecord;
use crate::store::script_gate::Overdue;

/// A script that takes longer is long: it runs where nobody waits for it who has nothing to do with it.
pub const LONG: Duration = Duration::from_millis(1);
/// Arguments that `FUNCTION STATS` and the node's memory of a running script keep, in bytes.
const COMMAND_BYTES_KEPT: usize = 64 * 1024;
/// Digits of a digest.
const DIGEST_DIGITS: usize = 40;

/// What holds for a script while it runs.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// It must not change data.
    pub read_only: bool,
    /// It may change data where there is no memory left.
    pub allow_oom: bool,
    /// It says about itself that it needs memory, and so does not begin where there is none left.
    pub refused_when_full: bool,
    /// It comes to its end whatever it does.
    pub is_straight: bool,
    /// It has often changed data, and was soon done each time.
    pub is_proven: bool,
}

impl Rules {
    /// What a script's flags, none where it has no first line for them, make of it when a command for reading calls it.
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

/// A script or a function that was called.
#[derive(Clone, Copy)]
struct Called<'a> {
    kind: Overdue,
    /// Its digest, or its name.
    name: &'a str,
    rules: Rules,
    record: &'a TrackRecord,
    /// The command that calls it.
    args: Args<'a>,
    /// How many keys that declares.
    keys: usize,
}

impl<'a> Called<'a> {
    /// The keys and the arguments that it is given.
    fn given(&self) -> (Args<'a>, Args<'a>) {
        (self.args.from(3).first(self.keys), self.args.from(3 + self.keys))
    }

    /// What others may know of the command while it runs.
    fn shown(&self) -> Args<'a> {
        if self.args.bytes() <= COMMAND_BYTES_KEPT { self.args } else { self.args.first(2) }
    }
}

impl Scripting {
    pub(super) fn eval(
        &self,
        world: &mut World,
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
            world.scripts.find(&args[1]).ok_or(NO_SCRIPT)?
        } else {
            world.scripts.load(&args[1])?
        };
        let rules = Rules::of(script.flags, matches!(command, C::EvalRo | C::EvalShaRo))?;
        let rules = Rules { is_straight: script.is_straight, ..rules };
        let called =
            Called { kind: Overdue::Script, name: &script.digest, rules, record: &script.record, args, keys };
        self.perform(called, stage, |stage| world.scripts.run(&script, called.given(), stage, reply))
    }

    /// Makes ready for what was called and has `body` run it.
    fn perform(
        &self,
        called: Called<'_>,
        stage: &mut dyn Stage,
        body: impl FnOnce(&mut dyn Stage) -> Outcome,
    ) -> Outcome {
        let patience = stage.patience();
        if patience.is_some() && called.record.runs_elsewhere() {
            stage.put_off();
            return Ok(());
        }
        stage.begin(Rules { is_proven: called.record.is_proven(), ..called.rules }, called.given().0)?;
        let began = Instant::now();
        let ending = self.running.begin((called.kind, called.name), called.shown(), (began, patience));
        let outcome = body(stage);
        let is_long = began.elapsed() >= LONG;
        if ending.is_put_off() {
            stage.put_off();
        }
        called.record.note(match (is_long, ending.is_put_off()) {
            (true, _) => Ended::Long,
            (false, true) => Ended::BeforeWriting,
            (false, false) => Ended::Short,
        });
        outcome
    }

    pub(super) fn fcall(
        &self,
        world: &World,
        reading: bool,
        args: Args<'_>,
        stage: &mut dyn Stage,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        let function = world.functions.find(&args[1]).ok_or(ReplyError::err("Function not found"))?;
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
        self.perform(called, stage, |stage| world.functions.run(function, called.given(), stage, reply))
    }
}

fn numkeys(args: Args<'_>, count: i64) -> Result<usize, ReplyError> {
    let count = usize::try_from(count).map_err(|_| ReplyError::err("Number of keys can't be negative"))?;
    if count > args.len() - 3 {
        return Err(ReplyError::err("Number of keys can't be greater than number of args"));
    }
    Ok(count)
}
