//! `security.renamed_commands`: Redis's `rename-command`. The server checks the names.

use crate::read::{Read, Reader};
use crate::yaml::{Node, Value};
use crate::{Secret, redis_syntax};

/// Gives a command another name, or disables it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rename {
    /// The command's name after all earlier renames.
    pub from: Secret,
    /// The new name. An empty one disables the command.
    pub to: Secret,
}

impl Rename {
    pub(crate) fn of_words(words: &[String]) -> Result<Self, &'static str> {
        let [from, to] = words else {
            return Err("takes two values: a command, and its new name or \"\" to disable it");
        };
        Ok(Self { from: Secret(from.clone()), to: Secret(to.clone()) })
    }

    /// The entries as the value of `HYPERCACHE_RENAMED_COMMANDS`, including the new names.
    pub fn to_variable(all: &[Self]) -> String {
        let words = all.iter().flat_map(|rename| [&rename.from.0, &rename.to.0]);
        Vec::from_iter(words.map(|word| redis_syntax::quote(word))).join(" ")
    }

    /// Entries that disable each renamed command, so that they reveal no new name and admit no old one.
    pub(crate) fn without_new_names(all: &[Self]) -> Vec<String> {
        let is_original = |(index, rename): &(usize, &Self)| {
            !all[..*index].iter().any(|earlier| earlier.to.0.eq_ignore_ascii_case(&rename.from.0))
        };
        let originals = all.iter().enumerate().filter(is_original);
        originals.map(|(_, rename)| format!("{} ''", redis_syntax::quote(&rename.from.0))).collect()
    }
}

impl Read for Rename {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let line = String::read(node, path, reader)?;
        let words = redis_syntax::words(&line);
        let rename = words.and_then(|words| Self::of_words(&words));
        rename.map_err(|message| reader.refuse(node, path, message)).ok()
    }
}

/// A list of entries, or all their words in one string, as in a variable.
#[derive(Debug, Default)]
pub struct Renames(pub Vec<Rename>);

impl Read for Renames {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let Value::Text(text) = &node.value else {
            return Vec::read(node, path, reader).map(Self);
        };
        let words = redis_syntax::words(text);
        let renames =
            words.and_then(|words| words.chunks(2).map(Rename::of_words).collect::<Result<Vec<_>, _>>());
        renames.map(Self).map_err(|message| reader.refuse(node, path, message)).ok()
    }
}
