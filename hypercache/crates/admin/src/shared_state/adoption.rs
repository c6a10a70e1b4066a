//! Decides what a node's own configuration and files add to the cluster's users and libraries.

use hypercache_cluster::metadata::shared::{Definition, Definitions, Digests, Edit, Table};
use hypercache_security::authenticator::DEFAULT_USER;

use crate::shared_state::users::requires_password;

/// The result of merging a node's definitions into the cluster's.
#[derive(Debug, Default)]
pub struct Adoption {
    pub edit: Edit,
    /// The names for which the cluster keeps another definition, or none.
    pub ignored: Vec<String>,
}

pub fn digests(definitions: &Definitions) -> Digests {
    definitions.iter().map(|(name, definition)| (name.clone(), definition.digest())).collect()
}

/// For a node that contributes for the first time: adds the names that the cluster has never had.
pub fn add_unknown(table: &Table, own: &Definitions) -> Adoption {
    let mut adoption = Adoption::default();
    for (name, definition) in own.iter().filter(|(name, definition)| table.get(name) != Some(*definition)) {
        let is_known = table.get(name).is_some()
            || table.was_deleted(name)
            || table.sources.values().any(|source| source.contains_key(name));
        if is_known {
            adoption.ignored.push(name.clone());
        } else {
            adoption.edit.put.insert(name.clone(), definition.clone());
        }
    }
    adoption
}

/// For the users of a node that contributes for the first time. `own` is `configured`, after the commands that the node
/// ran while it was standalone.
pub fn add_users(table: &Table, configured: &Definitions, own: &Definitions) -> Adoption {
    let Adoption { mut edit, mut ignored } = add_unknown(table, own);
    // Those commands outrank the same configuration on other nodes.
    let is_untouched = |name: &str| configured.get(name).is_some_and(|it| table.get(name) == Some(it));
    // An open cluster takes a password, unless a command has removed that very one.
    let closes = |name: &str| {
        let is_repeated = |it: &Digests| it.get(name) == own.get(name).map(Definition::digest).as_ref();
        name == DEFAULT_USER
            && !requires_password(table.get(name))
            && requires_password(own.get(name))
            && !table.sources.values().any(is_repeated)
    };
    for name in ignored.extract_if(.., |name| is_untouched(name) || closes(name)) {
        edit.put.insert(name.clone(), own[&name].clone());
    }
    edit.remove
        .extend(configured.keys().filter(|name| !own.contains_key(*name) && is_untouched(name)).cloned());
    Adoption { edit, ignored }
}

/// For a node that has contributed before: applies what the operator has changed in its configuration since.
///
/// A node that has lost its data directory may also have lost a saved ACL file. Without `has_history` it therefore neither
/// deletes a user nor returns to a definition that is already in use elsewhere.
pub fn apply_changes(table: &Table, node: &str, configured: &Definitions, has_history: bool) -> Adoption {
    let Some(recorded) = table.sources.get(node) else { return add_unknown(table, configured) };
    let others = || table.sources.iter().filter(|(name, _)| *name != node).map(|(_, source)| source);
    let is_untouched = |name: &str| {
        recorded.get(name).is_some_and(|digest| table.get(name).map(Definition::digest) == Some(*digest))
    };
    let mut adoption = Adoption::default();
    for (name, definition) in configured {
        let digest = definition.digest();
        if recorded.get(name) == Some(&digest) || table.get(name) == Some(definition) {
            continue;
        }
        // A change that is rolled out node by node counts once, so that it does not undo a later command.
        let is_repeated = others().any(|source| source.get(name) == Some(&digest));
        if !is_repeated || has_history && is_untouched(name) {
            adoption.edit.put.insert(name.clone(), definition.clone());
        } else {
            adoption.ignored.push(name.clone());
        }
    }
    let is_dropped = |name: &&String| {
        has_history
            && !configured.contains_key(*name)
            && !others().any(|source| source.contains_key(*name))
            // Removing a configured password must not remove one that a command has set since.
            && (*name != DEFAULT_USER || is_untouched(name))
    };
    adoption.edit.remove = recorded.keys().filter(is_dropped).cloned().collect();
    adoption
}

#[cfg(test)]
mod tests {
    use hypercache_cluster::metadata::shared::Entry;

    use super::*;

    /// From words such as `app=1`.
    fn defined(text: &str) -> Definitions {
        let pairs = text.split_whitespace().map(|word| word.split_once('=').unwrap());
        pairs.map(|(name, rules)| (name.to_owned(), rules.replace(',', "\n").as_bytes().into())).collect()
    }

    fn table(entries: Definitions, other: &Definitions) -> Table {
        let mut table = Table::default();
        let entry = |(name, definition)| (name, Entry { definition, created: 1 });
        table.entries = entries.into_iter().map(entry).collect();
        table.sources.insert("other".to_owned(), digests(other));
        table
    }

    fn outcome(Adoption { edit, ignored }: Adoption) -> String {
        let mut found: Vec<String> = edit.put.keys().map(|name| format!("+{name}")).collect();
        found.extend(edit.remove.iter().map(|name| format!("-{name}")));
        found.extend(ignored.iter().map(|name| format!("?{name}")));
        found.join(" ")
    }

    #[test]
    fn a_new_node_adds_its_commands_and_closes_an_open_cluster() {
        // The cluster, another node's record, this node's configuration, its users after commands; the result.
        for (cluster, other, configured, own, expected) in [
            ("a=1 b=1", "a=1 b=1", "a=1 b=1", "a=2 c=1", "+a +c -b"),
            ("a=3 b=3", "a=1 b=1", "a=1 b=1", "a=2", "?a"),
            ("default=on,nopass", "", "default=on,>a", "default=on,>a", "+default"),
            ("default=on,nopass", "default=on,>a", "default=on,>a", "default=on,>a", "?default"),
            ("default=on,>b", "", "default=on,>a", "default=on,>a", "?default"),
        ] {
            let [cluster, other, configured, own] = [cluster, other, configured, own].map(defined);
            assert_eq!(outcome(add_users(&table(cluster, &other), &configured, &own)), expected);
        }
    }

    #[test]
    fn only_an_operators_change_reaches_the_cluster() {
        // The cluster, this node's record, another node's record, this node's configuration, its history; the result.
        for (cluster, own, other, configured, has_history, expected) in [
            ("a=2", None, "a=1", "a=1 b=1", false, "+b ?a"),
            ("", None, "a=1", "a=1", false, "?a"),
            ("a=2", Some("a=1"), "a=1", "a=1", true, ""),
            ("", Some("a=1"), "a=1", "a=1", true, ""),
            ("a=3", Some("a=1"), "a=1", "a=2", true, "+a"),
            ("a=3", Some("a=1"), "a=1", "a=2", false, "+a"),
            ("a=3", Some("a=1"), "a=2", "a=2", true, "?a"),
            ("", Some(""), "a=1", "a=1", true, "?a"),
            ("a=2", Some("a=2"), "a=1", "a=1", true, "+a"),
            ("a=2 b=1", Some("a=2 b=1"), "a=1", "a=1", false, "?a"),
            ("a=1", Some("a=1"), "a=1", "", true, ""),
            ("a=2", Some("a=1"), "", "", true, "-a"),
            ("default=1", Some("default=1"), "", "", true, "-default"),
            ("default=2", Some("default=1"), "", "", true, ""),
        ] {
            let mut table = table(defined(cluster), &defined(other));
            table.sources.extend(own.map(|own| ("own".to_owned(), digests(&defined(own)))));
            let found = outcome(apply_changes(&table, "own", &defined(configured), has_history));
            assert_eq!(found, expected, "{cluster} | {own:?} | {other} | {configured}");
        }
    }
}
