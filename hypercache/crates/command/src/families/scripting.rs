//! The table entries of the script and function commands. `command-script` implements them.

use crate::spec::{Access, Flags, Group, Keys, Merge, Route, ScriptCommand, Spec, StoreAccess, Tip};

/// The flags of every command that calls a script or function.
const CALL: Flags = Flags::STALE.and(Flags::SKIP_MONITOR).and(Flags::NO_MANDATORY_KEYS);
/// The third argument is the number of keys, which follow it.
const KEYS: Keys = Keys::Numkeys { at: 2 };

const fn call(name: &'static str, command: ScriptCommand) -> Spec {
    Spec::script(name, -3, command).with(CALL).keys(KEYS)
}

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    call("EVAL", ScriptCommand::Eval).with(Flags::MAY_REPLICATE).access(Access::READ_UPDATE).doc(
        "2.6.0",
        "Executes a server-side Lua script.",
        "script numkeys [key [key ...]] [arg [arg ...]]",
        "Depends on the script that is executed.",
    ),
    call("EVALSHA", ScriptCommand::EvalSha).with(Flags::MAY_REPLICATE).access(Access::READ_UPDATE).doc(
        "2.6.0",
        "Executes a server-side Lua script by SHA1 digest.",
        "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Depends on the script that is executed.",
    ),
    call("EVALSHA_RO", ScriptCommand::EvalShaRo).with(Flags::READONLY).doc(
        "7.0.0",
        "Executes a read-only server-side Lua script by SHA1 digest.",
        "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Depends on the script that is executed.",
    ),
    call("EVAL_RO", ScriptCommand::EvalRo).with(Flags::READONLY).doc(
        "7.0.0",
        "Executes a read-only server-side Lua script.",
        "script numkeys [key [key ...]] [arg [arg ...]]",
        "Depends on the script that is executed.",
    ),
    call("FCALL", ScriptCommand::FCall)
        .with(Flags::MAY_REPLICATE)
        .access(Access::READ_UPDATE)
        .with(Flags::USES_LIBRARIES)
        .doc(
            "7.0.0",
            "Invokes a function.",
            "function numkeys [key [key ...]] [arg [arg ...]]",
            "Depends on the function that is executed.",
        ),
    call("FCALL_RO", ScriptCommand::FCallRo).with(Flags::READONLY).with(Flags::USES_LIBRARIES).doc(
        "7.0.0",
        "Invokes a read-only function.",
        "function numkeys [key [key ...]] [arg [arg ...]]",
        "Depends on the function that is executed.",
    ),
    Spec::container("FUNCTION", Group::Scripting, FUNCTION)
        .with(Flags::PROBE)
        .with(Flags::USES_LIBRARIES)
        .container_doc("7.0.0", "A container for function commands."),
    Spec::container("SCRIPT", Group::Scripting, SCRIPT)
        .with(Flags::IDEMPOTENT)
        .container_doc("2.6.0", "A container for Lua scripts management commands."),
];

const FUNCTION: &[Spec] = &[
    library_change("DELETE", 3, ScriptCommand::FunctionDelete).doc(
        "7.0.0",
        "Deletes a library and its functions.",
        "library-name",
        "O(1)",
    ),
    Spec::script("DUMP", 2, ScriptCommand::FunctionDump).doc(
        "7.0.0",
        "Dumps all libraries into a serialized binary payload.",
        "",
        "O(N) where N is the number of functions",
    ),
    library_change("FLUSH", -2, ScriptCommand::FunctionFlush).stores(StoreAccess::All).doc(
        "7.0.0",
        "Deletes all libraries and functions.",
        "[ASYNC | SYNC]",
        "O(N) where N is the number of functions deleted",
    ),
    Spec::help("7.0.0").group(Group::Scripting),
    Spec::script("KILL", 2, ScriptCommand::FunctionKill)
        .with(Flags::ALLOW_BUSY.and(Flags::HTTP))
        .route(Route::Members(Merge::Success))
        .tips(&[Tip::AllShards, Tip::OneSucceeded])
        .doc("7.0.0", "Terminates a function during execution.", "", "O(1)"),
    Spec::script("LIST", -2, ScriptCommand::FunctionList).tips(&[Tip::Unordered]).doc(
        "7.0.0",
        "Returns information about all libraries.",
        "[LIBRARYNAME library-name-pattern] [WITHCODE]",
        "O(N) where N is the number of functions",
    ),
    library_change("LOAD", -3, ScriptCommand::FunctionLoad).with(Flags::DENYOOM).doc(
        "7.0.0",
        "Creates a library.",
        "[REPLACE] function-code",
        "O(1), not counting compilation time",
    ),
    library_change("RESTORE", -3, ScriptCommand::FunctionRestore)
        .with(Flags::DENYOOM)
        .stores(StoreAccess::All)
        .doc(
            "7.0.0",
            "Restores all libraries from a payload.",
            "serialized-value [FLUSH | APPEND | REPLACE]",
            "O(N) where N is the number of functions on the payload",
        ),
    Spec::script("STATS", 2, ScriptCommand::FunctionStats)
        .with(Flags::ALLOW_BUSY)
        .tips(&[Tip::Nondeterministic, Tip::AllShards, Tip::SpecialResponse])
        .doc("7.0.0", "Returns information about a function during execution.", "", "O(1)"),
];

const fn library_change(name: &'static str, arity: i16, command: ScriptCommand) -> Spec {
    Spec::script(name, arity, command)
        .route(Route::Members(Merge::Alike))
        .tips(&[Tip::AllShards, Tip::AllSucceeded])
        .with(Flags::WRITE.and(Flags::AUDITED))
}

const SCRIPT: &[Spec] = &[
    Spec::script("DEBUG", 3, ScriptCommand::ScriptDebug).doc(
        "3.2.0",
        "Sets the debug mode of server-side Lua scripts. Only NO is supported.",
        "<YES | SYNC | NO>",
        "O(1)",
    ),
    Spec::script("EXISTS", -3, ScriptCommand::ScriptExists)
        .route(Route::Members(Merge::Least))
        .tips(&[Tip::AllShards, Tip::AggLogicalAnd])
        .doc(
            "2.6.0",
            "Determines whether server-side Lua scripts exist in the script cache.",
            "sha1 [sha1 ...]",
            "O(N) with N being the number of scripts to check",
        ),
    Spec::script("FLUSH", -2, ScriptCommand::ScriptFlush)
        .stores(StoreAccess::All)
        .route(Route::Members(Merge::Alike))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .with(Flags::AUDITED)
        .doc(
            "2.6.0",
            "Removes all server-side Lua scripts from the script cache.",
            "[ASYNC | SYNC]",
            "O(N) with N being the number of scripts in cache",
        ),
    Spec::help("5.0.0").group(Group::Scripting),
    Spec::script("KILL", 2, ScriptCommand::ScriptKill)
        .with(Flags::ALLOW_BUSY.and(Flags::HTTP))
        .route(Route::Members(Merge::Success))
        .tips(&[Tip::AllShards, Tip::OneSucceeded])
        .doc("2.6.0", "Terminates a server-side Lua script during execution.", "", "O(1)"),
    Spec::script("LOAD", 3, ScriptCommand::ScriptLoad)
        .with(Flags::STALE)
        .route(Route::Members(Merge::Alike))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc(
            "2.6.0",
            "Loads a server-side Lua script to the script cache.",
            "script",
            "O(N) with N being the length in bytes of the script body.",
        ),
    Spec::script("SHOW", 3, ScriptCommand::ScriptShow).with(Flags::STALE.and(Flags::HTTP)).doc(
        "8.0.0",
        "Returns the source of a script in the script cache.",
        "sha1",
        "O(N) with N being the length in bytes of the script body.",
    ),
];
