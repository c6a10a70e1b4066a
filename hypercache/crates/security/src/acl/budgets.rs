//! The right to set budgets. A budget takes memory from the other stores, so it needs access to all of them.

use hypercache_command::Command;
use hypercache_config::StoreChange;
use hypercache_resp::Args;
use hypercache_store::Registry;

/// Whether a command sets, raises or removes a budget. A store that is dropped could be created again without one.
pub(super) fn takes_memory(command: &Command, args: Args<'_>, registry: Option<&Registry>) -> bool {
    let budget = || args.get(2).and_then(|name| registry?.find(name)).map_or(0, |it| it.rules().max_memory);
    match command.name.as_str() {
        "STORE|DROP" => budget() != 0,
        "STORE|CREATE" | "STORE|ALTER" => {
            requested_limits(args).any(|limit| limit > budget() || limit == 0 && budget() != 0)
        }
        _ => false,
    }
}

/// The valid values of `MAXMEMORY` in a `STORE CREATE` or `STORE ALTER`.
pub(super) fn requested_limits(args: Args<'_>) -> impl Iterator<Item = u64> {
    let sizes = (4..args.len()).step_by(2).filter(move |at| args[at - 1].eq_ignore_ascii_case(b"MAXMEMORY"));
    let parse = |size: &str| StoreChange::from_word("max_memory", size).ok()?.max_memory.map(|size| size.0);
    // The command also accepts Redis's short units, such as `1g`.
    let bytes = move |size: &str| parse(size).or_else(|| parse(&format!("{size}b")));
    sizes.filter_map(move |at| bytes(std::str::from_utf8(&args[at]).ok()?))
}
