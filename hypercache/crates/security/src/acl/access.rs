//! Checks whether a user may run a command with its keys and channels.

use hypercache_command::Command;
use hypercache_command::spec::{Flags, Group, Keys, NodeCommand, Run, SessionCommand};
use hypercache_command::table::table;
use hypercache_data::value::glob;
use hypercache_resp::Args;
use hypercache_search::Definition;

use crate::acl::budgets::takes_memory;
use crate::acl::flushing::empties_store;
use crate::acl::{Account, Scope, Selector};

/// Why a command is denied. The order is Redis's: if several selectors deny it, the greatest reason is
/// reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    /// The command itself.
    Command,
    /// The key at this index of the arguments.
    Key(usize),
    /// The channel at this index of the arguments.
    Channel(usize),
    /// The store that the argument at this index names. `None` means the selected store or all stores.
    Store(Option<usize>),
    /// Setting, raising or removing a budget.
    Budget,
    /// Reading all keys of the search index that the first argument names.
    Index,
    /// Deleting them.
    Documents,
    /// This node does not know that index, so its keys cannot be checked.
    NoIndex,
}

/// Checks that a single selector of the user allows the command and everything that it accesses.
pub fn check(account: &Account, command: &Command, args: Args<'_>, scope: Scope<'_>) -> Result<(), Denial> {
    by_any_selector(account, |selector| {
        selector.check(command, args, scope)?;
        if command.spec.group == Group::Search {
            selector.check_named_index(command, args, scope)
        } else {
            Ok(())
        }
    })
}

/// As `check`, for a search command that uses this definition.
pub fn check_index(
    account: &Account,
    command: &Command,
    args: Args<'_>,
    scope: Scope<'_>,
    index: &Definition,
) -> Result<(), Denial> {
    by_any_selector(account, |selector| {
        selector.check(command, args, scope)?;
        selector.check_index(command, args, index)
    })
}

#[inline]
fn by_any_selector(account: &Account, check: impl Fn(&Selector) -> Result<(), Denial>) -> Result<(), Denial> {
    let mut greatest = Denial::Command;
    for selector in account.selectors() {
        match check(selector) {
            Ok(()) => return Ok(()),
            Err(denial) => greatest = greatest.max(denial),
        }
    }
    Err(greatest)
}

/// The `SORT` option that would read undeclared keys, unless the user may read every key.
pub fn sort_denial(
    account: &Account,
    command: &Command,
    args: Args<'_>,
    scope: Scope<'_>,
) -> Option<&'static str> {
    command.spec.undeclared_keys?;
    let reads_all =
        |selector: &Selector| selector.reads_all_keys() && selector.check(command, args, scope).is_ok();
    let option = pattern_option(args)?;
    (!account.selectors().iter().any(reads_all)).then_some(option)
}

/// The first `SORT` option that reads other keys. Skips option values as `SORT` does.
fn pattern_option(args: Args<'_>) -> Option<&'static str> {
    let mut at = 2;
    while at + 1 < args.len() {
        let is = |word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
        if is("GET") {
            return Some("GET");
        }
        if is("BY") && args[at + 1].contains(&b'*') {
            return Some("BY");
        }
        at += if is("LIMIT") {
            3
        } else if is("BY") || is("STORE") {
            2
        } else {
            1
        };
    }
    None
}

/// Which arguments of a command are channels, and whether they are patterns.
fn channels(command: &Command, args: Args<'_>) -> (std::ops::Range<usize>, bool) {
    match command.spec.run {
        Run::Session(SessionCommand::Subscribe | SessionCommand::SSubscribe) => (1..args.len(), false),
        Run::Session(SessionCommand::PSubscribe) => (1..args.len(), true),
        Run::Node(NodeCommand::Publish | NodeCommand::SPublish) => (1..args.len().min(2), false),
        _ => (0..0, false),
    }
}

impl Selector {
    fn check(&self, command: &Command, args: Args<'_>, scope: Scope<'_>) -> Result<(), Denial> {
        let first = usize::from(command.container.is_some()) + 1;
        if !command.spec.flags.has(Flags::NO_AUTH) && !self.allows(command.id, args.get(first)) {
            return Err(Denial::Command);
        }
        if command.spec.flags.has(Flags::ADMIN)
            && empties_store(command, args, scope.registry)
            && !self.may_flush()
        {
            return Err(Denial::Command);
        }
        self.stores.check(command, args, scope).map_err(Denial::Store)?;
        if !self.stores.is_all() && takes_memory(command, args, scope.registry) {
            return Err(Denial::Budget);
        }
        if !self.all_keys {
            for (index, at) in command.spec.keys.positions(args).enumerate() {
                let flags = command.spec.key_access().of_key(args, index);
                let has = |flag: &str| flags.contains(&flag);
                let writes = has("insert") || has("update") || has("delete");
                if let Some(key) = args.get(at)
                    && !self.allows_key(key, has("access"), writes)
                {
                    return Err(Denial::Key(at));
                }
            }
        }
        let (mut named, pattern) = channels(command, args);
        match named.find(|at| !self.allows_channel(&args[*at], pattern)) {
            Some(at) => Err(Denial::Channel(at)),
            None => Ok(()),
        }
    }

    fn allows_key(&self, key: &[u8], read: bool, write: bool) -> bool {
        let allows = |at: usize| {
            let known = &self.keys[at];
            (known.read || !read) && (known.write || !write) && glob::matches(&known.pattern, key)
        };
        // A few patterns are tried faster than they are looked up.
        if self.keys.len() <= 2 {
            (0..self.keys.len()).any(allows)
        } else {
            self.key_index.find(key, allows).is_some()
        }
    }

    /// Whether the selector allows reading a key.
    pub fn reads_key(&self, key: &[u8]) -> bool {
        self.all_keys || self.allows_key(key, true, false)
    }

    /// Whether the selector allows reading every key that matches a glob pattern.
    pub fn reads_pattern(&self, pattern: &str) -> bool {
        self.all_keys || self.keys.iter().any(|it| it.read && covers(&it.pattern, pattern.as_bytes()))
    }

    /// Whether the selector allows writing every key that matches a glob pattern.
    pub fn writes_pattern(&self, pattern: &[u8]) -> bool {
        self.all_keys || self.keys.iter().any(|it| it.write && covers(&it.pattern, pattern))
    }

    /// Whether the selector has no key rule, and allows no command that takes a key.
    pub fn is_keyless(&self) -> bool {
        let takes_keys = |command: &Command| command.spec.keys != Keys::None && self.allows(command.id, None);
        !self.has_key_rule() && !table().all().iter().any(takes_keys)
    }

    fn reads_all_keys(&self) -> bool {
        self.all_keys || self.keys.iter().any(|known| known.read && &*known.pattern == b"*")
    }

    fn allows_channel(&self, channel: &[u8], pattern: bool) -> bool {
        let allows = |at: usize| channel_is_among(&self.channels[at..=at], channel, pattern);
        self.all_channels || self.channel_index.find(channel, allows).is_some()
    }
}

/// Whether a rule certainly matches every key that a pattern matches. Only a rule's `*` can cover a wildcard of the
/// pattern, unless they are equal.
fn covers(rule: &[u8], pattern: &[u8]) -> bool {
    if rule.iter().any(|byte| b"?[\\".contains(byte)) {
        return rule == pattern;
    }
    match pattern.iter().position(|byte| b"[\\".contains(byte)) {
        Some(at) => rule.strip_suffix(b"*").is_some_and(|start| pattern[..at].starts_with(start)),
        None => glob::matches(rule, pattern),
    }
}

/// Whether a channel matches one of `patterns`. If the channel is itself a pattern, it must equal one of
/// them.
pub fn channel_is_among(patterns: &[impl AsRef<[u8]>], channel: &[u8], pattern: bool) -> bool {
    patterns
        .iter()
        .any(|known| if pattern { known.as_ref() == channel } else { glob::matches(known.as_ref(), channel) })
}

#[cfg(test)]
mod tests {
    use hypercache_resp::OwnedArgs;

    use super::*;

    const NOWHERE: Scope<'_> = Scope { registry: None, selected: 0 };

    fn account(rules: &str) -> Account {
        let mut account = Account::new(false);
        let parts: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
        account.apply_all(&parts, false).unwrap();
        account
    }

    fn verdict(rules: &str, line: &str) -> Result<(), Denial> {
        let args = OwnedArgs::new(line.split(' '));
        check(&account(rules), table().resolve(args.view()), args.view(), NOWHERE)
    }

    #[test]
    fn commands_keys_and_channels_are_checked() {
        use Denial::{Channel, Command, Key, Store};
        for (rules, line, wanted) in [
            ("+get", "get a", Err(Key(1))),
            ("+get ~a*", "get ab", Ok(())),
            ("+get ~a*", "set ab 1", Err(Command)),
            ("+get %W~a*", "get ab", Err(Key(1))),
            ("+@all %R~r* %W~w*", "copy r w", Ok(())),
            ("+@all %R~r* %W~w*", "copy w r", Err(Key(1))),
            ("+@all %R~r* %W~w*", "exists r w", Ok(())),
            ("+@all %R~r* %W~w*", "exists r x", Err(Key(2))),
            ("+@all %W~w", "set w get", Ok(())),
            ("+@all %W~w", "set w 1 get", Err(Key(1))),
            ("+@all %R~r* %W~w*", "sort r STORE w", Ok(())),
            ("+@all %R~r* %W~w*", "sort r STORE r", Err(Key(3))),
            ("+mget ~key (+mget ~key ~other)", "mget other some", Err(Key(2))),
            ("(+@write ~w:*) (+@read ~r:*)", "get r:1", Ok(())),
            ("(+@write ~w:*) (+@read ~r:*)", "get w:1", Err(Key(1))),
            ("(+@write ~w:*) (+@read ~r:*)", "ping", Err(Command)),
            ("+select|0", "select 0", Ok(())),
            ("+select|0", "select 1", Err(Command)),
            ("+config -config|set", "config get a", Ok(())),
            ("+config -config|set", "config set a b", Err(Command)),
            ("-@all", "auth a b", Ok(())),
            ("+@all &c", "publish c m", Ok(())),
            ("+@all &c", "publish d m", Err(Channel(1))),
            ("+@all &c*", "subscribe cc d", Err(Channel(2))),
            ("+@all &c*", "psubscribe c*", Ok(())),
            ("+@all &c*", "psubscribe cc", Err(Channel(1))),
            ("+@all &c", "sunsubscribe d", Ok(())),
            ("+@all &c", "ssubscribe d", Err(Channel(1))),
            ("+@all ~* resetdbs", "get a", Err(Store(None))),
            ("+get ~a resetdbs (+get ~b)", "get b", Ok(())),
        ] {
            assert_eq!(verdict(rules, line), wanted, "{rules}: {line}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_rule_matches_every_key_of_a_pattern_that_it_covers(
            rule in r"[ab*]{0,3}[*?]?",
            pattern in r"([ab*?]|\[a\*?\]|\\\*){1,4}",
            keys in proptest::collection::vec("[ab*]{0,4}", 64),
        ) {
            let (rule, pattern) = (rule.as_bytes(), pattern.as_bytes());
            for key in keys.iter().map(String::as_bytes).filter(|key| glob::matches(pattern, key)) {
                proptest::prop_assert!(!covers(rule, pattern) || glob::matches(rule, key), "{key:?}");
            }
        }
    }

    #[test]
    fn sort_by_other_keys_needs_every_key() {
        for (rules, line, wanted) in [
            ("+sort ~l", "sort l by v*", Some("BY")),
            ("+sort ~l", "sort l get #", Some("GET")),
            ("+sort ~l", "sort l by nosort", None),
            ("+sort ~l ~v*", "sort l limit 0 1 by v*", Some("BY")),
            ("+sort ~l %W~*", "sort l by v*", Some("BY")),
            ("(+sort ~l %R~*)", "sort l by v*", None),
            ("+sort ~l", "sort l desc", None),
        ] {
            let args = OwnedArgs::new(line.split(' '));
            let command = table().resolve(args.view());
            assert_eq!(
                sort_denial(&account(rules), command, args.view(), NOWHERE),
                wanted,
                "{rules}: {line}"
            );
        }
    }
}
