//! A set of rules about commands, keys and channels; a user has one or more.

use std::collections::BTreeMap;

use hypercache_command::Command;
use hypercache_command::spec::Flags;
use hypercache_command::table::table;
use hypercache_store::Store;

use crate::acl::pattern_index::PatternIndex;
use crate::acl::stores::Stores;
use crate::acl::{Fault, absent, categories};

/// A key pattern and the access that it grants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPattern {
    /// The glob.
    pub pattern: Box<[u8]>,
    /// Whether matching keys may be read.
    pub read: bool,
    /// Whether matching keys may be written.
    pub write: bool,
}

impl KeyPattern {
    fn rule(&self) -> Vec<u8> {
        let prefix: &[u8] = match (self.read, self.write) {
            (true, false) => b"%R~",
            (false, true) => b"%W~",
            _ => b"~",
        };
        [prefix, &self.pattern].concat()
    }
}

/// A command or category rule, stored so that it can be listed again.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Rule {
    allow: bool,
    /// In lower case: `get`, `config|set`, `@read`, `select|0`.
    what: Box<[u8]>,
}

/// A set of permissions. A single selector must allow a command with all its keys and channels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selector {
    /// Lets checks skip the command lookup. Denying any command clears it, and allowing that command again
    /// does not restore it.
    pub(super) all_commands: bool,
    pub(super) all_keys: bool,
    pub(super) all_channels: bool,
    /// One bit per command ID.
    allowed: Vec<u64>,
    /// The rules start from all commands rather than from none.
    from_all: bool,
    /// Commands that are allowed only with one of these first arguments.
    first_arguments: BTreeMap<u16, Vec<Box<[u8]>>>,
    pub(super) keys: Vec<KeyPattern>,
    pub(super) channels: Vec<Box<[u8]>>,
    pub(super) key_index: PatternIndex,
    pub(super) channel_index: PatternIndex,
    pub(crate) stores: Stores,
    rules: Vec<Rule>,
}

/// Whether a pattern or name contains whitespace or a zero byte, which a line of rules cannot represent.
pub fn has_blanks(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, b' ' | b'\t'..=b'\r' | 0))
}

impl Selector {
    /// A selector that allows all stores but no commands or keys. It allows all channels if `all_channels` is
    /// set.
    pub fn new(all_channels: bool) -> Self {
        Self {
            all_commands: false,
            all_keys: false,
            all_channels,
            allowed: vec![0; table().all().len().div_ceil(64)],
            from_all: false,
            first_arguments: BTreeMap::new(),
            keys: Vec::new(),
            channels: Vec::new(),
            key_index: PatternIndex::default(),
            channel_index: PatternIndex::default(),
            stores: Stores::ALL,
            rules: Vec::new(),
        }
    }

    /// The allowed channel patterns, or `None` if all channels are allowed.
    pub fn channels(&self) -> Option<&[Box<[u8]>]> {
        (!self.all_channels).then_some(&self.channels)
    }

    /// Whether it allows everything.
    pub fn is_unrestricted(&self) -> bool {
        self.all_commands && self.all_keys && self.all_channels && self.stores.is_all()
    }

    /// Whether it allows a store.
    pub fn allows_store(&self, store: &Store) -> bool {
        self.stores.is_all() || self.stores.allows(store)
    }

    pub(crate) fn has_key_rule(&self) -> bool {
        self.all_keys || !self.keys.is_empty()
    }

    /// Whether it allows every store, including future ones.
    pub fn allows_all_stores(&self) -> bool {
        self.stores.is_all()
    }

    /// The rules that recreate it.
    pub(super) fn rules(&self) -> Vec<Vec<u8>> {
        // `%R~* %W~*` reads as `~*`, after which no other pattern would be accepted.
        let exact =
            |rule: &[u8]| if rule == b"~*" && !self.all_keys { b"%RW~*".to_vec() } else { rule.to_vec() };
        self.text().split(|byte| *byte == b' ').map(exact).collect()
    }

    /// Applies one rule.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), Fault> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.set_keys(true),
            b"resetkeys" => self.set_keys(false),
            b"allchannels" | b"&*" => self.set_channels(true),
            b"resetchannels" => self.set_channels(false),
            b"allcommands" | b"+@all" => self.set_commands(true),
            b"nocommands" | b"-@all" => self.set_commands(false),
            b"alldbs" => self.stores = Stores::ALL,
            b"resetdbs" => self.stores = Stores::NONE,
            _ => match (self.apply_named(rule), rule) {
                // The rule names something that only Redis or Valkey has.
                (Err(_), [sign @ (b'+' | b'-'), name @ ..]) if absent::contains(name) => {
                    self.note(name, *sign == b'+')
                }
                (result, _) => return result,
            },
        }
        Ok(())
    }

    fn apply_named(&mut self, rule: &[u8]) -> Result<(), Fault> {
        match rule {
            [sign @ (b'+' | b'-'), b'@', name @ ..] => {
                let category = categories::find(name).ok_or(Fault::UnknownCommand)?;
                self.set_category(category, *sign == b'+');
                Ok(())
            }
            [b'+', name @ ..] => self.allow(name),
            [b'-', name @ ..] => {
                let command = table().find(name).ok_or(Fault::UnknownCommand)?;
                self.set_command(command, false);
                self.note(command.name.as_bytes(), false);
                Ok(())
            }
            [b'~' | b'%', ..] => self.add_keys(rule),
            [b'&', channel @ ..] => self.add_channel(channel),
            [b'd' | b'D', b'b' | b'B', b'=', list @ ..] => {
                self.stores = Stores::parse(list)?;
                Ok(())
            }
            _ => Err(Fault::Syntax),
        }
    }

    fn set_keys(&mut self, all: bool) {
        self.all_keys = all;
        (self.keys, self.key_index) = Default::default();
    }

    fn set_channels(&mut self, all: bool) {
        self.all_channels = all;
        (self.channels, self.channel_index) = Default::default();
    }

    fn set_commands(&mut self, all: bool) {
        self.all_commands = all;
        self.from_all = all;
        self.allowed.fill(if all { u64::MAX } else { 0 });
        self.rules.clear();
        self.first_arguments.clear();
    }

    fn add_keys(&mut self, rule: &[u8]) -> Result<(), Fault> {
        if self.all_keys {
            return Err(Fault::KeysAfterAll);
        }
        let (kind, pattern) = match rule {
            [b'~', pattern @ ..] => (&b"RW"[..], pattern),
            [_, rest @ ..] => {
                let tilde = rest.iter().position(|byte| *byte == b'~').unwrap_or(rest.len());
                (&rest[..tilde], rest.get(tilde + 1..).unwrap_or_default())
            }
            [] => return Err(Fault::Syntax),
        };
        let (read, write) = match kind.to_ascii_uppercase().as_slice() {
            b"R" => (true, false),
            b"W" => (false, true),
            b"RW" | b"WR" => (true, true),
            _ => return Err(Fault::Syntax),
        };
        if has_blanks(pattern) {
            return Err(Fault::Syntax);
        }
        if let Some(at) = self.key_index.find(pattern, |at| *self.keys[at].pattern == *pattern) {
            self.keys[at].read |= read;
            self.keys[at].write |= write;
        } else {
            self.key_index.insert(pattern, self.keys.len());
            self.keys.push(KeyPattern { pattern: pattern.into(), read, write });
        }
        Ok(())
    }

    fn add_channel(&mut self, channel: &[u8]) -> Result<(), Fault> {
        if self.all_channels {
            return Err(Fault::ChannelsAfterAll);
        }
        if has_blanks(channel) {
            return Err(Fault::Syntax);
        }
        if self.channel_index.find(channel, |at| *self.channels[at] == *channel).is_none() {
            self.channel_index.insert(channel, self.channels.len());
            self.channels.push(channel.into());
        }
        Ok(())
    }

    /// `+name`: a command, a subcommand, or a command with a first argument.
    fn allow(&mut self, name: &[u8]) -> Result<(), Fault> {
        let Some(bar) = name.iter().rposition(|byte| *byte == b'|') else {
            let command = table().find(name).ok_or(Fault::UnknownCommand)?;
            self.set_command(command, true);
            self.note(name, true);
            return Ok(());
        };
        let (outer, inner) = (&name[..bar], &name[bar + 1..]);
        let command = table().find(outer).ok_or(Fault::UnknownCommand)?;
        if command.container.is_some() {
            return Err(Fault::FirstArgumentOfSubcommand);
        }
        if inner.is_empty() {
            return Err(Fault::Syntax);
        }
        match table().find(name) {
            Some(subcommand) => self.set_command(subcommand, true),
            None if !command.spec.subcommands.is_empty()
                && !command.spec.flags.has(Flags::ACL_ANY_ARGUMENT) =>
            {
                return Err(Fault::UnknownCommand);
            }
            None if has_blanks(inner) => return Err(Fault::Syntax),
            None => {
                let allowed = self.first_arguments.entry(command.id).or_default();
                if !allowed.iter().any(|known| known.eq_ignore_ascii_case(inner)) {
                    allowed.push(inner.into());
                }
            }
        }
        self.note(name, true);
        Ok(())
    }

    fn set_category(&mut self, category: &'static str, allow: bool) {
        categories::commands(category).for_each(|command| self.set_command(command, allow));
        self.note(format!("@{category}").as_bytes(), allow);
    }

    /// Allows or denies a command and all its subcommands.
    fn set_command(&mut self, command: &Command, allow: bool) {
        self.set_bit(command.id, allow);
        self.first_arguments.remove(&command.id);
        if !command.spec.subcommands.is_empty() {
            table().subcommands_of(command).for_each(|subcommand| self.set_bit(subcommand.id, allow));
        }
    }

    fn set_bit(&mut self, id: u16, allow: bool) {
        let (word, bit) = (usize::from(id / 64), 1 << (id % 64));
        if allow {
            self.allowed[word] |= bit;
        } else {
            self.allowed[word] &= !bit;
            self.all_commands = false;
        }
    }

    /// Records a rule, replacing earlier rules about the same name or its subcommands.
    fn note(&mut self, what: &[u8], allow: bool) {
        let what = what.to_ascii_lowercase();
        self.rules.retain(|rule| {
            rule.what.strip_prefix(&what[..]).is_none_or(|rest| !rest.is_empty() && rest[0] != b'|')
        });
        self.rules.push(Rule { allow, what: what.into() });
    }

    /// Whether the command with this ID and first argument is allowed.
    pub fn allows(&self, id: u16, first_argument: Option<&[u8]>) -> bool {
        if self.all_commands || self.allowed[usize::from(id / 64)] & (1 << (id % 64)) != 0 {
            return true;
        }
        let (Some(allowed), Some(argument)) = (self.first_arguments.get(&id), first_argument) else {
            return false;
        };
        allowed.iter().any(|known| known.eq_ignore_ascii_case(argument))
    }

    /// The command rules, which recreate the same set of allowed commands.
    pub fn commands_text(&self) -> Vec<u8> {
        let mut text = if self.from_all { b"+@all".to_vec() } else { b"-@all".to_vec() };
        for rule in &self.rules {
            text.extend_from_slice(if rule.allow { b" +" } else { b" -" });
            text.extend_from_slice(&rule.what);
        }
        text
    }

    /// The key patterns, separated by spaces.
    pub fn keys_text(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        Vec::from_iter(self.keys.iter().map(KeyPattern::rule)).join(&b' ')
    }

    /// The channel patterns, separated by spaces.
    pub fn channels_text(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        Vec::from_iter(self.channels.iter().map(|channel| [b"&", &**channel].concat())).join(&b' ')
    }

    /// The store rule, or `None` if all stores are allowed.
    pub fn stores_text(&self) -> Option<String> {
        self.stores.text()
    }

    /// All its rules in one line.
    pub fn text(&self) -> Vec<u8> {
        let reset = if self.all_channels { "" } else { "resetchannels" };
        let stores = self.stores_text().unwrap_or_default();
        let parts =
            [self.keys_text(), reset.into(), self.channels_text(), stores.into(), self.commands_text()];
        Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(&b' ')
    }
}

#[cfg(test)]
mod tests;
