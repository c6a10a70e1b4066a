//! Reads the workspace's source files and the paths that they import.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

pub struct Source {
    /// Relative to the `hypercache` package.
    pub path: PathBuf,
    pub text: String,
}

impl Source {
    /// The top-level module that the file belongs to. A crate with a single module counts as that module.
    pub fn module(&self) -> &str {
        let parts: Vec<&str> = self.path.iter().map(|part| part.to_str().unwrap()).collect();
        match parts[..] {
            ["crates", "base" | "data", "src", module, ..] | ["src", module, ..] => {
                module.trim_end_matches(".rs")
            }
            ["crates", "command", "src", "search" | "search.rs", ..] => "search",
            ["crates", name, ..] => name,
            _ => panic!("{} is in no module", self.path.display()),
        }
    }

    /// The text before the file's inline tests.
    pub fn code(&self) -> &str {
        self.text.split("#[cfg(test)]\nmod tests {").next().unwrap()
    }

    /// The names that follow `crate::` in the code.
    pub fn crate_imports(&self) -> BTreeSet<&str> {
        self.code().split("crate::").skip(1).flat_map(leading_names).collect()
    }
}

/// The name that `text` begins with, or the names of the group in braces.
pub fn leading_names(text: &str) -> Vec<&str> {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    let end = if text.starts_with('{') { text.find('}') } else { text.find(is_separator) };
    text[..end.unwrap_or(text.len())].split(is_separator).filter(|name| !name.is_empty()).collect()
}

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// All Rust files below these directories.
pub fn below(directories: &[&str]) -> Vec<Source> {
    fn walk(directory: &Path, found: &mut Vec<Source>) {
        for entry in fs::read_dir(root().join(directory)).unwrap() {
            let path = directory.join(entry.unwrap().file_name());
            if root().join(&path).is_dir() {
                walk(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(Source { text: fs::read_to_string(root().join(&path)).unwrap(), path });
            }
        }
    }
    let mut found = Vec::new();
    for directory in directories {
        let before = found.len();
        walk(Path::new(directory), &mut found);
        assert!(found.len() > before, "{directory} has no source files");
    }
    found
}

/// The server's files, without those that are compiled only for tests.
pub fn server() -> Vec<Source> {
    let all = below(&["src", "crates"]);
    let tests: Vec<PathBuf> = all.iter().flat_map(test_modules).collect();
    let is_test = |source: &Source| {
        let module = source.path.with_extension("");
        !source.path.iter().any(|part| part == "src") || tests.iter().any(|test| module.starts_with(test))
    };
    all.into_iter().filter(|source| !is_test(source)).collect()
}

/// The modules that a file declares for tests only, as paths without an extension.
fn test_modules(source: &Source) -> Vec<PathBuf> {
    let is_root = source.path.ends_with("mod.rs") || source.path.ends_with("lib.rs");
    let directory =
        if is_root { source.path.parent().unwrap().into() } else { source.path.with_extension("") };
    let lines: Vec<&str> = source.text.lines().collect();
    let guarded = lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]");
    let names = guarded.filter_map(|pair| pair[1].split_once("mod ")?.1.strip_suffix(';'));
    names.map(|name| directory.join(name)).collect()
}

pub fn report(violations: impl IntoIterator<Item = String>) {
    let violations: Vec<String> = violations.into_iter().collect();
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}
