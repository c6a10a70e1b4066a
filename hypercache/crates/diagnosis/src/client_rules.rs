//! Stores the temporary client rules, and puts them in force. `session::rules` applies them to commands.
//!
//! A cluster has the rules in its metadata. A standalone node has them in a file, also if it does not persist its keys.

mod report;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::raft::ProposeError;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::manifest;
use hypercache_session::rules::{ActiveRule, Counts, InvalidRule, Rule};
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::events::rules::{RuleApplied, RuleDeleted, RuleExpired, RuleSet, RulesUnreadable};
use hypercache_telemetry::{Event, nanoseconds};
use parking_lot::Mutex;
pub use report::Request;
pub(super) use report::{definition, merge, row, write_metrics};

use crate::temporary::{ENTRIES_MAX, EditError, Entry, List};
use crate::{Diagnoser, temporary};

/// The file of a standalone node, in its data directory. It exists only while there are rules.
const FILE: &str = "client-rules.json";
/// The counts of a rule that matches commands are logged at this interval.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
pub const RESTRICTED: &str = "a rule applies to all users and keys, so RULE needs read access to all keys";

impl Entry for Rule {
    const SETTING: &str = "client-rules";

    fn until(&self) -> UnixMillis {
        self.until
    }
}

#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    #[error(transparent)]
    Invalid(#[from] InvalidRule),
    #[error("{ENTRIES_MAX} rules exist already; delete one with RULE DEL")]
    TooMany,
    #[error("the change is not confirmed: {0}")]
    Unconfirmed(ProposeError),
    #[error("the change is in force, but a restart would undo it, because {FILE} could not be written: {0}")]
    Unsaved(io::Error),
}

impl From<EditError> for RuleError {
    fn from(error: EditError) -> Self {
        match error {
            EditError::TooMany => Self::TooMany,
            EditError::Unconfirmed(error) => Self::Unconfirmed(error),
        }
    }
}

#[derive(Default)]
pub(super) struct RuleStore {
    list: List<Rule>,
    /// The data directory of a standalone node, if it is writable. The mutex is locked during an edit.
    directory: Mutex<Option<PathBuf>>,
    /// Locked while the rules in force are replaced.
    log: Mutex<CountLog>,
}

/// When the counts were last logged, and each rule's counts at that time.
#[derive(Default)]
struct CountLog {
    time: Option<Instant>,
    counts: Vec<(String, Counts)>,
}

impl Diagnoser {
    /// Loads the rules of a standalone node, and saves later changes in `directory`.
    pub fn open_rules(&self, directory: &Path) {
        let store = &self.rule_store;
        *store.directory.lock() = Some(directory.to_owned());
        let path = directory.join(FILE);
        match std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(rules) => *store.list.0.lock() = rules,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                RulesUnreadable { path: &path.display().to_string(), message: &error.to_string() }.emit();
            }
        }
        self.enforce(|| store.list.current(None));
    }

    /// Puts the rules of a cluster in force: the rules in `metadata`, unless the node has newer metadata.
    pub fn adopt_rules(&self, metadata: &ClusterMetadata) {
        self.enforce(|| {
            let latest = self.sources.cluster.as_ref().map(|it| Arc::clone(&it.metadata_updates().borrow()));
            temporary::stored(
                latest.as_deref().filter(|it| it.version > metadata.version).unwrap_or(metadata),
            )
        });
    }

    /// Sets a rule, or replaces the rule of the same name. Blocks until the reachable nodes apply the rule.
    pub fn set_rule(&self, rule: &Rule, user: &str, client: SocketAddr) -> Result<(), RuleError> {
        rule.validate()?;
        let (conditions, telemetry) = (&rule.conditions, &self.sources.telemetry);
        let shown = telemetry.redaction().key(conditions.prefix.as_deref());
        let prefix = shown.value();
        let commands = conditions.commands.join(",");
        let event = RuleSet {
            name: &rule.name,
            action: rule.action.word(),
            limit: rule.action.limit(),
            dry_run: rule.dry_run,
            matched_user: conditions.user.as_deref(),
            client_name: conditions.client_name.as_deref(),
            host: conditions.host.as_deref(),
            commands: Some(commands.as_str()).filter(|commands| !commands.is_empty()),
            prefix: prefix.as_deref(),
            duration_ns: nanoseconds(Duration::from_millis(rule.until - rule.since)),
            user,
            client,
        };
        self.edit_rules(&rule.name, Some(rule), || event.emit()).map(drop)
    }

    /// Returns whether the rule existed. Blocks as `set_rule` does.
    pub fn delete_rule(&self, name: &str, user: &str, client: SocketAddr) -> Result<bool, RuleError> {
        let rules = self.rule_store.list.current(self.sources.cluster.as_deref());
        let dry_run = rules.iter().any(|rule| rule.name == name && rule.dry_run);
        self.edit_rules(name, None, || RuleDeleted { name, dry_run, user, client }.emit())
    }

    fn edit_rules(&self, name: &str, new: Option<&Rule>, audit: impl FnOnce()) -> Result<bool, RuleError> {
        let (store, cluster) = (&self.rule_store, self.sources.cluster.as_deref());
        let directory = store.directory.lock();
        if !store.list.edit(cluster, |rule| rule.name == name, new)? {
            return Ok(false);
        }
        audit();
        if cluster.is_none() {
            self.enforce(|| store.list.current(None));
        }
        let saved = directory.as_ref().map(|directory| save(directory, &store.list.current(None)));
        saved.transpose().map(|_| true).map_err(RuleError::Unsaved)
    }

    /// Ends the rules that have expired, and logs the counts that have changed.
    pub(super) fn tick_rules(&self) {
        let rules = &self.sources.clients.rules;
        self.enforce(|| rules.active().iter().map(|active| active.rule.clone()).collect());
        let mut log = self.rule_store.log.lock();
        if log.time.is_none_or(|time| time.elapsed() >= LOG_INTERVAL) {
            log.time = Some(Instant::now());
            rules.active().iter().for_each(|active| log.write(active));
        }
    }

    /// Replaces the rules in force with the unexpired rules among `rules`.
    fn enforce(&self, rules: impl FnOnce() -> Vec<Rule>) {
        let mut log = self.rule_store.log.lock();
        let (mut rules, now) = (rules(), unix_millis());
        rules.retain(|rule| rule.until > now);
        for ended in self.sources.clients.rules.replace(rules) {
            let Rule { name, dry_run, until, .. } = &ended.rule;
            log.write(&ended);
            log.counts.retain(|(logged, _)| logged != name);
            if *until <= now {
                RuleExpired { name, dry_run: *dry_run }.emit();
            }
        }
    }
}

impl CountLog {
    /// Logs the counts of a rule, unless they are unchanged.
    fn write(&mut self, active: &ActiveRule) {
        let (rule, counts) = (&active.rule, active.counts());
        let last = self.counts.extract_if(.., |(name, _)| *name == rule.name).next();
        self.counts.push((rule.name.clone(), counts));
        if counts != last.map(|(_, counts)| counts).unwrap_or_default() {
            let Counts { matched, refused, delayed, over_limit, .. } = counts;
            let (name, action, dry_run) = (&rule.name, rule.action.word(), rule.dry_run);
            let delay_ns = counts.delay_micros.saturating_mul(1000);
            RuleApplied { name, action, dry_run, matched, refused, delayed, over_limit, delay_ns }.emit();
        }
    }
}

fn save(directory: &Path, rules: &[Rule]) -> io::Result<()> {
    if !rules.is_empty() {
        return manifest::replace(&RealDisk, directory, FILE, &serde_json::to_vec(rules)?);
    }
    match RealDisk.remove(&directory.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| RealDisk.sync_dir(directory)),
    }
}
