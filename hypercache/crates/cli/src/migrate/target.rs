//! The stores, placement and memory limits of the target, read over RESP.

use std::collections::BTreeMap;

use hypercache_config::STORES_MAX;
use hypercache_persistence_files::backup::catalog::Functions;
use hypercache_persistence_files::backup::inventory::{Capacity, Inventory, NodeReport, StoreReport};
use hypercache_persistence_files::backup::{Catalog, StoreInfo};
use hypercache_resp::frame::Frame;

use crate::migrate::error::{Result, unexpected};
use crate::migrate::peer;
use crate::migrate::peer::Peer;

/// The stores, with the settings that decide what fits.
pub(super) fn stores(target: &mut Peer) -> Result<Vec<StoreInfo>> {
    let describe = |fields: BTreeMap<String, String>| {
        let mut settings = BTreeMap::from([
            ("max_memory".to_owned(), fields.get("max-memory")?.clone()),
            ("eviction".to_owned(), fields.get("eviction")?.clone()),
            ("default_ttl".to_owned(), format!("{}ms", fields.get("default-ttl-ms")?)),
            ("replication_factor".to_owned(), fields.get("replication-factor")?.clone()),
        ]);
        if fields.get("sharded").is_some_and(|sharded| sharded == "no") {
            settings.insert("sharded".to_owned(), "false".to_owned());
        }
        let compression = fields.get("value-compression").map_or("no", String::as_str);
        settings.insert("value_compression".to_owned(), compression.to_owned());
        Some(StoreInfo {
            index: fields.get("index")?.parse().ok()?,
            name: fields.get("name")?.clone(),
            settings,
            ..StoreInfo::default()
        })
    };
    let listed = peer::items(target.call(["STORE", "LIST"])?)?;
    listed.into_iter().map(|store| describe(peer::fields(store)?).ok_or_else(unexpected)).collect()
}

/// The number of keys in each store that has some, by index.
pub(super) fn key_counts(target: &mut Peer) -> Result<BTreeMap<usize, u64>> {
    let (mut counts, pinned) = (BTreeMap::new(), target.pinned);
    for store in stores(target)?.iter().filter(|store| pinned.is_none_or(|index| index == store.index as u64))
    {
        target.select(store.index as u64)?;
        if let Frame::Integer(keys @ 1..) = target.call(["DBSIZE"])? {
            counts.insert(store.index, keys.unsigned_abs());
        }
    }
    Ok(counts)
}

/// Describes the target without the data that the migration replaces.
pub(super) fn inventory(target: &mut Peer) -> Result<Inventory> {
    let Capacity { replicas, mut nodes } = capacity(target)?;
    let pinned = target.pinned;
    for node in nodes.values_mut() {
        node.stores.retain(|index, _| pinned.is_some_and(|pinned| pinned != *index as u64));
    }
    let functions = Functions::of_libraries([]);
    Ok(Inventory {
        catalog: Catalog {
            time: 0,
            version: String::new(),
            stores: stores(target)?,
            functions,
            fullest_node: None,
            settings: Default::default(),
            is_partial: pinned.is_some(),
        },
        keys: BTreeMap::new(),
        replicas,
        nodes,
        databases: target.setting("databases")?.and_then(|count| count.parse().ok()).unwrap_or(STORES_MAX),
        max_value_bytes: u64::MAX,
        accepts_parts: true,
        is_following: false,
        keeps_settings: false,
        can_compress: true,
        can_search: true,
    })
}

fn capacity(target: &mut Peer) -> Result<Capacity> {
    if let Some(json) = target.try_call(["CLUSTER", "CAPACITY"])? {
        return serde_json::from_slice(&peer::bytes(json)?).map_err(|_| unexpected());
    }
    // A standalone node refuses `CLUSTER`.
    let used = |store| {
        let fields = peer::fields(store).ok()?;
        let used_bytes = fields.get("memory-bytes")?.parse().ok()?;
        Some((fields.get("index")?.parse().ok()?, StoreReport { used_bytes, ..StoreReport::default() }))
    };
    let stores = peer::items(target.call(["STORE", "LIST"])?)?.into_iter().filter_map(used).collect();
    let number = |name| target.initial.number(name).unwrap_or(0);
    let report = NodeReport {
        max_memory: number("maxmemory"),
        memory_limit: number("process_memory_limit"),
        stores,
        ..NodeReport::default()
    };
    Ok(Capacity { replicas: BTreeMap::new(), nodes: [("the target".to_owned(), report)].into() })
}
