//! `--into`: confines a migration to one database of the source and one store of the target.

use hypercache_config::Eviction;
use hypercache_redis_link::follower::Route;

use crate::backup_restore::find_store;
use crate::migrate::error::{Error, Result, refuse};
use crate::migrate::peer::Peer;
use crate::migrate::source::Source;
use crate::migrate::target;

/// Pins the connections of both sides. Without a `database`, chooses the only one that has keys.
pub(super) fn confine(
    (source, database): (&mut Source, &mut Option<u64>),
    (target, name): (&mut Peer, &str),
) -> Result<Route> {
    let store = find_store(&target::stores(target)?, name).cloned().map_err(Error::Permanent)?;
    if store.parse().map_err(Error::Permanent)?.eviction == Eviction::Session {
        return refuse(format!(
            "{name} is a session store, which would change the TTLs; use another EVICTION"
        ));
    }
    let used = source.databases()?;
    if database.is_none() && used.len() > 1 {
        return refuse(format!(
            "the source has keys in the databases {used:?}; name one, as in --from redis://HOST/0"
        ));
    }
    let database = *database.get_or_insert(used.first().copied().unwrap_or(0));
    source.has_other_databases = used.iter().any(|other| *other != database);
    source.nodes.iter_mut().try_for_each(|node| node.pin(database))?;
    target.pin(store.index as u64)?;
    Ok(Route { database: database as usize, store: store.name, index: store.index })
}
