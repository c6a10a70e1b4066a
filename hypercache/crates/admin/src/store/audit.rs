//! The audit events of changes to stores.

use hypercache_config as config;
use hypercache_data::keyspace::Census;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::store::{StoreAltered, StoreChangeRefused, StoreCreated, StoreDropped};

use crate::shared_state::Editor;

/// A store name is truncated to this length. Valid names are shorter.
const SHOWN_CHARS_MAX: usize = 128;

pub fn created(store: &config::Store, editor: &Editor) {
    let (user, client, client_id) = editor.audited();
    StoreCreated { store: &store.name, new: &line(&store.rules()), user, client, client_id }.emit();
}

/// `old` and `new` have the settings that differ. Logs nothing if there are none.
pub fn altered<K: AsRef<str>>(store: &str, old: &[(K, String)], new: &[(K, String)], editor: &Editor) {
    let (user, client, client_id) = editor.audited();
    if !new.is_empty() {
        StoreAltered { store, old: &line(old), new: &line(new), user, client, client_id }.emit();
    }
}

pub fn dropped(store: &config::Store, census: Census, editor: &Editor) {
    let (user, client, client_id) = editor.audited();
    let (keys, bytes) = (census.keys as u64, census.total_bytes() as u64);
    StoreDropped { store: &store.name, old: &line(&store.rules()), keys, bytes, user, client, client_id }
        .emit();
}

pub fn refused(store: &str, message: &str, editor: &Editor) {
    let ((user, client, client_id), message) = (editor.audited(), &without_values(message));
    StoreChangeRefused { store: &format!("{store:.SHOWN_CHARS_MAX$}"), message, user, client, client_id }
        .emit();
}

/// The reason for a refused setting, without the value that it quotes, which may be any misplaced argument.
pub fn without_values(reason: &str) -> String {
    match reason.split_once('"') {
        Some((before, rest)) => format!("{before}\"?\"{}", rest.rsplit_once('"').unwrap_or_default().1),
        None => reason.to_owned(),
    }
}

/// Settings on one line.
fn line(rules: &[(impl AsRef<str>, String)]) -> String {
    Vec::from_iter(rules.iter().map(|(key, value)| format!("{}: {value}", key.as_ref()))).join(", ")
}
