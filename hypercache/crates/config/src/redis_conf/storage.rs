//! The directives about persistence, and the data file that Redis would load.

use std::path::{Path, PathBuf};

use crate::notice::Place;
use crate::redis_conf::Translation;
use crate::redis_conf::translation::{check_quotes, default_place, list, single};
use crate::{Persistence, PersistenceMode, SavePoints, text};

/// The name of the node's data directory in `dir`.
pub const DATA_DIRECTORY: &str = "hypercache-data";
/// Redis's default for `save`.
const DEFAULT_SAVE: [[u64; 2]; 3] = [[3600, 1], [300, 100], [60, 10_000]];

/// Where Redis persists its data. The files need not exist.
#[derive(Debug, Clone, Default)]
pub struct DataFiles {
    /// `appendonly`.
    pub has_aof: bool,
    pub rdb: PathBuf,
    /// The AOF before Redis 7.0. Later versions load it if they have no manifest.
    pub single_aof: PathBuf,
    pub aof_directory: PathBuf,
    /// The manifest of the multi-part AOF.
    pub manifest: PathBuf,
    /// `appendfilename`, which the names of the parts start with.
    pub aof_name: String,
    /// Whether `loadmodule` names the JSON module.
    pub has_json: bool,
}

impl DataFiles {
    /// The RDB file and the AOFs that exist. The one that Redis would load is first.
    pub fn existing(&self) -> Vec<&Path> {
        let Self { rdb, single_aof, manifest, .. } = self;
        let all = if self.has_aof { [manifest, single_aof, rdb] } else { [rdb, manifest, single_aof] };
        all.into_iter().map(PathBuf::as_path).filter(|path| path.exists()).collect()
    }
}

/// `dir PATH`. Redis changes to it immediately, which affects a later `include` or `dir`.
pub fn dir(translation: &mut Translation, place: &Place, values: &[String]) -> Result<(), String> {
    let path = single(values)?;
    if path.is_empty() {
        return Err("is empty, must name a directory".to_owned());
    }
    translation.directory.push(path);
    translation.deferred.insert("dir", (place.clone(), path.to_owned()));
    Ok(())
}

/// `save SECONDS CHANGES...`. Rules accumulate, and `save ""` removes them.
pub fn save(translation: &mut Translation, place: &Place, values: &[String]) -> Result<(), String> {
    check_quotes(values)?;
    let mut words = list(values);
    // Redis parses a single value again, so `--save ""` also works without a shell.
    words.retain(|word| !matches!(*word, "\"\"" | "''"));
    let SavePoints(rules) = words.join(" ").parse()?;
    if rules.is_empty() && !values.is_empty() {
        translation.save_points.0.clear();
    }
    translation.save_points.0.extend(rules);
    translation.deferred.insert("save", (place.clone(), String::new()));
    Ok(())
}

/// Combines the deferred directives.
pub fn resolve(translation: &mut Translation) {
    let appendonly = translation.take("appendonly");
    let has_aof = appendonly.as_ref().is_some_and(|(_, value)| value == "yes");
    let save = translation.deferred.remove("save");
    // Redis does not derive a limit from its container, so a derived limit would evict keys that Redis held.
    translation.set_default("cache.max_memory", "0");
    translation.set_default("persistence.mode", "snapshot_only");
    let mut rules = Persistence::default();
    rules.set_save(&SavePoints(DEFAULT_SAVE.to_vec()));
    save_settings(&rules).into_iter().for_each(|(key, value)| translation.set_default(key, value));
    if let Some((place, _)) = &save {
        rules.set_save(&translation.save_points);
        for (key, value) in save_settings(&rules).into_iter().filter(|_| rules.mode.snapshots()) {
            translation.set(place, key, value);
        }
    }
    let mode = PersistenceMode::of(has_aof, rules.mode.snapshots());
    if let Some((place, _)) = appendonly.or(save) {
        translation.set(&place, "persistence.mode", mode.word());
    }
    let place = translation.take("dir").map_or_else(default_place, |(place, _)| place);
    let directory = translation.directory.clone();
    if !directory.as_os_str().is_empty() && !directory.is_dir() {
        let message = format!("{} is not an accessible directory", directory.display());
        return translation.fail(Some(&place), "dir", message);
    }
    translation.set(&place, "node.data_dir", directory.join(DATA_DIRECTORY).display().to_string());
    if let Err(message) = choose_import(translation, &place, has_aof) {
        translation.fail(Some(&place), "dir", message);
    }
}

fn save_settings(rules: &Persistence) -> [(&'static str, String); 2] {
    [
        ("persistence.snapshot_interval", format!("{}s", rules.snapshot_interval.as_secs())),
        ("persistence.save_points", rules.save_points.to_string()),
    ]
}

/// Redis loads the AOF if `appendonly` is on, and otherwise the RDB file. With `appendonly` on, an RDB file and no AOF,
/// Redis would start empty and overwrite the RDB file, so the node imports that file instead.
fn choose_import(translation: &mut Translation, place: &Place, has_aof: bool) -> Result<(), String> {
    let directory = translation.directory.clone();
    let mut name = |directive, default: &str| {
        translation.take(directive).map_or_else(|| default.to_owned(), |(_, name)| name)
    };
    let rdb = directory.join(name("dbfilename", "dump.rdb"));
    let aof_directory = directory.join(name("appenddirname", "appendonlydir"));
    let aof_name = name("appendfilename", "appendonly.aof");
    let manifest = aof_directory.join(format!("{aof_name}.manifest"));
    let single_aof = directory.join(&aof_name);
    let chosen =
        if has_aof { first_existing(&[&manifest, &single_aof, &rdb]) } else { first_existing(&[&rdb]) };
    if let Some(path) = chosen? {
        translation.set(place, "persistence.import_from", path.display().to_string());
    } else if let Ok(Some(other)) = first_existing(&[&manifest, &single_aof]) {
        let (other, rdb) = (other.display(), rdb.display());
        let message =
            format!("{other} is not imported, because with `appendonly no` Redis would load only {rdb}");
        translation.warn(place, "dir", message);
    }
    let has_json = translation.files.has_json;
    translation.files = DataFiles { has_aof, rdb, single_aof, aof_directory, manifest, aof_name, has_json };
    Ok(())
}

fn first_existing(paths: &[&Path]) -> Result<Option<PathBuf>, String> {
    for path in paths {
        if path.try_exists().map_err(|error| format!("{} {}", path.display(), text::unreadable(&error)))? {
            return Ok(Some(path.to_path_buf()));
        }
    }
    Ok(None)
}
