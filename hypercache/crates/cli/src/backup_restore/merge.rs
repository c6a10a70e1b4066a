//! Adds selected keys of a dataset to a target that has keys and receives other writes.

mod forecast;
mod selection;
mod upload;

use clap::Args;
use hypercache_backup::retry::Retrying as _;
use hypercache_persistence_files::backup::Dataset;
use hypercache_persistence_files::backup::catalog::library_name;
use hypercache_persistence_files::backup::inventory::Inventory;

use crate::backup_restore::client::{Client, Failure};
use crate::backup_restore::estimate::{Estimate, Selection};
use crate::backup_restore::merge::forecast::Forecast;
use crate::backup_restore::plan::Plan;
use crate::backup_restore::room::Room;
use crate::backup_restore::survey::Survey;
use crate::backup_restore::{Options, restore};

#[derive(Debug, Clone, Args)]
pub struct Merge {
    /// Add the keys and function libraries that the target does not have, and keep the others
    #[arg(id = "merge", long = "merge", conflicts_with = "replace")]
    pub is_requested: bool,
    /// With --merge: also replace the keys and function libraries that the target has
    #[arg(long, requires = "merge", conflicts_with = "replace")]
    overwrite: bool,
    /// Only this store of the file, by name or index; with --merge, it can be repeated
    #[arg(long = "store", value_name = "STORE")]
    pub(super) stores: Vec<String>,
    /// With --merge: only the keys that match this glob-style pattern; can be repeated
    #[arg(long = "match", value_name = "PATTERN", requires = "merge", conflicts_with = "replace")]
    patterns: Vec<String>,
}

/// What happens to the keys of the file.
#[derive(Debug, Default, derive_more::Display)]
#[display(
    "{added} added, {kept} kept, {overwritten} overwritten, {not_selected} not selected, {expired} expired"
)]
struct Counts {
    added: u64,
    kept: u64,
    overwritten: u64,
    not_selected: u64,
    expired: u64,
}

impl Counts {
    fn count(&mut self, exists: bool, overwrite: bool) {
        *match (exists, overwrite) {
            (false, _) => &mut self.added,
            (true, false) => &mut self.kept,
            (true, true) => &mut self.overwritten,
        } += 1;
    }
}

impl Merge {
    /// Checks the target and writes the keys. Returns a summary.
    pub fn run(
        &self,
        client: &mut Client,
        dataset: &mut dyn Dataset,
        mut survey: Survey,
        options: &Options,
    ) -> Result<String, String> {
        let unchanged = |reason| format!("{reason}. Nothing was changed");
        restore::check_file(&survey, options).map_err(unchanged)?;
        self.select_stores(&mut survey).map_err(unchanged)?;
        let target = client.inventory()?;
        let mut plan =
            Plan::new(&survey, &target).and_then(|it| it.compare_settings(&survey)).map_err(unchanged)?;
        if self.patterns.is_empty() {
            plan = plan.with_indexes(&survey, &target, options).map_err(unchanged)?;
        }
        let forecast = Forecast::of(self, client, dataset, &plan, &target).map_err(unchanged)?;
        let room = self.check((&plan, &survey), dataset, &forecast, &target).map_err(unchanged)?;
        if !self.selects_everything() {
            let receivers: Vec<_> = forecast.growth.keys().map(|source| plan.destinations[source]).collect();
            plan.new_stores
                .retain(|store| receivers.contains(&store.index) || plan.indexes.contains_key(&store.index));
        }
        let (libraries, library_counts) = self.libraries(&survey, &target).map_err(unchanged)?;
        restore::print_warnings(&survey, &plan);
        let summary = |verb: &str, keys: &Counts| {
            format!(
                "{verb} keys: {keys}\nfunction libraries: {library_counts}\nstores: {} created; the settings of \
                 existing stores and the users are unchanged{}",
                plan.new_stores.len(),
                plan.index_summary()
            )
        };
        if options.dry_run {
            return Ok(summary("would merge", &forecast.counts));
        }
        prepare(client, &plan, &libraries, options)
            .map_err(|reason| format!("{reason}. No keys were written"))?;
        // A merge reserves no memory, because a reservation could make the target refuse the applications' writes.
        let keys = upload::run(self, client, dataset, &plan, (survey.scanned_bytes, room.batch_bytes()))
            .map_err(|reason| format!("{reason}. The merge is incomplete; fix the cause and run it again"))?;
        Ok(summary("merged", &keys))
    }

    /// Checks that the added keys fit.
    fn check(
        &self,
        (plan, survey): (&Plan, &Survey),
        dataset: &mut dyn Dataset,
        forecast: &Forecast,
        target: &Inventory,
    ) -> Result<Room, String> {
        let selects: &dyn Fn(&[u8]) -> bool = &|key| self.selects_key(key);
        let selection =
            Selection { keys: (!self.patterns.is_empty()).then_some(selects), keeps_indexes: true };
        let estimate = Estimate::of((plan, survey), dataset, target, &selection)?;
        estimate.check_growth(forecast.growth.clone(), target)
    }

    /// The libraries to load, and a summary of what happens to each library. A merge of selected keys loads none.
    fn libraries(&self, survey: &Survey, target: &Inventory) -> Result<(Vec<Vec<u8>>, String), String> {
        let (loaded, mut counts) = (target.catalog.functions.libraries()?, Counts::default());
        let mut libraries = Vec::new();
        for code in &survey.contents.libraries {
            let existing = loaded.iter().find(|other| library_name(other) == library_name(code));
            if !self.selects_everything() {
                counts.not_selected += 1;
            } else if existing == Some(code) {
                counts.kept += 1;
            } else if existing.is_some() && !self.overwrite {
                counts.kept += 1;
                let name = library_name(code).escape_ascii();
                eprintln!(
                    "warning: the target keeps its function library {name}, which differs from the file's"
                );
            } else {
                counts.count(existing.is_some(), true);
                libraries.push(code.clone());
            }
        }
        let Counts { added, kept, overwritten, not_selected, .. } = counts;
        Ok((
            libraries,
            format!("{added} added, {kept} kept, {overwritten} overwritten, {not_selected} not selected"),
        ))
    }
}

fn prepare(client: &mut Client, plan: &Plan, libraries: &[Vec<u8>], options: &Options) -> Result<(), String> {
    client.retry("cannot prepare the target", |client| {
        // A failed attempt or another client may have created a store meanwhile.
        let existing = client.inventory().map_err(Failure::Permanent)?.catalog.stores;
        let mut stores = plan.new_stores.clone();
        stores.retain(|new| !existing.iter().any(|store| store.index == new.index && store.name == new.name));
        restore::prepare(client, plan, stores, libraries.iter().collect(), (options, &Default::default()))
    })
}
