//! Events about scripts' log messages and time limits.

use crate::event::events;

events! {
    DEBUG Node ["database"] ["info"] unknown "script.logged_detail"
    "A script logged a detail: {text}"
    ScriptLoggedDetail<'a> {
        text: &'a str as "hypercache.script.text",
    };

    INFO Node ["database"] ["info"] unknown "script.logged"
    "A script logged: {text}"
    ScriptLogged<'a> {
        text: &'a str as "hypercache.script.text",
    };

    WARN Node ["database"] ["info"] unknown "script.warned"
    "A script warned: {text}"
    ScriptWarned<'a> {
        text: &'a str as "hypercache.script.text",
    };

    WARN Node ["database"] ["info"] failure "script.overdue"
    "Script {script} has run for {duration_ns}; other clients get BUSY until it ends"
    ScriptOverdue<'a> {
        /// The script's digest, or the function's name.
        script: &'a str as "hypercache.script.name",
        duration_ns: u64 as "event.duration",
    };

    WARN Node ["process"] ["info"] unknown "script.awaited"
    "The shutdown waits for script {script}, which has written; SHUTDOWN NOSAVE discards it"
    ScriptAwaited<'a> {
        /// The script's digest, or the function's name.
        script: &'a str as "hypercache.script.name",
        duration_ns: u64 as "event.duration",
    };

    WARN Node ["process"] ["end"] failure "script.abandoned"
    "This node exits during script {script} after SHUTDOWN NOSAVE; its writes are discarded"
    ScriptAbandoned<'a> {
        /// The script's digest, or the function's name.
        script: &'a str as "hypercache.script.name",
        duration_ns: u64 as "event.duration",
    };
}
