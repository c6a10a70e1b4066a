//! The write commands of types that HyperCache does not have: arrays, path hashes, vector sets and time series.

use hypercache_data::rdb::file::{ARRAY, PATH_HASH};
use hypercache_resp::Args;

use crate::spec::{Group, Keys};
use crate::translate::Action;

/// Returns `None` for a command of any other type. `name` is in upper case.
pub(super) fn translate(name: &[u8], args: Args<'_>) -> Option<Vec<Action>> {
    let type_name = match name {
        b"ARSET" | b"ARMSET" | b"ARINSERT" | b"ARRING" | b"ARSEEK" | b"ARDEL" | b"ARDELRANGE" => ARRAY,
        b"PHSET" | b"PHMSET" | b"PHDEL" | b"PHPATHDEL" => PATH_HASH,
        b"VADD" | b"VREM" | b"VSETATTR" => "vectorset",
        _ if name.starts_with(b"TS.") => "TSDB-TYPE",
        _ => return None,
    };
    let keys = match name {
        b"TS.MADD" => Keys::Range { first: 1, last: -1, step: 3 },
        _ => Keys::ONE,
    };
    let may_delete = matches!(name, b"ARDEL" | b"ARDELRANGE" | b"PHDEL" | b"PHPATHDEL" | b"VREM");
    let action = |at: usize| Action::Unsupported {
        key: args[at].to_vec(),
        type_name: type_name.to_owned(),
        may_delete,
    };
    (args.len() > 1).then(|| keys.positions(args).map(action).collect())
}

/// The RedisBloom type that the commands of a group write. HyperCache has these commands, but not that data
/// format.
pub fn filter_type(group: Group) -> Option<&'static str> {
    match group {
        Group::Bloom => Some("MBbloom--"),
        Group::Cuckoo => Some("MBbloomCF"),
        Group::Cms => Some("CMSk-TYPE"),
        Group::TopK => Some("TopK-TYPE"),
        Group::TDigest => Some("TDIS-TYPE"),
        _ => None,
    }
}
