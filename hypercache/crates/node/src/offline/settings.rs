//! Compares the settings of a node with those of the Redis whose files it imports or writes.
//!
//! Both servers start with the same directives, but only the node reads its own variables and flags.

use std::path::Path;

use hypercache_config::redis_conf::Arguments;
use hypercache_config::{Config, Notice, Overrides, environment};
use hypercache_persistence_files::layout;
use hypercache_redis_link::parity::{Settings, compare};

/// The variables by which the image follows the conventions of Redis's images.
const IMAGE_VARIABLES: [&str; 2] = ["HYPERCACHE_REDIS_DIR", "HYPERCACHE_PROTECTED_MODE"];
/// The image passes these variables on in `HYPERCACHE_REQUIREPASS`, in the cases in which Bitnami's image would apply
/// them.
const PASSWORD_VARIABLES: [&str; 4] =
    ["REDIS_PASSWORD", "REDIS_PASSWORD_FILE", "VALKEY_PASSWORD", "VALKEY_PASSWORD_FILE"];

/// The settings of a Redis with these arguments. None if they come from a pipe, which can be read only once.
fn of_redis(arguments: &Arguments) -> Option<Settings> {
    let included =
        arguments.flags.iter().filter(|flag| flag.head == b"include").flat_map(|flag| &flag.values);
    let included = included.map(|path| String::from_utf8_lossy(path).into_owned().into());
    let is_pipe = |path: &Path| path == Path::new("/dev/stdin") || path.exists() && !path.is_file();
    if arguments.file.clone().into_iter().chain(included).any(|path| is_pipe(&path)) {
        return None;
    }
    let has_password =
        PASSWORD_VARIABLES.iter().any(|name| std::env::var_os(name).is_some_and(|it| !it.is_empty()));
    let variables = environment::of_process().filter(|(name, _)| {
        IMAGE_VARIABLES.contains(&name.as_str()) || has_password && name == "HYPERCACHE_REQUIREPASS"
    });
    let loaded = Config::load(&Overrides::default().with_redis(arguments.clone()), variables).ok()?;
    Some(Settings::configured("Redis", &loaded.config, true))
}

/// A warning for each setting that changes for Redis's clients, if this start is the node's first and imports data.
pub fn at_first_import(config: &Config, arguments: Option<&Arguments>) -> Vec<Notice> {
    let is_first = !config.node.data_dir.join(layout::MANIFEST).exists();
    let Some(file) = config.persistence.import_from.as_deref().filter(|_| is_first) else {
        return Vec::new();
    };
    // Without the arguments, only the kind of the file reveals a setting.
    let is_aof = file.is_dir() || file.extension().is_some_and(|it| it == "aof" || it == "manifest");
    let of_file = || Settings::partial("Redis", if is_aof { &[("appendonly", "yes")] } else { &[] });
    let redis = arguments.and_then(of_redis).unwrap_or_else(of_file);
    let differences =
        compare(&redis, &Settings::configured("the node", config, arguments.is_some())).differences;
    let line = |text: String| text.trim_start_matches("warning: ").replace("\n ", ";");
    differences.iter().map(|difference| Notice::new(None, "", line(difference.to_string()))).collect()
}

/// Prints what changes for the node's clients if a Redis with these arguments takes over. Returns the verdict.
pub fn review_going_back(config: &Config, arguments: Option<&Arguments>) -> String {
    const ALL_CLEAR: &str = "Redis can start";
    let Some(redis) = arguments.and_then(of_redis) else {
        eprintln!("warning: Redis's settings are not checked, because its arguments cannot be read again");
        return ALL_CLEAR.to_owned();
    };
    let comparison = compare(&Settings::configured("the node", config, true), &redis);
    comparison.differences.iter().for_each(|difference| eprintln!("{difference}"));
    let not_ready =
        |losses| format!("not ready: Redis would lose {losses}; apply the fixes above first. Its data");
    comparison.losses().map_or_else(|| ALL_CLEAR.to_owned(), not_ready)
}
