//! `FT.SEARCH` and `FT.INFO`. The handler serves transactions, scripts and HTTP; `admin::search` serves the rest.

use crate::command::Context;
use crate::command::Outcome;
use crate::command::ReplyError;
use crate::command::error;
use crate::command::spec::Group;
use crate::command::spec::Merge;
use crate::command::spec::Route;
use crate::command::spec::Spec;
use crate::keyspace::compression::Damaged;
use crate::resp::Args;
use crate::resp::ReplyWriter;
use crate::search::Failure;
use crate::search::Query;

pub const COMMANDS: &[Spec] = &[
    Spec::read("FT.INFO", 2, Group::Search, run).route(Route::Holders(Merge::Search)).doc(
        "8.0.0",
        "Returns the definition and the statistics of a search index.",
        "index",
        "O(1)",
    ),
    Spec::read("FT.SEARCH", -3, Group::Search, run).route(Route::Holders(Merge::Search)).doc(
        "8.0.0",
        "Returns the documents of a search index that match a query.",
        "index query [NOCONTENT] [VERBATIM] [WITHSCORES] [RETURN count field [field ...]] [SORTBY field [ASC | DESC]] \
         [LIMIT offset count] [TIMEOUT milliseconds] [PARAMS count name value [name value ...]] [DIALECT dialect]",
        "O(N) where N is the number of matches, or of vectors for a FLAT field",
    ),
];

fn run(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (registry, store) = (cx.registry(), cx.store());
    let held = cx.locks().shards_of(store.index()).collect();
    Query::new(registry, store, held).run(args, reply).map_err(|failure| error_of(failure, args))
}

/// The reply to a command on the index that `args` name.
pub fn error_of(failure: Failure, args: Args<'_>) -> ReplyError {
    match failure {
        Failure::NoIndex => error::no_such_index(&args[1]),
        Failure::Invalid(text) => ReplyError::text(text),
        Failure::Timeout { progress } if progress < 1.0 => ReplyError::text(format!(
            "Timeout limit was reached while the index is being built ({:.0} % done)",
            (progress * 100.0).floor()
        )),
        Failure::Timeout { .. } => ReplyError::err("Timeout limit was reached"),
        Failure::NoMemory => {
            ReplyError::new("OOM", "the index cannot be completed within the node's memory limit")
        }
        Failure::InUse => ReplyError::new("TRYAGAIN", "another client's search is using the index"),
        Failure::Abandoned => ReplyError::err("the client has disconnected"),
        Failure::NotLed => error::NOT_LED,
        Failure::Damaged(key) => ReplyError::text(format!("key '{}': {Damaged}", key.escape_ascii())),
        Failure::Reply(cut) => cut.into(),
        Failure::Unreadable => ReplyError::err("malformed reply from another node"),
    }
}
