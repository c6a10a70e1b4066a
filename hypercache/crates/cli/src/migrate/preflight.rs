//! The checks before anything is changed: roles, versions, types, databases, function libraries, memory and settings.

use std::time::Duration;

use hypercache_base::memory_policy::fit::Loading;
use hypercache_config::Eviction;
use hypercache_data::rdb::module::is_importable;
use hypercache_redis_link::follower::Route;
use hypercache_redis_link::resp_client::Info;
use indicatif::HumanBytes;

use crate::backup_restore::estimate::Estimate;
use crate::backup_restore::plan::Plan;
use crate::backup_restore::survey::Survey;
use crate::migrate::capacity::Census;
use crate::migrate::error::{Error, Result, refuse};
use crate::migrate::libraries::Libraries;
use crate::migrate::source::followed_address;
use crate::migrate::{Method, Migration, QUIET_TIME, impact, peer, target};

/// The newest server versions whose formats are known. Each entry has the server's name, the `INFO` field with its
/// version, and the major and minor version.
const NEWEST: [(&str, &str, [u32; 2]); 2] =
    [("Valkey", "valkey_version", [9, 1]), ("Redis", "redis_version", [8, 10])];
/// How long the source's write rate is measured.
const RATE_WINDOW: Duration = Duration::from_millis(200);

impl Migration<'_> {
    /// Prints what it finds. Returns whether the target already follows the source.
    pub(super) fn preflight(&mut self) -> Result<bool> {
        let Some(version) = self.target.initial.text("hypercache_version").map(str::to_owned) else {
            return refuse("the target is not a HyperCache node; check --to");
        };
        let mut servers = self.source.nodes.iter().chain(&self.source.upstream);
        if servers.any(|server| server.initial.text("run_id") == self.target.initial.text("run_id")) {
            return refuse("the source and the target are the same server, or the source follows the target");
        }
        self.describe_source()?;
        let route =
            self.route.as_ref().map(|it| format!(", store {} for database {}", it.store, it.database));
        println!("target: HyperCache {version}{}", route.unwrap_or_default());
        let link = self.target.info("replication")?;
        let is_following = self.check_roles(&link)?;
        let loss = self.check_settings()?;
        if is_following && link.text("master_link_status") == Some("up") {
            return loss.map_or(Ok(true), refuse);
        }
        let mut census = self.take_census()?;
        let (mut problems, survey) = (report_types(&census), census.take_survey(self.route.as_ref()));
        let bytes = survey.usage.values().flat_map(|usage| usage.bytes).sum();
        println!("memory: the data needs about {} on the target, without replicas", HumanBytes(bytes));
        problems.extend(self.check_stores(&survey)?);
        problems.extend(loss);
        if !is_following && !self.args.replace {
            problems.extend(self.check_empty()?);
        }
        let libraries = Libraries::of(&mut self.source.nodes[0])?;
        if self.route.is_some() && !is_following {
            problems.extend(
                libraries.missing_from(&Libraries::of(&mut self.target)?).err().map(|it| it.to_string()),
            );
        }
        if !self.may_follow() && matches!(libraries, Libraries::Hidden(_)) {
            problems.push("the source has function libraries, but refuses FUNCTION DUMP".to_owned());
        }
        let mut warnings = impact::of_reading(&self.source.nodes[0], &census);
        if self.may_follow() && !is_following {
            let before = self.source.activity()?;
            let window = if self.args.cut_over { QUIET_TIME } else { RATE_WINDOW };
            warnings.extend(impact::of_replica(&mut self.source, bytes, window)?);
            if self.args.cut_over
                && !self.source.has_other_databases
                && !self.source.is_idle_since(&before)?
            {
                problems.push(
                    "the source still receives writes; stop its writers, or omit --cut-over".to_owned(),
                );
            }
        }
        self.source.check_current()?;
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        problems.iter().for_each(|problem| eprintln!("problem: {problem}"));
        if problems.is_empty() { Ok(is_following) } else { refuse("the preflight has failed") }
    }

    /// Returns whether the target follows the source, under any of its names, or a former primary of its service.
    fn check_roles(&mut self, link: &Info) -> Result<bool> {
        if self.source.is_cluster() && self.args.method == Method::Psync {
            return refuse("a Redis Cluster has several primaries; use --method scan");
        }
        let present = link.text("master_link_store").zip(link.number("master_link_database"));
        let wanted = self.route.as_ref().map(|route| (route.store.as_str(), route.database as u64));
        if let Some((store, database)) = present.filter(|_| present != wanted) {
            return refuse(format!(
                "the target's store {store} follows database {database} of a primary; cut it over first, or detach it \
                 with REPLICAOF NO ONE FORCE"
            ));
        }
        let Some(followed) = followed_address(link) else { return Ok(false) };
        let (info, id) = (self.source.info(), link.text("master_replid"));
        let shares_history = id.is_some_and(|id| id.bytes().any(|digit| digit != b'0'))
            && [info.text("master_replid"), info.text("master_replid2")].contains(&id);
        let is_member = match &self.source.sentinels {
            Some(sentinels) => sentinels.resolve()?.replicas.contains(&followed),
            None => false,
        };
        if present != wanted || followed != self.primary_address() && !shares_history && !is_member {
            return refuse(format!("the target follows {followed}; run REPLICAOF NO ONE on it first"));
        }
        if !self.may_follow() {
            return refuse("the target follows the source; run REPLICAOF NO ONE first");
        }
        Ok(true)
    }

    fn check_empty(&mut self) -> Result<Option<String>> {
        let keys: u64 = target::key_counts(&mut self.target)?.values().sum();
        if let Some(Route { store, .. }) = &self.route {
            return Ok((keys > 0)
                .then(|| format!("the store {store} has {keys} keys; use --replace to delete them")));
        }
        let libraries = Libraries::of(&mut self.target)?.count();
        Ok((keys > 0 || libraries > 0).then(|| {
            format!(
                "the target has {keys} keys and {libraries} function libraries, which would be deleted; if {} is \
                 the right --to, use --replace to accept that",
                self.target.server.address
            )
        }))
    }

    /// Checks that each database has a suitable store, and that the data fits with its replicas.
    fn check_stores(&mut self, survey: &Survey) -> Result<Option<String>> {
        let inventory = target::inventory(&mut self.target)?;
        for &database in survey.usage.keys() {
            match inventory.catalog.stores.iter().find(|store| store.index == database) {
                None if database >= inventory.databases => {
                    return Ok(Some(format!(
                        "the source uses database {database}; raise cache.databases on the target"
                    )));
                }
                Some(store) if store.parse().map_err(Error::Permanent)?.eviction == Eviction::Session => {
                    return Ok(Some(format!(
                        "database {database} would go into the session store {}, which would change its TTLs",
                        store.name
                    )));
                }
                _ => {}
            }
        }
        let checked = Plan::new(survey, &inventory).and_then(|plan| {
            plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
            let room = Estimate::of_keys(&plan, survey).check_replacement(&inventory, Loading::Migration)?;
            room.print_warning();
            Ok(())
        });
        Ok(checked.err())
    }

    fn describe_source(&mut self) -> Result<()> {
        let source = &mut self.source;
        let shape = match &source.upstream {
            Some(primary) => format!(", a replica of {}", primary.server.address),
            None if source.is_cluster() => format!(", a cluster of {} primaries", source.nodes.len()),
            None => format!(" at {}", source.nodes[0].server.address),
        };
        let found =
            NEWEST.iter().find_map(|(name, field, newest)| Some((name, source.info().text(field)?, newest)));
        if let Some((name, version, newest @ [major, minor])) = found {
            println!("source: {name} {version}{shape}");
            if version.split('.').take(2).filter_map(|number| number.parse::<u32>().ok()).gt(*newest) {
                eprintln!(
                    "warning: {name} {major}.{minor} is the newest version whose data formats are known"
                );
            }
        }
        // A managed service may forbid the command. The types of the keys are checked in any case.
        let modules = source.nodes[0].try_call(["MODULE", "LIST"])?.map(peer::items).transpose()?;
        let name = |module| peer::fields(module).ok()?.remove("name");
        let names: Vec<String> = modules.into_iter().flatten().filter_map(name).collect();
        if !names.is_empty() {
            println!("modules: {}; of their data, only JSON documents can be migrated", names.join(", "));
        }
        Ok(())
    }
}

/// Prints the number of keys of each type. Returns the problems.
fn report_types(census: &Census) -> Vec<String> {
    let counts: String = census.types.iter().map(|(name, (count, _))| format!(", {count} {name}")).collect();
    println!("keys: {}{counts}", census.types.values().map(|(count, _)| count).sum::<u64>());
    let unsupported = census.types.iter().filter(|(name, _)| !is_importable(name));
    let unsupported = unsupported
        .map(|(name, (count, key))| format!("{count} keys have the unsupported type {name}, such as {key}"));
    unsupported
        .chain(census.unreadable.iter().map(|reason| format!("the target cannot load {reason}")))
        .collect()
}
