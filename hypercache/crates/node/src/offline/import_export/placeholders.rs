//! Stand-ins for keys of unsupported types. They are in the keyspace during a replay, so that `RENAME`, `DEL`, `SWAPDB`,
//! TTLs and so on apply to them, and the keys that are reported at the end are those that the source still has.

use hypercache_command::Command;
use hypercache_command::spec::{Flags, Group};
use hypercache_command::translate::filter_type;
use hypercache_data::value::Value;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::list::{End, List};
use hypercache_data::value::view::ValueRef;
use hypercache_resp::Args;

/// A placeholder is a list of a random marker and the name of the type.
pub(super) struct Placeholders {
    marker: [u8; 16],
    /// Whether any placeholder has been created.
    pub(super) are_used: bool,
}

impl Placeholders {
    pub(super) fn new() -> Self {
        Self { marker: rand::random(), are_used: false }
    }

    pub(super) fn create(&mut self, type_name: &str) -> Value {
        self.are_used = true;
        let mut list = List::new();
        list.push(End::Right, &self.marker, &Limits::DEFAULT);
        list.push(End::Right, type_name.as_bytes(), &Limits::DEFAULT);
        list.into()
    }

    /// The name of the type, if the value is a placeholder.
    pub(super) fn type_of(&self, value: ValueRef<'_>) -> Option<String> {
        let list = value.as_list().filter(|list| list.len() == 2)?;
        let (marker, name) = (list.get(0)?.bytes(), list.get(1)?.bytes());
        (*marker == self.marker).then(|| String::from_utf8_lossy(&name).into_owned())
    }
}

/// Whether a command can succeed while its argument `at` names a key of an unsupported type. If the command cannot, the
/// source no longer had that key, because the key's last element had been removed.
pub(super) fn may_name_unsupported(command: &Command, args: Args<'_>, at: usize) -> bool {
    match command.name.as_str() {
        "SET" => !args.iter().skip(3).any(|option| option.eq_ignore_ascii_case(b"NX")),
        _ if command.spec.flags.has(Flags::NEW_TARGET) => at == 1,
        _ if command.spec.flags.has(Flags::BUILDS_VALUE) => false,
        _ => command.spec.group == Group::Generic || filter_type(command.spec.group).is_some(),
    }
}
