//! The write commands of types that HyperCache does not have: arrays, and the modules that ship with Redis and Valkey.

use crate::command::spec::Group;
use crate::command::spec::Keys;
use crate::command::translate::Action;
use crate::rdb::Loss;
use crate::rdb::file::ARRAY;
use crate::resp::Args;

/// The command prefix and the type name of each module.
const MODULES: [(&str, &str); 5] = [
    ("JSON.", "ReJSON-RL"),
    ("TS.", "TSDB-TYPE"),
    ("CMS.", "CMSk-TYPE"),
    ("TOPK.", "TopK-TYPE"),
    ("TDIGEST.", "TDIS-TYPE"),
];

/// Returns none for a command of any other type. `name` is in upper case.
pub(super) fn translate(name: &[u8], args: Args<'_>) -> Option<Vec<Action>> {
    let type_name = match name {
        b"ARSET" | b"ARMSET" | b"ARINSERT" | b"ARRING" | b"ARSEEK" | b"ARDEL" | b"ARDELRANGE" => ARRAY,
        b"VADD" | b"VREM" | b"VSETATTR" => "vectorset",
        _ if name.starts_with(b"FT.") || name.starts_with(b"_FT.") => {
            return Some(vec![Action::Loss(Loss::ModuleData)]);
        }
        _ => MODULES.iter().find(|(prefix, _)| name.starts_with(prefix.as_bytes()))?.1,
    };
    let keys = match name {
        b"JSON.MSET" | b"TS.MADD" => Keys::Range { first: 1, last: -1, step: 3 },
        _ => Keys::ONE,
    };
    let may_delete = matches!(name, b"ARDEL" | b"ARDELRANGE" | b"VREM" | b"JSON.DEL" | b"JSON.FORGET");
    let action = |at: usize| Action::Unsupported {
        key: args[at].to_vec(),
        type_name: type_name.to_owned(),
        may_delete,
    };
    (args.len() > 1).then(|| keys.positions(args).map(action).collect())
}

/// The RedisBloom type that the commands of a group write. HyperCache has these commands, but not that data format.
pub fn filter_type(group: Group) -> Option<&'static str> {
    match group {
        Group::Bloom => Some("MBbloom--"),
        Group::Cuckoo => Some("MBbloomCF"),
        _ => None,
    }
}
