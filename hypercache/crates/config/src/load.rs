//! Merges the configuration file, environment variables and flags.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::environment::{Assignment, CONFIG_VARIABLE, Environment};
use super::notice::{ConfigErrors, Findings, Notice, Place};
use super::parameters::Parameters;
use super::read::{Read, Reader};
use super::redis_conf::DATA_DIRECTORY;
use super::resolve::{DATA_PARENT, resolve};
use super::validate::validate;
use super::yaml::{Node, Value};
use super::{
    Config, PersistenceMode, Word as _, aliases, environment, image_password, redis_conf, text, yaml,
};
use crate::sections::File;
use crate::setting;
use crate::setting::Declared;
use crate::text::Kind;

const FILE_BYTES_MAX: u64 = 1 << 20;
const LOG_DIR: &str = "telemetry.log.dir";

/// Command-line settings, which have the highest precedence.
#[derive(Debug, Clone, Default)]
pub struct Overrides {
    pub config: Option<PathBuf>,
    /// The arguments of `redis-server`, if the node is started like one.
    pub redis: Option<redis_conf::Arguments>,
    settings: Vec<Assignment>,
}

impl Overrides {
    /// Creates overrides that only select the configuration file.
    pub fn from_file(path: impl Into<PathBuf>) -> Self {
        Self { config: Some(path.into()), ..Self::default() }
    }

    /// Starts the node like `redis-server` with these arguments.
    #[must_use]
    pub fn with_redis(mut self, arguments: redis_conf::Arguments) -> Self {
        self.redis = Some(arguments);
        self
    }

    /// Sets `key` (a path such as `network.resp_addr`) to `text`, in the syntax of the file. `flag`,
    /// including its dashes, appears in error messages.
    #[must_use]
    pub fn with(mut self, flag: &'static str, key: &'static str, text: impl Into<String>) -> Self {
        self.settings.push(Assignment { place: Place::Flag(flag), key, text: text.into() });
        self
    }
}

/// A validated configuration.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub config: Config,
    /// Problems that should be reported but do not prevent startup.
    pub warnings: Vec<Notice>,
    /// The configuration file, if there is one.
    pub file: Option<PathBuf>,
    /// Where Redis would persist its data, if the node is started like `redis-server`.
    pub redis_files: Option<redis_conf::DataFiles>,
    pub other_data_dirs: OtherDataDirs,
}

/// The data directories that other flags would select. Empty if `--data-dir` or the file names the data directory.
#[derive(Debug, Clone, Default)]
pub struct OtherDataDirs {
    /// The data directories with and without Redis directives. One of them may be the selected one.
    pub same_id: Vec<PathBuf>,
    /// The directory that has one data directory for each node ID, unless a variable names the data directory.
    pub parent_of_ids: Option<PathBuf>,
}

impl OtherDataDirs {
    fn new(environment: &Environment, flags: &Overrides, node_id: &str) -> Self {
        let data_dir = |settings: &[Assignment]| {
            settings.iter().find(|it| it.key == "node.data_dir").map(|it| PathBuf::from(&it.text))
        };
        if data_dir(&flags.settings).is_some() {
            return Self::default();
        }
        let of_redis = Path::new(environment.redis_dir.as_deref().unwrap_or_default()).join(DATA_DIRECTORY);
        match data_dir(&environment.settings) {
            Some(named) => Self { same_id: vec![named, of_redis], parent_of_ids: None },
            None => {
                let parent = PathBuf::from(DATA_PARENT);
                Self { same_id: vec![parent.join(node_id), of_redis], parent_of_ids: Some(parent) }
            }
        }
    }
}

impl Config {
    /// Loads the configuration. In descending order of precedence, the sources are flags, Redis directives,
    /// environment variables, the file and the defaults. Relative paths are resolved against the working
    /// directory. A file is read only if `flags` or `HYPERCACHE_CONFIG` names one.
    ///
    /// # Errors
    /// All errors from all sources, each with its location and key.
    pub fn load(
        flags: &Overrides,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Loaded, ConfigErrors> {
        let environment = environment::read(environment);
        if let Some(arguments) = &flags.redis {
            return load_redis(arguments, flags, &environment);
        }
        let mut reader = Reader { faults: environment.faults.clone(), places: Default::default() };
        let mut given = File::default();
        let by_variable = Place::Variable(CONFIG_VARIABLE.to_owned());
        let file = match (&flags.config, &environment.config) {
            (Some(path), _) => Some((path.clone(), Place::Flag("--config"))),
            (None, Some(path)) => Some((PathBuf::from(path), by_variable)),
            (None, None) => None,
        };
        if let Some((path, named_by)) = file.clone() {
            match text::read(&path, FILE_BYTES_MAX) {
                Ok(text)
                    if redis_conf::is_redis_conf(&path)
                        && Kind::of(text.as_bytes()).is_none_or(|it| it == Kind::RedisConf) =>
                {
                    let shown = path.display();
                    let message =
                        format!("{shown} is not YAML; to use a redis.conf, run `hypercache {shown}`");
                    reader.faults.push(Notice::new(Some(named_by), "", message));
                }
                Ok(text) => given = read_document(&path, &text, &mut reader),
                Err(problem) => {
                    let message = format!("{} {problem}", path.display());
                    reader.faults.push(Notice::new(Some(named_by), "", message));
                }
            }
        }
        let names_data_dir = given.node.as_ref().is_some_and(|node| node.data_dir.is_some());
        given = put_over(&environment.settings, given, &mut reader);
        given = put_over(&flags.settings, given, &mut reader);
        let (config, warnings) = finish(given, reader, environment.warnings.clone())?;
        let other_data_dirs = if names_data_dir {
            OtherDataDirs::default()
        } else {
            OtherDataDirs::new(&environment, flags, &config.node.id)
        };
        Ok(Loaded { config, warnings, file: file.map(|(path, _)| path), redis_files: None, other_data_dirs })
    }

    /// Validates the configuration with the same rules as a file, and returns the warnings.
    ///
    /// # Errors
    /// All validation errors.
    pub fn check(&self) -> Result<Vec<Notice>, ConfigErrors> {
        let mut findings = Findings::default();
        validate(self, 0, &mut findings);
        if findings.faults.is_empty() { Ok(findings.warnings) } else { Err(ConfigErrors(findings.faults)) }
    }
}

/// Loads the configuration of a node that is started like `redis-server`.
fn load_redis(
    arguments: &redis_conf::Arguments,
    flags: &Overrides,
    environment: &Environment,
) -> Result<Loaded, ConfigErrors> {
    let mut redis =
        redis_conf::translate(arguments, environment.redis_dir.clone().unwrap_or_default().into());
    // The image's addresses and data directory would move the port, expose the data over HTTP despite `bind`, and put
    // the data outside Redis's volume.
    let mut variables = environment.settings.clone();
    variables.retain(|it| !it.is_of_image() || it.key == LOG_DIR);
    let has_log_dir =
        variables.iter().chain(&flags.settings).any(|it| it.key == LOG_DIR && !it.is_of_image());
    redis.set_default("telemetry.log.files", has_log_dir.to_string());
    let mut warnings = std::mem::take(&mut redis.warnings);
    warnings.extend_from_slice(&environment.warnings);
    let conflicts = variables.iter().filter_map(|it| conflict(it, &redis.settings, flags)).collect();
    let faults = [environment.faults.clone(), redis.faults, conflicts].concat();
    let mut reader = Reader { faults, places: Default::default() };
    if flags.config.is_some() || environment.config.is_some() {
        let message = format!(
            "Redis directives cannot be combined with a YAML file (--config, {CONFIG_VARIABLE}); use keys in \
             the file, or HyperCache's own flags, such as --eviction, --max-memory and --requirepass-file"
        );
        reader.faults.push(Notice::new(None, "", message));
    }
    let mut given = File::default();
    for layer in [&redis.defaults, &variables, &redis.settings, &flags.settings] {
        given = put_over(layer, given, &mut reader);
    }
    if given.replicaof.as_ref().is_some_and(|it| it.guard == Some(false)) {
        // Redis sends JSON documents to every replica.
        redis.parameters.entry("redis-replica-json".to_owned()).or_insert_with(|| "yes".to_owned());
    }
    let is_standalone = given.cluster.as_ref().is_none_or(|it| it.enabled != Some(true));
    let is_replica = |text: &String| text.parse::<crate::ServerAddress>().is_ok();
    if let Some(replicaof) = given.replicaof.as_mut().filter(|it| it.address.as_ref().is_some_and(is_replica))
    {
        // A replica that is configured as in Redis behaves as in Redis.
        replicaof.guard.get_or_insert(!is_standalone);
    }
    given.cache.get_or_insert_default().parameters = Some(Parameters(redis.parameters));
    let security = given.security.get_or_insert_default();
    security.users = Some(redis.users);
    security.renamed_commands.get_or_insert_default().0.extend(redis.renames);
    let (mut config, mut warnings) = finish(given, reader, warnings)?;
    if config.replicaof.address.is_some() && !redis.replica_faults.is_empty() {
        return Err(ConfigErrors(redis.replica_faults));
    }
    // This warning comes first, because it explains why an application is locked out.
    let password = environment.image_password.as_deref();
    warnings.splice(..0, password.and_then(|value| image_password::apply(value, &mut config.security)));
    let other_data_dirs = OtherDataDirs::new(environment, flags, &config.node.id);
    let file = arguments.file.clone();
    Ok(Loaded { config, warnings, file, redis_files: Some(redis.files), other_data_dirs })
}

/// The error for a variable that a directive would override with more than it says: `port` would also replace a
/// loopback address, `dir` would move the data, and `save` would turn off the WAL.
fn conflict(variable: &Assignment, directives: &[Assignment], flags: &Overrides) -> Option<Notice> {
    let directive = directives.iter().rfind(|it| it.key == variable.key)?;
    let logs =
        |it: &Assignment| PersistenceMode::from_word(it.text.trim()).is_some_and(PersistenceMode::logs);
    let differs = match variable.key {
        "network.resp_addr" | "node.data_dir" => directive.text != variable.text,
        "persistence.mode" => logs(variable) && !logs(directive),
        _ => false,
    };
    let Assignment { place, key, text } = directive;
    let message = format!("conflicts with {place}, which sets it to {text}; remove one of them");
    (differs && flags.settings.iter().all(|flag| flag.key != *key))
        .then(|| Notice::new(Some(variable.place.clone()), *key, message))
}

/// Reads a YAML file. A file in another format gets one error that says so, instead of errors about its content.
fn read_document(path: &Path, text: &str, reader: &mut Reader) -> File {
    let earlier_faults = reader.faults.len();
    let file = read_yaml(path, text, reader);
    if reader.faults.len() > earlier_faults
        && let Some(problem) =
            text::mistaken(text.as_bytes(), "a YAML configuration", &[Kind::Yaml, Kind::Json])
    {
        reader.faults.truncate(earlier_faults);
        reader.faults.push(Notice::new(None, "", format!("{} {problem}", path.display())));
    }
    file
}

fn read_yaml(path: &Path, text: &str, reader: &mut Reader) -> File {
    let name: Arc<str> = path.display().to_string().into();
    match yaml::parse(&name, text) {
        Ok(root) => {
            let mut file = File::read(&root, "", reader).unwrap_or_default();
            aliases::fold(&mut file, reader);
            file
        }
        Err(mut fault) => {
            if let Some(hint) = text::no_break_space_hint(text.as_bytes()) {
                fault.message = format!("{}; {hint}", fault.message);
            }
            reader.faults.push(fault);
            File::default()
        }
    }
}

/// Applies `settings` over the values in `given`. Later settings take precedence.
fn put_over(settings: &[Assignment], mut given: File, reader: &mut Reader) -> File {
    let mut layer = File::default();
    for setting in settings {
        let document = Node::nested(&setting.place, setting.key, Value::Text(setting.text.clone()));
        layer = File::read(&document, "", reader).unwrap_or_default().over(layer);
    }
    // A secret in a higher layer replaces one in a lower layer, whether each is inline or in a file.
    for Declared { key, .. } in setting::all().iter().filter(|it| it.setting.is_secret) {
        let keys = [key.as_str(), &format!("{key}_file")];
        if settings.iter().any(|setting| keys.contains(&setting.key)) {
            keys.iter().for_each(|key| given.remove(key));
        }
    }
    layer.over(given)
}

fn finish(given: File, reader: Reader, warnings: Vec<Notice>) -> Result<(Config, Vec<Notice>), ConfigErrors> {
    let listed_stores = given.stores.as_ref().map(|stores| stores.listed.len());
    let map_keys: Vec<String> = given
        .stores
        .iter()
        .filter(|stores| stores.is_map)
        .flat_map(|stores| stores.listed.iter().map(|store| store.name.clone().unwrap_or_default()))
        .collect();
    let mut findings = Findings { places: reader.places, faults: reader.faults, warnings };
    let config = resolve(given, &mut findings);
    // An implicit `default` store has no index in the file's list.
    let unlisted = listed_stores.map_or(0, |listed| config.stores.len() - listed);
    validate(&config, unlisted, &mut findings);
    // If `stores` is a map, messages identify each store by name instead of by index.
    for (index, name) in map_keys.iter().enumerate() {
        for notice in findings.faults.iter_mut().chain(&mut findings.warnings) {
            notice.key = notice.key.replace(&format!("stores[{index}]"), &format!("stores.{name}"));
        }
    }
    if findings.faults.is_empty() {
        return Ok((config, findings.warnings));
    }
    findings.faults.sort_by_key(|fault| match fault.place {
        Some(Place::Line { line, .. }) => line,
        _ => u64::MAX,
    });
    Err(ConfigErrors(findings.faults))
}
