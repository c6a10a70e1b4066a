//! The families of data commands, one file each with its table entries and handlers, and the entries of the
//! script commands.

mod algebra;
pub mod bit;
pub mod bitfield;
pub mod bloom;
pub mod cms;
pub mod counter;
pub mod counter_bounded;
pub mod cuckoo;
pub mod database;
pub mod debug;
pub mod dump;
mod element_scan;
pub mod expiry;
pub mod filter;
mod first_ready;
pub mod geo;
pub mod geo_search;
pub mod hash;
pub mod hash_counter;
pub mod hash_expiry;
mod help;
pub mod hyperloglog;
pub mod json;
pub mod key;
pub mod list;
pub mod list_blocking;
pub mod list_element;
pub mod list_move;
pub mod memory_usage;
pub mod miss_ratio;
pub mod primary;
pub mod scan;
pub mod scripting;
pub mod search;
pub mod set;
pub mod set_algebra;
mod several_keys;
pub mod sort;
pub mod stream;
pub mod stream_claim;
pub mod stream_delete;
pub mod stream_group;
mod stream_id;
pub mod stream_info;
pub mod stream_pending;
pub mod stream_read;
mod stream_reply;
pub mod string;
pub mod string_conditional;
pub mod string_range;
pub mod tdigest;
pub mod top_keys;
pub mod topk;
pub mod why;
pub mod zset;
pub mod zset_add;
pub mod zset_algebra;
pub mod zset_blocking;
mod zset_bounds;
pub mod zset_pop;
pub mod zset_range;

/// The table entries of each file.
pub(crate) const ALL: &[&[crate::Spec]] = &[
    bit::COMMANDS,
    bitfield::COMMANDS,
    bloom::COMMANDS,
    cms::COMMANDS,
    counter::COMMANDS,
    counter_bounded::COMMANDS,
    cuckoo::COMMANDS,
    database::COMMANDS,
    dump::COMMANDS,
    expiry::COMMANDS,
    filter::COMMANDS,
    geo::COMMANDS,
    geo_search::COMMANDS,
    hash::COMMANDS,
    hash_counter::COMMANDS,
    hash_expiry::COMMANDS,
    hyperloglog::COMMANDS,
    json::COMMANDS,
    key::COMMANDS,
    list::COMMANDS,
    list_blocking::COMMANDS,
    list_element::COMMANDS,
    list_move::COMMANDS,
    miss_ratio::COMMANDS,
    primary::COMMANDS,
    scan::COMMANDS,
    scripting::COMMANDS,
    search::COMMANDS,
    set::COMMANDS,
    set_algebra::COMMANDS,
    sort::COMMANDS,
    stream::COMMANDS,
    stream_claim::COMMANDS,
    stream_delete::COMMANDS,
    stream_group::COMMANDS,
    stream_info::COMMANDS,
    stream_pending::COMMANDS,
    stream_read::COMMANDS,
    string::COMMANDS,
    string_conditional::COMMANDS,
    string_range::COMMANDS,
    tdigest::COMMANDS,
    topk::COMMANDS,
    why::COMMANDS,
    zset::COMMANDS,
    zset_add::COMMANDS,
    zset_algebra::COMMANDS,
    zset_blocking::COMMANDS,
    zset_pop::COMMANDS,
    zset_range::COMMANDS,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{Group, Spec};

    /// These tests do not link `admin`, which declares the containers of some data commands.
    const CONTAINERS: &[Spec] = &[
        Spec::container(
            "DEBUG",
            Group::Server,
            &[debug::DIGEST, debug::DIGEST_VALUE, debug::OBJECT, debug::RELOAD],
        ),
        Spec::container("HOTKEYS", Group::Server, &[top_keys::TOP]),
        Spec::container("MEMORY", Group::Server, &[memory_usage::USAGE]),
    ];

    inventory::submit!(crate::table::Extension(&[CONTAINERS]));
}
