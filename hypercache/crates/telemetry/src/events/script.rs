//! Events about scripts' log messages and time limits.

use crate::event::events;

events! {
    DEBUG Node ["database"] ["info"] unknown "script.logged_detail" "script debug message"
    ScriptLoggedDetail<'a> {
        text: &'a str as "hypercache.script.text",
    };

    INFO Node ["database"] ["info"] unknown "script.logged" "script log message"
    ScriptLogged<'a> {
        text: &'a str as "hypercache.script.text",
    };

    WARN Node ["database"] ["info"] unknown "script.warned" "script warning"
    ScriptWarned<'a> {
        text: &'a str as "hypercache.script.text",
    };

    WARN Node ["database"] ["info"] failure "script.overdue" "script exceeded the busy threshold; other clients get BUSY until it ends"
    ScriptOverdue<'a> {
        /// The script's digest, or the function's name.
        script: &'a str as "hypercache.script.name",
        duration_ns: u64 as "event.duration",
    };

    WARN Node ["process"] ["info"] unknown "script.awaited" "the shutdown waits for a script that has written; SHUTDOWN NOSAVE discards it"
    ScriptAwaited<'a> {
        /// The script's digest, or the function's name.
        script: &'a str as "hypercache.script.name",
        duration_ns: u64 as "event.duration",
    };

    WARN Node ["process"] ["end"] failure "script.abandoned" "the node exits during a script after SHUTDOWN NOSAVE; its writes are discarded"
    ScriptAbandoned<'a> {
        /// The script's digest, or the function's name.
        script: &'a str as "hypercache.script.name",
        duration_ns: u64 as "event.duration",
    };
}
