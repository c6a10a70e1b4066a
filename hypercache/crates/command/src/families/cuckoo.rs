//! Commands on cuckoo filters, with the syntax and the replies of RedisBloom. `CF.RESERVE` also takes
//! `ERROR`, the target false positive rate.

mod options;
mod transfer;

use hypercache_data::value::DataType;
use hypercache_data::value::cuckoo::{Cuckoo, Full, Settings, USUAL_CAPACITY};
use hypercache_resp::{Args, Protocol, ReplyWriter};

use crate::context::EventClass;
use crate::families::cuckoo::options::{Insertion, Reservation};
use crate::families::cuckoo::transfer::{loadchunk, scandump};
use crate::spec::{Flags, Group, Spec, Usage, bind};
use crate::{Context, Outcome, ReplyError};

const ADDING: &str =
    "O(k + i), where k is the number of sub-filters and i is the maximum number of iterations";
const LOOKING: &str = "O(k), where k is the number of sub-filters";
const LOOKING_EACH: &str = "O(k * n), where k is the number of sub-filters and n is the number of items";
const ADDING_EACH: &str = "O(n * (k + i)), where n is the number of items, k the number of sub-filters and i the maximum number \
     of iterations";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("CF.ADD", 3, Group::Cuckoo, bind!(add_one, &ADD)).with(Flags::DENYOOM).doc(
        "1.0.0",
        "Adds an item to a cuckoo filter. Creates the filter if it doesn't exist.",
        "key item",
        ADDING,
    ),
    Spec::write("CF.ADDNX", 3, Group::Cuckoo, bind!(add_one, &ADDNX)).with(Flags::DENYOOM).doc(
        "1.0.0",
        "Adds an item to a cuckoo filter unless it may already be present. Creates the filter if it \
         doesn't exist.",
        "key item",
        ADDING,
    ),
    Spec::write("CF.COMPACT", 2, Group::Cuckoo, compact).doc(
        "1.0.0",
        "Compacts a cuckoo filter by moving items to older sub-filters and removing the empty ones.",
        "key",
        "O(n * k), where n is the number of slots and k is the number of sub-filters",
    ),
    read("CF.COUNT", 3, count).on_replicas().doc(
        "1.0.0",
        "Estimates how many times an item is in a cuckoo filter. The estimate can be too high, but never \
         too low.",
        "key item",
        LOOKING,
    ),
    Spec::write("CF.DEL", 3, Group::Cuckoo, del).with(Flags::FAST).doc(
        "1.0.0",
        "Removes one occurrence of an item from a cuckoo filter. Use it only for items that were added.",
        "key item",
        LOOKING,
    ),
    read("CF.EXISTS", 3, exists).on_replicas().usage(Usage::Check).doc(
        "1.0.0",
        "Determines whether an item may be in a cuckoo filter. False positives are possible.",
        "key item",
        LOOKING,
    ),
    read("CF.INFO", 2, info).on_replicas().doc("1.0.0", "Returns information about a cuckoo filter.", "key", "O(1)"),
    Spec::write("CF.INSERT", -4, Group::Cuckoo, bind!(insert, &INSERT)).with(Flags::DENYOOM).doc(
        "1.0.0",
        "Adds items to a cuckoo filter. Creates the filter if it doesn't exist.",
        "key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]",
        ADDING_EACH,
    ),
    Spec::write("CF.INSERTNX", -4, Group::Cuckoo, bind!(insert, &INSERTNX)).with(Flags::DENYOOM).doc(
        "1.0.0",
        "Adds items to a cuckoo filter unless they may already be present. Creates the filter if it \
         doesn't exist.",
        "key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]",
        ADDING_EACH,
    ),
    Spec::write("CF.LOADCHUNK", 4, Group::Cuckoo, loadchunk).with(Flags::DENYOOM).doc(
        "1.0.0",
        "Restores a cuckoo filter chunk returned by CF.SCANDUMP. The first chunk creates the key.",
        "key iterator data",
        "O(n), where n is the size of the data",
    ),
    read("CF.MEXISTS", -3, mexists).on_replicas().doc(
        "1.0.0",
        "Determines whether each item may be in a cuckoo filter. False positives are possible.",
        "key item [item ...]",
        LOOKING_EACH,
    ),
    Spec::write("CF.RESERVE", -3, Group::Cuckoo, reserve).with(Flags::DENYOOM).with(Flags::PROBE).doc(
        "1.0.0",
        "Creates a cuckoo filter. ERROR sets the target false positive rate, which holds as the filter \
         grows.",
        "key capacity [BUCKETSIZE bucketsize] [MAXITERATIONS maxiterations] [EXPANSION expansion] [ERROR rate]",
        "O(n), where n is the capacity",
    ),
    read("CF.SCANDUMP", 3, scandump).without(Flags::FAST).doc(
        "1.0.0",
        "Returns the next iterator and chunk of a cuckoo filter, for CF.LOADCHUNK. Start with iterator 0; \
         a returned iterator of 0 ends the dump.",
        "key iterator",
        "O(n), where n is the size of the chunk",
    ),
];

const fn read(name: &'static str, arity: i16, handler: crate::spec::Handler) -> Spec {
    Spec::read(name, arity, Group::Cuckoo, handler).with(Flags::FAST)
}

const NOT_FOUND: ReplyError = ReplyError::err("not found");
const EXISTS: ReplyError = ReplyError::err("item exists");
const TOO_LARGE: ReplyError = ReplyError::err("Insufficient memory to create filter");
// These RedisBloom errors have no error code, so their first word takes its place.
const NOTHING_DELETED: ReplyError = ReplyError::new("Not", "found");
const NOTHING_COMPACTED: ReplyError = ReplyError::new("Cuckoo", "filter was not found");

impl From<Full> for ReplyError {
    fn from(full: Full) -> Self {
        match full {
            Full::Size => Self::new("Filter", "is full"),
            Full::Tables => Self::new("Maximum", "expansions reached"),
            Full::Bytes => Self::err("Insufficient memory"),
        }
    }
}

fn reserve(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len().is_multiple_of(2) {
        return Err(ReplyError::arity("cf.reserve"));
    }
    let Reservation { capacity, settings } = Reservation::parse(args)?;
    let key = &args[1];
    if cx.peek_collection::<Cuckoo>(key)?.is_some() {
        return Err(EXISTS);
    }
    let _reserved = cx.memory().data(key, Cuckoo::bytes_for(capacity, settings))?;
    cx.set(key, Cuckoo::new(capacity, settings).ok_or(TOO_LARGE)?, None);
    cx.notify(EventClass::Generic, "cf.reserve", key);
    reply.ok();
    Ok(())
}

/// The result of adding an item.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Added {
    Yes,
    Exists,
    No(Full),
}

/// How a command adds items.
struct Adding {
    /// Skips items that may already be present.
    is_unique: bool,
    /// The capacity of the filter to create if the key does not exist. `None` with `NOCREATE`.
    capacity: Option<u64>,
    event: &'static str,
}

const ADD: Adding = Adding { is_unique: false, capacity: Some(USUAL_CAPACITY), event: "cf.add" };
const ADDNX: Adding = Adding { is_unique: true, event: "cf.addnx", ..ADD };
const INSERT: Adding = Adding { event: "cf.insert", ..ADD };
const INSERTNX: Adding = Adding { event: "cf.insertnx", ..ADDNX };

/// Adds items and counts the command as one change if it changed anything.
fn add_all<'a>(
    cx: &mut Context<'_>,
    key: &[u8],
    items: impl Iterator<Item = &'a [u8]> + Clone,
    adding: &Adding,
) -> Result<Vec<Added>, ReplyError> {
    let mut is_changed = false;
    if cx.peek_collection::<Cuckoo>(key)?.is_none() {
        let capacity = adding.capacity.ok_or(NOT_FOUND)?;
        // Creating the key counts as the change.
        let _reserved = cx.memory().data(key, Cuckoo::bytes_for(capacity, Settings::usual()))?;
        cx.set(key, Cuckoo::new(capacity, Settings::usual()).ok_or(TOO_LARGE)?, None);
        is_changed = true;
    }
    let (memory, mut refusal) = (cx.memory(), None);
    let add = |filter: &mut Cuckoo| {
        let one = |item: &[u8]| {
            if adding.is_unique && filter.contains(item) {
                return Added::Exists;
            }
            let reserve = |bytes| memory.more_data(key, bytes).map_err(|error| refusal = Some(error)).ok();
            filter.insert_with(item, reserve).map_or_else(Added::No, |()| Added::Yes)
        };
        items.clone().map(one).collect::<Vec<_>>()
    };
    let added = cx.change_present_collection(key, add)?.ok_or(NOT_FOUND)?;
    let is_added = added.contains(&Added::Yes);
    if let Some(refusal) = refusal {
        if !is_added && !is_changed {
            return Err(refusal);
        }
        // Growth cannot be predicted. Replay is never refused, so it must see only the items that were added.
        let capacity = adding.capacity.unwrap_or(USUAL_CAPACITY).to_string();
        let mut request = vec![b"CF.INSERT", key, b"CAPACITY", capacity.as_bytes(), b"ITEMS"];
        for (item, _) in items.zip(&added).filter(|(_, added)| **added == Added::Yes) {
            request.push(item);
        }
        cx.record_instead(cx.store().index(), request);
    }
    cx.changed(usize::from(is_added && !is_changed));
    if is_added || is_changed {
        cx.notify(EventClass::Generic, adding.event, key);
    }
    Ok(added)
}

fn add_one(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, adding: &Adding) -> Outcome {
    let added = add_all(cx, &args[1], args.from(2).iter(), adding)?;
    for added in added {
        match added {
            Added::Yes => reply.boolean(true),
            Added::Exists => reply.boolean(false),
            Added::No(full) => return Err(full.into()),
        }
    }
    Ok(())
}

fn insert(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, adding: &Adding) -> Outcome {
    let Insertion { capacity, items } = Insertion::parse(args)?;
    let added = add_all(cx, &args[1], items.iter(), &Adding { capacity, ..*adding })?;
    // `CF.INSERTNX` returns integers in RESP3 too, because it has three possible results.
    let as_boolean = !adding.is_unique && reply.protocol() == Protocol::Resp3;
    reply.array(added.len());
    for added in added {
        match added {
            _ if as_boolean => reply.boolean(added == Added::Yes),
            Added::Yes => reply.integer(1),
            Added::Exists => reply.integer(0),
            Added::No(_) => reply.integer(-1),
        }
    }
    Ok(())
}

fn exists(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let filter = cx.read_collection::<Cuckoo>(&args[1])?;
    reply.boolean(filter.is_some_and(|filter| filter.contains(&args[2])));
    Ok(())
}

fn mexists(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let filter = cx.read_collection::<Cuckoo>(&args[1])?;
    let items = args.from(2);
    reply.array(items.len());
    for item in items.iter() {
        reply.boolean(filter.is_some_and(|filter| filter.contains(item)));
    }
    Ok(())
}

fn count(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let filter = cx.read_collection::<Cuckoo>(&args[1])?;
    reply.integer(filter.map_or(0, |filter| filter.count(&args[2])).cast_signed());
    Ok(())
}

fn del(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    let seems_there = cx.peek_collection::<Cuckoo>(key)?.ok_or(NOTHING_DELETED)?.contains(&args[2]);
    if seems_there {
        cx.change_present_collection(key, |filter: &mut Cuckoo| filter.remove(&args[2]))?;
        cx.changed(1);
        cx.notify(EventClass::Generic, "cf.del", key);
    }
    reply.boolean(seems_there);
    Ok(())
}

fn compact(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    let tables = cx.peek_collection::<Cuckoo>(key)?.ok_or(NOTHING_COMPACTED)?.tables().len();
    if tables > 1 {
        cx.change_present_collection(key, Cuckoo::compact)?;
        cx.changed(1);
        cx.notify(EventClass::Generic, "cf.compact", key);
    }
    reply.ok();
    Ok(())
}

fn info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let filter = cx.read_collection::<Cuckoo>(&args[1])?.ok_or(NOT_FOUND)?;
    let settings = filter.settings();
    let size = size_of::<Cuckoo>() + filter.heap_bytes();
    let fields = [
        ("Size", size as u64),
        ("Number of buckets", filter.tables().first().map_or(0, |table| table.shape().buckets)),
        ("Number of filters", filter.tables().len() as u64),
        ("Number of items inserted", filter.items()),
        ("Number of items deleted", filter.deleted()),
        ("Bucket size", settings.bucket_size.into()),
        ("Expansion rate", settings.expansion.into()),
        ("Max iterations", settings.max_iterations.into()),
    ];
    reply.map(fields.len());
    for (name, number) in fields {
        reply.simple(name);
        reply.integer(number.cast_signed());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
