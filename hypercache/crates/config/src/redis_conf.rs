//! Translates `redis.conf` and the flags of `redis-server` into configuration keys.
//!
//! `table` says what each directive means, and `translation` applies the directives in order. `listeners` and
//! `storage` then combine those that depend on each other.

mod include;
mod listeners;
mod modules;
mod replicaof;
mod storage;
pub(crate) mod table;
mod translation;
pub mod unsupported;
pub mod values;

use std::path::{Path, PathBuf};

use crate::notice::Place;
pub(crate) use crate::redis_conf::storage::DATA_DIRECTORY;
pub use crate::redis_conf::storage::DataFiles;
pub(crate) use crate::redis_conf::translation::Translation;
use crate::{redis_syntax, text};

/// The arguments of `redis-server`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Arguments {
    pub file: Option<PathBuf>,
    /// The flags, which apply after the file.
    pub flags: Vec<Flag>,
}

/// A directive on the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flag {
    /// The text after `--`. It is read like a line of the file, so it may include values: `"--port 6380"`.
    pub head: Vec<u8>,
    /// The arguments that follow it, which are taken literally.
    pub values: Vec<Vec<u8>>,
}

/// Whether Redis or Valkey has a directive of this name, in any letter case.
pub fn is_directive(name: &str) -> bool {
    table::find(name).is_some()
}

/// The other name of the parameter with this canonical name.
pub fn alias(name: &str) -> Option<&'static str> {
    // Ignored directives that share a table row are not aliases of each other.
    let mut directives = table::all().filter(|it| !matches!(it.action, table::Action::Ignored));
    directives.find(|it| it.canonical == name && it.name != name).map(|it| it.name)
}

/// Whether a file is in Redis's format: its first statement is a word and a value, which no valid YAML
/// configuration starts with. A pipe is not inspected, because it can be read only once.
pub fn is_redis_conf(path: &Path) -> bool {
    if !path.is_file() || has_yaml_extension(path) {
        return false;
    }
    let bytes = text::read_bytes(path, include::FILE_BYTES_MAX).unwrap_or_default();
    let Some((_, line)) = redis_syntax::statements(&bytes).next() else { return false };
    let line = String::from_utf8_lossy(line);
    let mut words = line.split_whitespace();
    let name = words.next().unwrap_or_default().trim_matches(['"', '\'']);
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        && redis_syntax::leading_name(name.as_bytes()) == name
        && words.next().is_some_and(|value| is_directive(name) || !value.starts_with([':', '#']))
}

/// Whether the name of a file says that it is YAML.
pub fn has_yaml_extension(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// Translates the file and then the flags. Relative paths start at `directory`, until `dir` changes it.
pub(crate) fn translate(arguments: &Arguments, directory: PathBuf) -> Translation {
    let mut translation = Translation::new(directory);
    if let Some(file) = &arguments.file
        && let Err(message) = include::read(&mut translation, file)
    {
        translation.fail(None, "", message);
    }
    for Flag { head, values } in &arguments.flags {
        let place = Place::Argument(format!("--{}", redis_syntax::leading_name(head)));
        translation.apply(&place, head, values);
    }
    replicaof::resolve(&mut translation);
    listeners::resolve(&mut translation);
    storage::resolve(&mut translation);
    translation.finish();
    translation
}
