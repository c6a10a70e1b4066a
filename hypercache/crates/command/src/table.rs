//! The command table, which lists and numbers all commands.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use hashbrown::HashMap;
use hypercache_data::value::equality::same_bytes;
use hypercache_resp::Args;

use crate::spec::{Flags, Group, Keys, ReadKind, Run, Spec, Usage};
use crate::{Names, families};

/// The longest name of a command, or of a subcommand without its container.
const NAME_BYTES_MAX: usize = 24;

/// A command or subcommand with its ID.
#[derive(derive_more::Debug)]
#[debug("{name}")]
pub struct Command {
    /// Its index in the table, and in the per-command metrics.
    pub id: u16,
    /// Name for metrics, logs and spans: `GET`, `CLIENT|LIST`.
    pub name: String,
    /// The command that it is a subcommand of.
    pub container: Option<&'static Spec>,
    /// The command table entry.
    pub spec: &'static Spec,
    /// How a replica treats it.
    pub read_kind: ReadKind,
    /// Up to this argument count, including the name, the command accesses only its first argument as a key
    /// in the selected store. 0 if the count never guarantees that.
    arguments_of_one_key: usize,
    /// The lowest argument count with which it can run, and by how many that may be exceeded.
    arguments: (usize, usize),
    /// The lowest argument count with which it can take long.
    arguments_of_long: usize,
}

impl Command {
    /// Whether it can run with these arguments: it exists, their number is valid, and they name no unknown subcommand.
    #[inline(always)]
    pub fn accepts(&self, args: Args<'_>) -> bool {
        args.len().wrapping_sub(self.arguments.0) <= self.arguments.1
    }

    /// Whether it is a data command that can take long with these arguments, given large values.
    #[inline(always)]
    pub fn may_be_long(&self, args: Args<'_>) -> bool {
        args.len() >= self.arguments_of_long
    }

    /// Whether it can run on a loan of its keys. A command that reports a key's history or statistics needs the real shard.
    pub fn can_borrow_keys(&self, args: Args<'_>) -> bool {
        let reads_shard = matches!(self.spec.group, Group::Generic | Group::Server)
            && !self.spec.flags.has_any(Flags::WRITE.and(Flags::WALKS))
            && !matches!(self.read_kind, ReadKind::Access | ReadKind::Inspection);
        // `SORT` reads its undeclared keys through `Context::read_derived`.
        !reads_shard
            && self.spec.keys != Keys::None
            && (self.spec.flags.has(Flags::WALKS) || !self.spec.uses_undeclared_keys(args))
    }

    /// Whether it has a flag, itself or through its container. A container only passes its flags on.
    pub fn has_or_inherits(&self, flag: Flags) -> bool {
        self.spec.flags.has(flag) && !matches!(self.spec.run, Run::Container)
            || self.container.is_some_and(|container| container.flags.has(flag))
    }

    /// Whether it accesses only its first argument as a key in the selected store.
    #[inline]
    pub fn has_one_key(&self, args: Args<'_>) -> bool {
        args.len() <= self.arguments_of_one_key
    }

    /// Whether a replica can serve it within a script or a transaction.
    pub fn suits_lease(&self) -> bool {
        matches!(self.read_kind, ReadKind::Access | ReadKind::Inspection)
            && self.spec.undeclared_keys.is_none()
    }

    /// Its first two arguments, if they are always its only keys in the selected store.
    #[inline]
    pub fn pair_of_keys<'a>(&self, args: Args<'a>) -> Option<[&'a [u8]; 2]> {
        (self.spec.keys == Keys::TWO && self.spec.undeclared_keys.is_none())
            .then(|| Some([args.get(1)?, args.get(2)?]))?
    }

    /// The positions of the one or two keys that are worth prefetching before the command runs. Commands with
    /// more keys prefetch them together when they lock their shards.
    #[inline]
    pub fn places_of_few_keys(&self, args: Args<'_>) -> Option<RangeInclusive<usize>> {
        match self.spec.keys {
            _ if self.has_one_key(args) => Some(1..=1),
            Keys::Range { first, last: last @ 1..=2, .. } => Some(first..=last as usize),
            Keys::Numkeys { at } => Some(at + 1..=at + 1),
            _ => None,
        }
    }

    /// The name in lower case, as Redis reports it.
    pub fn lower_name(&self) -> String {
        self.name.to_ascii_lowercase()
    }
}

/// Three words that cover a name in upper case, its length, and its container's ID or 0.
type Name = (u64, u64, u64, u8, u16);

/// All commands, with an index by name.
pub struct Table {
    commands: Vec<Command>,
    ids: HashMap<Name, u16>,
}

/// The entries that `admin` adds to the data commands. They are registered before `main`, so the table never changes.
pub struct Extension(pub &'static [&'static [Spec]]);

inventory::collect!(Extension);

static TABLE: LazyLock<Table> = LazyLock::new(Table::build);

/// The table of all commands.
#[inline]
pub fn table() -> &'static Table {
    &TABLE
}

/// A one-entry cache in front of the table, keyed by the last command name exactly as it was written.
#[derive(Debug, Default)]
pub struct Recent {
    name: [u8; 15],
    length: u8,
    command: Option<&'static Command>,
    names: Names,
}

impl Recent {
    /// A cache in front of `names`.
    pub fn of(names: Names) -> Self {
        Self { names, ..Self::default() }
    }

    /// Like `Table::resolve`.
    #[inline(always)]
    pub fn resolve(&mut self, args: Args<'_>) -> &'static Command {
        if let Some(command) = self.command
            && args.get(0).is_some_and(|name| same_bytes(name, &self.name[..usize::from(self.length)]))
        {
            return command;
        }
        self.look_up(args)
    }

    fn look_up(&mut self, args: Args<'_>) -> &'static Command {
        let command = self.names.resolve(args);
        let name = args.get(0).unwrap_or_default();
        // For a container, the name alone does not identify the command.
        if command.container.is_none()
            && command.spec.subcommands.is_empty()
            && let Some(slot) = self.name.get_mut(..name.len())
        {
            slot.copy_from_slice(name);
            (self.length, self.command) = (name.len() as u8, Some(command));
        }
        command
    }
}

fn arguments_of_long(spec: &Spec) -> usize {
    /// Any command can take long with this many arguments.
    const MANY: usize = 1024;
    let (flags, is_fast) = (spec.flags, spec.flags.has(Flags::FAST));
    match spec.group {
        _ if !matches!(spec.run, Run::Data(_)) || flags.has(Flags::WRAPPED) => usize::MAX,
        _ if flags.has(Flags::WALKS) || spec.keys == Keys::None && (!is_fast || flags.has(Flags::WRITE)) => 0,
        // The optional argument of a pop is a count.
        _ if is_fast && matches!(spec.usage, Usage::Pop) => usize::from(spec.arity.unsigned_abs()) + 1,
        Group::String | Group::Generic => MANY,
        _ if is_fast => MANY,
        _ => 0,
    }
}

impl Table {
    fn build() -> Self {
        static UNKNOWN: Spec = Spec::unknown();
        let mut table = Self { commands: Vec::new(), ids: HashMap::new() };
        table.add(&UNKNOWN, None);
        let extensions = inventory::iter::<Extension>.into_iter().flat_map(|extension| extension.0);
        for spec in families::ALL.iter().chain(extensions).copied().flatten() {
            let id = table.add(spec, None);
            for subcommand in spec.subcommands {
                table.add(subcommand, Some(id));
            }
        }
        table
    }

    fn add(&mut self, spec: &'static Spec, container_id: Option<u16>) -> u16 {
        let container = container_id.map(|id| self.commands[usize::from(id)].spec);
        let id = u16::try_from(self.commands.len()).expect("there are fewer than 65,536 commands");
        let name = container
            .map_or_else(|| spec.name.to_owned(), |container| format!("{}|{}", container.name, spec.name));
        assert!(name == name.to_ascii_uppercase(), "{name} is not in upper case");
        let key = upper(container_id.unwrap_or(0), spec.name.as_bytes()).expect("a name has 1 to 24 bytes");
        let twin = self.ids.insert(key, id);
        assert!(twin.is_none(), "{name} stands in the table twice");
        let is_alone = spec.other_store.is_none() && spec.undeclared_keys.is_none();
        let arguments_of_one_key = if is_alone { spec.keys.arguments_of_one() } else { 0 };
        let is_container = !spec.subcommands.is_empty();
        let arguments = match usize::from(spec.arity.unsigned_abs()) {
            _ if matches!(spec.run, Run::Unknown) || is_container && !spec.takes(1) => (usize::MAX, 0),
            _ if is_container => (1, 0),
            least => (least, if spec.arity < 0 { usize::MAX / 2 } else { 0 }),
        };
        let reads_keys =
            matches!(spec.run, Run::Data(_)) && spec.answered_by_keys() && spec.flags.has(Flags::READONLY);
        let read_kind = if reads_keys { spec.read_kind } else { ReadKind::Other };
        let arguments_of_long = arguments_of_long(spec);
        self.commands.push(Command {
            id,
            name,
            container,
            spec,
            read_kind,
            arguments_of_one_key,
            arguments,
            arguments_of_long,
        });
        id
    }

    /// The placeholder for unknown commands.
    pub fn unknown(&self) -> &Command {
        &self.commands[0]
    }

    /// Resolves the command and subcommand names in `args`, ignoring case. Returns the container if the
    /// subcommand is unknown, and `unknown` if the command is.
    pub fn resolve(&self, args: Args<'_>) -> &Command {
        let Some(command) = args.get(0).and_then(|name| self.named(0, name)) else { return self.unknown() };
        if command.spec.subcommands.is_empty() {
            return command;
        }
        self.resolve_subcommand(command, args.get(1))
    }

    /// The subcommand of `command` with this name, or else `command`.
    pub fn resolve_subcommand<'a>(&'a self, command: &'a Command, name: Option<&[u8]>) -> &'a Command {
        let name = name.filter(|_| !command.spec.subcommands.is_empty());
        name.and_then(|name| self.named(command.id, name)).unwrap_or(command)
    }

    /// Finds a command by its full name, such as `get` or `client|list`, ignoring case.
    pub fn find(&self, name: &[u8]) -> Option<&Command> {
        let mut parts = name.splitn(2, |byte| *byte == b'|');
        let command = self.named(0, parts.next()?).filter(|command| command.id != 0)?;
        parts.next().map_or(Some(command), |name| self.named(command.id, name))
    }

    /// All commands and subcommands in ID order, starting with the placeholder for unknown commands.
    pub fn all(&self) -> &[Command] {
        &self.commands
    }

    /// The commands that are not subcommands, as `COMMAND` lists them.
    pub fn top_level(&self) -> impl Iterator<Item = &Command> {
        self.commands.iter().skip(1).filter(|command| command.container.is_none())
    }

    /// Subcommands of a container.
    pub fn subcommands_of(&self, container: &Command) -> impl Iterator<Item = &Command> {
        let spec = container.spec;
        let among = if spec.subcommands.is_empty() { &[] } else { &self.commands[..] };
        among.iter().filter(move |command| command.container.is_some_and(|parent| std::ptr::eq(parent, spec)))
    }

    fn named(&self, container: u16, name: &[u8]) -> Option<&Command> {
        self.ids.get(&upper(container, name)?).map(|id| &self.commands[usize::from(*id)])
    }
}

/// `None` if the name is empty or too long. The words overlap, because loads from a padded copy would stall the CPU.
#[inline(always)]
fn upper(container: u16, name: &[u8]) -> Option<Name> {
    let length = name.len();
    let word = |at: usize| Some(upper_word(u64::from_le_bytes(*name[at..].first_chunk()?)));
    let half = |at: usize| Some(u64::from(u32::from_le_bytes(*name[at..].first_chunk()?)));
    let byte = |at: usize| u64::from(name[at]);
    let (first, middle, last) = match length {
        1..4 => (upper_word(byte(0) | byte(length / 2) << 8 | byte(length - 1) << 16), 0, 0),
        4..=8 => (upper_word(half(0)? | half(length - 4)? << 32), 0, 0),
        9..=NAME_BYTES_MAX => (word(0)?, word(length / 2 - 4)?, word(length - 8)?),
        _ => return None,
    };
    Some((first, middle, last, length as u8, container))
}

/// Converts the ASCII letters among eight bytes to upper case, in parallel.
fn upper_word(word: u64) -> u64 {
    const EACH: u64 = 0x0101_0101_0101_0101;
    let low = word & (0x7f * EACH);
    // Each byte's high bit shows whether it is at least `a`, and whether it is above `z`.
    let (from_a, above_z) = (low + (0x80 - 0x61) * EACH, low + (0x7f - 0x7a) * EACH);
    let letters = (from_a ^ above_z) & !word & (0x80 * EACH);
    word ^ (letters >> 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_of_a_name_counts_but_not_its_case() {
        for length in 1..=NAME_BYTES_MAX {
            let name = upper(0, &vec![b'A'; length]);
            assert_eq!(name, upper(0, &vec![b'a'; length]));
            assert_ne!(name, upper(0, &vec![b'A'; length + 1]));
            for at in 0..length {
                let mut other = vec![b'A'; length];
                other[at] = b'B';
                assert_ne!(name, upper(0, &other), "byte {at} of {length}");
            }
        }
    }

    #[test]
    fn a_subcommand_is_found_only_under_its_container() {
        for command in &table().all()[1..] {
            assert_eq!(table().find(command.lower_name().as_bytes()).map(|found| found.id), Some(command.id));
        }
        for name in ["encoding", "xinfo|encoding", "object|", "|get", "_other|get", "object|encoding|get"] {
            assert!(table().find(name.as_bytes()).is_none(), "{name}");
        }
    }

    #[test]
    fn only_letters_change_their_case() {
        for byte in 0..=u8::MAX {
            let word = u64::from_le_bytes([byte, b'z', 0, b'{', b'a', 0xe1, byte, b'`']);
            let upper = word.to_le_bytes().map(|byte| byte.to_ascii_uppercase());
            assert_eq!(upper_word(word).to_le_bytes(), upper, "{byte}");
        }
    }
}
