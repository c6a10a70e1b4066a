//! ACL categories and their commands.

use std::sync::LazyLock;

use hypercache_command::Command;
use hypercache_command::table::table;

/// All categories, in Redis's order. Those from `bloom` on belong to the modules of Redis 8.
pub const CATEGORIES: [&str; 28] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
    "bloom",
    "cuckoo",
    "cms",
    "topk",
    "tdigest",
    "json",
    "search",
];

/// Finds a category by name, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static str> {
    CATEGORIES.into_iter().find(|category| category.as_bytes().eq_ignore_ascii_case(name))
}

/// Commands and subcommands of a category.
pub fn commands(category: &'static str) -> impl Iterator<Item = &'static Command> {
    static COMMANDS: LazyLock<Vec<(&Command, Vec<&str>)>> =
        LazyLock::new(|| table().all().iter().skip(1).map(|it| (it, it.spec.categories())).collect());
    COMMANDS.iter().filter(move |(_, categories)| categories.contains(&category)).map(|(command, _)| *command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_category_has_commands_and_every_command_has_known_categories() {
        for category in CATEGORIES {
            assert!(commands(category).next().is_some(), "{category} is empty");
        }
        for command in table().all().iter().skip(1) {
            for category in command.spec.categories() {
                assert_eq!(find(category.to_uppercase().as_bytes()), Some(category), "{}", command.name);
            }
        }
        assert_eq!(find(b"nonsense"), None);
    }
}
