//! Alternative spellings in a configuration file, folded into the canonical keys.
//!
//! This happens before flags and environment variables are applied, so those override either spelling.

use std::net::{Ipv4Addr, SocketAddr};

use super::PersistenceMode;
use super::address::{Addresses, Listen};
use super::read::Reader;
use super::units::HumanDuration;
use crate::Cache;
use crate::sections::File;
use crate::sections::cache::{CacheSection, SWEEP_INTERVAL_MIN};
use crate::sections::persistence::PersistenceSection;

/// Folds every alias in `file` into its canonical key. Conflicts are recorded in `reader`.
pub fn fold(file: &mut File, reader: &mut Reader) {
    if let Some(network) = &mut file.network {
        port(network.resp_port, &mut network.resp_addr, ["network.resp_port", "network.resp_addr"], reader);
        port(network.http_port, &mut network.http_addr, ["network.http_port", "network.http_addr"], reader);
        if network.gossip_port.is_some() {
            let cluster = file.cluster.get_or_insert_default();
            let mut gossip = cluster.gossip_addr.map(|address| Listen(Some(Addresses::new(address, &[]))));
            port(network.gossip_port, &mut gossip, ["network.gossip_port", "cluster.gossip_addr"], reader);
            cluster.gossip_addr = gossip.and_then(|Listen(gossip)| Some(gossip?.first));
        }
    }
    if let Some(cache) = &mut file.cache {
        cleanup_interval(cache, reader);
    }
    if let Some(persistence) = &mut file.persistence {
        persistence_mode(persistence, reader);
    }
}

fn port(port: Option<u16>, addresses: &mut Option<Listen>, [alias, key]: [&str; 2], reader: &mut Reader) {
    let Some(port) = port else { return };
    match addresses {
        Some(given)
            if given.0.as_ref().is_none_or(|all| all.iter().any(|address| address.port() != port)) =>
        {
            reader.conflict((alias, &port.to_string()), (key, &given.to_string()));
        }
        Some(_) => {}
        None => {
            *addresses =
                Some(Listen(Some(Addresses::new(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), &[]))));
            if let Some(place) = reader.places.get(alias).cloned() {
                reader.places.insert(key.to_owned(), place);
            }
        }
    }
}

/// `cleanup_interval` is an upper bound, so the sweep interval only ever gets shorter for it.
fn cleanup_interval(cache: &mut CacheSection, reader: &mut Reader) {
    const ALIAS: &str = "cache.cleanup_interval";
    let Some(longest) = cache.cleanup_interval.map(HumanDuration) else { return };
    if longest.0 < SWEEP_INTERVAL_MIN {
        reader.refuse_key(
            ALIAS,
            format!("is {longest}, must be at least {}", HumanDuration(SWEEP_INTERVAL_MIN)),
        );
    } else if let Some(interval) =
        cache.expiry_interval.map(HumanDuration).filter(|interval| *interval > longest)
    {
        reader.conflict((ALIAS, &longest.to_string()), ("cache.expiry_interval", &interval.to_string()));
    } else {
        cache.expiry_interval.get_or_insert(longest.0.min(Cache::default().expiry_interval));
    }
}

fn persistence_mode(persistence: &mut PersistenceSection, reader: &mut Reader) {
    let (aof, snapshots) = (persistence.aof_enabled, persistence.snapshot_enabled);
    let stores = persistence.stores.get_or_insert_default();
    if let Some(mode) = stores.mode {
        let switches = [
            ("persistence.aof_enabled", aof, mode.logs()),
            ("persistence.snapshot_enabled", snapshots, mode.snapshots()),
        ];
        for (alias, given, implied) in switches {
            if given == Some(!implied) {
                reader.conflict((alias, &(!implied).to_string()), ("persistence.mode", mode.word()));
            }
        }
    } else if aof.is_some() || snapshots.is_some() {
        let logs = aof.unwrap_or(false);
        stores.mode = Some(PersistenceMode::of(logs, snapshots.unwrap_or(!logs)));
    }
}
