//! The commands that read a search index. The handler here serves transactions, scripts and HTTP; `admin::search`
//! serves all other calls.

use hypercache_data::keyspace::compression::Damaged;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::{Registry, Store};

use crate::context::Locks;
use crate::error::Cause;
pub use crate::search::index_name;
use crate::search::{Failure, Query};
use crate::spec::{Flags, Group, Keys, Spec};
use crate::{Context, Outcome, ReplyError, error, search};

const fn entry(name: &'static str, arity: i16) -> Spec {
    Spec::read(name, arity, Group::Search, run).keys(Keys::None).with(Flags::WRAPPED).combined_by(combine)
}

pub const COMMANDS: &[Spec] = &[
    entry("FT.AGGREGATE", -3).doc(
        "8.0.0",
        "Groups, sorts and transforms the documents of a search index that match a query.",
        "index query [LOAD count field [field ...]] [GROUPBY count property [property ...]] [APPLY expression AS name] \
         [FILTER expression] [SORTBY count property [property ...]] [LIMIT offset count] [WITHCURSOR] \
         [TIMEOUT milliseconds] [PARAMS count name value [name value ...]] [DIALECT dialect]",
        "O(N*log(N)) where N is the number of matches",
    ),
    entry("FT.CURSOR", -4).with(Flags::CONSUMES).doc(
        "8.0.0",
        "Returns the next rows of an aggregation, or closes its cursor.",
        "<READ | DEL> index cursor [COUNT count]",
        "O(N) where N is the number of rows returned",
    ),
    entry("FT.INFO", 2).with(Flags::PROBE).doc(
        "8.0.0",
        "Returns the definition and the statistics of a search index.",
        "index",
        "O(1)",
    ),
    entry("FT.SEARCH", -3).doc(
        "8.0.0",
        "Returns the documents of a search index that match a query.",
        "index query [NOCONTENT] [VERBATIM] [WITHSCORES] [RETURN count field [field ...]] [SORTBY field [ASC | DESC]] \
         [LIMIT offset count] [TIMEOUT milliseconds] [PARAMS count name value [name value ...]] [DIALECT dialect]",
        "O(N) where N is the number of matches, or of vectors for a FLAT field",
    ),
];

fn run(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (registry, store) = (cx.registry(), cx.store());
    Query::new(registry, store, cx.locks()).run(args, reply).map_err(|failure| error_of(failure, args))
}

fn combine(
    (registry, store): (&Registry, &Store),
    args: Args<'_>,
    parts: &[&[u8]],
    reply: &mut ReplyWriter,
) -> Outcome {
    search::merge(Query::new(registry, store, &mut Locks::for_whole_node(registry)), args, parts, reply)
        .map_err(|it| error_of(it, args))
}

/// The error for a command whose index does not exist. Libraries recognize it by its text, which differs between
/// commands and between versions of Redis.
pub fn no_such_index(args: Args<'_>) -> ReplyError {
    const SHOWN_MAX: usize = 128;
    let name = index_name(args).unwrap_or_default();
    let text =
        format!("Index not found: {}: no such index", name[..name.len().min(SHOWN_MAX)].escape_ascii());
    match &*args[0].to_ascii_uppercase() {
        // Redis OM for Node.js and many applications compare the whole message.
        b"FT.DROPINDEX" => ReplyError::new("", "Unknown Index name"),
        b"FT.INFO" => ReplyError::text(format!("Unknown index name: {text}")),
        _ => ReplyError::text(text),
    }
}

/// The reply to a command on the index that `args` name.
pub fn error_of(failure: Failure, args: Args<'_>) -> ReplyError {
    match failure {
        Failure::NoIndex => no_such_index(args),
        Failure::Query(text) => ReplyError::text(text).caused_by(Cause::Query),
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
        Failure::Refused(refused) => refused.into(),
        Failure::Unreadable => ReplyError::err("malformed reply from another node").caused_by(Cause::Server),
    }
}
