//! Describes the stores, the placement of a cluster's partitions and the memory of its nodes.

use std::sync::Arc;

use hypercache_cluster::survey::Query as _;
use hypercache_cluster::{Cluster, survey};
use hypercache_command_engine::version::VERSION;
use hypercache_persistence_files::backup::catalog::{Functions, Settings};
use hypercache_persistence_files::backup::inventory::Capacity;
use hypercache_persistence_files::backup::{Catalog, StoreInfo};
use hypercache_store::Registry;
use hypercache_store::clock::unix_millis;

use crate::rpc;

/// Reads the node's settings, which belong to higher crates.
pub type ReadSettings = Box<dyn Fn() -> Settings + Send + Sync>;

/// The catalog of an archive that begins now.
pub fn catalog(registry: &Registry, is_clustered: bool, functions: Functions, settings: Settings) -> Catalog {
    let mut stores = Vec::new();
    for index in registry.indexes() {
        let Some(store) = registry.get(index).filter(|store| !store.is_shadow()) else { continue };
        let mut info = StoreInfo::of(store.shared_as(), index, &store.rules());
        info.indexes = store.indexes().to_vec();
        if !is_clustered {
            // The data directory may come from a cluster.
            info.settings.insert("replication_factor".to_owned(), "1".to_owned());
            info.settings.remove("sharded");
        }
        stores.push(info);
    }
    Catalog {
        time: unix_millis(),
        version: VERSION.to_owned(),
        stores,
        functions,
        fullest_node: None,
        settings,
        is_partial: false,
    }
}

/// Asks every member that is up.
///
/// # Errors
/// A member does not respond.
pub async fn capacity(cluster: &Cluster, registry: &Arc<Registry>) -> Result<Capacity, String> {
    let (map, mut capacity) = (Arc::clone(&cluster.view().map()), Capacity::default());
    for (id, partition) in map.partitions() {
        let members = partition.replicas.iter().filter_map(|node| map.members.get(node));
        let names = members.map(|member| member.name.clone()).collect();
        capacity.replicas.entry(id.group).or_default().push(names);
    }
    capacity.nodes.insert(map.name_of(cluster.me()).into_owned(), rpc::Report.answer(registry)?);
    let others =
        map.members.keys().copied().filter(|node| *node != cluster.me() && map.is_live(*node)).collect();
    for (node, report) in survey::ask_members(cluster, others, (&rpc::Report, registry), rpc::TIMEOUT).await {
        let name = map.name_of(node).into_owned();
        let report = report.map_err(|reason| format!("{name}: {reason}"))?;
        capacity.nodes.insert(name, report);
    }
    Ok(capacity)
}
