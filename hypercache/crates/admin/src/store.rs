//! `STORE`: creates, alters, drops and describes stores.

pub(crate) mod audit;
pub mod clustered;
pub mod local;
mod placement;

use std::collections::BTreeSet;
use std::sync::Arc;

use hypercache_command::spec::{Flags, Group, Spec, StoreAccess, argument};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_config as config;
use hypercache_config::{NO_EVICT_PREFIXES_KEY, StoreChange, VALUE_COMPRESSION_KEY, Word};
use hypercache_data::value::number;
use hypercache_diagnosis::Viewer;
use hypercache_diagnosis::compression::Figures;
use hypercache_diagnosis_reports::resp::{Fields, Spelling};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::Store;
use hypercache_store::lifecycle::{Altered, Refusal};
use hypercache_telemetry::meters::{MISS_REASONS, StoreTotals, Totals};

use crate::config::no_evict;
use crate::config::stores::{self, Intent};
use crate::config::values::memory;
use crate::info::census::{self, Counted};
use crate::shared_state::Editor;
use crate::{Context, Handler, NodeState, Outcome, diagnosis};

pub const COMMANDS: &[Spec] = &[Spec::container("STORE", Group::Server, STORE)
    .with(Flags::WRITES_FILES)
    .container_doc("7.2.0", "A container for store management commands. A HyperCache extension.")];

/// Transactions and scripts hold shard locks, so they cannot create, alter or drop stores.
const fn change(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler)
        .with(Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::NO_MULTI))
        .category("keyspace")
}

const fn inspect(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler).category("keyspace")
}

const STORE: &[Spec] = &[
    change("ALTER", -5, &Handler::new(|cx, args, reply| apply(Operation::Alter, cx, args, reply))).with(Flags::HTTP).stores(StoreAccess::Named(argument::<2>)).doc(
        "7.2.0",
        "Atomically changes the settings of a store, specified by index or name, while it stays \
         online. In a cluster, REPLICAS and SHARDED start a migration that continues in the background.",
        "store [MAXMEMORY size] [EVICTION policy] [TTL duration] [FILTER <ON | OFF | rate>] [HISTORY \
         size] [JOURNAL entries] [REPLICAS replication-factor] [SHARDED <YES | NO>] [RATE \
         bytes-per-second] [PERSISTENCE mode] [FSYNC <ALWAYS | PERIODIC | NEVER>] [FSYNCINTERVAL \
         duration] [BATCHSIZE records] [SNAPSHOTINTERVAL duration] [SAVEPOINTS rules] [COMPRESSION <NONE | LZ4 | ZSTD>] \
         [VALUECOMPRESSION <NO | AUTO | YES>] [NOEVICTPREFIXES prefixes]",
        "O(1); O(N) where N is the number of shards if the key layout changes",
    ),
    change("CREATE", -3, &Handler::new(|cx, args, reply| apply(Operation::Create, cx, args, reply))).stores(StoreAccess::Named(argument::<2>)).doc(
        "7.2.0",
        "Creates a store and returns its index. Without INDEX, that is the lowest free one above the numbered \
         databases.",
        "name [INDEX index] [MAXMEMORY size] [EVICTION policy] [TTL duration] [FILTER <ON | OFF | rate>] [HISTORY \
         size] [JOURNAL entries] [REPLICAS replication-factor] [SHARDED <YES | NO>] [PERSISTENCE mode] [FSYNC <ALWAYS | \
         PERIODIC | NEVER>] [FSYNCINTERVAL duration] [BATCHSIZE records] [SNAPSHOTINTERVAL duration] \
         [SAVEPOINTS rules] [COMPRESSION <NONE | LZ4 | ZSTD>] [VALUECOMPRESSION <NO | AUTO | YES>] [NOEVICTPREFIXES prefixes]",
        "O(N) where N is the number of shards",
    ),
    change("DROP", 3, &Handler::new(|cx, args, reply| apply(Operation::Drop, cx, args, reply)))
        .with(Flags::WRITE)
        .dangerous().stores(StoreAccess::Named(argument::<2>)).doc(
            "7.2.0",
            "Drops a store, specified by index or name, and all its keys. Clients that have it selected \
             receive NOSTORE errors.",
            "store",
            "O(N) where N is the number of shards; the keys are freed in the background",
        ),
    Spec::help("7.2.0"),
    inspect("INFO", 3, &Handler::new(info)).with(Flags::HTTP).stores(StoreAccess::Named(argument::<2>)).doc(
        "7.2.0",
        "Returns the settings, size and cumulative statistics of a store, specified by index or name.",
        "store",
        "O(N) where N is the number of shards",
    ),
    inspect("LIST", -2, &Handler::new(list)).with(Flags::HTTP).doc(
        "7.2.0",
        "Returns the settings, size and cumulative statistics of every store, in index order. With TEXT, replies \
         with a table of each store's budget, use, traffic and busiest user on all nodes.",
        "[[NODE name] TEXT]",
        "O(N) where N is the number of shards of all stores",
    ),
];

/// The names of `CONFIG` parameters that are also accepted as options, each with its option.
const ALIASES: [(&[u8], &[u8]); 2] =
    [(b"VALUE-COMPRESSION", b"VALUECOMPRESSION"), (b"NO-EVICT-PREFIXES", b"NOEVICTPREFIXES")];

/// A change to the set of stores or to one store's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    Alter,
    Drop,
}

/// Commits a change to the cluster metadata, or applies it directly on a standalone node.
fn apply(operation: Operation, cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (node, editor) = (cx.node, Editor::of(cx.session));
    let log =
        |refused: &ReplyError| audit::refused(&String::from_utf8_lossy(&args[2]), &refused.text, &editor);
    if operation == Operation::Alter
        && let Some(store) = node.registry.find(&args[2])
    {
        check_alteration(store, args, &editor, node).inspect_err(log)?;
    }
    if let Some(cluster) = &node.cluster {
        let request = clustered::Request::parse(operation, args, node).inspect_err(log)?;
        return request.run(cx, Arc::clone(cluster), editor, reply);
    }
    let result = match operation {
        Operation::Create => create(args, &editor, node).map(|index| reply.count(index)),
        Operation::Alter => alter(args, &editor, node).map(|()| reply.ok()),
        Operation::Drop => drop_store(args, &editor, node).map(|()| reply.ok()),
    };
    result.inspect_err(log).map(|()| Flow::Continue)
}

fn info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let store = cx.node.registry.find(&args[2]).ok_or(error::UNKNOWN_STORE)?;
    let (totals, viewer) = (cx.node.telemetry.meters().totals(), cx.node.viewer(cx.session));
    census::reply_with(cx, &[store], reply, move |counts, reply| {
        describe(&counts[0], &totals, &viewer, reply)
    })
}

/// The checks of `STORE ALTER` that do not depend on whether the node is in a cluster.
fn check_alteration(
    store: &Store,
    args: Args<'_>,
    editor: &Editor,
    node: &NodeState,
) -> Result<(), ReplyError> {
    let Options { change, index: None, .. } = options(args)? else { return Err(error::SYNTAX) };
    if change.no_evict_prefixes.is_some() {
        no_evict::check_replaceable(store, editor, node)
            .map_err(|reason| ReplyError::new("NOPERM", reason))?;
    }
    let moves_along = |other: &Store| other.is_database() && other.group() == store.group();
    // A database with another placement than the default store's can be moved only under its own name.
    if (change.sharded.is_some() || change.replication_factor.is_some())
        && store.index() != 0
        && store.is_database()
        && node.registry.get(0).is_some_and(moves_along)
    {
        let others = node.registry.names_where(|other| moves_along(other) && other.index() != store.index());
        return Err(ReplyError::text(format!(
            "the numbered databases share SHARDED and REPLICAS, so this would also change {others}; to change them \
             all, run STORE ALTER default"
        )));
    }
    Ok(())
}

fn create(args: Args<'_>, editor: &Editor, node: &NodeState) -> Result<usize, ReplyError> {
    let (store, index) = new_store(args, node)?;
    if node.registry.find_by_name(&store.name).is_some() {
        return Err(error::STORE_EXISTS);
    }
    config::check_store(&store).map_err(ReplyError::text)?;
    match index {
        Some(index) if node.registry.get(index).is_some() => return Err(error::STORE_INDEX_TAKEN),
        None if node.registry.vacancy_for_named().is_none() => return Err(error::NO_STORE_LEFT),
        _ => {}
    }
    let create = || local::create(node, store.clone(), index, None);
    let created = stores::change(node, &Intent::Put(&store), create);
    created.map_err(refusal).inspect(|_| audit::created(&store, editor))
}

/// Parses the arguments of `STORE CREATE`: the store, and the index that is asked for.
fn new_store(args: Args<'_>, node: &NodeState) -> Result<(config::Store, Option<usize>), ReplyError> {
    let Options { change, rate: None, index } = options(args)? else { return Err(error::SYNTAX) };
    let name = std::str::from_utf8(&args[2]).map_err(|_| ReplyError::err("name: must be valid UTF-8"))?;
    if config::shadow::owner(name).is_some() {
        return Err(ReplyError::err("name: a name that starts with ~ is reserved for migrations"));
    }
    let persistence = &node.config.persistence;
    let mut store = node.config.new_store(name.to_owned());
    change.check_persistence(&store, persistence.enabled).map_err(ReplyError::text)?;
    change.apply(&mut store);
    if store.replication_factor > 1 && !node.config.cluster.enabled {
        return Err(ReplyError::text(format!("replication_factor: {}", config::ALONE)));
    }
    Ok((store, index))
}

fn alter(args: Args<'_>, editor: &Editor, node: &NodeState) -> Result<(), ReplyError> {
    let change = options(args)?.change;
    if change.replication_factor.is_some_and(|factor| factor.0 > 1) {
        return Err(ReplyError::text(format!("replication_factor: {}", config::ALONE)));
    }
    let store = node.registry.find(&args[2]).ok_or(error::UNKNOWN_STORE)?;
    change.check_persistence(&store.rules(), node.config.persistence.enabled).map_err(ReplyError::text)?;
    let (index, mut wanted) = (store.index(), config::Store::clone(&store.rules()));
    change.alter(index, &mut wanted);
    config::check_store(&wanted).map_err(ReplyError::text)?;
    let altered = stores::change(node, &Intent::Put(&wanted), || {
        if wanted.persistence.mode != config::PersistenceMode::Disabled && node.durability.storage().is_none()
        {
            node.open_storage(None).map_err(|error| Refusal::Disk(error.to_string()))?;
        }
        let altered = node.registry.alter(&args[2], |store| change.alter(index, store))?;
        if let Some(sharded) = change.sharded.filter(|_| index == 0) {
            node.registry.alter_databases(|store| store.sharded = sharded)?;
        }
        Ok(altered)
    });
    let Altered { before, after, .. } = altered.map_err(refusal)?;
    let pairs = before.all_rules().into_iter().zip(after.all_rules());
    let (old, new): (Vec<_>, Vec<_>) = pairs.filter(|(old, new)| old != new).unzip();
    audit::altered(&after.name, &old, &new, editor);
    Ok(())
}

fn drop_store(args: Args<'_>, editor: &Editor, node: &NodeState) -> Result<(), ReplyError> {
    let name = node.registry.find(&args[2]).ok_or(error::UNKNOWN_STORE)?.name();
    let dropped =
        stores::change(node, &Intent::Drop(&name), || local::remove(node, name.as_bytes(), editor.id));
    let (rules, census) = dropped.map_err(refusal)?;
    audit::dropped(&rules, census, editor);
    Ok(())
}

/// The error reply for a refused change.
pub fn refusal(refusal: Refusal) -> ReplyError {
    match refusal {
        Refusal::Contended => ReplyError::with_prefix("TRYAGAIN", refusal.to_string()),
        Refusal::Busy(overdue) => ReplyError::busy(overdue),
        Refusal::Full => error::NO_STORE_LEFT,
        Refusal::Taken => error::STORE_EXISTS,
        Refusal::IndexTaken => error::STORE_INDEX_TAKEN,
        Refusal::Unknown => error::UNKNOWN_STORE,
        Refusal::Default => error::DEFAULT_STORE_STAYS,
        Refusal::InUse => error::STORE_IN_USE,
        Refusal::Disk(reason) => {
            ReplyError::with_prefix("MISCONF", format!("Errors writing to disk: {reason}"))
        }
        Refusal::Invalid(message) => ReplyError::text(message),
        Refusal::Index(rejected) => ReplyError::text(rejected.to_string()),
    }
}

/// The options after the store name.
struct Options {
    change: StoreChange,
    /// The rate limit of a resharding.
    rate: Option<u64>,
    /// The index of a new store.
    index: Option<usize>,
}

fn options(args: Args<'_>) -> Result<Options, ReplyError> {
    let (mut change, mut rate, mut index, mut keys) = (StoreChange::default(), None, None, BTreeSet::new());
    let options = args.from(3);
    if !options.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    for pair in 0..options.len() / 2 {
        let (option, value) = (&options[2 * pair], &options[2 * pair + 1]);
        let value = std::str::from_utf8(value).map_err(|_| error::SYNTAX)?;
        if option.eq_ignore_ascii_case(b"RATE") && rate.is_none() {
            rate = Some(placement::rate(value)?);
            continue;
        }
        if option.eq_ignore_ascii_case(b"INDEX") && index.is_none() {
            let invalid = || ReplyError::text(format!("index: must be 1 to {}", config::STORES_MAX - 1));
            index = Some(
                value.parse().ok().filter(|it| (1..config::STORES_MAX).contains(it)).ok_or_else(invalid)?,
            );
            continue;
        }
        let alias = ALIASES.iter().find(|(alias, _)| option.eq_ignore_ascii_case(alias));
        let key = StoreChange::key_of_option(alias.map_or(option, |(_, name)| name)).ok_or(error::SYNTAX)?;
        change = change.and(rule(&key, value).map_err(ReplyError::text)?);
        if let Some(key) = keys.replace(key) {
            return Err(ReplyError::text(format!("{key} is specified more than once")));
        }
    }
    if rate.is_some() && change.replication_factor.is_none() && change.sharded.is_none() {
        return Err(ReplyError::err("RATE applies only to a change of REPLICAS or SHARDED"));
    }
    Ok(Options { change, rate, index })
}

/// Parses the value of an option, which may have a few more forms than its configuration key.
fn rule(key: &str, value: &str) -> Result<StoreChange, String> {
    let (parse, lower) = (|word: &str| StoreChange::from_word(key, word), value.to_ascii_lowercase());
    match (key, lower.as_str()) {
        // Try the configuration file's units first, then those that only `CONFIG SET maxmemory` accepts, such as 1g.
        ("max_memory" | "miss_history", _) => parse(value)
            .or_else(|refused| parse(&memory(value, 0, i64::MAX).map_err(|_| refused)?.to_string())),
        // As in EXPIRE, a bare number means seconds.
        ("default_ttl", _) if number::decimal(value.as_bytes()).is_some() => parse(&format!("{value}s")),
        ("cuckoo_filter", "on") => parse("true"),
        ("cuckoo_filter", "off") => parse("false"),
        (
            "default_ttl"
            | "key_journal"
            | "replication_factor"
            | VALUE_COMPRESSION_KEY
            | NO_EVICT_PREFIXES_KEY,
            _,
        ) => parse(value),
        (_, lower) => parse(lower),
    }
}

fn list(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() > 2 {
        return diagnosis::store_usage(cx, args, reply);
    }
    let stores = cx.node.visible_stores(cx.session);
    let (totals, viewer) = (cx.node.telemetry.meters().totals(), cx.node.viewer(cx.session));
    census::reply_with(cx, &stores, reply, move |counts, reply| {
        reply.array(counts.len());
        counts.iter().for_each(|counted| describe(counted, &totals, &viewer, reply));
    })
}

/// Writes a store's settings, sizes and cumulative counters. Times are in milliseconds and sizes in bytes.
fn describe((store, count): &Counted<'_>, totals: &Totals, viewer: &Viewer, reply: &mut ReplyWriter) {
    let (rules, census) = (store.rules(), store.census());
    let nothing = StoreTotals::default();
    let counts = totals.stores.get(store.index()).unwrap_or(&nothing);
    reply.map(31 + usize::from(count.missing_partitions > 0));
    reply.field("name").bulk(&rules.name);
    reply.field("index").count(store.index());
    reply.field("keys").count(count.keys);
    reply.field("expiring-keys").count(count.expiring);
    reply.field("memory-bytes").count(census.total_bytes());
    reply.field("max-memory").number(rules.max_memory);
    reply.field("eviction").bulk(rules.eviction.word());
    reply.field("default-ttl-ms").number(rules.default_ttl.as_millis());
    reply.field("filter-rate").optional(rules.cuckoo_filter, ReplyWriter::double);
    reply.field("miss-history-bytes").integer(rules.miss_history.cast_signed());
    reply.field("key-journal").count(rules.key_journal);
    describe_persistence(&rules.persistence, reply);
    reply.field("replication-factor").count(rules.replication_factor.into());
    let sessions = store.keyspace().by_session().then_some(count.sessions);
    reply.field("sessions").optional(sessions, ReplyWriter::count);
    reply.field("expired-keys").number(counts.expired_keys.iter().sum::<u64>());
    reply.field("evicted-keys").number(store.evictions.evicted_keys());
    reply.field("hits").number(counts.hits);
    reply.field("misses").number(counts.misses());
    reply.field("misses-by-reason").map(MISS_REASONS.len());
    for (reason, count) in MISS_REASONS.into_iter().zip(counts.misses_by_reason) {
        reply.field(reason).integer(count.cast_signed());
    }
    reply.field("sharded").bulk(if rules.sharded { "yes" } else { "no" });
    reply.field("value-compression").bulk(rules.value_compression.word());
    reply.bulk("value-compression-stats");
    Fields::of(&Figures::of(&store.compression_stats())).write(Spelling::Hyphens, 0, reply);
    reply.field("no-evict-prefixes").bulk(viewer.prefixes(&rules.no_evict_prefixes.to_string()));
    reply.field("protected-keys").count(store.keyspace().protected().keys);
    reply.field("protected-bytes").number(store.protected_bytes());
    reply.field("budget-bytes").number(store.limit_bytes());
    if count.missing_partitions > 0 {
        reply.field("missing-partitions").count(count.missing_partitions);
    }
}

fn describe_persistence(persistence: &config::Persistence, reply: &mut ReplyWriter) {
    reply.field("persistence").bulk(persistence.mode.word());
    reply.field("fsync").bulk(persistence.fsync.word());
    reply.field("fsync-interval-ms").number(persistence.fsync_interval.as_millis());
    reply.field("batch-size").count(persistence.batch_size);
    reply.field("snapshot-interval-ms").number(persistence.snapshot_interval.as_millis());
    reply.field("compression").bulk(persistence.compression.word());
}

#[cfg(test)]
mod tests;
