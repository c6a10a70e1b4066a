//! The owner of a node's parameters: their configured values, and the values by which commands override them.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hypercache_config::{Config, SizeOrShare, Words};
use hypercache_security::seal;
use hypercache_session::limits::ClientClass;
use hypercache_store::events::Selection;
use hypercache_store::lifecycle::Refusal;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::{ConfigOverridden, ConfigWarned};
use parking_lot::{Mutex, MutexGuard};

use crate::NodeState;
use crate::config::change::Prepared;
use crate::config::configured::Configured;
use crate::config::derived::{Derived, MAX_MEMORY};
use crate::config::known::{Known, Scope};
use crate::config::parameter::Change;
use crate::config::record::{Record, StoreRecord};
use crate::config::values::HIDDEN;
use crate::config::{live, shared};

/// How long a change waits for another. A transaction holds shard locks that the other may need, so the wait must end.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct Overrides {
    /// The value of every parameter before any command, by canonical name.
    initial: OnceLock<Words>,
    configured: OnceLock<Arc<Configured>>,
    pub(super) flattened: OnceLock<Vec<(String, String)>>,
    /// How many more edits may be appended to the file of users before it is rewritten.
    pub(crate) user_appends: Mutex<usize>,
    pub(super) derived: Derived,
    /// The overrides in effect, by canonical name. The settings of the databases are in the stores instead.
    pub(super) applied: Mutex<BTreeMap<String, Override>>,
    /// What the settings file has. Not set if the node cannot write to its data directory.
    pub(super) stored: OnceLock<Mutex<Option<Record>>>,
    pub(super) shared: Mutex<shared::State>,
    changing: Mutex<()>,
    pub(super) publishing: Mutex<()>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Override {
    pub value: String,
    /// The revision of the cluster's settings that has set it, or 0.
    pub revision: u64,
}

impl Overrides {
    /// Whether changes survive a restart.
    pub fn are_stored(&self) -> bool {
        self.stored.get().is_some()
    }

    pub(super) fn configured(&self) -> &Arc<Configured> {
        self.configured.get().expect("the node is configured when it is built")
    }

    /// The value that the configuration gives a parameter.
    pub(super) fn configured_value(&self, name: &str) -> String {
        let derived = self.derived.value().filter(|_| name == MAX_MEMORY);
        derived.or_else(|| self.initial.get()?.get(name).cloned()).unwrap_or_default()
    }

    /// Makes other changes to the node's settings wait.
    pub(crate) fn begin_change(&self) -> Result<MutexGuard<'_, ()>, Refusal> {
        self.changing.try_lock_for(CHANGE_TIMEOUT).ok_or(Refusal::Contended)
    }

    /// Notes an override, or its end. Call it before the value is applied.
    pub(super) fn note(&self, name: &str, new: Option<Override>) {
        if name == MAX_MEMORY {
            self.derived.note_override(new.is_some());
        }
        let mut applied = self.applied.lock();
        match new {
            Some(new) => applied.insert(name.to_owned(), new),
            None => applied.remove(name),
        };
    }

    /// The values in effect for which `is_wanted` holds.
    pub(super) fn values(&self, is_wanted: impl Fn(&Known) -> bool) -> Words {
        let applied = self.applied.lock();
        let wanted = applied
            .iter()
            .filter(|(name, _)| Known::declared(name.as_bytes()).is_some_and(|it| is_wanted(&it)));
        wanted.map(|(name, it)| (name.clone(), it.value.clone())).collect()
    }
}

impl NodeState {
    /// Applies the configured values of the settings that `CONFIG SET` can change.
    ///
    /// # Errors
    /// An entry of `cache.parameters` is invalid.
    pub fn configure(&self) -> Result<(), String> {
        let network = &self.config.network;
        let pool = &self.clients.pool;
        pool.set_output_limit(ClientClass::Normal, (&network.output_limits.normal).into());
        pool.set_output_limit(ClientClass::Pubsub, (&network.output_limits.pubsub).into());
        pool.set_memory_setting(match network.max_client_memory {
            SizeOrShare::Size(bytes) => i64::try_from(bytes).unwrap_or(i64::MAX),
            SizeOrShare::Share(percent) => -i64::from(percent),
        });
        let events = Selection::parse(self.config.cache.keyspace_events.as_bytes());
        self.registry.interests.select(events.unwrap_or_default());
        self.registry.settings.configure(&self.config);
        live::publish(self);
        apply(self, &self.config.cache.parameters).map_err(|reason| format!("cache.parameters: {reason}"))?;
        let changeable = Known::all().filter(|it| it.scope().is_some());
        let initial = changeable.map(|it| (it.canonical().to_owned(), it.value(self))).collect();
        self.overrides.configured.get_or_init(|| Configured::of(self, &initial).into());
        self.overrides.initial.get_or_init(|| initial);
        Ok(())
    }
}

/// Gives parameters these values, without noting them as overrides.
pub(super) fn apply(node: &NodeState, values: &Words) -> Result<(), String> {
    let pairs = Vec::from_iter(values.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())));
    Prepared::of(&pairs, node).map_err(|refused| refused.to_string())?.apply(|_| true);
    Ok(())
}

/// Reads the settings file, and applies its parameters, unless the configuration has changed them since. A member that
/// `has_joined` its cluster gets only its addresses and paths from there.
///
/// # Errors
/// The file is unreadable.
pub fn open(node: &NodeState, has_joined: bool) -> io::Result<()> {
    let record = Record::read(&node.config)?;
    node.overrides.shared.lock().has_joined = has_joined;
    let (mut together, mut groups) = (Words::new(), Vec::new());
    for (name, value) in record.iter().flat_map(|record| &record.parameters) {
        let Some(known) = Known::declared(name.as_bytes()) else { continue };
        let is_replaced =
            record.as_ref().is_some_and(|it| node.overrides.configured().has_changed(&it.configured, name));
        if has_joined && known.scope() != Some(Scope::Node) {
            continue;
        }
        if is_replaced {
            warn_replaced(name);
        } else if matches!(known, Known::Real(parameter) if matches!(parameter.change, Change::Tls(_))) {
            together.insert(name.clone(), value.clone());
        } else {
            groups.push(Words::from([(name.clone(), value.clone())]));
        }
    }
    for values in groups.into_iter().chain([together]) {
        match apply(node, &values) {
            Ok(()) => values.into_iter().for_each(|(name, value)| {
                node.overrides.note(&name, Some(Override { value, revision: 0 }));
            }),
            // For example, a certificate has been moved. The configured one may be its successor.
            Err(reason) => {
                let message =
                    format!("a value of CONFIG SET no longer works, so the configured one applies: {reason}");
                ConfigWarned { name: "", message: &message }.emit();
            }
        }
    }
    node.overrides.stored.get_or_init(|| record.into());
    Ok(())
}

pub(super) fn warn_replaced(name: &str) {
    ConfigWarned { name, message: "it has changed, and replaces the value that a command had set" }.emit();
}

/// Logs the overrides, and notes the configuration for the next start. The node has loaded its data.
pub fn started(node: &NodeState) {
    for known in node.overrides.values(|_| true).keys().filter_map(|name| Known::declared(name.as_bytes())) {
        let [old, new] = match known.is_secret() {
            true => [HIDDEN.to_owned(), HIDDEN.to_owned()],
            false => [node.overrides.configured_value(known.name()), known.value(node)],
        };
        if old != new || known.is_secret() {
            ConfigOverridden { name: known.name(), old: &old, new: &new }.emit();
        }
    }
    let has_file = node.overrides.stored.get().is_some_and(|stored| stored.lock().is_some());
    // Until a command changes something, a cache without files stays without this one too.
    if has_file || node.cluster.is_none() && node.durability.storage().is_some() {
        let _changing = node.overrides.changing.lock();
        store_or_warn(node);
    }
}

/// The parameters that `CONFIG SET` has changed, without secrets, addresses, paths and the settings of the databases.
pub fn changed(node: &NodeState) -> Words {
    node.overrides.values(|it| it.scope() == Some(Scope::Cluster) && !it.is_secret())
}

/// Writes the node's present settings to the file, as `intend` changes them. The caller has begun a change.
pub(super) fn store(node: &NodeState, intend: impl FnOnce(&mut Record)) -> Result<(), Refusal> {
    let Some(stored) = node.overrides.stored.get() else { return Ok(()) };
    let has_joined = node.overrides.shared.lock().has_joined;
    // While `persistence.enabled` is false, only the manifest knows how a store that a command has created is persisted.
    let storage = node.durability.storage().filter(|_| !node.config.persistence.enabled);
    let mut in_manifest = storage.map(|storage| storage.stores_with_files()).unwrap_or_default();
    let is_configured = |name: String| node.config.stores.iter().any(|it| it.name == name);
    in_manifest.retain(|index| node.registry.get(*index).is_some_and(|it| !is_configured(it.name())));
    let stores = node.registry.all().filter(|it| !has_joined && !in_manifest.contains(&it.index()));
    let mut record = Record {
        configured: node.overrides.configured().clone(),
        parameters: node.overrides.values(|it| !has_joined || it.scope() == Some(Scope::Node)),
        stores: stores.map(|it| (it.name(), StoreRecord::of(Some(it.index()), &it.rules()))).collect(),
    };
    intend(&mut record);
    if stored.lock().as_ref() != Some(&record) {
        record.write(&node.config).map_err(|error| Refusal::Disk(error.to_string()))?;
        *stored.lock() = Some(record);
    }
    Ok(())
}

/// As `store`, where no client can be given the error.
pub(super) fn store_or_warn(node: &NodeState) {
    if let Err(refusal) = store(node, |_| ()) {
        ConfigWarned { name: "", message: &format!("the settings file is not up to date: {refusal}") }.emit();
    }
}

fn is_secret(name: &str) -> bool {
    Known::declared(name.as_bytes()).is_some_and(|it| it.is_secret())
}

/// A parameter as it is stored.
pub(super) fn seal(config: &Config, (name, value): (&String, &String)) -> (String, String) {
    (name.clone(), if is_secret(name) { seal::seal(config, value) } else { value.clone() })
}

/// The inverse of `seal`. Logs a password that it cannot decrypt.
pub(super) fn unseal(config: &Config, (name, value): (&String, &String)) -> Option<(String, String)> {
    let clear = if is_secret(name) { seal::unseal(config, value) } else { Ok(value.clone()) };
    let clear = clear.inspect_err(|error| ConfigWarned { name, message: &error.to_string() }.emit());
    Some((name.clone(), clear.ok()?))
}
